//! Leader epochs, which `rdkafka` 0.40 does not expose.
//!
//! A partition's epoch rises with each new leader. If a broker loses the end of a partition, new records
//! take the offsets of the lost ones, but in a later epoch. So an offset that is committed with its
//! epoch lets the broker say whether the group would skip records (KIP-320).
#![expect(unsafe_code, reason = "rdkafka has no safe way to read or set leader epochs")]

use rdkafka::bindings as c;
use rdkafka::message::BorrowedMessage;
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

use crate::offset_note::OffsetNote;
use crate::progress::Position;

/// `librdkafka` reports an unknown epoch as -1.
fn known(epoch: i32) -> Option<i32> {
    (epoch >= 0).then_some(epoch)
}

pub(super) fn of_message(message: &BorrowedMessage<'_>) -> Option<i32> {
    // SAFETY: the message lives while it is borrowed.
    known(unsafe { c::rd_kafka_message_leader_epoch(message.ptr()) })
}

/// The elements of a list that have an offset.
pub(super) fn positions(list: &TopicPartitionList) -> Vec<Position> {
    let elements = list.elements().into_iter().enumerate();
    let positions = elements.filter_map(|(index, element)| {
        let Offset::Offset(next) = element.offset() else { return None };
        // SAFETY: the list is borrowed, and the index is that of one of its elements.
        let epoch =
            unsafe { c::rd_kafka_topic_partition_get_leader_epoch((*list.ptr()).elems.add(index)) };
        Some(Position {
            topic: element.topic().into(),
            partition: element.partition(),
            next,
            epoch: known(epoch),
            note: OffsetNote::parse(element.metadata()),
        })
    });
    positions.collect()
}

/// Converts positions for `rdkafka`.
pub(super) fn list(positions: &[Position]) -> TopicPartitionList {
    let mut list = TopicPartitionList::new();
    for (index, position) in positions.iter().enumerate() {
        let mut element = list.add_partition(&position.topic, position.partition);
        // Only a negative offset could fail.
        let _ = element.set_offset(Offset::Offset(position.next));
        element.set_metadata(position.note.to_string());
        if let Some(epoch) = position.epoch {
            // SAFETY: the list has no other user, and has got one element for each position so far.
            unsafe {
                c::rd_kafka_topic_partition_set_leader_epoch((*list.ptr()).elems.add(index), epoch)
            }
        }
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_keeps_the_epoch_and_the_note_of_each_position() {
        let note = || OffsetNote::parse("oncegate topic=c/1 sent=100,9");
        let position = |partition, epoch| Position {
            topic: "t".into(),
            partition,
            next: 7,
            epoch,
            note: note(),
        };
        let expected = [position(0, Some(3)), position(1, None), position(2, Some(0))];
        assert_eq!(positions(&list(&expected)), expected);
    }
}
