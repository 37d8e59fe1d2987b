//! The `librdkafka` callbacks that all Kafka clients share. They supply OAuth tokens, and record connection errors.
//!
//! A request without a connection only reports a timeout. The cause, such as a refused login, comes through the
//! error callback, and is added to the message here.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use rdkafka::client::{ClientContext, OAuthToken};
use rdkafka::consumer::ConsumerContext;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use tokio_util::sync::CancellationToken;

use super::oauth::Tokens;
use super::types::ReadError;
use crate::settings::Kafka;

/// `librdkafka` repeats an error that lasts every 30 seconds. An older one has passed.
const ERROR_AGE_MAX: Duration = Duration::from_secs(90);
/// A broker that restarts can refuse a good login for a moment. So a client that has worked gives
/// up only after this time.
const REFUSED_FOR_MAX: Duration = Duration::from_secs(120);

/// The callbacks of one client. Clones share their state.
#[derive(Clone)]
pub(super) struct Context(Arc<State>);

struct State {
    tokens: Option<Arc<Tokens>>,
    has_worked: AtomicBool,
    errors: Mutex<Errors>,
    /// Fires when the login is refused for good.
    refused: CancellationToken,
}

#[derive(Default)]
struct Errors {
    last: Option<(Instant, String)>,
    /// The first and the latest of a series of refused logins, and the reason.
    refusals: Option<(Instant, Instant, String)>,
}

impl Context {
    pub(super) fn new(kafka: &Kafka) -> anyhow::Result<Self> {
        Ok(Self(Arc::new(State {
            tokens: kafka.login.as_ref().map(Tokens::of).transpose()?.flatten(),
            has_worked: AtomicBool::new(false),
            errors: Mutex::default(),
            refused: CancellationToken::new(),
        })))
    }

    fn errors(&self) -> MutexGuard<'_, Errors> {
        self.0.errors.lock()
    }

    /// Notes that the broker has answered a request.
    pub(super) fn has_worked(&self) {
        self.0.has_worked.store(true, Ordering::Relaxed);
    }

    /// An error with its likely cause.
    pub(super) fn explain(&self, error: impl std::fmt::Display) -> String {
        match self.errors().last.as_ref().filter(|(at, _)| at.elapsed() < ERROR_AGE_MAX) {
            Some((_, cause)) => format!("{error}; the client's last error: {cause}"),
            None => error.to_string(),
        }
    }

    /// Why the login is refused for good, if it is.
    pub(super) fn refusal(&self) -> Option<String> {
        let errors = self.errors();
        let (.., reason) = errors.refusals.as_ref().filter(|_| self.0.refused.is_cancelled())?;
        Some(format!("Kafka refused the login: {reason}"))
    }

    /// Waits until there is a [refusal](Self::refusal).
    pub(super) async fn refused(&self) -> String {
        self.0.refused.cancelled().await;
        self.refusal().unwrap_or_default()
    }

    pub(super) fn read_error(&self, error: &KafkaError) -> ReadError {
        if let Some(reason) = self.refusal() {
            return ReadError::Fatal(reason);
        }
        let reason = self.explain(error);
        match error.rdkafka_error_code() {
            Some(
                RDKafkaErrorCode::AutoOffsetReset
                | RDKafkaErrorCode::OffsetOutOfRange
                | RDKafkaErrorCode::LogTruncation,
            ) => ReadError::Lost(format!(
                "the topic no longer has the records at the group's offset ({reason}). They have expired, or a \
                 broker has lost the end of a partition, or the topic was created again. Set the group's offset \
                 to the oldest record, or to a time before the loss, for example with kafka-consumer-groups.sh. \
                 If new records have taken old offsets and `event_id = \"offset\"`, also give `consumer` a new value"
            )),
            // The client either reads nothing after such a batch, or skips it.
            Some(
                RDKafkaErrorCode::NotImplemented | RDKafkaErrorCode::UnsupportedCompressionType,
            ) => ReadError::Fatal(format!(
                "the topic has records that are compressed in a way that this binary cannot read \
                 ({reason}): for zstd it must be built with the feature `kafka-zstd`"
            )),
            Some(
                RDKafkaErrorCode::BadCompression
                | RDKafkaErrorCode::BadMessage
                | RDKafkaErrorCode::TopicAuthorizationFailed
                | RDKafkaErrorCode::GroupAuthorizationFailed
                | RDKafkaErrorCode::InvalidSessionTimeout
                | RDKafkaErrorCode::FencedInstanceId
                | RDKafkaErrorCode::Fatal,
            ) => ReadError::Fatal(reason),
            Some(_) | None => ReadError::Transient(reason),
        }
    }
}

impl ClientContext for Context {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error.rdkafka_error_code();
        if matches!(code, Some(RDKafkaErrorCode::AllBrokersDown | RDKafkaErrorCode::PartitionEOF)) {
            return;
        }
        let now = Instant::now();
        let mut errors = self.errors();
        errors.last = Some((now, reason.to_owned()));
        if code == Some(RDKafkaErrorCode::Authentication) && is_refusal(reason) {
            let series =
                errors.refusals.take().filter(|(_, latest, _)| now - *latest < ERROR_AGE_MAX);
            let since = series.map_or(now, |(since, ..)| since);
            errors.refusals = Some((since, now, reason.to_owned()));
            if !self.0.has_worked.load(Ordering::Relaxed) || now - since >= REFUSED_FOR_MAX {
                self.0.refused.cancel();
            }
        }
    }

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        Ok(self.0.tokens.as_ref().ok_or("no token endpoint is set")?.current()?)
    }
}

impl ConsumerContext for Context {}

/// Whether the broker said no. A connection that broke during the login, and a token endpoint that
/// is down, have the same error code.
fn is_refusal(reason: &str) -> bool {
    !["Local: ", "Disconnected", "Failed to acquire"].iter().any(|part| reason.contains(part))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a client gives up after this authentication error.
    fn gives_up(has_worked: bool, reason: &str) -> bool {
        let context = Context(Arc::new(State {
            tokens: None,
            has_worked: has_worked.into(),
            errors: Mutex::default(),
            refused: CancellationToken::new(),
        }));
        context.error(KafkaError::Global(RDKafkaErrorCode::Authentication), reason);
        assert!(context.explain("timeout").ends_with(reason));
        context.refusal().is_some()
    }

    #[test]
    fn an_outage_during_a_login_is_no_refusal() {
        let wrong =
            "SASL authentication error: Authentication failed: Invalid username or password";
        assert!(gives_up(false, wrong));
        assert!(!gives_up(true, wrong), "the broker may be starting");
        assert!(!gives_up(
            false,
            "SaslAuthenticateRequest failed: Local: Broker transport failure"
        ));
        assert!(!gives_up(false, "Failed to acquire SASL OAUTHBEARER token: no answer in time"));
    }
}
