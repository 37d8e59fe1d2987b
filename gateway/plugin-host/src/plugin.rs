//! [`Plugin`]: loads one WebAssembly plugin, and calls its exports.
//!
//! `derive` finds the key of a request. The optional `settle` classifies the upstream's response, and `ask` and
//! `judge` probe an unknown outcome. Each call runs in an instance of the plugin (the *guest*) that has run
//! `configure`.
//!
//! A plugin must be deterministic. To test that, a *checker* repeats calls in fresh instances: for sample requests
//! at load, and later for a small share of real decisions (the *recheck*).

pub(crate) mod health;
pub(crate) mod inspect;
pub(crate) mod loading;
pub(crate) mod plain_key;
mod protocol_calls;
pub(crate) mod samples;
pub(crate) mod snapshot;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use http::HeaderName;
use oncegate_core::hex;
use sha2::{Digest, Sha256};
use tokio::sync::SemaphorePermit;

use crate::base::error::{DeriveError, LoadError};
use crate::base::limits::Limits;
use crate::base::manifest::Manifest;
use crate::base::source::PluginSource;
use crate::messages::warnings::Warning;
use crate::output::decision::Decision;
use crate::output::probing::{Finding, ProbeRequest, Question};
use crate::output::settlement::Settlement;
use crate::plugin::health::{FailedCall, Health, HealthTracker};
use crate::plugin::loading::{LoadedComponent, Loader};
use crate::plugin::plain_key::PlainKey;
use crate::request::{Request, Response};
use crate::run::catalog::CompiledComponent;
use crate::run::environment::Environment;
use crate::run::frozen::FrozenTime;
use crate::run::instance::Instance;
use crate::run::reuse::{IdleInstance, PluginId};
use crate::run::runtime::Runtime;
use crate::run::time_slices::CallTimer;

const MIB: usize = 1 << 20;

/// The cost of one fresh instance.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The time to instantiate it.
    pub instantiate: Duration,
    /// All its memories together after one decision, in bytes.
    pub memory_bytes: usize,
}

/// A plugin that is compiled and configured, and has passed the sample requests.
pub struct Plugin {
    runtime: Arc<Runtime>,
    compiled: Arc<CompiledComponent>,
    /// Its snapshot after `configure`, if it has one.
    snapshot: Option<Arc<CompiledComponent>>,
    environment: Arc<Environment>,
    /// The environment of the checker's instances. It has another frozen time, and the results must still be the
    /// same.
    check_environment: Arc<Environment>,
    manifest: Manifest,
    /// Reads simple keys from a header without calling the guest, if the manifest allows that.
    plain_key: Option<PlainKey>,
    /// A request without this header has no key, and the guest is not called for it.
    needed_header: Option<HeaderName>,
    digest_hex: String,
    id: PluginId,
    /// How many calls one instance may serve. With 0 or 1, each call gets a fresh instance.
    reuse: u32,
    /// See [`PluginSource::has_time_per_mib`].
    has_time_per_mib: bool,
    /// Decisions so far, for the recheck.
    decisions: AtomicU64,
    tracker: HealthTracker,
}

impl Drop for Plugin {
    fn drop(&mut self) {
        self.runtime.idle.forget(self.id);
    }
}

impl std::fmt::Debug for Plugin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Plugin({} {})", self.name(), &self.digest_hex[..12])
    }
}

impl Plugin {
    /// Its name in the policy.
    pub fn name(&self) -> &str {
        &self.environment.name
    }

    /// SHA-256 of the component, in hexadecimal.
    pub fn digest_hex(&self) -> &str {
        &self.digest_hex
    }

    /// The manifest that `configure` returned.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The author's mistakes that were noticed so far, each once.
    pub fn warnings(&self) -> Vec<Warning> {
        self.environment.warnings.list()
    }

    /// Adds a warning that only the caller can detect. It is logged the first time.
    pub fn add_warning(&self, warning: Warning) {
        self.environment.warnings.add(self.name(), warning);
    }

    /// Its call statistics.
    pub fn health(&self) -> Health {
        self.tracker.health()
    }

    /// Starts or stops keeping the latest failed calls.
    pub fn keep_failed_calls(&self, enabled: bool) {
        self.tracker.keep_failed_calls(enabled);
    }

    /// The latest failed calls, while [`Plugin::keep_failed_calls`] is on.
    pub fn failed_calls(&self) -> Vec<FailedCall> {
        self.tracker.failed_calls()
    }

    /// Whether [`Plugin::settle`] can be called.
    pub fn settles(&self) -> bool {
        self.compiled.settles
    }

    /// Whether [`Plugin::ask`] and [`Plugin::judge`] can be called.
    pub fn probes(&self) -> bool {
        self.compiled.probes
    }

    /// Decides about a request, in a fresh instance or, with `reuse`, in an idle one. One in
    /// [`Limits::recheck_one_in`] decisions is compared with that of a fresh
    /// instance. An invalid key from the client gives a refusal.
    ///
    /// # Errors
    /// The plugin gave no valid decision, or the recheck gave another.
    pub async fn derive(&self, request: &Arc<Request>) -> Result<Decision, DeriveError> {
        self.derive_or_fail(request).await.or_else(DeriveError::into_refusal)
    }

    /// Like [`Plugin::derive`], but an invalid key from the client is [`DeriveError::BadKey`].
    pub async fn derive_or_fail(&self, request: &Arc<Request>) -> Result<Decision, DeriveError> {
        let result = self.decide(request).await;
        self.tracker.count(request, None, &result);
        let decision = result?;
        if self.is_recheck_due() {
            let agreed = Box::pin(self.recheck(request, &decision)).await;
            self.tracker.count(request, None, &agreed);
            agreed?;
        }
        Ok(decision)
    }

    /// Measures a fresh instance that decides about a request, for `oncegate plugin bench`.
    pub async fn cost(&self, request: &Arc<Request>) -> Result<Cost, DeriveError> {
        let started = Instant::now();
        let mut instance = self.fresh().await?;
        let instantiate = started.elapsed();
        self.configure(&mut instance).await?;
        instance.derive(&self.runtime.limits, request.clone(), self.manifest.needs).await?;
        Ok(Cost { instantiate, memory_bytes: instance.memory_bytes() })
    }

    /// Whether fresh instances start from a snapshot instead of running `configure`. A plugin has no snapshot with
    /// WASI or `reuse`, and in the other cases that the module `snapshot` describes.
    pub fn starts_configured(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Classifies the upstream's response to a request; `None` leaves that to the route.
    ///
    /// # Errors
    /// The plugin gave no valid result. The key must not be released then.
    pub async fn settle(
        &self,
        request: &Arc<Request>,
        response: &Arc<Response>,
    ) -> Result<Option<Settlement>, DeriveError> {
        let result = self.try_settle(request, response).await;
        self.tracker.count(request, Some(response), &result);
        result
    }

    /// Like [`Plugin::settle`], but not counted in [`Plugin::health`].
    pub async fn try_settle(
        &self,
        request: &Arc<Request>,
        response: &Arc<Response>,
    ) -> Result<Option<Settlement>, DeriveError> {
        let principal = &request.principal;
        let _turn = self.turn(request, Some(response)).await;
        let (mut instance, calls_left) = self.instance(request, Some(response)).await?;
        let limits = &self.runtime.limits;
        let needs = self.manifest.needs;
        let result = instance.settle(limits, request.clone(), needs, response.clone()).await?;
        self.keep_for_reuse(instance, calls_left, principal.clone());
        Ok(result)
    }

    /// Builds the probe request for a key; `None` if the plugin cannot probe this key.
    pub async fn ask(&self, question: &Question) -> Result<Option<ProbeRequest>, DeriveError> {
        self.configured_instance().await?.ask(&self.runtime.limits, question).await
    }

    /// Interprets the upstream's response to a probe.
    ///
    /// # Errors
    /// The plugin gave no valid result. The record must stay unchanged then.
    pub async fn judge(
        &self,
        question: &Question,
        response: &Arc<Response>,
    ) -> Result<Finding, DeriveError> {
        self.configured_instance().await?.judge(question, response.clone()).await
    }

    fn is_recheck_due(&self) -> bool {
        let one_in = self.runtime.limits.recheck_one_in;
        one_in > 0 && (self.decisions.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(one_in)
    }

    /// Repeats a decision with the checker, and fails if the result differs from `first`.
    async fn recheck(&self, request: &Arc<Request>, first: &Decision) -> Result<(), DeriveError> {
        match self.checker().decide(request).await {
            Ok(second) if second == *first => Ok(()),
            // A busy machine is not the plugin's fault.
            Err(DeriveError::TimedOut { .. } | DeriveError::Overloaded { .. }) => Ok(()),
            Ok(_) | Err(_) => Err(DeriveError::NonDeterministic),
        }
    }

    /// Like [`Plugin::derive_or_fail`], but neither counted nor rechecked.
    pub async fn decide(&self, request: &Arc<Request>) -> Result<Decision, DeriveError> {
        let plain_key = self.plain_key.as_ref();
        if let Some(decision) = plain_key.and_then(|header| header.decide(&request.headers)) {
            return Ok(decision);
        }
        if self.needed_header.as_ref().is_some_and(|name| !request.headers.contains_key(name)) {
            return Ok(Decision::Pass);
        }
        self.decide_in_guest(request).await
    }

    /// Like [`Plugin::decide`], but also calls the guest where the host could decide by a header (see
    /// `plain_key`). The tools for plugin authors use this.
    pub async fn decide_in_guest(&self, request: &Arc<Request>) -> Result<Decision, DeriveError> {
        let principal = &request.principal;
        let _turn = self.turn(request, None).await;
        let (mut instance, calls_left) = self.instance(request, None).await?;
        let limits = &self.runtime.limits;
        let needs = self.manifest.needs;
        // An error or a cancellation drops the instance here.
        let decision = instance.derive(limits, request.clone(), needs).await?;
        self.keep_for_reuse(instance, calls_left, principal.clone());
        Ok(decision)
    }

    /// Waits until a call may begin: for a permit if its bodies are large, and for the plugin's next time slice on
    /// this thread. Hold the result during the call.
    async fn turn(
        &self,
        request: &Request,
        response: Option<&Arc<Response>>,
    ) -> (Option<SemaphorePermit<'_>>, CallTimer<'_>) {
        let permit = self.runtime.turn(self.readable_bytes(request, response)).await;
        (permit, self.environment.time_slices.begin_call().await)
    }

    /// The size of the bodies that a call can read.
    fn readable_bytes(&self, request: &Request, response: Option<&Arc<Response>>) -> usize {
        let of_response =
            response.and_then(|response| response.body.as_ref()).map_or(0, |body| body.len());
        of_response + if self.manifest.needs.body { request.body.len() } else { 0 }
    }

    /// An instance for one call that can read these bodies, and how many more calls it may serve after that.
    async fn instance(
        &self,
        request: &Request,
        response: Option<&Arc<Response>>,
    ) -> Result<(Instance, u32), DeriveError> {
        let limits = &self.runtime.limits;
        let reusable = match self.reuse {
            0 | 1 => None,
            _ => self.runtime.idle.take(self.id, request.principal.as_deref()),
        };
        let (mut instance, calls_left) = match reusable {
            Some(IdleInstance { mut instance, calls_left, .. }) => {
                instance.renew(limits);
                self.runtime.ticker.note_call();
                (instance, calls_left - 1)
            }
            None => (Box::pin(self.configured_instance()).await?, self.reuse.saturating_sub(1)),
        };

        let mib = self.readable_bytes(request, response).div_ceil(MIB);
        if self.has_time_per_mib && mib > 1 {
            let wall_time = limits.wall_time.saturating_mul(mib.try_into().unwrap_or(u32::MAX));
            instance.renew(&Limits { wall_time, ..limits.clone() });
        }
        Ok((instance, calls_left))
    }

    /// Puts an instance into the idle pool, unless it has used up its calls or its memory has grown too much.
    fn keep_for_reuse(&self, instance: Instance, calls_left: u32, principal: Option<String>) {
        let runtime = &self.runtime;
        if calls_left == 0 || instance.has_grown() {
            return;
        }
        runtime.idle.put(IdleInstance { plugin: self.id, principal, calls_left, instance });
        // A call that needs a slot evicts an idle instance only once, before it begins to wait. Such a call may be
        // waiting already, so free a slot for it now.
        if runtime.slots.available_permits() == 0 {
            runtime.idle.evict_oldest();
        }
    }

    /// The same plugin for cross-checks: a fresh instance for each call, without the snapshot, and
    /// with the alternate frozen time.
    pub(crate) fn checker(&self) -> Self {
        Self {
            id: PluginId(self.runtime.next_plugin_id.fetch_add(1, Ordering::Relaxed)),
            runtime: self.runtime.clone(),
            compiled: self.compiled.clone(),
            snapshot: None,
            environment: self.check_environment.clone(),
            check_environment: self.environment.clone(),
            manifest: self.manifest.clone(),
            plain_key: None,
            needed_header: None,
            digest_hex: self.digest_hex.clone(),
            reuse: 1,
            has_time_per_mib: self.has_time_per_mib,
            decisions: AtomicU64::new(0),
            tracker: HealthTracker::default(),
        }
    }

    /// A fresh instance that is ready for a call.
    async fn configured_instance(&self) -> Result<Instance, DeriveError> {
        let mut instance = self.fresh().await?;
        self.configure(&mut instance).await?;
        Ok(instance)
    }

    async fn fresh(&self) -> Result<Instance, DeriveError> {
        let compiled = self.snapshot.as_ref().unwrap_or(&self.compiled);
        self.runtime.instance(compiled, &self.environment).await
    }

    /// Runs `configure`, unless the instance started from the snapshot.
    async fn configure(&self, instance: &mut Instance) -> Result<(), DeriveError> {
        if self.starts_configured() {
            return Ok(());
        }
        match instance.configure().await? {
            Ok(manifest) if manifest == self.manifest => Ok(()),
            Ok(_) | Err(_) => {
                let rule = "`configure` returns a different result than when the plugin was loaded";
                Err(DeriveError::InvalidOutput(rule.into()))
            }
        }
    }

    /// Compiles and configures a plugin, and tests it with the sample requests.
    pub(crate) async fn load(
        runtime: &Arc<Runtime>,
        source: PluginSource,
    ) -> Result<Self, LoadError> {
        let digest = check_bytes(&source, runtime.limits.component_bytes)?;
        let warnings = Arc::default();
        let [environment, check_environment] = [FrozenTime::Normal, FrozenTime::Alternate]
            .map(|frozen_time| Arc::new(Environment::new(&source, &warnings, frozen_time)));
        let loader = Loader {
            runtime: runtime.clone(),
            source: source.clone(),
            digest,
            environment: Arc::clone(&environment),
        };
        let LoadedComponent { compiled, snapshot, manifest } = loader.run().await?;
        let plain_key = PlainKey::declared(&manifest)?;
        let needed_header = plain_key::needed_header(&manifest)?;
        let digest_hex = hex(&compiled.digest);
        let runtime = runtime.clone();
        let mut plugin = Self {
            id: PluginId(runtime.next_plugin_id.fetch_add(1, Ordering::Relaxed)),
            runtime,
            compiled,
            snapshot,
            environment,
            check_environment,
            manifest,
            plain_key,
            needed_header,
            digest_hex,
            reuse: source.reuse,
            has_time_per_mib: source.has_time_per_mib,
            decisions: AtomicU64::new(0),
            tracker: HealthTracker::default(),
        };
        plugin.run_samples().await?;
        // The samples do not count as calls.
        plugin.tracker = HealthTracker::default();
        Ok(plugin)
    }

    /// Calls every export with each sample, and compares the results with those of the checker. Its
    /// instances also repeat `configure`, which must return the same manifest.
    async fn run_samples(&self) -> Result<(), LoadError> {
        let checker = &self.checker();
        let plain_keys = self.plain_key.iter().flat_map(PlainKey::samples);
        for (name, request) in samples::requests().into_iter().chain(plain_keys) {
            samples::check_agreement(
                name,
                self.decide(&request).await,
                checker.decide(&request).await,
            )?;
        }
        if self.settles() {
            let request = &samples::plain();
            for (name, response) in samples::responses() {
                let first = self.settle(request, &response).await;
                samples::check_agreement(name, first, checker.settle(request, &response).await)?;
            }
        }
        if self.probes() {
            let question = &samples::question();
            samples::check_agreement(
                "a probe for a key",
                self.ask(question).await,
                checker.ask(question).await,
            )?;
            for (name, response) in samples::responses() {
                let first = self.judge(question, &response).await;
                samples::check_agreement(name, first, checker.judge(question, &response).await)?;
            }
        }
        self.run_protocol_samples(checker).await
    }
}

/// Checks the size of a component and its pinned digest, if it has one. Returns its SHA-256.
fn check_bytes(source: &PluginSource, max: usize) -> Result<[u8; 32], LoadError> {
    let bytes = source.bytes.len();
    if bytes > max {
        return Err(LoadError::TooLarge { bytes, max });
    }
    let digest: [u8; 32] = Sha256::digest(&source.bytes).into();
    match source.sha256 {
        Some(pinned) if pinned != digest => {
            Err(LoadError::PinMismatch { pinned: hex(&pinned), found: hex(&digest) })
        }
        Some(_) | None => Ok(digest),
    }
}
