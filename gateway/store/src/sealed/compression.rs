//! Compresses stored responses with LZ4.
//!
//! An encrypted (*sealed*) response is compressed inside its [envelope](super::envelope). Any other is stored like an
//! envelope, as the body of an `Answer` with status 0, but with another first byte. So a release without this format
//! treats it as unreadable. By byte offset:
//!
//! ```text
//! 0  2, the format
//! 1  the length of the response's bytes, in 4 bytes
//! 5  those bytes, as an LZ4 block
//! ```

use oncegate_core::StoredResponse;

use crate::record::{decode_response, encode_response, response_len_max};

const FORMAT: u8 = 2;
/// A smaller response gains too little.
pub(super) const COMPRESS_ABOVE: usize = 1 << 10;
/// A larger uncompressed length is corruption. It is far above what any policy allows.
const PLAIN_BYTES_MAX: usize = 1 << 30;
/// One byte of an LZ4 block expands to at most this many bytes.
const RATIO_MAX: usize = 255;

/// The compressed form of a response. `None` if the response is small, or would not get smaller.
pub(super) fn compress(response: &StoredResponse) -> Option<StoredResponse> {
    if response.body.len() <= COMPRESS_ABOVE {
        return None;
    }
    let mut plain = Vec::with_capacity(response_len_max(response));
    encode_response(response, &mut plain);
    let body = compressed_after(&[FORMAT], &plain)?;
    Some(StoredResponse { status: 0, headers: Vec::new(), body })
}

/// Whether this is the result of [`compress`].
pub(super) fn is_compressed(response: &StoredResponse) -> bool {
    response.status == 0 && response.body.first() == Some(&FORMAT)
}

/// The reverse of [`compress`]. `None` if the bytes are damaged.
pub(super) fn decompress(response: &StoredResponse) -> Option<StoredResponse> {
    let plain = decompressed(response.body.strip_prefix(&[FORMAT])?)?;
    decode_response(&plain).filter(|response| response.status != 0)
}

/// The length of `plain` in 4 bytes, followed by its LZ4 block. `None` if that is not smaller than `plain`.
pub(super) fn compressed(plain: &[u8]) -> Option<Vec<u8>> {
    compressed_after(&[], plain)
}

fn compressed_after(prefix: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
    let len = u32::try_from(plain.len()).ok()?.to_be_bytes();
    let bytes = [prefix, &len, &lz4_flex::block::compress(plain)].concat();
    (bytes.len() < plain.len()).then_some(bytes)
}

pub(super) fn decompressed(bytes: &[u8]) -> Option<Vec<u8>> {
    let (len, bytes) = bytes.split_first_chunk::<4>()?;
    let len = usize::try_from(u32::from_be_bytes(*len)).ok()?;
    if len > PLAIN_BYTES_MAX.min(bytes.len().saturating_mul(RATIO_MAX)) {
        return None;
    }
    lz4_flex::block::decompress(bytes, len).ok().filter(|plain| plain.len() == len)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn response(body: Vec<u8>) -> StoredResponse {
        StoredResponse { status: 201, headers: vec![("a".to_owned(), b"b".to_vec())], body }
    }

    /// Stored responses must still open. Never change these bytes.
    #[test]
    fn the_golden_response_opens() {
        let golden = "02000007da bf0100c90101610162d00f78 0100 ffffffffffffffbd 60787878787878";
        let body = oncegate_core::unhex(&golden.replace(' ', "")).expect("hexadecimal");
        let stored = StoredResponse { status: 0, headers: Vec::new(), body };
        assert_eq!(decompress(&stored), Some(response(vec![b'x'; 2000])));
    }

    #[test]
    fn small_and_random_responses_stay_as_they_are() {
        let mut noise = vec![0; 4096];
        getrandom::fill(&mut noise).expect("random bytes");
        assert_eq!(compress(&response(noise)), None);
        assert_eq!(compress(&response(vec![b'x'; COMPRESS_ABOVE])), None);
    }

    #[test]
    fn the_most_compressible_response_opens() {
        let plain = response(vec![0; 8 << 20]);
        assert_eq!(decompress(&compress(&plain).expect("smaller")), Some(plain));
    }

    #[test]
    fn a_compressed_length_that_is_not_true_is_refused() {
        let mut bytes = compressed(&[b'x'; 1000]).expect("smaller");
        assert_eq!(decompressed(&bytes), Some(vec![b'x'; 1000]));
        for wrong in [0u32, 999, 1001, 1 << 20, u32::MAX] {
            bytes[..4].copy_from_slice(&wrong.to_be_bytes());
            assert_eq!(decompressed(&bytes), None, "{wrong}");
        }
        assert_eq!(decompressed(b"abc"), None);
    }

    proptest! {
        #[test]
        fn fuzz_a_response_round_trips_and_a_cut_one_does_not_open(
            part in proptest::collection::vec(any::<u8>(), 1..100),
            cut in any::<prop::sample::Index>(),
        ) {
            let plain = response(part.repeat(2000 / part.len()));
            let mut stored = compress(&plain).expect("smaller");
            prop_assert_eq!(decompress(&stored), Some(plain));
            stored.body.truncate(cut.index(stored.body.len()));
            prop_assert_eq!(decompress(&stored), None);
        }
    }
}
