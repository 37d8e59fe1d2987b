//! The records of a Kafka partition that already have a *dead letter*: a copy, confirmed by the broker, in
//! the topic for undeliverable events.
//!
//! The list is committed with the group's offset, in an [offset note](crate::offset_note). So the next
//! owner of the partition skips these records. Otherwise it could send a record that an operator also sends
//! again from its dead letter.
//!
//! A record that is skipped by mistake is lost. An offset alone does not identify a record: its topic may have
//! been created again, a broker may have lost the end of its partition, and a mirror copies notes to a cluster
//! with other offsets. So each entry has a digest of its record, and a full list leaves records out.

use std::collections::BTreeMap;
use std::fmt;

/// The most records in a note. They take about 1,200 of the 4,096 bytes that a broker accepts by default.
const NOTED_MAX: usize = 100;
/// The most records in memory. The later ones enter the note when the commit has passed the earlier ones.
const REMEMBERED_MAX: usize = 10_000;

/// Tells a record from another one at the same offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordDigest(pub(crate) u32);

/// **This is a stored format:** `DISTANCE:DIGEST,…`. Each offset is written as its distance from the one
/// before, and each digest in hexadecimal: `7:0000002a,3:ffffffff` has the offsets 7 and 10.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LetterList(BTreeMap<i64, RecordDigest>);

impl LetterList {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut last = 0_i64;
        let entries = text.split(',').map(|entry| {
            let (distance, digest) = entry.split_once(':')?;
            last = last.checked_add_unsigned(distance.parse().ok()?)?;
            Some((last, RecordDigest(u32::from_str_radix(digest, 16).ok()?)))
        });
        entries.collect::<Option<_>>().map(Self)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, offset: i64) -> Option<RecordDigest> {
        self.0.get(&offset).copied()
    }

    /// A full list drops its last record.
    pub(crate) fn add(&mut self, offset: i64, digest: RecordDigest) {
        self.0.insert(offset, digest);
        if self.0.len() > REMEMBERED_MAX {
            self.0.pop_last();
        }
    }

    /// The list for a note at the offset `next`. It forgets the records before that offset.
    pub(crate) fn noted_from(&mut self, next: i64) -> Self {
        self.0 = self.0.split_off(&next);
        Self(self.0.iter().take(NOTED_MAX).map(|(offset, digest)| (*offset, *digest)).collect())
    }
}

impl fmt::Display for LetterList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        let mut last = 0;
        for (&offset, RecordDigest(digest)) in &self.0 {
            write!(f, "{separator}{}:{digest:08x}", offset - last)?;
            (separator, last) = (",", offset);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_never_changes_and_a_damaged_one_lists_nothing() {
        let text = "7:0000002a,3:ffffffff";
        let list = LetterList::parse(text).expect("a list");
        let digests = [7, 8, 10].map(|offset| list.get(offset));
        assert_eq!(digests, [Some(RecordDigest(42)), None, Some(RecordDigest(u32::MAX))]);
        assert_eq!(list.to_string(), text);
        for damaged in ["", "7", "7:2a,", "7:2a,-1:2a", "7:x", "9223372036854775807:1,1:1"] {
            assert_eq!(LetterList::parse(damaged), None, "{damaged}");
        }
    }

    #[test]
    fn a_full_list_leaves_records_out_and_gains_no_other() {
        let offsets = || (0..).step_by(2);
        let mut list = LetterList::default();
        offsets().take(REMEMBERED_MAX + 1).for_each(|offset| list.add(offset, RecordDigest(1)));
        assert!(list.0.keys().copied().eq(offsets().take(REMEMBERED_MAX)));
        assert!(list.noted_from(0).0.into_keys().eq(offsets().take(NOTED_MAX)));
        assert!(list.noted_from(3).0.into_keys().eq(offsets().skip(2).take(NOTED_MAX)));
    }
}
