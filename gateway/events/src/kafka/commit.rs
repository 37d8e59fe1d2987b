//! Commits Kafka offsets asynchronously, and lets the caller poll for the result.
//!
//! `rdkafka` 0.40 reports the result only of a commit that blocks. Moving that to another thread is not safe: it
//! could arrive after the final commit of a revoked partition, and overwrite the metadata that is stored with the
//! offset (the *offset note*) with an older version.
#![expect(unsafe_code, reason = "rdkafka has no safe way to get the result of such a commit")]

use std::ptr;
use std::sync::Arc;

use rdkafka::bindings as c;
use rdkafka::consumer::{Consumer as _, StreamConsumer};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::topic_partition_list::TopicPartitionList;

use super::member::Member;
use super::types::CommitResult;

/// A commit that was handed to the client. The client leaves its group only after this is dropped.
pub(crate) struct PendingCommit {
    queue: *mut c::rd_kafka_queue_t,
    /// Whether the client has accepted the request.
    accepted: RDKafkaErrorCode,
    _consumer: Arc<StreamConsumer<Member>>,
}

impl PendingCommit {
    pub(super) fn begin(consumer: Arc<StreamConsumer<Member>>, list: &TopicPartitionList) -> Self {
        let client = consumer.client().native_ptr();
        // SAFETY: the client outlives the queue. The request copies the list, and counts its
        // reference to the queue.
        unsafe {
            let queue = c::rd_kafka_queue_new(client);
            let code = c::rd_kafka_commit_queue(client, list.ptr(), queue, None, ptr::null_mut());
            Self { queue, accepted: code.into(), _consumer: consumer }
        }
    }

    /// Takes the result, if it has arrived. Without a broker, the client reports a timeout.
    ///
    /// The client reports success only if every partition was stored, and otherwise the last error of a partition.
    pub(crate) fn poll(&self) -> Option<CommitResult> {
        use RDKafkaErrorCode::{IllegalGeneration, NoError, RebalanceInProgress};
        let mut code = self.accepted;
        if code == NoError {
            // SAFETY: the queue lives as long as `self`. The event is destroyed after its only use.
            unsafe {
                let event = ptr::NonNull::new(c::rd_kafka_queue_poll(self.queue, 0))?.as_ptr();
                code = c::rd_kafka_event_error(event).into();
                c::rd_kafka_event_destroy(event);
            }
        }
        Some(if code == NoError {
            CommitResult::Stored
        } else if matches!(code, RebalanceInProgress | IllegalGeneration) {
            CommitResult::Rebalancing
        } else {
            CommitResult::Failed(code.to_string())
        })
    }
}

impl Drop for PendingCommit {
    fn drop(&mut self) {
        // SAFETY: the queue has no other owner, and its client is dropped only after this.
        unsafe { c::rd_kafka_queue_destroy(self.queue) }
    }
}
