//! Applies the setting `start`, which says at which offsets a new Kafka consumer group begins to read.
//!
//! These offsets are committed for all partitions before any consumer joins the group. So they are chosen once: a
//! rebalance skips nothing, and partitions and topics that come later are read from their beginning.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::kafka::{Inspector, ReadError};
use crate::metrics::Contact;
use crate::settings::{Consumer, Start};

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Returns when the group may be joined. It waits out an outage.
pub(super) async fn prepare(consumer: &Arc<Consumer>, broker: &Contact) -> Result<(), String> {
    let Some(start) = consumer.start.filter(|start| *start != Start::Earliest) else {
        return Ok(());
    };
    loop {
        let task_consumer = Arc::clone(consumer);
        let done = spawn_blocking(move || commit(&task_consumer, start)).await;
        let Err(error) = done.map_err(|error| error.to_string())? else { return Ok(()) };
        if let Some(ReadError::Fatal(reason)) = error.downcast_ref() {
            return Err(reason.clone());
        }
        broker.failed(&format!("{error:#}"));
        tracing::warn!(
            consumer = consumer.name,
            "the start of the group is not set yet: {error:#}"
        );
        sleep(RETRY_DELAY).await;
    }
}

/// Commits the starting offsets, unless the group already has an offset in one of the consumer's topics.
fn commit(consumer: &Consumer, start: Start) -> anyhow::Result<()> {
    let inspector = Inspector::connect(&consumer.kafka, Some(&consumer.group))?;
    let topics = inspector.matching(&consumer.topics);
    if inspector.offsets(&topics)?.iter().any(|offsets| offsets.committed.is_some()) {
        return Ok(());
    }
    let (group, time) = match start {
        Start::Committed => return Err(ReadError::Fatal(no_offsets(&consumer.group)).into()),
        Start::Earliest => return Ok(()),
        Start::Latest => (&consumer.group, None),
        Start::At(time) => (&consumer.group, Some(time)),
    };
    if !topics.is_empty() {
        inspector.commit_start(&topics, time)?;
        tracing::warn!(group, "the group had no offsets: it skips the records before its `start`");
    }
    Ok(())
}

/// Why a group with `start = "committed"` cannot start.
pub(crate) fn no_offsets(group: &str) -> String {
    format!(
        "the group {group} has no offset in these topics, and `start` is \"committed\". Correct `group`, or \
         choose another `start`"
    )
}
