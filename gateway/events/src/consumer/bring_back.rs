//! `oncegate-events dead-letters`: lists a consumer's dead letters, and delivers them again.
//!
//! A *letter* is the copy of an undeliverable record in a dead-letter topic. To *return* it is to deliver it. It
//! goes straight to the consumer's destination, with the key that its record had. Writing it to its original topic
//! would give it a new offset, and would repeat it for every other consumer group.
//!
//! The topic may keep a letter for longer than the gateway keeps its key. So a delivered letter gets a *receipt* in
//! that topic, and each attempt is [noted](super::letter_history) there by a *marker* before it begins.
//!
//! The command scans the topics twice: first for the letters without a receipt, then to list or deliver them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::Write;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime::Handle;

use super::dead_letters::DeadLetterWriter;
use super::effect::Effect;
use super::identify::identify;
use super::letter::{Letter, LetterReader, marker, name, receipt};
use super::letter_history::{Entries, LetterHistory};
use crate::escape::escaped;
use crate::gateway_client::key;
use crate::kafka::{Inspector, Record, Scanner};
use crate::settings::{Consumer, Subscription};
use crate::verdict::Verdict;

/// What to do with the letters.
pub(crate) enum LetterAction {
    List,
    ReturnAll,
    /// Deliver the letters of these records, each given as `TOPIC:PARTITION:OFFSET`.
    Return(BTreeSet<String>),
}

/// Prints a line for each letter, and fails if a wanted one is not delivered. Blocks.
pub(crate) fn dead_letters(
    consumer: &Arc<Consumer>,
    mut action: LetterAction,
    out: &mut impl Write,
) -> anyhow::Result<()> {
    let topics = topics(consumer)?;
    let scanner = Scanner::new(consumer, consumer.memory / 16)?;
    let mut waiting = undelivered(consumer, &scanner, &topics)?;
    let effect = Effect::new(consumer, Duration::ZERO)?;
    let writer = DeadLetterWriter::new(Arc::clone(consumer));
    let mut reader = LetterReader::default();
    let mut delivered = 0;
    let mut not_delivered = 0;
    scan(&scanner, &topics, |copy| {
        let Some(letter) = reader.read(copy).filter(|letter| is_ours(consumer, letter)) else {
            return Ok(());
        };
        // A letter that was written after the first scan waits for the next command.
        let Some(mut entries) = waiting.remove(&name(&letter.record)) else { return Ok(()) };
        let place = letter.record.place();
        let is_wanted = match &mut action {
            LetterAction::Return(places) if !places.contains(&place) => return Ok(()),
            LetterAction::Return(places) => places.remove(&place),
            // A letter that names no consumer may belong to another one, or may have been resent by hand.
            LetterAction::ReturnAll => letter.consumer.is_some(),
            LetterAction::List => false,
        };
        let mut reason = letter.reason.clone();
        if is_wanted {
            let record = &letter.record;
            let is_named = matches!(action, LetterAction::Return(_));
            let store = LetterHistory { writer: &writer, record, entries: &mut entries, is_named };
            let failure = Handle::current().block_on(deliver(consumer, &effect, store));
            let Some(failure) = failure.with_context(|| place.clone())? else {
                delivered += 1;
                let receipt = writer.write_receipt(entries.partitions(), record);
                let written = Handle::current().block_on(receipt);
                return written
                    .with_context(|| format!("{place} was delivered, but is still listed"));
            };
            reason = failure;
        }
        let reason = entries.history().context(place)?.noted(&reason);
        not_delivered += 1;
        Ok(writeln!(out, "{}", line(consumer, &letter, &reason))?)
    })?;
    if !matches!(action, LetterAction::List) {
        writeln!(out, "{delivered} dead letters were delivered")?;
        anyhow::ensure!(not_delivered == 0, "{not_delivered} dead letters were not delivered");
    }
    if let LetterAction::Return(places) = action {
        let places = Vec::from_iter(places).join(", ");
        anyhow::ensure!(places.is_empty(), "no dead letter waits for {places}");
    }
    Ok(())
}

/// The histories of the letters that have no receipt, by the names of their records.
fn undelivered(
    consumer: &Consumer,
    scanner: &Scanner,
    topics: &[(Arc<str>, i32)],
) -> anyhow::Result<HashMap<String, Entries>> {
    let consumer_name = &consumer.outgoing.consumer;
    let mut reader = LetterReader::default();
    let mut histories = HashMap::<String, Entries>::new();
    let mut delivered = HashSet::new();
    scan(scanner, topics, |record| {
        let partition = (Arc::clone(&record.topic), record.partition);
        if let Some((name, version)) = marker(&record, consumer_name) {
            histories.entry(name.to_owned()).or_default().add_marker(&partition, version);
        } else if let Some(name) = receipt(&record, consumer_name) {
            histories.remove(name);
            delivered.insert(name.to_owned());
        } else if let Some(letter) = reader.read(record).filter(|letter| is_ours(consumer, letter))
        {
            histories
                .entry(name(&letter.record))
                .or_default()
                .add_letter(partition, letter.version);
        }
        Ok(())
    })?;
    histories.retain(|name, _| !delivered.contains(name));
    Ok(histories)
}

/// Whether the letter is from one of this consumer's topics, and does not name another consumer as its writer.
fn is_ours(consumer: &Consumer, letter: &Letter) -> bool {
    letter.consumer.as_ref().is_none_or(|writer| *writer == consumer.outgoing.consumer)
        && consumer.topics.iter().any(|source| source.matches(&letter.record.topic))
}

/// The consumer's dead-letter topics that exist, with their numbers of partitions.
fn topics(consumer: &Consumer) -> anyhow::Result<Vec<(Arc<str>, i32)>> {
    let inspector = Inspector::connect(&consumer.kafka, None)?;
    let sources = inspector.matching(&consumer.topics);
    let names =
        sources.iter().map(|(source, _)| Subscription::Topic(consumer.dead_letters_of(source)));
    let topics = inspector.matching(&names.collect::<Vec<_>>());
    anyhow::ensure!(
        !topics.is_empty(),
        "its dead-letter topic does not exist, or the user may not see it"
    );
    Ok(topics)
}

fn scan(
    scanner: &Scanner,
    topics: &[(Arc<str>, i32)],
    mut visit: impl FnMut(Record) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for (topic, partitions) in topics {
        for partition in 0..*partitions {
            let mut visited = Ok(());
            let scanned = scanner.scan((topic, partition), None, |record| {
                visited = visit(record);
                if visited.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            });
            visited?;
            scanned.with_context(|| format!("the topic {topic}"))?;
        }
    }
    Ok(())
}

/// Makes one attempt, and returns why it failed. An error means that no letter can be delivered.
async fn deliver(
    consumer: &Consumer,
    effect: &Effect,
    mut store: LetterHistory<'_>,
) -> anyhow::Result<Option<String>> {
    let found = match identify(&consumer.identity, store.record) {
        Ok(found) => found,
        Err(reason) => return Ok(Some(reason)),
    };
    match effect.attempt(store.record, &found, &mut store).await? {
        Verdict::Done => Ok(None),
        Verdict::Running(_) => Ok(Some("it is still running; repeat the command".to_owned())),
        Verdict::Unreachable(_, reason)
        | Verdict::Busy(_, reason)
        | Verdict::Failed(_, reason)
        | Verdict::Suspect(reason)
        | Verdict::Refused(reason)
        | Verdict::Reject(reason) => Ok(Some(reason)),
        Verdict::Misconfigured(reason) | Verdict::Fatal(reason) | Verdict::Unguarded(reason) => {
            anyhow::bail!(reason)
        }
    }
}

/// A line of the list: the record's position, its idempotency key, and the reason. Producers can influence these,
/// so control characters are escaped.
fn line(consumer: &Consumer, letter: &Letter, reason: &str) -> String {
    let found = identify(&consumer.identity, &letter.record);
    let key = found.map_or("-".to_owned(), |found| key(&found.id, &consumer.outgoing.consumer));
    let note = if letter.consumer.is_some() {
        ""
    } else {
        " (of an unknown writer: name it with --return)"
    };
    escaped(&format!("{}  {key}  {reason}{note}", letter.record.place()))
}
