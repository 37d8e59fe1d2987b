//! Verifies the data files of the embedded store's engine, `fjall`, before the engine opens them.
//!
//! The engine keeps each *tree* (keyspace) in immutable files called *tables*. A *list* says which tables are current.
//!
//! The engine stores a checksum of each list and each table, but checks neither when it opens. A
//! corrupt list could name too few tables, and the engine would delete the rest as orphans. It
//! would delete a tree without a list as unfinished.
//!
//! ```text
//! data/keyspaces/<tree>/current      number of the list (u64), its xxh3 (u128), 0
//! data/keyspaces/<tree>/v<number>    the list: an archive with a section "tables"
//! data/keyspaces/<tree>/tables/<id>  a table
//! tables:  levels (u8) × runs (u8) × tables (u32) × [id (u64), 0, xxh3 (u128), sequence (u64)]
//! ```
//!
//! All numbers are little-endian. Reading all tables can be slow, so only a limited number of bytes
//! is verified, newest tables first. The engine checks the rest block by block when it reads them.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::journal::CheckError;
use crate::cursor::Cursor;

/// The engine's own tree, and our three.
const TREES: usize = 4;
const CHUNK: usize = 1 << 20;

/// The tables that were not verified.
#[derive(Default)]
pub(super) struct UncheckedTables {
    pub(super) tables: u64,
    pub(super) bytes: u64,
}

struct TableFile {
    path: PathBuf,
    id: u64,
    len: u64,
    checksum: u128,
}

/// Checks every list, and tables of up to `bytes_max` bytes in all.
pub(super) fn check(data: &Path, bytes_max: u64) -> Result<UncheckedTables, CheckError> {
    let mut tables = Vec::new();
    let trees = trees(data)?;
    if trees.len() != TREES {
        let found = trees.len();
        let data = data.display();
        return Err(CheckError::Damage(format!("{data} holds {found} trees and not {TREES}")));
    }
    for tree in trees {
        read_list(&tree, &mut tables)?;
    }
    tables.sort_by_key(|table| std::cmp::Reverse(table.id));
    let mut read = 0;
    let mut unchecked = UncheckedTables::default();
    for table in tables {
        if read + table.len > bytes_max {
            unchecked.tables += 1;
            unchecked.bytes += table.len;
        } else {
            read += table.len;
            verify(&table)?;
        }
    }
    Ok(unchecked)
}

fn trees(data: &Path) -> Result<Vec<PathBuf>, CheckError> {
    let directory = data.join("keyspaces");
    let entries = fs::read_dir(&directory).map_err(|error| missing(&directory, error))?;
    let mut trees = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_str().is_none_or(|name| name.parse::<u64>().is_err()) {
            let path = entry.path();
            return Err(CheckError::Damage(format!("{} does not belong there", path.display())));
        }
        trees.push(entry.path());
    }
    Ok(trees)
}

/// Verifies a tree's current list, and appends its tables to `tables`.
fn read_list(tree: &Path, tables: &mut Vec<TableFile>) -> Result<(), CheckError> {
    let current = tree.join("current");
    let bytes = read(&current)?;
    let mut cursor = Cursor(&bytes);
    let fields = (cursor.u64_le(), cursor.array().map(u128::from_le_bytes), cursor.0);
    let (Some(number), Some(checksum), [0]) = fields else {
        return Err(damaged(&current));
    };
    let list = tree.join(format!("v{number}"));
    if xxh3_128(&read(&list)?) != checksum {
        return Err(damaged(&list));
    }
    let archive = sfa::Reader::new(&list).map_err(|_| damaged(&list))?;
    let section = archive.toc().section(b"tables").ok_or_else(|| damaged(&list))?;
    let mut bytes = Vec::new();
    section.buf_reader(&list)?.read_to_end(&mut bytes)?;
    let entries = entries(&bytes).ok_or_else(|| damaged(&list))?;
    for (id, checksum) in entries {
        let path = tree.join("tables").join(id.to_string());
        let len = fs::metadata(&path).map_err(|error| missing(&path, error))?.len();
        tables.push(TableFile { path, id, len, checksum });
    }
    Ok(())
}

/// Parses the section "tables" into ids and checksums. The loops run over levels, runs and tables.
fn entries(bytes: &[u8]) -> Option<Vec<(u64, u128)>> {
    let mut cursor = Cursor(bytes);
    let mut entries = Vec::new();
    for _ in 0..cursor.u8()? {
        for _ in 0..cursor.u8()? {
            for _ in 0..cursor.u32_le()? {
                let id = cursor.u64_le()?;
                let kind = cursor.u8()?;
                let checksum = u128::from_le_bytes(cursor.array()?);
                let _sequence = cursor.u64_le()?;
                if kind != 0 {
                    return None;
                }
                entries.push((id, checksum));
            }
        }
    }
    Some(entries)
}

fn verify(table: &TableFile) -> Result<(), CheckError> {
    let mut file = File::open(&table.path)?;
    let mut hash = Xxh3::new();
    let mut chunk = vec![0; CHUNK];
    loop {
        match file.read(&mut chunk)? {
            0 => break,
            len => hash.update(chunk.get(..len).unwrap_or_default()),
        }
    }
    if hash.digest128() == table.checksum { Ok(()) } else { Err(damaged(&table.path)) }
}

fn read(path: &Path) -> Result<Vec<u8>, CheckError> {
    fs::read(path).map_err(|error| missing(path, error))
}

fn missing(path: &Path, error: std::io::Error) -> CheckError {
    if error.kind() == std::io::ErrorKind::NotFound {
        CheckError::Damage(format!("{} is missing", path.display()))
    } else {
        CheckError::Io(error)
    }
}

fn damaged(path: &Path) -> CheckError {
    CheckError::Damage(format!("{} is not what was written", path.display()))
}
