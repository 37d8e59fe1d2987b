//! Calls the exports of a protocol plugin: `interpret`, `refuse`, `remember` and `adapt`.
//!
//! A *protocol plugin* teaches the gateway a protocol on top of HTTP, such as JSON-RPC. A *message* is a whole
//! response, or one event of a stream. A stream causes one call for each event, so these calls reuse instances as
//! `derive` does. If the plugin lacks an export, its method returns a neutral result, and the call is not counted.

use std::sync::Arc;

use bytes::Bytes;
use wasmtime::component::{ComponentNamedList, Lift, Lower};

use super::Plugin;
use crate::base::bindings::oncegate::plugin::protocol_types as wire;
use crate::base::error::{DeriveError, LoadError};
use crate::output::decision::check_size;
use crate::output::edits::{self, Adapted};
use crate::output::protocol::{
    GatewayRefusal, Interpretation, ProtocolExports, REMEMBERED_BYTES_MAX, Replay, WrittenRefusal,
};
use crate::plugin::health::FailedCall;
use crate::plugin::samples::{self, check_agreement};
use crate::request::{Request, Response};

impl Plugin {
    /// Which exports of the world `protocol` it has.
    pub fn protocol_exports(&self) -> ProtocolExports {
        self.compiled.protocol
    }

    /// What one message of the upstream means for the key; `None` if the message does not show that.
    ///
    /// # Errors
    /// The plugin gave no valid result. The outcome is unknown then.
    pub async fn interpret(
        &self,
        request: &Arc<Request>,
        response: &Arc<Response>,
    ) -> Result<Option<Interpretation>, DeriveError> {
        if !self.protocol_exports().interpret {
            return Ok(None);
        }
        let accept = |output: Option<wire::Interpretation>| {
            let bytes_max = self.runtime.limits.output_bytes;
            output.map(|output| Interpretation::accept(output, bytes_max)).transpose()
        };
        self.call_protocol("interpret", (), request, Some(response), accept).await
    }

    /// A refusal in the client's protocol; `None` leaves it to the route.
    ///
    /// # Errors
    /// The plugin gave no valid result.
    pub async fn refuse(
        &self,
        request: &Arc<Request>,
        why: &GatewayRefusal,
    ) -> Result<Option<http::Response<Bytes>>, DeriveError> {
        Ok(self.write_refusal(request, why).await?.map(WrittenRefusal::into_response))
    }

    /// Extracts from the first request what [`Plugin::adapt`] will need for replays. The result must not be logged.
    ///
    /// # Errors
    /// The plugin gave no valid result.
    pub async fn remember(&self, request: &Arc<Request>) -> Result<Vec<u8>, DeriveError> {
        if !self.protocol_exports().remember {
            return Ok(Vec::new());
        }
        let accept = |bytes: Vec<u8>| check_size(bytes.len(), REMEMBERED_BYTES_MAX).map(|()| bytes);
        self.call_protocol("remember", (), request, None, accept).await
    }

    /// Fits one message of a replay to the retry `request`.
    ///
    /// # Errors
    /// The plugin gave no valid result. The message must not be sent then.
    pub async fn adapt(
        &self,
        request: &Arc<Request>,
        response: &Arc<Response>,
        about: &Replay,
    ) -> Result<Adapted, DeriveError> {
        if !self.protocol_exports().adapt {
            return Ok(Adapted::default());
        }
        let accept = |output: Vec<wire::Edit>| edits::apply(output, response);
        let about = wire::Replay::from(about);
        self.call_protocol("adapt", (about,), request, Some(response), accept).await
    }

    /// Whether its protocol exports give valid results for a call that another plugin failed. True
    /// without such exports. Not counted in [`Plugin::health`].
    pub async fn handles(&self, failed: &FailedCall) -> bool {
        let plugin = self.checker();
        let request = &failed.request;
        let Ok(remembered) = plugin.remember(request).await else { return false };
        let Some(response) = &failed.response else {
            return plugin.write_refusal(request, &samples::refusal()).await.is_ok();
        };
        let about = Replay { remembered: remembered.into(), is_live: false };
        plugin.interpret(request, response).await.is_ok()
            && plugin.adapt(request, response, &about).await.is_ok()
    }

    async fn write_refusal(
        &self,
        request: &Arc<Request>,
        why: &GatewayRefusal,
    ) -> Result<Option<WrittenRefusal>, DeriveError> {
        if !self.protocol_exports().refuse {
            return Ok(None);
        }
        let accept =
            |output: Option<wire::Response>| output.map(WrittenRefusal::accept).transpose();
        let why = wire::GatewayRefusal::from(why);
        self.call_protocol("refuse", (why,), request, None, accept).await
    }

    /// Calls an export, validates its output with `accept`, and counts the call.
    async fn call_protocol<P, R, T>(
        &self,
        export: &str,
        params: P,
        request: &Arc<Request>,
        response: Option<&Arc<Response>>,
        accept: impl FnOnce(R) -> Result<T, DeriveError>,
    ) -> Result<T, DeriveError>
    where
        P: ComponentNamedList + Lower + Send + Sync + 'static,
        R: Lift + Send + Sync + 'static,
        (Result<R, String>,): ComponentNamedList + Lift,
    {
        let call = async {
            let _turn = self.turn(request, response).await;
            let (mut instance, calls_left) = self.instance(request, response).await?;
            instance.bind_protocol(request.clone(), self.manifest.needs, response.cloned());
            // An error or a cancellation drops the instance here.
            let output = accept(instance.call(export, params).await?)?;
            self.keep_for_reuse(instance, calls_left, request.principal.clone());
            Ok(output)
        };
        // Boxed, to keep the futures of routes without a protocol plugin small.
        let result = Box::pin(call).await;
        self.tracker.count(request, response, &result);
        result
    }

    /// Calls each export with the samples, and compares the results with those of `checker`.
    pub(super) async fn run_protocol_samples(&self, checker: &Self) -> Result<(), LoadError> {
        let request = &samples::plain();
        let why = &samples::refusal();
        let first = self.write_refusal(request, why).await;
        check_agreement("a refusal", first, checker.write_refusal(request, why).await)?;

        let first = self.remember(request).await;
        let remembered = first.clone().unwrap_or_default().into();
        check_agreement("a request to remember", first, checker.remember(request).await)?;

        let replay = &Replay { remembered, is_live: false };
        for (name, response) in &samples::responses() {
            let first = self.interpret(request, response).await;
            check_agreement(name, first, checker.interpret(request, response).await)?;
            // Only a buffered response is replayed.
            if response.body.is_some() {
                let first = self.adapt(request, response, replay).await;
                let second = checker.adapt(request, response, replay).await;
                check_agreement(&format!("the replay of {name}"), first, second)?;
            }
        }
        Ok(())
    }
}
