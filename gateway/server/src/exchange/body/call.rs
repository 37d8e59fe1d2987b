//! Reads the body of a gRPC or Connect call, in which the client may stream.
//!
//! Only the schema, which the gateway lacks, says whether a call has one request message or several. A client that
//! streams may wait for a response before it ends its body. So the key plugins run early, as soon as they have
//! what they need: the head, or the first message. That is the same input as they get from a call with one
//! message.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use oncegate_policy::responses::ClientStreams;
use tokio::time::timeout;

use super::early::Unfinished;
use super::reader::{BodyReader, Stop};
use crate::base::framing::envelope::{Envelope, EnvelopeScanner};
use crate::base::problem::Problem;

/// A client that sends one message ends its body at once. If that takes longer, the client streams.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads to the end of the body.
pub(super) async fn read(
    request: &Unfinished<'_>,
    envelope: Envelope,
    reader: &mut BodyReader,
) -> Result<(), Stop> {
    let guard = request.context.guard();
    let may_stream = envelope.has_client_streams();
    let refuses_streams = may_stream && guard.stream.client_streams == ClientStreams::Refuse;
    let needs_message = request.needs_body();
    let mut may_ask_early = may_stream;
    let mut scanner = EnvelopeScanner::new(envelope);
    loop {
        let scanned = reader.bytes().len();
        let first_message = scanner.first_length().filter(|length| *length <= scanned);
        let has_several = scanner.messages() > 1;
        let has_ended = if may_ask_early && (first_message.is_some() || !needs_message) {
            // First read what has already arrived. The plugins run early only if the gateway would have to wait,
            // or if there are several messages.
            let ready = (!has_several).then(|| reader.advance().now_or_never()).flatten();
            let Some(has_ended) = ready else {
                may_ask_early = false;
                let first_message =
                    first_message.map(|length| Bytes::copy_from_slice(&reader.bytes()[..length]));
                request.require_key(first_message).await?;
                continue;
            };
            has_ended
        } else if refuses_streams && has_several {
            Err(Problem::ClientStream)
        } else if refuses_streams && first_message.is_some() {
            timeout(END_TIMEOUT, reader.advance()).await.unwrap_or(Err(Problem::ClientStream))
        } else {
            reader.advance().await
        };
        let is_whole = scanner.is_between_envelopes() && scanner.end_frame().is_none();
        match has_ended {
            Err(Problem::BodyTimeout) if may_stream && is_whole => {
                return Err(Problem::ClientStream.into());
            }
            Err(problem) => return Err(problem.into()),
            Ok(true) if is_whole => return Ok(()),
            Ok(false) if scanner.push(&reader.bytes()[scanned..]).is_ok() => {}
            Ok(_) => {
                let rule = "The body is not a sequence of whole messages, each with its length.";
                return Err(Problem::BadRequest(rule.to_owned()).into());
            }
        }
    }
}
