//! Active health checks: a background task regularly sends a request to each endpoint (server) of an
//! upstream, and marks the endpoint as healthy or unhealthy.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Request, header};
use http_body_util::BodyExt;
use oncegate_policy::definitions::HealthCheck;
use tokio::time::{sleep, timeout};

use super::endpoint::Endpoint;
use super::payload::{Payload, SendError};
use super::socket_limit;

/// This many consecutive results change an endpoint's health.
const CHECKS_TO_CHANGE: usize = 2;

/// Starts a task that checks the endpoint regularly, until the endpoint is dropped.
pub(super) fn start_checks(endpoint: &Arc<Endpoint>, check: HealthCheck) {
    let endpoint = Arc::downgrade(endpoint);
    tokio::spawn(async move {
        // Consecutive results that disagree with the endpoint's current health.
        let mut contradictions = 0;
        loop {
            let Some(endpoint) = endpoint.upgrade() else { return };
            let result = timeout(check.timeout, check_once(&endpoint, &check.path)).await;
            let result = result.unwrap_or_else(|_elapsed| Err("no response in time".to_owned()));
            // At the gateway's own limit of sockets, a failed check says nothing about the endpoint.
            if result.is_err() && socket_limit::is_reached() {
                drop(endpoint);
                sleep(check.interval).await;
                continue;
            }
            let health = &endpoint.health;
            contradictions =
                if result.is_ok() == health.is_healthy() { 0 } else { contradictions + 1 };
            if contradictions == CHECKS_TO_CHANGE {
                contradictions = 0;
                health.set_healthy(result.is_ok());
                match result {
                    Ok(()) => {
                        tracing::info!(endpoint = %endpoint.config, "upstream endpoint healthy again")
                    }
                    Err(cause) => {
                        tracing::warn!(endpoint = %endpoint.config, cause, "upstream endpoint unhealthy");
                    }
                }
            }
            drop(endpoint);
            sleep(check.interval).await;
        }
    });
}

/// Runs one check. It opens a new connection, because connecting is part of what is checked.
async fn check_once(endpoint: &Endpoint, path: &str) -> Result<(), String> {
    let mut request = Request::new(());
    *request.uri_mut() = path.parse().map_err(|error| format!("{path}: {error}"))?;
    let agent = HeaderValue::from_static("oncegate-health-check");
    request.headers_mut().insert(header::USER_AGENT, agent);
    let (parts, ()) = request.into_parts();
    let head = endpoint.address.request_head(&parts).map_err(|error| error.to_string())?;
    let mut connected = endpoint.connector.connect().await.map_err(|error| error.cause)?;
    let response = match connected.sender.send(head, Payload::Buffered(Bytes::new(), None)).await {
        Ok(response) => response,
        Err(SendError::LeaseRanOut) => return Err("there is no lease".to_owned()),
        Err(
            SendError::Unsent(cause)
            | SendError::GoAway(cause)
            | SendError::Refused(cause)
            | SendError::Ended(_, cause)
            | SendError::Lost(_, cause),
        ) => return Err(cause),
    };
    let status = response.status();
    // Drain the body, so that the connection does not close in the middle of it.
    drop(http_body_util::Limited::new(response.into_body(), 1 << 16).collect().await);
    match status.is_success() || status.is_redirection() {
        true => Ok(()),
        false => Err(format!("status {status}")),
    }
}
