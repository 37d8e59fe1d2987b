//! [`RawStore`] for Redis: exports and imports records as bytes, for copies between stores.
//!
//! It needs only the ACL rights that a gateway has. Those do not include `PTTL`, so each expiry comes from the record's
//! header. One script call handles many records. If Redis has shards it handles one, and the calls are pipelined.
//!
//! Each record has up to three keys: itself, the *marker* that refuses its key after the retention, and the *label*
//! that lets operators trace its request.

use std::sync::LazyLock;

use futures::future::try_join_all;
use oncegate_core::{Identity, StateName, Timestamp};
use redis::Script;

use super::keyspace::Keyspace;
use super::reply::classify;
use super::router::{NodeConnection, Router};
use super::slots::SlotMap;
use super::{RedisStore, discard};
use crate::confirmation::Confirm;
use crate::record::encode;
use crate::{
    Certainty, Error, ErrorKind, Extent, LEDGER_HOURS, LedgerPage, RawRecord, RawStore,
    StoreFuture, ledger,
};

/// The `COUNT` of one `SCAN`.
const SCAN_STEP: usize = 2000;
/// How many records one call handles. It blocks Redis for about a millisecond.
const RECORDS_PER_CALL: usize = 125;
/// The latest expiry in milliseconds. Lua's numbers are doubles, which are exact up to here.
const EXPIRY_MAX: u64 = 1 << 52;

/// Only copies use this script and the next, so they are loaded at their first use.
static EXPORT: LazyLock<Script> = LazyLock::new(|| {
    Script::new(concat!("#!lua flags=no-writes\n", include_str!("scripts/export.lua")))
});
static IMPORT: LazyLock<Script> =
    LazyLock::new(|| Script::new(concat!("#!lua\n", include_str!("scripts/import.lua"))));

impl RedisStore {
    fn records_per_call(&self) -> usize {
        self.router.records_per_call(RECORDS_PER_CALL)
    }

    /// The names of a record, its marker and its label.
    fn names(&self, id: &Identity) -> [String; 3] {
        let name = self.keyspace.name(id);
        let marker = Keyspace::marker(&name);
        let label = Keyspace::label(&name);
        [name, marker, label]
    }

    async fn export_some(
        &self,
        ids: &[Identity],
        extent: Extent,
    ) -> Result<(Timestamp, Vec<Option<RawRecord>>), Error> {
        let names: Vec<String> = ids.iter().flat_map(|id| self.names(id)).collect();
        let bytes_max = extent.bytes_max();
        let (reply, connection) =
            self.run_on(&EXPORT, &names, [bytes_max.to_string().as_bytes(), &[]]).await?;
        let found =
            read_export(reply.bytes(), bytes_max).filter(|(_, found)| found.len() == ids.len());
        found.ok_or_else(|| discard(&connection, &reply))
    }

    /// Sets or deletes the keys `names`, unless `deadline` has passed. `values` has one result of `pack` for each key.
    async fn write_before(
        &self,
        deadline: Timestamp,
        names: &[String],
        values: &[u8],
    ) -> Result<(), Error> {
        let deadline = deadline.0.to_string();
        let (reply, connection) =
            self.run_on(&IMPORT, names, [values, deadline.as_bytes()]).await?;
        match reply.bytes() {
            b"1" => self.confirm(Confirm::Write, &connection, || names[0].clone()).await,
            // Other calls of the same import may have been in time.
            b"0" => Err(Error::new(
                ErrorKind::TimedOut,
                Certainty::MaybeApplied,
                "a write reached Redis after its deadline: the command was paused, the network is slow, \
                 or the clocks of the cluster's nodes differ",
            )),
            _ => Err(discard(&connection, &reply)),
        }
    }

    async fn import_some(
        &self,
        records: &[(Identity, Option<RawRecord>)],
        deadline: Timestamp,
    ) -> Result<(), Error> {
        let mut names = Vec::new();
        let mut values = Vec::new();
        for (id, record) in records {
            names.extend(self.names(id));
            pack_record(record.as_ref(), &mut values);
        }
        self.write_before(deadline, &names, &values).await
    }

    /// Fails if slots have moved since `before`, because `SCAN` may miss a key that moves to another node.
    async fn check_slots(&self, before: Option<&SlotMap>) -> Result<(), Error> {
        let (Router::Sharded(cluster), Some(before)) = (&*self.router, before) else {
            return Ok(());
        };
        match cluster.current_map().await?.owners() == before.owners() {
            true => Ok(()),
            false => {
                Err(Error::unavailable("slots of the Redis Cluster have moved to other nodes"))
            }
        }
    }

    /// The keys on all primaries that match `pattern`, converted by `parse`. Keys that it rejects are skipped.
    async fn scan_keys<T>(
        &self,
        pattern: String,
        parse: impl Fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let map = match &*self.router {
            Router::Single(_) => None,
            Router::Sharded(cluster) => Some(cluster.map()?),
        };
        let primaries = self.router.all_primaries()?;
        self.check_slots(map.as_ref()).await?;
        let mut scans = Vec::new();
        for node in primaries {
            scans.push(scan_node(node, &pattern, &parse));
        }
        let found = try_join_all(scans).await?;
        self.check_slots(map.as_ref()).await?;
        Ok(found.into_iter().flatten().collect())
    }
}

async fn scan_node<T>(
    node: NodeConnection,
    pattern: &str,
    parse: &impl Fn(&[u8]) -> Option<T>,
) -> Result<Vec<T>, Error> {
    let mut found = Vec::new();
    let mut cursor = 0;
    loop {
        let mut command = redis::cmd("SCAN");
        command.arg(cursor).arg("MATCH").arg(pattern);
        let reply = node.send(command.arg("COUNT").arg(SCAN_STEP)).await?;
        let (next, names): (u64, Vec<Vec<u8>>) =
            redis::from_redis_value(reply).map_err(|error| classify(error.into()).error)?;
        found.extend(names.iter().filter_map(|name| parse(name)));
        if next == 0 {
            return Ok(found);
        }
        cursor = next;
    }
}

/// Parses the reply of `export.lua`.
fn read_export(reply: &[u8], bytes_max: usize) -> Option<(Timestamp, Vec<Option<RawRecord>>)> {
    let (now, mut rest) = reply.split_first_chunk()?;
    let now = Timestamp(u64::from_be_bytes(*now));
    let mut records = Vec::new();
    while !rest.is_empty() {
        let record = take_value(&mut rest, bytes_max)?;
        let marker = take_value(&mut rest, bytes_max)?;
        let label = take_value(&mut rest, usize::MAX)?.map(|(label, _)| label).unwrap_or_default();
        let mut found = [record, marker].into_iter().flatten();
        records.push(found.find_map(|(bytes, len)| RawRecord::new(bytes, len, label, now)));
    }
    Some((now, records))
}

/// The first bytes of a value and its length, if the key exists. The outer `None` is an invalid reply.
pub(super) fn take_value<'a>(
    reply: &mut &'a [u8],
    bytes_max: usize,
) -> Option<Option<(&'a [u8], usize)>> {
    let (len, rest) = reply.split_first_chunk()?;
    *reply = rest;
    let Ok(len) = usize::try_from(i32::from_be_bytes(*len)) else { return Some(None) };
    Some(Some((reply.split_off(..len.min(bytes_max))?, len)))
}

/// Appends the values of a record's three keys, for `import.lua`.
fn pack_record(record: Option<&RawRecord>, out: &mut Vec<u8>) {
    let Some(RawRecord { bytes, label, header, .. }) = record else {
        return (0..3).for_each(|_| pack(None, None, out));
    };
    let bytes = bytes.as_slice();
    let expires = header.as_ref().map(|header| header.expires_at);
    if header.as_ref().is_some_and(|header| header.state_name() == StateName::Expired) {
        // The exported record is itself a marker, so it goes under the marker's key.
        pack(None, None, out);
        pack(Some(bytes), expires, out);
    } else {
        pack(Some(bytes), expires, out);
        let marker = header.as_ref().and_then(|header| header.marker());
        pack(marker.as_ref().map(encode).as_deref(), marker.map(|marker| marker.expires_at), out);
    }
    pack((!label.is_empty()).then_some(label.as_slice()), expires, out);
}

/// Appends one key's expiry in milliseconds (0 for never), its length (-1 to delete the key), and its value.
fn pack(value: Option<&[u8]>, expires: Option<Timestamp>, out: &mut Vec<u8>) {
    let expires = expires.map_or(0, |at| at.0.div_ceil(1000).clamp(1, EXPIRY_MAX));
    // Redis refuses a command long before a value has 2 GiB.
    let len = value.map_or(-1, |value| i32::try_from(value.len()).unwrap_or(i32::MAX));
    out.extend(expires.to_be_bytes());
    out.extend(len.to_be_bytes());
    out.extend_from_slice(value.unwrap_or_default());
}

impl RawStore for RedisStore {
    fn time(&self) -> StoreFuture<'_, Timestamp> {
        // Every export returns Redis's time, so export an arbitrary identity.
        Box::pin(async { Ok(self.export_some(&[Identity([0; 32])], Extent::Header).await?.0) })
    }

    fn identities(&self) -> StoreFuture<'_, Vec<Identity>> {
        let of_record_or_marker =
            |key: &[u8]| self.keyspace.identity(key.strip_suffix(b"x").unwrap_or(key));
        Box::pin(self.scan_keys(self.keyspace.pattern() + "*", of_record_or_marker))
    }

    fn metadata_names(&self) -> StoreFuture<'_, Vec<String>> {
        Box::pin(
            self.scan_keys(self.keyspace.metadata("*"), |key| self.keyspace.metadata_name(key)),
        )
    }

    fn export<'a>(
        &'a self,
        ids: &'a [Identity],
        extent: Extent,
    ) -> StoreFuture<'a, Vec<Option<RawRecord>>> {
        let calls = ids.chunks(self.records_per_call()).map(|ids| self.export_some(ids, extent));
        let calls = try_join_all(calls.collect::<Vec<_>>());
        Box::pin(async { Ok(calls.await?.into_iter().flat_map(|(_, found)| found).collect()) })
    }

    fn import(
        &self,
        records: Vec<(Identity, Option<RawRecord>)>,
        deadline: Timestamp,
    ) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let mut calls = Vec::new();
            for records in records.chunks(self.records_per_call()) {
                calls.push(self.import_some(records, deadline));
            }
            try_join_all(calls).await.map(drop)
        })
    }

    fn replace_page(
        &self,
        hour: u64,
        page: LedgerPage,
        deadline: Timestamp,
    ) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            let expires = Timestamp((hour + 1 + LEDGER_HOURS).saturating_mul(3_600_000_000));
            let text = ledger::write(&page);
            let mut value = Vec::new();
            pack((!page.is_empty()).then_some(text.as_bytes()), Some(expires), &mut value);
            self.write_before(deadline, &[self.keyspace.page(hour)], &value).await
        })
    }
}
