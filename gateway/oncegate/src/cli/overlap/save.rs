//! Saves a policy file that `oncegate overlap` has edited. The file keeps its encoding, permissions and owner.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::Path;

/// Replaces the file atomically, so that a gateway which watches it never reads half of it. Only a file that cannot
/// be replaced, such as one that is mounted by itself or belongs to somebody else, is overwritten in place.
pub(super) fn replace(file: &Path, text: &str) -> io::Result<()> {
    let file = file.canonicalize()?;
    let mut start = Vec::new();
    // Opening it for writing refuses a file that is read-only.
    OpenOptions::new().read(true).write(true).open(&file)?.take(3).read_to_end(&mut start)?;
    let bytes = encode(text, &start);
    // The name begins with a dot, so the gateway does not load it as a policy.
    let temporary = file.with_file_name(format!(".oncegate-overlap-{}", std::process::id()));
    let replaced =
        write_like(&temporary, &bytes, &file).and_then(|()| fs::rename(&temporary, &file));
    let Err(error) = replaced else { return Ok(()) };
    let _ = fs::remove_file(&temporary);
    // On a full disk, overwriting in place could destroy the old text without saving the new one.
    match matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        true => Err(error),
        false => fs::write(&file, bytes),
    }
}

/// Creates the file `new` with the owner and the permissions of `old`.
fn write_like(new: &Path, bytes: &[u8], old: &Path) -> io::Result<()> {
    let old = old.metadata()?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(new)?;
    fchown(&file, Some(old.uid()), Some(old.gid()))?;
    file.set_permissions(old.permissions())?;
    file.write_all(bytes)?;
    file.sync_all()
}

/// Encodes `text` like the file that begins with `start`: as UTF-8 or UTF-16, with or without a byte order mark.
fn encode(text: &str, start: &[u8]) -> Vec<u8> {
    let utf16 = |mark: &str, unit: fn(u16) -> [u8; 2]| {
        mark.encode_utf16().chain(text.encode_utf16()).flat_map(unit).collect()
    };
    match start {
        [0xef, 0xbb, 0xbf] => [start, text.as_bytes()].concat(),
        [0xff, 0xfe, ..] => utf16("\u{feff}", u16::to_le_bytes),
        [0xfe, 0xff, ..] => utf16("\u{feff}", u16::to_be_bytes),
        [_, 0, ..] => utf16("", u16::to_le_bytes),
        [0, ..] => utf16("", u16::to_be_bytes),
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_encoding() {
        for old in [&b"a=1"[..], b"\xef\xbb\xbfa=1", b"\xff\xfea\0=\x001\0", b"\xfe\xff\0a\0=\x001"]
        {
            assert_eq!(encode("a=1", &old[..3]), old);
        }
    }
}
