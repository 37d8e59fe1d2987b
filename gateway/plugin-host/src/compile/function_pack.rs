//! The format of the cache files that hold a plugin's compiled functions: a sequence of keys and machine code, each
//! after its length. A file is read into one buffer, so that its thousands of functions share one allocation.

use std::collections::HashMap;
use std::ops::Range;

/// Cranelift's cache key: a SHA-256 of the function, the compiler's settings and its version.
pub(crate) type FunctionKey = [u8; 32];

/// The functions of one cache file.
#[derive(Debug, Default)]
pub(crate) struct FunctionPack {
    file: Vec<u8>,
    ranges: HashMap<FunctionKey, Range<usize>>,
}

impl FunctionPack {
    /// Indexes the entries from offset `from`; `None` if the last one is truncated.
    pub(crate) fn new(file: Vec<u8>, from: usize) -> Option<Self> {
        let mut at = from;
        let mut ranges = HashMap::new();
        while at < file.len() {
            let key = next_field(&file, &mut at)?;
            let range = next_field(&file, &mut at)?;
            ranges.insert(file[key].try_into().ok()?, range);
        }
        Some(Self { file, ranges })
    }

    pub(crate) fn get(&self, key: &FunctionKey) -> Option<&[u8]> {
        self.ranges.get(key).map(|range| &self.file[range.clone()])
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&FunctionKey, &[u8])> {
        self.ranges.iter().map(|(key, range)| (key, &self.file[range.clone()]))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }
}

/// The range of the length-prefixed field at `at`. Advances `at` past it.
fn next_field(file: &[u8], at: &mut usize) -> Option<Range<usize>> {
    let (length, rest) = file.get(*at..)?.split_first_chunk::<4>()?;
    let length = u32::from_be_bytes(*length) as usize;
    let start = *at + 4;
    *at = start + length;
    (length <= rest.len()).then_some(start..*at)
}

/// Appends functions to a file. Each key and each value follows its length: four bytes, big-endian.
pub(crate) fn pack<'f>(
    file: &mut Vec<u8>,
    functions: impl Iterator<Item = (&'f FunctionKey, &'f [u8])>,
) {
    for (key, value) in functions {
        // A function of 4 GiB or more is not cached.
        let Ok(length) = u32::try_from(value.len()) else { continue };
        file.extend((size_of::<FunctionKey>() as u32).to_be_bytes());
        file.extend(key);
        file.extend(length.to_be_bytes());
        file.extend(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pack_round_trips_and_a_truncated_one_is_rejected() {
        let functions = [([1; 32], &b"code"[..]), ([2; 32], b"")];
        let mut file = b"head".to_vec();
        pack(&mut file, functions.iter().map(|(key, value)| (key, *value)));
        let packed = FunctionPack::new(file.clone(), 4).expect("whole");
        assert_eq!(packed.iter().count(), 2);
        assert!(functions.iter().all(|(key, value)| packed.get(key) == Some(value)));
        assert_eq!(packed.get(&[3; 32]), None);
        // Only a truncation between two entries gives a valid file. The HMAC detects that.
        let first = 4 + 4 + 32 + 4 + 4;
        for cut in (5..file.len()).filter(|cut| *cut != first) {
            assert!(FunctionPack::new(file[..cut].to_vec(), 4).is_none(), "{cut}");
        }
    }
}
