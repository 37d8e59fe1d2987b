//! The messages that carry a streamed response between gateways, through the store's publish/subscribe channels.
//!
//! A *reader* is a retry that wants a stream which runs at another gateway. It sends [`Request`]s on the
//! channel [`JOINS`], to which all gateways subscribe. The gateway that has the stream sends [`StreamUpdate`]s
//! on the channel of the reader's gateway. Any message may be lost or come twice, so each has an offset in the
//! stream. A message that cannot be read is ignored: its sender may be a later release.

use serde::{Deserialize, Serialize};

use super::live::ReaderId;

pub(super) const JOINS: &str = "joins";

/// How many bytes may be under way to one reader.
pub(super) const WINDOW: u64 = 256 << 10;

/// Header lines as a record has them.
pub(super) type HeaderLines = Vec<(String, Vec<u8>)>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Request {
    Join(Join),
    /// Acknowledges all bytes before `offset`, and shows that the reader is still there.
    Continue {
        reader: ReaderId,
        offset: u64,
        wants_resend: bool,
    },
    Leave {
        reader: ReaderId,
    },
}

/// Asks for the stream of the record `identity`, to be sent on `channel`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Join {
    pub(super) reader: ReaderId,
    pub(super) channel: String,
    pub(super) identity: [u8; 32],
    pub(super) fingerprint: (u8, [u8; 32]),
    pub(super) last_event: Option<Vec<u8>>,
    /// How long the reader waits for the stream to begin.
    pub(super) wait_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StreamUpdate {
    /// Identifies the execution.
    pub(super) fence: u64,
    pub(super) offset: u64,
    pub(super) content: UpdateContent,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum UpdateContent {
    Head {
        status: u16,
        headers: HeaderLines,
    },
    /// The bytes follow the JSON. Without bytes, it only shows that the sender is alive.
    Data,
    End {
        trailers: Option<HeaderLines>,
    },
    /// Holds the reason, if the outcome is unknown.
    Broken {
        unknown: Option<String>,
    },
}

impl Request {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub(super) fn decode(message: &[u8]) -> Option<Self> {
        serde_json::from_slice(message).ok()
    }
}

impl StreamUpdate {
    /// The reader's id, one line of JSON, and the data.
    pub(super) fn encode(&self, reader: ReaderId, data: &[u8]) -> Vec<u8> {
        let json = serde_json::to_vec(self).unwrap_or_default();
        [&reader.to_be_bytes()[..], &json, b"\n", data].concat()
    }

    pub(super) fn reader_of(message: &[u8]) -> Option<ReaderId> {
        message.first_chunk().copied().map(ReaderId::from_be_bytes)
    }

    pub(super) fn decode(message: &[u8]) -> Option<(Self, &[u8])> {
        let mut parts = message.get(size_of::<ReaderId>()..)?.splitn(2, |byte| *byte == b'\n');
        Some((serde_json::from_slice(parts.next()?).ok()?, parts.next()?))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn fuzz_an_update_arrives_unchanged_and_other_bytes_are_ignored(
            reader in any::<u64>(),
            name in "[a-z\n\"]{0,5}",
            data in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let content = UpdateContent::Head { status: 200, headers: vec![(name, data.clone())] };
            let update = StreamUpdate { fence: reader, offset: 7, content };
            let message = update.encode(reader, &data);
            prop_assert_eq!(StreamUpdate::reader_of(&message), Some(reader));
            prop_assert_eq!(StreamUpdate::decode(&message), Some((update, &data[..])));
            prop_assert!(StreamUpdate::decode(&data).is_none() && Request::decode(&data).is_none());
        }
    }
}
