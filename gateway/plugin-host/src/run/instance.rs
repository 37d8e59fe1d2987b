//! One instance of a plugin, and the calls of its exports.
//!
//! Without `reuse`, an instance serves one call, so leaked or corrupted memory cannot affect the
//! next request. After any error the instance is dropped, with or without `reuse`.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;
use wasmtime::component::{ComponentNamedList, Lift, Lower};
use wasmtime::{Store, component};

use crate::base::bindings::Guest;
use crate::base::bindings::oncegate::plugin::types as wire;
use crate::base::error::{DeriveError, Problem};
use crate::base::limits::Limits;
use crate::base::manifest::{Manifest, Needs};
use crate::base::text::shortened;
use crate::compile::engine;
use crate::output::decision::{self, Decision};
use crate::output::probing::{self, Finding, ProbeRequest, Question};
use crate::output::settlement::{self, Settlement};
use crate::request::{Request, Response};
use crate::run::catalog::CompiledComponent;
use crate::run::imports::HostState;

/// The most bytes that a guest may pass to the host in one call, or return. It is higher than every limit for a
/// specific value, so that the error names the specific limit.
pub(crate) const TRANSFER_BYTES_MAX: usize = 2 * 1024 * 1024;

/// An instance whose memory has grown by more than this since `configure` is not reused.
pub(crate) const GROWTH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A guest with its wasmtime store.
pub(crate) struct Instance {
    store: Store<HostState>,
    instance: component::Instance,
    guest: Guest,
    /// Memory after `configure`, in bytes.
    configured_bytes: usize,
    /// The permit for one place in the engine's pool of instances. It is the last field, so that it is dropped
    /// after the store has freed that place.
    _slot: OwnedSemaphorePermit,
}

impl Instance {
    pub(crate) async fn fresh(
        slot: OwnedSemaphorePermit,
        mut store: Store<HostState>,
        compiled: &CompiledComponent,
    ) -> Result<Self, DeriveError> {
        let instantiated = compiled.pre.instantiate_async(&mut store).await;
        let instance = instantiated.map_err(|error| {
            let failure = failure(&store, &error);
            // No value has crossed the interface yet, so this cannot be invalid output. The host must be out of
            // resources.
            let is_pool_full = matches!(failure, DeriveError::InvalidOutput(_));
            if is_pool_full { DeriveError::overloaded(&store.data().limits) } else { failure }
        })?;
        let guest = compiled.exports.load(&mut store, &instance);
        let guest = guest.map_err(|error| DeriveError::WrongInterface(format!("{error:#}")))?;
        Ok(Self { store, instance, guest, configured_bytes: 0, _slot: slot })
    }

    /// Calls `configure`. The inner error is the plugin's rejection of the configuration.
    pub(crate) async fn configure(
        &mut self,
    ) -> Result<Result<Manifest, Vec<Problem>>, DeriveError> {
        let environment = self.store.data().environment.clone();
        let result = self.guest.call_configure(&mut self.store, &environment.config).await;
        let result = result.map_err(|error| failure(&self.store, &error))?;
        self.configured_bytes = self.store.data().memory.bytes;
        match result {
            Ok(manifest) => Manifest::accept(manifest).map(Ok),
            Err(problems) => Ok(Err(problems.into_iter().map(problem).collect())),
        }
    }

    /// Whether the guest has needed more memory than it started with.
    pub(crate) fn has_allocated(&self) -> bool {
        self.store.data().memory.has_grown
    }

    /// Calls `derive`, which finds the key of a request.
    pub(crate) async fn derive(
        &mut self,
        limits: &Limits,
        request: Arc<Request>,
        needs: Needs,
    ) -> Result<Decision, DeriveError> {
        self.store.data_mut().bind_request(request, needs);
        let result = self.guest.call_derive(&mut self.store).await;
        self.store.data_mut().end_call(result.is_ok());
        match result.map_err(|error| failure(&self.store, &error))? {
            Ok(decision) => decision::accept(decision, needs, limits.output_bytes),
            Err(message) => Err(DeriveError::Failed(shortened(message))),
        }
    }

    /// Calls `settle`, which classifies an upstream response.
    pub(crate) async fn settle(
        &mut self,
        limits: &Limits,
        request: Arc<Request>,
        needs: Needs,
        response: Arc<Response>,
    ) -> Result<Option<Settlement>, DeriveError> {
        let status = response.status;
        let state = self.store.data_mut();
        state.bind_request(request, needs);
        state.bind_response(response);
        let output: Option<wire::Settlement> = self.call("settle", ()).await?;
        output.map(|output| settlement::accept(output, status, limits.output_bytes)).transpose()
    }

    /// Calls `ask`, which builds the probe request for a key.
    pub(crate) async fn ask(
        &mut self,
        limits: &Limits,
        question: &Question,
    ) -> Result<Option<ProbeRequest>, DeriveError> {
        let request: Option<wire::ProbeRequest> =
            self.call("ask", (wire::Question::from(question),)).await?;
        request.map(|request| probing::accept(request, limits.output_bytes)).transpose()
    }

    /// Calls `judge`, which interprets the response to a probe.
    pub(crate) async fn judge(
        &mut self,
        question: &Question,
        response: Arc<Response>,
    ) -> Result<Finding, DeriveError> {
        self.store.data_mut().bind_response(response);
        let finding: wire::Finding = self.call("judge", (wire::Question::from(question),)).await?;
        Ok(finding.into())
    }

    /// Sets the request and the upstream's message that the next call can read. That call must be to an export of a
    /// protocol plugin.
    pub(crate) fn bind_protocol(
        &mut self,
        request: Arc<Request>,
        needs: Needs,
        response: Option<Arc<Response>>,
    ) {
        self.store.data_mut().bind_protocol(request, needs, response);
    }

    /// Calls an optional export.
    pub(crate) async fn call<P, R>(&mut self, name: &str, params: P) -> Result<R, DeriveError>
    where
        P: ComponentNamedList + Lower + Send + Sync + 'static,
        R: Lift + Send + Sync + 'static,
        (Result<R, String>,): ComponentNamedList + Lift,
    {
        let function =
            self.instance.get_typed_func::<P, (Result<R, String>,)>(&mut self.store, name);
        let function =
            function.map_err(|error| DeriveError::WrongInterface(format!("{name}: {error:#}")))?;
        let result = function.call_async(&mut self.store, params).await;
        self.store.data_mut().end_call(result.is_ok());
        let (result,) = result.map_err(|error| failure(&self.store, &error))?;
        result.map_err(|message| DeriveError::Failed(shortened(message)))
    }

    /// Calls one of the state accessors of an instrumented component (see `instrument`).
    pub(crate) async fn read_state<R>(
        &mut self,
        interface: &str,
        part: &str,
    ) -> Result<R, DeriveError>
    where
        R: Lift + Send + Sync + 'static,
        (R,): ComponentNamedList + Lift,
    {
        let Self { store, instance, .. } = self;
        // The result may be as large as the guest's memory.
        store.set_hostcall_fuel(usize::MAX);
        let interface = instance.get_export_index(&mut *store, None, interface);
        let part = instance.get_export_index(&mut *store, interface.as_ref(), part);
        let part = part.ok_or_else(|| DeriveError::WrongInterface("no such state".into()))?;
        let function = instance.get_typed_func::<(), (R,)>(&mut *store, part);
        let function =
            function.map_err(|error| DeriveError::WrongInterface(format!("{error:#}")))?;
        let result = function.call_async(&mut *store, ()).await;
        result.map(|(state,)| state).map_err(|error| failure(store, &error))
    }

    /// Resets the limits on time and host calls, for the next call.
    pub(crate) fn renew(&mut self, limits: &Limits) {
        self.store.data_mut().renew(limits);
        self.store.set_hostcall_fuel(TRANSFER_BYTES_MAX);
        engine::reset_time_limit(&mut self.store, limits);
    }

    /// The size of all its memories together.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.store.data().memory.bytes
    }

    /// Whether its memory has grown too much for reuse.
    pub(crate) fn has_grown(&self) -> bool {
        let grown = self.store.data().memory.bytes.saturating_sub(self.configured_bytes);
        grown > GROWTH_BYTES_MAX
    }
}

/// Classifies wasmtime's error for a call, and logs its details at the level `debug`.
fn failure(store: &Store<HostState>, error: &wasmtime::Error) -> DeriveError {
    let state = store.data();
    let failure =
        DeriveError::from_call(error, &state.limits, state.memory.denied, state.last_error());
    // The full backtrace and wasmtime's message help only the plugin's author.
    tracing::debug!(
        plugin = &*state.environment.name,
        reason = failure.code(),
        detail = format!("{error:#}"),
        "plugin call ended by an error"
    );
    failure
}

fn problem(problem: wire::Problem) -> Problem {
    Problem { at: shortened(problem.at), message: shortened(problem.message) }
}
