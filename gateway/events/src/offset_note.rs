//! What a consumer stores with each committed offset, in Kafka's metadata for it. So the next owner of the partition
//! knows which topic the offset belongs to, and which of the later records may have run.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Begins a note. Other programs may store other metadata.
const PREFIX: &str = "oncegate";
/// Attempts within this time share one entry.
const PERIOD: Duration = Duration::from_secs(10);
/// Later attempts join the last entry, which only makes them seem older.
const PERIODS_MAX: usize = 1_024;

/// **This is a stored format:** `oncegate topic=CLUSTER/ID sent=SECONDS,OFFSET`. Each field may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OffsetNote {
    pub(crate) topic: Option<TopicId>,
    pub(crate) sent: Option<Sent>,
}

/// A topic that is created again gets another id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TopicId {
    pub(crate) cluster: String,
    pub(crate) id: String,
}

/// Records before the offset `end` may have run, at `since` or later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sent {
    pub(crate) since: SystemTime,
    pub(crate) end: i64,
}

impl TopicId {
    /// Offsets that were mirrored from another cluster come with its notes, and are valid.
    pub(crate) fn replaces(&self, earlier: &Self) -> bool {
        self.cluster == earlier.cluster && self.id != earlier.id
    }
}

impl OffsetNote {
    pub(crate) fn parse(text: &str) -> Self {
        let field = |name: &str| {
            text.strip_prefix(PREFIX)?.split(' ').find_map(|field| field.strip_prefix(name))
        };
        let topic = field("topic=").and_then(|value| value.rsplit_once('/'));
        let sent = field("sent=").and_then(|value| {
            let (seconds, end) = value.split_once(',')?;
            let since = UNIX_EPOCH.checked_add(Duration::from_secs(seconds.parse().ok()?))?;
            Some(Sent { since, end: end.parse().ok()? })
        });
        let topic = topic.map(|(cluster, id)| TopicId { cluster: cluster.into(), id: id.into() });
        Self { topic, sent }
    }
}

impl fmt::Display for OffsetNote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        if let Some(TopicId { cluster, id }) = &self.topic {
            write!(f, " topic={cluster}/{id}")?;
        }
        if let Some(Sent { since, end }) = self.sent {
            let seconds = since.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            write!(f, " sent={seconds},{end}")?;
        }
        Ok(())
    }
}

/// The attempts in one partition that may have had an effect.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// What the previous owner has left.
    inherited: Option<Sent>,
    /// When each running attempt began, by offset.
    running: BTreeMap<i64, SystemTime>,
    /// The oldest first.
    ended: VecDeque<Sent>,
}

impl Attempts {
    pub(crate) fn after(inherited: Option<Sent>) -> Self {
        Self { inherited, ..Self::default() }
    }

    /// Returns since when a previous owner may have run the record.
    pub(crate) fn begin(&mut self, offset: i64, now: SystemTime) -> Option<SystemTime> {
        self.running.insert(offset, now);
        self.inherited.filter(|sent| offset < sent.end).map(|sent| sent.since)
    }

    pub(crate) fn end(&mut self, offset: i64, may_have_run: bool) {
        let Some(since) = self.running.remove(&offset).filter(|_| may_have_run) else { return };
        let is_full = self.ended.len() >= PERIODS_MAX;
        match self.ended.back_mut().filter(|last| is_full || since < last.since + PERIOD) {
            Some(last) => {
                *last = Sent { since: last.since.min(since), end: last.end.max(offset + 1) }
            }
            None => self.ended.push_back(Sent { since, end: offset + 1 }),
        }
    }

    /// What may have run at the offset `next` or later. It forgets the rest.
    pub(crate) fn since_offset(&mut self, next: i64) -> Option<Sent> {
        self.ended.retain(|sent| next < sent.end);
        let running =
            self.running.iter().map(|(offset, since)| Sent { since: *since, end: offset + 1 });
        let all = self.inherited.into_iter().chain(self.ended.iter().copied()).chain(running);
        all.filter(|sent| next < sent.end)
            .reduce(|all, one| Sent { since: all.since.min(one.since), end: all.end.max(one.end) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn the_text_never_changes_and_other_metadata_is_ignored() {
        let topic = Some(TopicId { cluster: "c".into(), id: "7f".into() });
        let note = OffsetNote { topic, sent: Some(Sent { since: at(100), end: 12 }) };
        assert_eq!(note.to_string(), "oncegate topic=c/7f sent=100,12");
        assert_eq!(OffsetNote::parse(&note.to_string()), note);
        for other in ["", "AQAAAYc=", "topic=c/7f", "oncegate sent=x,1 later=1"] {
            assert_eq!(OffsetNote::parse(other), OffsetNote::default(), "{other}");
        }
    }

    #[test]
    fn only_attempts_after_the_committed_offset_that_may_have_run_count() {
        let mut attempts = Attempts::after(Some(Sent { since: at(1), end: 5 }));
        assert_eq!([4, 5].map(|offset| attempts.begin(offset, at(100))), [Some(at(1)), None]);
        attempts.end(4, true);
        assert_eq!(attempts.since_offset(4), Some(Sent { since: at(1), end: 6 }));
        attempts.end(5, false);
        assert_eq!(attempts.since_offset(5), None);
        attempts.begin(9, at(200));
        attempts.end(9, true);
        assert_eq!(attempts.since_offset(5), Some(Sent { since: at(200), end: 10 }));
    }
}
