//! `Side` is the source or the target store of `oncegate store copy`. This file also has the types in which
//! that command reports its progress and its refusals.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use oncegate_core::{Identity, Timestamp};
use oncegate_store::metadata_names::NAMESPACE;
use oncegate_store::{Error, RawStore};

use crate::records::metadata;
use crate::records::metered::MeteredStore;

/// An open store. Sealed (encrypted) records are passed through as they are.
pub struct Side {
    pub(crate) store: Arc<dyn RawStore>,
    /// The same store, for locks and changes of metadata.
    pub(crate) metered: MeteredStore,
    pub(crate) place: String,
    pub(crate) namespace: String,
    /// Whether gateways can use it while it is open here.
    pub(crate) is_shared: bool,
}

/// What a copy is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A step begins. It may have a number of records.
    Step(&'static str, Option<u64>),
    /// So many more of these records are done.
    Advance(u64),
}

/// The state of a store forbids the command.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub(super) String);

/// Returns a [`Refused`] with this message.
macro_rules! refuse {
    ($($message:tt)*) => {
        return Err(Refused(format!($($message)*)).into())
    };
}
pub(super) use refuse;

impl Side {
    /// The namespace of the gateway that used an embedded store last. Version 0.2.0 does not note it.
    pub async fn noted_namespace(&self) -> Result<Option<String>> {
        let text = self.metadata(NAMESPACE).await?;
        Ok(text.map(|text| String::from_utf8_lossy(&text).into_owned()))
    }

    /// Closes files and connections.
    pub async fn close(&self) {
        self.store.close().await;
    }

    /// Awaits a call of the store. Its error names the store.
    pub(super) async fn call<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T> {
        call.await.with_context(|| self.place.clone())
    }

    /// The time by the store's clock. This also checks that the store can be used. If it cannot, the error is
    /// taken from the store's health, which has the better explanation.
    pub(super) async fn time(&self) -> Result<Timestamp> {
        let time = self.call(self.store.time()).await;
        time.map_err(|error| match self.store.health().problem {
            Some(problem) => anyhow!("{self}: {problem}"),
            None => error,
        })
    }

    pub(super) async fn identities(&self) -> Result<Vec<Identity>> {
        self.call(self.store.identities()).await
    }

    pub(super) async fn metadata(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.call(self.store.metadata(name)).await
    }

    /// Changes a metadata value that others may write too. This works on a full store.
    pub(super) async fn change(
        &self,
        name: &str,
        ttl: Duration,
        change: impl Fn(Option<&[u8]>) -> Option<Vec<u8>>,
    ) -> Result<()> {
        self.call(metadata::update(&self.metered, name, ttl, change)).await
    }
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.place)
    }
}
