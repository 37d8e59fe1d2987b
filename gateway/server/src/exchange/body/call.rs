//! Reads the body of a gRPC or Connect call, in which the client may stream.
//!
//! Only the schema says whether a call has one message. A client that streams may wait for an answer
//! before it ends its body. So the key plugins are asked early, as soon as they have what they need: the
//! head, or the first message. They would see the same of a call with one message.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt;
use oncegate_plugin_host as plugin_host;
use oncegate_policy::ClientStreams;
use tokio::time::timeout;

use super::reader::{BodyReader, Stop};
use crate::exchange::context::Context;
use crate::exchange::identity::{Compat, NoKey, run_plugins};
use crate::framing::envelope::{Envelope, EnvelopeScanner};
use crate::problem::Problem;

/// A client that sends one message ends its body at once. If that takes longer, the client streams.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads to the end of the body. `view_with` makes the request that plugins see, with a given body.
pub(super) async fn read(
    context: &Context,
    envelope: Envelope,
    reader: &mut BodyReader,
    view_with: impl Fn(Bytes) -> plugin_host::Request,
) -> Result<(), Stop> {
    let guard = context.guard();
    let may_stream = envelope.has_client_streams();
    let refuses = may_stream && guard.stream.client_streams == ClientStreams::Refuse;
    let mut plugins = guard.plugins.iter().filter_map(|name| context.generation.plugin(name));
    let needs_message = plugins.any(|plugin| plugin.manifest().needs.body);
    // An old rule may still find a key, and a signature covers the whole body.
    let mut may_ask_early = may_stream
        && context.route.old_keys(SystemTime::now).is_none()
        && context.generation.verifier(guard).is_none();
    let mut scanner = EnvelopeScanner::new(envelope);
    loop {
        let scanned = reader.bytes().len();
        let first = scanner.first_length().filter(|length| *length <= scanned);
        let has_several = scanner.messages() > 1;
        let has_ended = if may_ask_early && (first.is_some() || !needs_message) {
            let ready = (!has_several).then(|| reader.advance().now_or_never()).flatten();
            let Some(has_ended) = ready else {
                may_ask_early = false;
                let first = Bytes::copy_from_slice(&reader.bytes()[..first.unwrap_or(0)]);
                require_key(context, Arc::new(view_with(first))).await?;
                continue;
            };
            has_ended
        } else if refuses && has_several {
            Err(Problem::ClientStream)
        } else if refuses && first.is_some() {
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

/// Stops the reading unless the call has a key. The plugins run again when the body is whole.
async fn require_key(context: &Context, view: Arc<plugin_host::Request>) -> Result<(), Stop> {
    let (generation, guard) = (&context.generation, context.guard());
    match run_plugins(generation, guard, &guard.plugins, &view, Compat::Current, |_| {}).await {
        // After a failure it is not known whether there is a key. The second run reports it.
        Ok(_) | Err(NoKey::Failed(_) | NoKey::Unprotected("plugin-error")) => Ok(()),
        Err(NoKey::Rejected(problem) | NoKey::Refused(problem)) => Err(problem.into()),
        Err(NoKey::Unprotected(why)) => Err(Stop::Unprotected(why)),
    }
}
