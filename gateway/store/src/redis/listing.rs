//! Lists the records in Redis with few round trips.
//!
//! `SCAN` returns about a thousand names at a time. The script `unsettled.lua` filters hundreds of
//! them in one call, and `read.lua` fetches the remaining records in batches. So a listing takes a
//! few round trips per thousand records.
//!
//! A listing is returned in *parts*, and a part can end before all records of a `SCAN` step were read. Its cursor then
//! carries the unread identities. The next part cannot just repeat the step, because the range that a `SCAN` covers
//! changes whenever keys are added or removed.
//!
//! A `SCAN` cursor is valid only for the Redis process that returned it. So our cursor also carries a [`ServerMark`],
//! which detects a restart, a failover or moved slots.

use std::collections::HashSet;

use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use oncegate_core::{Identity, Record, Timestamp, hex, unhex};

use super::raw::take_value;
use super::reply::classify;
use super::router::NodeConnection;
use super::server_mark::ServerMark;
use super::{RedisStore, discard};
use crate::listing::{Bounds, Listing};
use crate::record::decode;
use crate::{Error, ScanFilter};

/// The largest `COUNT` of one `SCAN`.
const SCAN_STEP: usize = 1000;
/// How many records one filter call checks. It blocks Redis, so it must take less than a
/// millisecond.
const FILTER_STEP: usize = 250;
/// How many records one call reads. It ends earlier if their responses are large.
const READ_STEP: usize = 125;
/// How many of those calls run at a time. If Redis has shards, each of them reads one record.
const READS_AT_ONCE: usize = 32;
/// A step is made smaller if it could leave more unread identities than this. A cursor must fit in a URL.
const UNREAD_MAX: usize = 16;

/// The position of a listing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ListCursor {
    /// The index of the primary in a cluster.
    server: usize,
    /// The cursor of `SCAN` on that server.
    cursor: u64,
    /// `None` before the first step, or if Redis gives no mark.
    mark: Option<ServerMark>,
    /// Records that `SCAN` has returned before this cursor, and that have not been read yet.
    unread: Vec<Identity>,
}

impl ListCursor {
    /// The reverse of [`ListCursor::text`].
    fn parse(text: &str) -> Option<Self> {
        let identity = |digits: &str| Some(Identity(unhex(digits)?.try_into().ok()?));
        let mut parts = text.split('-');
        let server = parts.next()?.parse().ok()?;
        let cursor = parts.next()?.parse().ok()?;
        let mark = match parts.next()? {
            "" => None,
            mark => Some(ServerMark::parse(mark)?),
        };
        Some(Self { server, cursor, mark, unread: parts.map(identity).collect::<Option<_>>()? })
    }

    fn text(&self) -> String {
        let mark = self.mark.map(ServerMark::text).unwrap_or_default();
        let position = format!("{}-{}-{mark}", self.server, self.cursor);
        self.unread.iter().fold(position, |text, id| text + "-" + &hex(&id.0))
    }

    /// The position after a `SCAN` step that returned these records and the cursor `next`.
    fn advance(&self, next: u64, unread: Vec<Identity>) -> Self {
        Self { server: self.server + usize::from(next == 0), cursor: next, mark: self.mark, unread }
    }
}

impl RedisStore {
    /// See [`Store::list`](crate::Store::list).
    pub(super) async fn list_records(
        &self,
        from: Option<&str>,
        bounds: Bounds,
        filter: ScanFilter,
    ) -> Result<Listing, Error> {
        let mut position = match from {
            Some(from) => ListCursor::parse(from).ok_or_else(Error::invalid_cursor)?,
            None => ListCursor::default(),
        };
        let mut records = Vec::new();
        // `SCAN` may return a name twice, and two nodes may return it during a migration.
        let mut known = HashSet::new();
        let connections = self.router.all_primaries()?;
        if position.mark.is_none() {
            position.mark = ServerMark::of(&self.router, &connections).await?;
        }
        let mut count = match filter {
            // Nearly every name is a record to return, so a larger step would have to be repeated.
            ScanFilter::All => bounds.limit.clamp(UNREAD_MAX, SCAN_STEP),
            ScanFilter::InFlight | ScanFilter::Unknown => SCAN_STEP,
        };
        let mut has_advanced = false;
        loop {
            let room = bounds.limit - records.len();
            if room > 0 && !position.unread.is_empty() {
                let step = position.unread.len().min(room);
                let ids: Vec<Identity> = position.unread.drain(..step).collect();
                let found = self.read(&ids, filter).await?;
                records.extend(found.into_iter().filter(|(id, _)| known.insert(*id)));
                continue;
            }
            let Some(connection) = connections.get(position.server) else { break };
            if room == 0 || (has_advanced && bounds.is_late()) {
                break;
            }
            let (next, ids) = self.scan_step(connection, position.cursor, count, filter).await?;
            if ids.len().saturating_sub(room) > UNREAD_MAX && count > 1 {
                // Too many unread identities for a cursor. Repeat the step with a smaller `COUNT`.
                count = (count * room / ids.len()).max(1);
            } else {
                let found = ids.len();
                (position, has_advanced) = (position.advance(next, ids), true);
                // Aim at the room that is left, so that the next step need not be repeated.
                let aim = room.saturating_sub(found).saturating_mul(count).checked_div(found);
                count = aim.unwrap_or(count * 2).clamp(UNREAD_MAX / 2, SCAN_STEP);
            }
        }
        // Check the mark after the steps, so that a change of servers during this part is noticed too.
        let mark = ServerMark::of(&self.router, &connections).await?;
        if position.mark.zip(mark).is_some_and(|(at_first, now)| at_first != now) {
            return Err(Error::outdated_cursor());
        }
        let has_more = position.server < connections.len() || !position.unread.is_empty();
        Ok(Listing { records, next: has_more.then(|| position.text()) })
    }

    /// One `SCAN` step: the next cursor, and the records that may match the filter.
    async fn scan_step(
        &self,
        connection: &NodeConnection,
        cursor: u64,
        count: usize,
        filter: ScanFilter,
    ) -> Result<(u64, Vec<Identity>), Error> {
        let mut command = redis::cmd("SCAN");
        command.arg(cursor).arg("MATCH").arg(self.keyspace.pattern());
        let reply = connection.send(command.arg("COUNT").arg(count)).await?;
        let (next, mut names): (u64, Vec<String>) =
            redis::from_redis_value(reply).map_err(|error| classify(error.into()).error)?;
        names.retain(|name| self.keyspace.has_length_of_record(name));
        let names = match filter {
            ScanFilter::All => names,
            ScanFilter::InFlight | ScanFilter::Unknown => self.keep_unsettled(names).await?,
        };
        let ids = names.iter().filter_map(|name| self.keyspace.identity(name.as_bytes()));
        let mut ids: Vec<Identity> = ids.collect();
        ids.sort_unstable();
        Ok((next, ids))
    }

    /// Keeps the names of records that may be running or unknown.
    async fn keep_unsettled(&self, names: Vec<String>) -> Result<Vec<String>, Error> {
        let mut calls = Vec::new();
        for names in names.chunks(self.router.records_per_call(FILTER_STEP)) {
            calls.push(self.unsettled(names));
        }
        let flags = try_join_all(calls).await?.into_iter().flatten().collect::<Vec<bool>>();
        Ok(names.into_iter().zip(flags).filter(|(_, open)| *open).map(|(name, _)| name).collect())
    }

    /// For each name, whether its record may be running or unknown.
    async fn unsettled(&self, names: &[String]) -> Result<Vec<bool>, Error> {
        // `run_on` always passes two arguments before the call's number. This script uses neither, so both are
        // empty. It returns one character for each name: `0` if the record is finished or gone, and otherwise
        // `1`.
        let (script_reply, connection) =
            self.run_on(&self.scripts.unsettled, names, [&[], &[]]).await?;
        match script_reply.bytes().len() == names.len() {
            true => Ok(script_reply.bytes().iter().map(|flags| *flags != b'0').collect()),
            false => Err(discard(&connection, &script_reply)),
        }
    }

    /// Reads the records that match the filter, in the order of `ids`.
    async fn read(
        &self,
        ids: &[Identity],
        filter: ScanFilter,
    ) -> Result<Vec<(Identity, Record)>, Error> {
        let mut calls = Vec::new();
        for ids in ids.chunks(self.router.records_per_call(READ_STEP)) {
            calls.push(self.read_batch(ids, filter));
        }
        stream::iter(calls).buffered(READS_AT_ONCE).try_concat().await
    }

    /// Like [`Self::read`], for records that one script call may use.
    async fn read_batch(
        &self,
        mut ids: &[Identity],
        filter: ScanFilter,
    ) -> Result<Vec<(Identity, Record)>, Error> {
        let mut records = Vec::new();
        while !ids.is_empty() {
            let names: Vec<String> = ids.iter().map(|id| self.keyspace.name(id)).collect();
            let (reply, connection) = self.run_on(&self.scripts.read, &names, [&[], &[]]).await?;
            // An invalid reply may hide a record, so the listing fails.
            let (now, found) = parse_records(reply.bytes())
                .filter(|(_, found)| (1..=ids.len()).contains(&found.len()))
                .ok_or_else(|| discard(&connection, &reply))?;

            let remaining = &ids[found.len()..];
            for (id, record) in ids.iter().zip(found) {
                let record = record.filter(|record| filter.admits(record, now));
                records.extend(record.map(|record| (*id, record)));
            }
            ids = remaining;
        }
        Ok(records)
    }
}

/// Parses the reply of `read.lua`: the time, and for each key its record, unless that has expired.
fn parse_records(reply: &[u8]) -> Option<(Timestamp, Vec<Option<Record>>)> {
    let (now, mut rest) = reply.split_first_chunk()?;
    let now = Timestamp(u64::from_be_bytes(*now));
    let mut records = Vec::new();
    while !rest.is_empty() {
        let stored = take_value(&mut rest, usize::MAX)?;
        let record = stored.map(|(bytes, _)| decode(bytes).into_record());
        records.push(record.filter(|record| !record.is_expired(now)));
    }
    Some((now, records))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips() {
        let unread = vec![Identity([0xab; 32]), Identity([1; 32])];
        let mark = ServerMark::parse(&format!("{}{}", "00".repeat(8), "7f".repeat(24)));
        assert!(mark.is_some());
        for position in
            [ListCursor::default(), ListCursor { server: 2, cursor: u64::MAX, mark, unread }]
        {
            assert_eq!(ListCursor::parse(&position.text()), Some(position));
        }
        for other in ["", "1", "1-2", "1-2-3", "1-2--", "a-0-", "-1-0-"] {
            assert_eq!(ListCursor::parse(other), None, "{other}");
        }
    }
}
