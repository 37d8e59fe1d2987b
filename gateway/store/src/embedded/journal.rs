//! Verifies the journal (write-ahead log) of the embedded store's engine, `fjall`, before the engine opens it.
//!
//! The engine treats anything that it cannot parse as the end of the journal, and truncates the
//! file there. That is right for a write that a power loss interrupted. But after a corrupt byte in
//! the middle, it would silently drop all later batches, and their keys could run again. So this
//! module checks that:
//!
//! - Every batch matches the engine's checksum.
//! - Every batch has a plausible sequence number. The checksum does not cover it, and the engine
//!   skips a batch whose number is too low.
//! - Every batch has our *mark*: the store's *salt* (random bytes chosen when it was created) and the batch number.
//!   The numbers have no gap, even between files.
//! - The tail of a file is zeros (the engine preallocates) or one interrupted batch. A mark of a
//!   later batch in the tail would prove that this batch was synced, and is now corrupt.
//! - The last acknowledged batch is intact; see [`super::commit_marker`].
//!
//! It then removes the interrupted batch.
//!
//! ```text
//! batch:  1, items (u32), sequence (u64) ‖ item… ‖ 3, xxh3 of the items (u64), "FJL\3"
//! item:   2, kind (u8), compression (u8), keyspace (u64), key length (u16), value length (u32),
//!         stored length (u32), key, value            all numbers little-endian
//! mark:   key "batch", value = the store's salt (16 bytes), the batch's number (u64, big-endian),
//!         the least that its sequence can be (u64, big-endian)
//! ```

use std::fs::{self, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_64;

use crate::cursor::Cursor;

/// The key of the mark that every batch carries.
pub(super) const MARK: &str = "batch";
/// Random bytes of this store, so that no upstream response can contain a valid mark.
pub(super) type Salt = [u8; 16];

/// Why the check of the journal or of the tables failed.
pub(super) enum CheckError {
    /// The data is corrupt.
    Damage(String),
    /// A file could not be read or written.
    Io(io::Error),
}

impl From<io::Error> for CheckError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

const START_LEN: usize = 1 + 4 + 8;
const END_LEN: usize = 1 + 8 + 4;
const TRAILER: &[u8] = b"FJL\x03";
/// Sequence numbers rise by one per batch and a few per flush. A larger step is corruption.
const SEQUENCE_STEP_MAX: u64 = 1 << 32;

/// Other users of the engine's counter may take a few numbers between our read and the commit.
const SEQUENCES_BETWEEN_MAX: u64 = 1024;

/// An intact batch in the journal.
struct JournalBatch {
    len: usize,
    sequence: u64,
    number: u64,
}

/// The part of a file after its last intact batch.
struct Tail {
    path: PathBuf,
    from: u64,
}

/// Checks all journal files, and removes an interrupted batch from their end. Returns the number of
/// the last intact batch, if there is one.
///
/// The caller must hold the store's lock.
pub(super) fn check(
    data: &Path,
    salt: &Salt,
    acknowledged: u64,
) -> Result<Option<u64>, CheckError> {
    let mut last: Option<JournalBatch> = None;
    let mut tails = Vec::new();
    for path in files(data)? {
        let bytes = fs::read(&path)?;
        let mut at = 0;
        while let Some(batch) = read_batch(bytes.get(at..).unwrap_or_default(), salt) {
            if let Some(last) = &last {
                check_order(last, &batch).map_err(|why| damage(&path, at, &why))?;
            }
            at += batch.len;
            last = Some(batch);
        }
        let tail = bytes.get(at..).unwrap_or_default();
        if let Some(end) = last_nonzero(tail) {
            let last_intact = last.as_ref().map(|batch| batch.number);
            let tail = tail.get(..=end).unwrap_or_default();
            check_interrupted(tail, salt, last_intact, acknowledged)
                .map_err(|why| damage(&path, at, &why))?;
            tails.push(Tail { path, from: at as u64 });
        }
    }
    if let Some(last) = &last
        && last.number < acknowledged
    {
        return Err(CheckError::Damage(format!(
            "the journal in {} ends with batch {}, but batch {acknowledged} had been acknowledged",
            data.display(),
            last.number
        )));
    }
    // Truncate only after all checks have passed.
    tails.iter().try_for_each(Tail::remove)?;
    Ok(last.map(|batch| batch.number))
}

impl Tail {
    fn remove(&self) -> Result<(), CheckError> {
        tracing::warn!(
            journal = %self.path.display(),
            at = self.from,
            "a write that was interrupted before it was acknowledged has been removed"
        );
        let file = OpenOptions::new().write(true).open(&self.path)?;
        file.set_len(self.from)?;
        Ok(file.sync_all()?)
    }
}

/// The position of the last byte that is not zero.
fn last_nonzero(tail: &[u8]) -> Option<usize> {
    const ZEROS: [u8; 4096] = [0; 4096];
    let mut pages = tail.chunks(ZEROS.len());
    let used = pages.rposition(|page| *page != ZEROS[..page.len()])? + 1;
    let used = tail.len().min(used * ZEROS.len());
    tail.get(..used)?.iter().rposition(|byte| *byte != 0)
}

/// Checks that the tail can be the interrupted batch that followed batch number `last_intact`.
fn check_interrupted(
    tail: &[u8],
    salt: &Salt,
    last_intact: Option<u64>,
    acknowledged: u64,
) -> Result<(), String> {
    let marks: Vec<u64> = marks(tail, salt).collect();
    let (Some(first), Some(last)) = (marks.iter().min(), marks.iter().max()) else {
        return Ok(());
    };
    let next = last_intact.map_or(*first, |last_intact| last_intact + 1);
    if *last > next {
        return Err(format!("batch {next} is damaged, and batch {last} came after it"));
    }
    if *first <= acknowledged {
        return Err(format!("batch {first} is damaged, and it had been acknowledged"));
    }
    Ok(())
}

fn files(data: &Path) -> Result<Vec<PathBuf>, CheckError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "jnl") {
            let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
            let number = number.ok_or_else(|| {
                CheckError::Damage(format!("{} is no name of a journal file", path.display()))
            })?;
            files.push((number, path));
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(CheckError::Damage(format!("there is no journal in {}", data.display())));
    }
    for pair in files.windows(2) {
        if let [(before, _), (after, path)] = pair
            && before + 1 != *after
        {
            let why = format!("the journal file before {} is missing", path.display());
            return Err(CheckError::Damage(why));
        }
    }
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

fn check_order(last: &JournalBatch, next: &JournalBatch) -> Result<(), String> {
    if next.number != last.number.wrapping_add(1) {
        return Err(format!("batch {} follows batch {}", next.number, last.number));
    }
    match next.sequence.checked_sub(last.sequence) {
        Some(1..SEQUENCE_STEP_MAX) => Ok(()),
        Some(_) | None => Err(format!("batch {} has a damaged sequence number", next.number)),
    }
}

fn damage(path: &Path, at: usize, why: &str) -> CheckError {
    CheckError::Damage(format!("{} at byte {at}: {why}", path.display()))
}

/// Parses the batch at the start of `bytes`. `None` unless it is intact.
fn read_batch(bytes: &[u8], salt: &Salt) -> Option<JournalBatch> {
    let mut cursor = Cursor(bytes);
    // The tags 1, 2 and 3 begin a batch, an item and a batch's end. See the format at the top of this file.
    if cursor.u8()? != 1 {
        return None;
    }
    let items = cursor.u32_le()?;
    let sequence = cursor.u64_le()?;
    let mut mark = None;
    for _ in 0..items {
        if cursor.u8()? != 2 {
            return None;
        }
        let _kind = cursor.u8()?;
        let _compression = cursor.u8()?;
        let _keyspace = cursor.u64_le()?;
        let key = cursor.u16_le()?;
        let _value = cursor.u32_le()?;
        let stored = cursor.u32_le()?;
        let key = cursor.take(usize::from(key))?;
        let value = cursor.take(usize::try_from(stored).ok()?)?;
        if key == MARK.as_bytes() {
            mark = BatchMark::read(value, salt);
        }
    }
    let items_len = bytes.len() - cursor.0.len() - START_LEN;
    if cursor.u8()? != 3 {
        return None;
    }
    let checksum = cursor.u64_le()?;
    let is_intact = cursor.take(TRAILER.len())? == TRAILER
        && xxh3_64(bytes.get(START_LEN..START_LEN + items_len)?) == checksum;
    let len = START_LEN + items_len + END_LEN;
    let BatchMark { number, sequence_min } = mark.filter(|_| is_intact)?;
    let between = sequence.checked_sub(sequence_min)?;
    (between <= SEQUENCES_BETWEEN_MAX).then_some(JournalBatch { len, sequence, number })
}

/// The mark that the store adds to every batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchMark {
    pub(super) number: u64,
    /// A lower bound for the sequence number that the engine gives the batch.
    pub(super) sequence_min: u64,
}

impl BatchMark {
    pub(super) fn read(value: &[u8], salt: &Salt) -> Option<Self> {
        let mut cursor = Cursor(value);
        let is_ours = cursor.take(salt.len())? == salt;
        let mark = Self { number: cursor.u64_be()?, sequence_min: cursor.u64_be()? };
        (is_ours && cursor.0.is_empty()).then_some(mark)
    }

    pub(super) fn value(self, salt: &Salt) -> Vec<u8> {
        [&salt[..], &self.number.to_be_bytes(), &self.sequence_min.to_be_bytes()].concat()
    }
}

/// The batch numbers of all readable marks, at any offset.
fn marks<'a>(bytes: &'a [u8], salt: &Salt) -> impl Iterator<Item = u64> + use<'a> {
    let pattern = [MARK.as_bytes(), salt].concat();
    bytes.windows(pattern.len() + 8).filter_map(move |window| {
        let (found, number) = window.split_at(pattern.len());
        (found == pattern).then(|| u64::from_be_bytes(number.try_into().unwrap_or_default()))
    })
}
