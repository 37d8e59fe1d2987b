//! The drill's payment service: a process that can be killed, and its book, which survives that.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use oncegate_rig::order::{CALLER, number_in};
use oncegate_test_support::Port;
use oncegate_test_support::http1::Wire;
use oncegate_test_support::process::{Process, Signal};
use oncegate_test_support::wait::PATIENCE;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;

/// The subcommand of the running program that must call [`serve`].
pub const SUBCOMMAND: &str = "drill-upstream";

const LISTENS: &str = "listens";
const HOLDS_ALL: &str = "holds all";
const BACKLOG: u32 = 4096;

/// One execution.
pub(super) struct Entry {
    pub(super) order: usize,
    pub(super) caller: String,
    pub(super) key: String,
}

/// The service, as the drill controls it.
pub(super) struct Upstream {
    port: Port,
    book: PathBuf,
    /// The process, and the lines that it prints.
    running: Option<(Process, mpsc::UnboundedReceiver<String>)>,
}

impl Upstream {
    pub(super) fn new(directory: &Path) -> Self {
        Self { port: Port::reserve(), book: directory.join("book"), running: None }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.port.address())
    }

    /// Starts a new process. Unless `held` is 0, it answers nothing, and executes only the even orders.
    pub(super) async fn restart(&mut self, held: usize) -> Result<()> {
        self.kill();
        let mut command = Command::new(std::env::current_exe()?);
        command.arg(SUBCOMMAND).arg(self.port.address().to_string());
        command.arg(&self.book).arg(held.to_string());
        let stdio = [Stdio::null(), Stdio::piped(), Stdio::inherit()];
        let mut process = Process::spawn(&command, Signal::SIGKILL, stdio)?;
        let output = BufReader::new(process.stdout.take().expect("stdout is a pipe"));
        let (sender, lines) = mpsc::unbounded_channel();
        std::thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });
        self.running = Some((process, lines));
        self.until_it_says(LISTENS, PATIENCE).await
    }

    pub(super) async fn until_it_holds_all(&mut self, patience: Duration) -> Result<()> {
        self.until_it_says(HOLDS_ALL, patience).await
    }

    /// SIGKILL.
    pub(super) fn kill(&mut self) {
        if let Some((mut process, _)) = self.running.take() {
            process.kill();
        }
    }

    /// All executions so far, in their order.
    pub(super) fn book(&self) -> Result<Vec<Entry>> {
        let text = fs::read_to_string(&self.book)?;
        // The last line may be half written.
        let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        let entry = |line: &str| match line.split(' ').collect::<Vec<_>>()[..] {
            [order, caller, key] => {
                Ok(Entry { order: order.parse()?, caller: caller.to_owned(), key: key.to_owned() })
            }
            _ => bail!("not a line of the book: {line}"),
        };
        lines.map(entry).collect()
    }

    async fn until_it_says(&mut self, expected: &str, patience: Duration) -> Result<()> {
        let (_, lines) = self.running.as_mut().context("the upstream does not run")?;
        let line = tokio::time::timeout(patience, lines.recv()).await.ok().flatten();
        ensure!(line.as_deref() == Some(expected), "the upstream has not said `{expected}`");
        Ok(())
    }
}

struct Service {
    book: File,
    held: usize,
    received: AtomicUsize,
}

/// Runs the service until it is killed. The arguments are its address, its book, and how many requests it
/// is to hold.
pub async fn serve(arguments: &[String]) -> Result<()> {
    let [address, book, held] = arguments else { bail!("usage: {SUBCOMMAND} ADDRESS BOOK HELD") };
    let book = File::options().create(true).append(true).open(book)?;
    let service = Arc::new(Service { book, held: held.parse()?, received: AtomicUsize::new(0) });
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address.parse::<SocketAddr>()?)?;
    let listener = socket.listen(BACKLOG)?;
    println!("{LISTENS}");
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(service.clone().converse(stream));
    }
}

impl Service {
    /// It does not look at earlier keys: only the gateways prevent a second execution.
    async fn converse(self: Arc<Self>, stream: TcpStream) -> Result<()> {
        let mut wire = Wire::new(stream);
        while let Some(head) = wire.head().await? {
            let (body, _) = wire.body(head.framing()?, |_| ()).await?;
            let order = number_in(&body);
            if self.held == 0 || order.is_multiple_of(2) {
                let [caller, key] = [CALLER, "Idempotency-Key"]
                    .map(|name| head.headers.one(name).unwrap_or("-").trim_matches('"'));
                (&self.book).write_all(format!("{order} {caller} {key}\n").as_bytes())?;
            }
            let received = self.received.fetch_add(1, Ordering::SeqCst) + 1;
            if received == self.held {
                println!("{HOLDS_ALL}");
            }
            if self.held > 0 {
                std::future::pending::<()>().await;
            }
            let body = format!("{{\"order\":{order},\"receipt\":{received}}}");
            let response = format!(
                "HTTP/1.1 201 Created\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
            wire.stream.write_all(response.as_bytes()).await?;
        }
        Ok(())
    }
}
