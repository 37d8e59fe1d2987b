//! `make events-demo`: a shop whose orders become charges, while things break on the way. Then people place
//! orders of their own.

mod environment;
mod interactive;
mod line;
mod orders;
mod script;
mod topic;

use std::io;

use tokio::signal::unix::{SignalKind, signal};

use self::environment::Environment;

/// Runs until it is ended from outside: then everything that it has started ends too.
pub async fn run() -> io::Result<()> {
    let mut interrupted = signal(SignalKind::interrupt())?;
    let mut terminated = signal(SignalKind::terminate())?;
    let mut hung_up = signal(SignalKind::hangup())?;
    let told_to_end = async {
        tokio::select! {
            _ = interrupted.recv() => {}
            _ = terminated.recv() => {}
            _ = hung_up.recv() => {}
        }
        println!("\nEnding all of it …");
    };
    tokio::select! {
        // A Ctrl-C also reaches the processes of the demo, whose end must not be taken for a failure.
        biased;
        () = told_to_end => {}
        () = run_demo() => {}
    }
    Ok(())
}

async fn run_demo() {
    println!(
        "Starting PostgreSQL, Kafka, a payments service, the gateway, a relay and a consumer …"
    );
    let mut stage = Environment::set().await;
    script::tell(&mut stage).await;
    interactive::print(&stage);
    interactive::watch(&stage).await;
}
