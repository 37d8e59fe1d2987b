//! The admin listener. It opens before plugins are downloaded and compiled, so that a process
//! manager can tell a slow start from a dead process.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::response::IntoResponse;
use axum::routing::get;
use http::StatusCode;
use oncegate_http::listener::{self, ConnectionMetrics, Handler, Limits, Server, sockets};
use oncegate_policy::process::{ProblemSettings, Settings};
use oncegate_policy::responses::ProblemForm;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::rejection::Rejection;
use crate::base::problem::refusal_handler;

/// The admin listener of a gateway that is starting. Dropping it closes the port.
pub(crate) struct AdminPort {
    /// Once this token is cancelled, each response closes its connection, so that Prometheus and others
    /// reconnect to the next process.
    pub(crate) closing: CancellationToken,
    stop: CancellationToken,
    stop_on_drop: DropGuard,
    /// The handler of the whole API. Until it is set, the routes of `starting` respond.
    api: Arc<OnceLock<Box<Handler>>>,
    opened_early: Option<(SocketAddr, AdminSocket)>,
}

/// The listening socket.
pub(crate) enum AdminSocket {
    /// It was opened early, and this task serves it.
    Serving(JoinHandle<()>),
    /// Its connections wait until the gateway is ready.
    Waiting(TcpListener),
}

impl AdminPort {
    /// Opens the port and responds to health checks from now on, if the address is free. If it is not, a
    /// running gateway has it, and should keep getting the connections until this one is ready.
    /// [`AdminPort::bind`] then tries again.
    pub(crate) fn open_if_free(settings: &Settings) -> Self {
        let stop = CancellationToken::new();
        let mut port = Self {
            closing: CancellationToken::new(),
            stop_on_drop: stop.clone().drop_guard(),
            stop,
            api: Arc::default(),
            opened_early: None,
        };
        if !sockets::is_in_use(settings.admin.address)
            && let Ok((address, tcp)) = listen(settings)
        {
            let task = tokio::spawn(listener::serve(tcp, port.server(settings)));
            port.opened_early = Some((address, AdminSocket::Serving(task)));
        }
        port
    }

    /// The socket that was opened early, or a new one.
    pub(crate) fn bind(
        &mut self,
        settings: &Settings,
    ) -> anyhow::Result<(SocketAddr, AdminSocket)> {
        match self.opened_early.take() {
            Some(opened) => Ok(opened),
            None => listen(settings).map(|(address, tcp)| (address, AdminSocket::Waiting(tcp))),
        }
    }

    /// Serves the whole API from now on. Returns the listener's task, and the token that stops it.
    pub(crate) fn serve(
        self,
        socket: AdminSocket,
        settings: &Settings,
        api: Router,
    ) -> (JoinHandle<()>, CancellationToken) {
        self.api.get_or_init(|| listener::router_handler(api));
        let task = match socket {
            AdminSocket::Serving(task) => task,
            AdminSocket::Waiting(tcp) => tokio::spawn(listener::serve(tcp, self.server(settings))),
        };
        (task, self.stop_on_drop.disarm())
    }

    fn server(&self, settings: &Settings) -> Server {
        let api = Arc::clone(&self.api);
        let starting = listener::router_handler(starting());
        let counts = ConnectionMetrics::default();
        // Always problem details here: our own commands parse them.
        let problems = ProblemSettings { form: ProblemForm::Problem, ..settings.problems.clone() };
        Server {
            response: Box::new(move |request| api.get().unwrap_or(&starting)(request)),
            runtimes: vec![Handle::current()],
            limits: Limits::for_admin(&settings.listener),
            tls: None,
            refuse: refusal_handler(&counts, problems),
            counts,
            closing: self.closing.clone(),
            stop: self.stop.clone(),
        }
    }
}

fn listen(settings: &Settings) -> anyhow::Result<(SocketAddr, TcpListener)> {
    let tcp =
        sockets::listen("admin.address", settings.admin.address, settings.listener.reuse_port)?;
    Ok((tcp.local_addr()?, tcp))
}

/// The routes during startup: the gateway is alive, but not ready. They need no token, because they reveal
/// nothing else.
fn starting() -> Router {
    let not_ready = get(|| async { (StatusCode::SERVICE_UNAVAILABLE, "not ready: starting\n") });
    Router::new()
        .route("/healthz", get(|| async { "alive\n" }))
        .route("/readyz", not_ready.clone())
        .route("/readyz/local", not_ready)
        .fallback(|| async { Rejection::Starting.into_response() })
}
