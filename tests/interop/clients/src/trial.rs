//! Runs the cases with one client. A payment must run only once, and every request for it must get the
//! response of that execution.

use std::cell::Cell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oncegate_test_support::proxy::How;
use oncegate_test_support::score::Score;
use oncegate_test_support::wait;
use tokio::task::JoinHandle;

use crate::case::Case;
use crate::client::Client;
use crate::program::{Program, Request};
use crate::proxy::Proxy;
use crate::response::Returned;
use crate::service;
use crate::setup::Setup;

/// Some clients keep an idle connection for five seconds, others for minutes.
const SILENCE: Duration = Duration::from_secs(7);

/// How often a caller sends a request that gets no response.
const TRIES: usize = 5;

const LARGE: usize = 5_000_000;

/// More than one chunk for each client.
const CHUNKED: usize = 300_000;

/// The state of one client's cases.
pub(crate) struct Trial<'a> {
    setup: &'a Setup,
    client: &'a Client,
    program: Arc<Program>,
    /// Where its requests come in, unless they are about connections.
    proxy: Proxy<'a>,
    /// Stays idle between [`Case::First`] and [`Case::Silence`].
    quiet: Proxy<'a>,
    quiet_since: Cell<Instant>,
    requests: Cell<usize>,
}

impl<'a> Trial<'a> {
    pub(crate) async fn open(setup: &'a Setup, client: &'a Client, program: Arc<Program>) -> Self {
        Self {
            setup,
            client,
            program,
            proxy: setup.clear(),
            quiet: setup.clear(),
            quiet_since: Instant::now().into(),
            requests: Cell::default(),
        }
    }

    pub(crate) async fn run(&self, case: Case) -> Score {
        match case {
            Case::First => self.first().await,
            Case::Repeat => self.several(2, self.request(&self.proxy)).await,
            Case::ReusedKey => self.reused_key().await,
            Case::Together => self.together(&self.proxy, Score::default()).await,
            Case::Cut => self.cut_three_times().await,
            Case::Large => {
                self.several(2, Request { size: LARGE, ..self.request(&self.proxy) }).await
            }
            Case::Chunked => self.chunked().await,
            Case::Silence => self.after_silence().await,
            Case::Http2 => self.http2().await,
        }
    }

    fn request(&self, proxy: &Proxy<'_>) -> Request {
        let number = self.requests.get();
        self.requests.set(number + 1);
        Request {
            url: proxy.url(self.client.path),
            key: format!("{}-{number}", self.client.name),
            amount: 1250,
            size: 0,
            is_chunked: false,
        }
    }

    /// Sends a request, and retries with the same key if there is no response.
    fn ask(&self, request: &Request) -> JoinHandle<Returned> {
        let (program, request) = (Arc::clone(&self.program), request.clone());
        tokio::spawn(async move {
            let mut told = program.send(&request).await;
            for _ in 1..TRIES {
                match told {
                    Returned::Nothing(_) => told = program.send(&request).await,
                    Returned::Result(_) | Returned::Refusal(_) => break,
                }
            }
            told
        })
    }

    /// Checks that the payment ran once and that its callers got that result.
    fn once(&self, score: Score, request: &Request, told: &[Returned]) -> Score {
        let runs = self.setup.service.executions(&request.key);
        let is_right = |told: &Returned| runs.first().is_some_and(|run| told.is_result_of(run.run));
        let score = score
            .and("the payment", 1, runs.len())
            .sees(runs.iter().all(|run| run.body.len() >= request.size), "the body was cut short");
        told.iter()
            .fold(score, |score, told| score.sees(is_right(told), format!("the client got {told}")))
    }

    async fn several(&self, times: usize, request: Request) -> Score {
        let mut told = Vec::new();
        for _ in 0..times {
            told.push(response(self.ask(&request)).await);
        }
        self.once(Score::default(), &request, &told)
    }

    async fn first(&self) -> Score {
        let score = self.several(1, self.request(&self.quiet)).await;
        self.quiet_since.set(Instant::now());
        score
    }

    async fn after_silence(&self) -> Score {
        tokio::time::sleep(SILENCE.saturating_sub(self.quiet_since.get().elapsed())).await;
        self.several(1, self.request(&self.quiet)).await
    }

    async fn reused_key(&self) -> Score {
        let request = self.request(&self.proxy);
        let first = response(self.ask(&request)).await;
        let other = response(self.ask(&Request { amount: 1251, ..request.clone() })).await;
        let is_refused =
            matches!(&other, Returned::Refusal(response) if response.outcome == "mismatch");
        self.once(Score::default(), &request, &[first])
            .sees(is_refused, format!("for the other payment the client got {other}"))
    }

    async fn chunked(&self) -> Score {
        let request = Request { size: CHUNKED, ..self.request(&self.proxy) };
        let first = response(self.ask(&Request { is_chunked: true, ..request.clone() })).await;
        let second = response(self.ask(&request)).await;
        self.once(Score::default(), &request, &[first, second])
    }

    /// The second request comes while the first one runs.
    async fn together(&self, proxy: &Proxy<'_>, score: Score) -> Score {
        let request = self.request(proxy);
        let held = self.setup.service.hold(&request.key);
        let first = self.ask(&request);
        self.until_it_runs(&first, &request).await;
        let arrived = proxy.arrived().await;
        let second = self.ask(&request);
        until_another_arrives(&second, proxy, arrived).await;
        drop(held);
        let told = [response(first).await, response(second).await];
        self.once(score, &request, &told)
    }

    /// On a new connection and on kept ones: some libraries retry by themselves only there.
    async fn cut_three_times(&self) -> Score {
        let proxy = self.setup.clear();
        let mut score = Score::default();
        for how in [How::Close, How::Close, How::Reset] {
            score = self.cut(&proxy, how, score).await;
        }
        score
    }

    /// The connection breaks while the payment runs. Whoever repeats the request, library or caller, does
    /// so before there is a response.
    async fn cut(&self, proxy: &Proxy<'_>, how: How, score: Score) -> Score {
        let request = self.request(proxy);
        let held = self.setup.service.hold(&request.key);
        let caller = self.ask(&request);
        self.until_it_runs(&caller, &request).await;
        let arrived = proxy.arrived().await;
        proxy.cut(how);
        until_another_arrives(&caller, proxy, arrived).await;
        drop(held);
        let told = [response(caller).await];
        self.once(score, &request, &told)
    }

    async fn http2(&self) -> Score {
        let proxy = self.setup.secure();
        let request = Request { size: LARGE, ..self.request(&proxy) };
        let told = [response(self.ask(&request)).await, response(self.ask(&request)).await];
        let is_http2 = self.setup.service.executions(&request.key).iter().all(service::is_http2);
        let score = self
            .once(Score::default(), &request, &told)
            .sees(is_http2, "the client did not speak HTTP/2");
        let score = self.together(&proxy, score).await;
        // axios hangs if such a connection is closed with FIN.
        self.cut(&proxy, How::Reset, score).await
    }

    async fn until_it_runs(&self, caller: &JoinHandle<Returned>, request: &Request) {
        let runs = || self.setup.service.runs(&request.key) > 0;
        let or_ended = async || (caller.is_finished() || runs()).then_some(());
        wait::until("the payment to run", or_ended).await;
    }
}

async fn until_another_arrives(caller: &JoinHandle<Returned>, proxy: &Proxy<'_>, arrived: u64) {
    let or_ended = async || (caller.is_finished() || proxy.arrived().await > arrived).then_some(());
    wait::until("the request to come again", or_ended).await;
}

async fn response(caller: JoinHandle<Returned>) -> Returned {
    caller.await.expect("a caller does not panic")
}
