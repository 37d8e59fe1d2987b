//! Reads and writes a store's [mark](crate::records::mark), which closes the store to gateways during a copy or
//! a move. The mark is stored in several copies, and a gateway reads any one of them.
//!
//! The first copy is always changed first, by compare-and-set, so it decides between two commands. The others
//! differ from it only after an interruption.

use anyhow::Result;
use futures::future::try_join_all;

use super::side::{Refused, Side, refuse};
use crate::records::mark::{COPIES, Mark, name};
use crate::records::metadata::FOR_GOOD;

/// The copies as they were last read or written.
pub(super) struct Marks<'a> {
    side: &'a Side,
    copies: Vec<Option<Vec<u8>>>,
}

impl<'a> Marks<'a> {
    pub(super) async fn read(side: &'a Side) -> Result<Self> {
        let reads = (0..COPIES).map(|copy| async move { side.metadata(&name(copy)).await });
        Ok(Self { side, copies: try_join_all(reads).await? })
    }

    pub(super) fn first(&self) -> Option<Mark> {
        self.copies.first()?.as_deref().map(Mark::parse)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = Mark> {
        self.copies.iter().flatten().map(|text| Mark::parse(text))
    }

    /// Whether every gateway finds a mark.
    pub(super) fn is_everywhere(&self) -> bool {
        self.copies.iter().all(Option::is_some)
    }

    pub(super) async fn is_unchanged(&self) -> Result<bool> {
        Ok(Self::read(self.side).await?.copies == self.copies)
    }

    pub(super) async fn set(&mut self, mark: Option<&Mark>) -> Result<()> {
        let side = self.side;
        let text = mark.map(Mark::to_bytes);
        let before = self.copies.first().cloned().flatten();
        if !side.call(side.store.swap_metadata(&name(0), before, text.clone(), FOR_GOOD)).await? {
            refuse!("another command has changed the mark of {side}");
        }
        let write = async |copy| side.change(&name(copy), FOR_GOOD, |_| text.clone()).await;
        try_join_all((1..COPIES).map(&write)).await?;
        self.copies = vec![text; COPIES];
        Ok(())
    }
}
