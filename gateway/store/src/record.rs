//! The stored format of a record. It is versioned independently of the core's types.
//!
//! All durable stores use the same bytes: a fixed-width header, which the Redis scripts parse with
//! `struct.unpack`, then the response, if there is one. All numbers are big-endian.
//!
//! ```text
//!  0  version      1      1, or 2 if the record needs it
//!  1  state        1      c claimed, d dispatched, k completed, t tombstone, u unknown;
//!                         version 2 also x, expired
//!  2  fingerprint  1 + 32 its version, its digest
//! 35  owner        16
//! 51  fence        8
//! 59  reserved at  8      microseconds since 1970, as all times
//! 67  expires at   8
//! 75  moment       8      c, d: when the lease ends; k, t, u, x: when the state began
//! 83  status       2      t: the upstream's status; else 0
//! 85  reason       1      t, u: its code below; else 0
//! 86  has response 1      0 or 1; always 1 for k, maybe 1 for u
//! 87  refuse for   8      version 2 only: microseconds, for how long an expired key is refused
//! 87  response            (at 95 in version 2) version 1, status 2, headers (count, then name and value each with
//!                         its length), body with its length; lengths are LEB128. Or version 2:
//!                         a sealed response, all the rest is its envelope
//! ```
//!
//! # Versions
//!
//! A record is written in the oldest version that can hold it, so that two consecutive releases can
//! share a store during a rolling upgrade. Only routes with `after_retention` need version 2. A
//! gateway that knows only version 1 treats such a record as unreadable, and never executes it
//! again.
//!
//! A new field needs a new version. Codes are added and never reused. Golden files pin the bytes of
//! every version that was ever written.
//!
//! # Unreadable bytes
//!
//! Bytes that this version cannot parse are corrupt, or were written by a newer version. They stand
//! for *a request that may have been executed*. Treating them as "no record" would execute it
//! again. So every store answers:
//!
//! | call | result |
//! |---|---|
//! | reserve | `Unknown`, reason `unreadable`, also on a `retry` route: whether the fingerprint matches cannot be told either |
//! | dispatch | `Lost`: nothing may be sent |
//! | renew, reassert, finish, release | `Superseded`: nothing is stored |
//! | resolve "never happened" or "forgotten", no fence named | `Resolved`: the bytes are removed |
//! | resolve otherwise | `MovedOn(unknown)`: there is no fingerprint to keep the response under |
//! | peek, list | [`unreadable`] in place of the record |

use std::time::Duration;

use oncegate_core::time::micros;
use oncegate_core::{
    Claim, DispatchVerdict, Event, Fence, Fingerprint, FinishVerdict, Next, OwnerToken,
    ReassertVerdict, Record, ReleaseVerdict, RenewVerdict, ReserveVerdict, Resolution,
    ResolveVerdict, State, StateName, StoredResponse, Timestamp, TombstoneReason, UnknownReason,
    Verdict, transition,
};

use crate::cursor::Cursor;

/// The newest version that is read and written.
pub const VERSION: u8 = 2;
/// The length of the header in version 1.
pub const HEAD_LEN: usize = 87;
/// The length of the header in version 2.
pub const HEAD_LEN_2: usize = HEAD_LEN + 8;
const RESPONSE_VERSION: u8 = 1;
/// The encoding of an envelope of [`SealedStore`](crate::SealedStore). In memory it is a response
/// with status 0, which no upstream can send.
const SEALED_VERSION: u8 = 2;

/// The decoded bytes of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredRecord {
    /// A record.
    Readable(Record),
    /// Bytes that this version cannot parse. See the [module documentation](self).
    Unreadable,
}

impl StoredRecord {
    /// The record, or the placeholder [`unreadable`]. For `peek` and `list`.
    pub fn into_record(self) -> Record {
        match self {
            Self::Readable(record) => record,
            Self::Unreadable => unreadable(),
        }
    }

    /// Whether the record and its marker have expired at `now`. Unreadable bytes never expire.
    pub fn is_expired(&self, now: Timestamp) -> bool {
        match self {
            Self::Readable(record) => record.as_of(now).is_none(),
            Self::Unreadable => false,
        }
    }

    /// The record at `now`: itself, its marker after its retention, or `None` after that.
    pub fn as_of(&self, now: Timestamp) -> Option<Self> {
        match self {
            Self::Readable(record) => {
                record.as_of(now).map(|record| Self::Readable(record.into_owned()))
            }
            Self::Unreadable => Some(Self::Unreadable),
        }
    }
}

/// The placeholder for an unreadable record: unknown, without an owner, and never expiring.
pub fn unreadable() -> Record {
    Record {
        fingerprint: Fingerprint { version: 0, digest: [0; 32] },
        claim: Claim { owner: OwnerToken([0; 16]), fence: Fence(0) },
        reserved_at: Timestamp(0),
        expires_at: Timestamp(u64::MAX),
        refuse_for: Duration::ZERO,
        state: State::Unknown {
            at: Timestamp(0),
            reason: UnknownReason::Unreadable,
            response: None,
        },
    }
}

/// Applies an event: the core's transition, or the refusal for unreadable bytes.
pub fn step(now: Timestamp, stored: Option<&StoredRecord>, event: &Event) -> (Next, Verdict) {
    match stored {
        None => transition(now, None, event),
        Some(StoredRecord::Readable(record)) => transition(now, Some(record), event),
        Some(StoredRecord::Unreadable) => refuse(now, event),
    }
}

fn refuse(now: Timestamp, event: &Event) -> (Next, Verdict) {
    let verdict = match event {
        Event::Reserve(_) => Verdict::Reserve(unreadable_reservation()),
        Event::Dispatch(_) => Verdict::Dispatch(DispatchVerdict::Lost),
        Event::Renew(_) => Verdict::Renew(RenewVerdict::Superseded),
        Event::Reassert(event) if now > event.not_after => {
            Verdict::Reassert(ReassertVerdict::TooLate)
        }
        Event::Reassert(_) => Verdict::Reassert(ReassertVerdict::Superseded),
        Event::Finish(_) => Verdict::Finish(FinishVerdict::Superseded),
        Event::Release(_) => Verdict::Release(ReleaseVerdict::Superseded),
        Event::Resolve(event) => {
            let frees =
                matches!(event.resolution, Resolution::NeverHappened | Resolution::Forgotten);
            if event.fence.is_none() && frees {
                return (Next::Remove, Verdict::Resolve(ResolveVerdict::Resolved));
            }
            Verdict::Resolve(ResolveVerdict::MovedOn(StateName::Unknown))
        }
    };
    (Next::Keep, verdict)
}

/// The verdict of a reservation for an unreadable record.
pub(crate) fn unreadable_reservation() -> ReserveVerdict {
    ReserveVerdict::Unknown { reason: UnknownReason::Unreadable, response: None }
}

/// Encodes a record after the bytes of `prefix`.
pub(crate) fn encode_after(prefix: &[u8], record: &Record) -> Vec<u8> {
    let response = match &record.state {
        State::Completed { response, .. } => Some(response),
        State::Unknown { response, .. } => response.as_ref(),
        State::Claimed { .. }
        | State::Dispatched { .. }
        | State::Tombstone { .. }
        | State::Expired { .. } => None,
    };
    let version = version_for(record);
    let mut out =
        Vec::with_capacity(prefix.len() + HEAD_LEN_2 + response.map_or(0, response_len_max));
    out.extend_from_slice(prefix);
    let (moment, status, reason) = details(&record.state);
    out.push(version);
    out.push(state_code(record.state_name()));
    out.extend_from_slice(&fingerprint_bytes(&record.fingerprint));
    out.extend_from_slice(&record.claim.owner.0);
    for number in [record.claim.fence.0, record.reserved_at.0, record.expires_at.0, moment.0] {
        out.extend_from_slice(&number.to_be_bytes());
    }
    out.extend_from_slice(&status.to_be_bytes());
    out.push(reason);
    out.push(u8::from(response.is_some()));
    if version >= 2 {
        out.extend_from_slice(&micros(record.refuse_for).to_be_bytes());
    }
    if let Some(response) = response {
        encode_response(response, &mut out);
    }
    out
}

/// The oldest version that can hold it.
fn version_for(record: &Record) -> u8 {
    let is_marker = matches!(record.state, State::Expired { .. });
    if is_marker || !record.refuse_for.is_zero() { 2 } else { 1 }
}

/// Encodes a record.
pub fn encode(record: &Record) -> Vec<u8> {
    encode_after(&[], record)
}

/// The header's fields `moment`, `status` and `reason` for this state.
fn details(state: &State) -> (Timestamp, u16, u8) {
    match state {
        State::Claimed { lease_until } | State::Dispatched { lease_until } => (*lease_until, 0, 0),
        State::Completed { at, .. } => (*at, 0, 0),
        State::Tombstone { at, status, reason } => (*at, *status, tombstone_code(*reason)),
        State::Unknown { at, reason, .. } => (*at, 0, unknown_code(*reason)),
        State::Expired { at } => (*at, 0, 0),
    }
}

/// A fingerprint as it is stored in the header.
pub(crate) fn fingerprint_bytes(fingerprint: &Fingerprint) -> [u8; 33] {
    // The first byte keeps the version, and the digest overwrites the rest.
    let mut bytes = [fingerprint.version; 33];
    bytes[1..].copy_from_slice(&fingerprint.digest);
    bytes
}

/// The stored code of a state. Never reuse a code.
pub(crate) fn state_code(state: StateName) -> u8 {
    match state {
        StateName::Claimed => b'c',
        StateName::Dispatched => b'd',
        StateName::Completed => b'k',
        StateName::Tombstone => b't',
        StateName::Unknown => b'u',
        StateName::Expired => b'x',
    }
}

/// The reverse of [`state_code`].
pub(crate) fn state_of(code: u8) -> Option<StateName> {
    [
        StateName::Claimed,
        StateName::Dispatched,
        StateName::Completed,
        StateName::Tombstone,
        StateName::Unknown,
        StateName::Expired,
    ]
    .into_iter()
    .find(|state| state_code(*state) == code)
}

/// The stored code of a tombstone's reason. Never reuse a code.
pub(crate) fn tombstone_code(reason: TombstoneReason) -> u8 {
    match reason {
        TombstoneReason::TooLarge => 1,
        TombstoneReason::Streamed => 2,
        TombstoneReason::Trailers => 3,
        TombstoneReason::ToldNotTo => 4,
        TombstoneReason::Resolved => 5,
    }
}

/// The stored code of an unknown outcome's reason. Never reuse a code.
pub(crate) fn unknown_code(reason: UnknownReason) -> u8 {
    match reason {
        UnknownReason::LeaseOver => 1,
        UnknownReason::UpstreamTimeout => 2,
        UnknownReason::ConnectionLost => 3,
        UnknownReason::BrokenAnswer => 4,
        UnknownReason::AmbiguousStatus => 5,
        UnknownReason::Drain => 6,
        UnknownReason::GatewayFailure => 7,
        UnknownReason::Unreadable => 8,
    }
}

/// Decodes a record. Anything unexpected, even one extra byte, makes it unreadable.
pub fn decode(bytes: &[u8]) -> StoredRecord {
    read_record(bytes).map_or(StoredRecord::Unreadable, StoredRecord::Readable)
}

fn read_record(bytes: &[u8]) -> Option<Record> {
    let mut from = Cursor(bytes);
    let version = from.u8()?;
    if !(1..=VERSION).contains(&version) {
        return None;
    }
    let state = state_of(from.u8()?)?;
    if state == StateName::Expired && version < 2 {
        return None;
    }
    let fingerprint = Fingerprint { version: from.u8()?, digest: from.array()? };
    let claim = Claim { owner: OwnerToken(from.array()?), fence: Fence(from.u64_be()?) };
    let reserved_at = Timestamp(from.u64_be()?);
    let expires_at = Timestamp(from.u64_be()?);
    let moment = Timestamp(from.u64_be()?);
    let status = u16::from_be_bytes(from.array()?);
    let reason = from.u8()?;
    let has_response = from.u8()?;
    let refuse_for =
        if version >= 2 { Duration::from_micros(from.u64_be()?) } else { Duration::ZERO };
    let response = match has_response {
        0 if from.0.is_empty() => None,
        1 => Some(decode_response(from.0)?),
        _ => return None,
    };
    let state = read_state(state, moment, status, reason, response)?;
    Some(Record { fingerprint, claim, reserved_at, expires_at, refuse_for, state })
}

fn read_state(
    state: StateName,
    moment: Timestamp,
    status: u16,
    reason: u8,
    response: Option<StoredResponse>,
) -> Option<State> {
    Some(match (state, status, reason, response) {
        (StateName::Claimed, 0, 0, None) => State::Claimed { lease_until: moment },
        (StateName::Dispatched, 0, 0, None) => State::Dispatched { lease_until: moment },
        (StateName::Completed, 0, 0, Some(response)) => State::Completed { at: moment, response },
        (StateName::Tombstone, status, reason, None) => {
            let reason =
                TombstoneReason::ALL.into_iter().find(|known| tombstone_code(*known) == reason)?;
            State::Tombstone { at: moment, status, reason }
        }
        (StateName::Unknown, 0, reason, response) => {
            let reason =
                UnknownReason::ALL.into_iter().find(|known| unknown_code(*known) == reason)?;
            State::Unknown { at: moment, reason, response }
        }
        (StateName::Expired, 0, 0, None) => State::Expired { at: moment },
        (StateName::Claimed | StateName::Dispatched | StateName::Completed, ..)
        | (StateName::Tombstone | StateName::Unknown | StateName::Expired, ..) => return None,
    })
}

/// Appends a response's bytes.
pub fn encode_response(response: &StoredResponse, out: &mut Vec<u8>) {
    if response.status == 0 {
        out.push(SEALED_VERSION);
        out.extend_from_slice(&response.body);
        return;
    }
    out.push(RESPONSE_VERSION);
    out.extend_from_slice(&response.status.to_be_bytes());
    push_len(out, response.headers.len());
    for (name, value) in &response.headers {
        push_sized(out, name.as_bytes());
        push_sized(out, value);
    }
    push_sized(out, &response.body);
}

/// Decodes a response. `None` for anything unexpected.
pub fn decode_response(bytes: &[u8]) -> Option<StoredResponse> {
    let mut from = Cursor(bytes);
    match from.u8()? {
        RESPONSE_VERSION => {}
        SEALED_VERSION => {
            return Some(StoredResponse { status: 0, headers: Vec::new(), body: from.0.to_vec() });
        }
        _ => return None,
    }
    let status = u16::from_be_bytes(from.array()?);
    if status == 0 {
        return None;
    }
    let count = read_len(&mut from)?;
    // Each header takes at least two bytes. This bounds the allocation for a corrupt count.
    let mut headers = Vec::with_capacity(count.min(from.0.len() / 2));
    for _ in 0..count {
        let name = String::from_utf8(read_sized(&mut from)?.to_vec()).ok()?;
        headers.push((name, read_sized(&mut from)?.to_vec()));
    }
    let body = read_sized(&mut from)?.to_vec();
    from.0.is_empty().then_some(StoredResponse { status, headers, body })
}

/// An upper bound, so that encoding allocates once.
pub(crate) fn response_len_max(response: &StoredResponse) -> usize {
    const LEN_MAX: usize = 10;
    let headers: usize =
        response.headers.iter().map(|(name, value)| name.len() + value.len() + 2 * LEN_MAX).sum();
    3 + LEN_MAX + headers + LEN_MAX + response.body.len()
}

fn push_sized(out: &mut Vec<u8>, bytes: &[u8]) {
    push_len(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Appends a length as LEB128: seven bits in each byte, with the high bit set if another byte follows.
fn push_len(out: &mut Vec<u8>, mut len: usize) {
    loop {
        let low = (len & 0x7f) as u8;
        len >>= 7;
        if len == 0 {
            out.push(low);
            return;
        }
        out.push(low | 0x80);
    }
}

fn read_len(from: &mut Cursor<'_>) -> Option<usize> {
    let mut len = 0u64;
    for shift in (0..64).step_by(7) {
        let byte = from.u8()?;
        let bits = u64::from(byte & 0x7f);
        if bits << shift >> shift != bits {
            return None;
        }
        len |= bits << shift;
        if byte & 0x80 == 0 {
            return usize::try_from(len).ok();
        }
    }
    None
}

fn read_sized<'a>(from: &mut Cursor<'a>) -> Option<&'a [u8]> {
    let len = read_len(from)?;
    from.take(len)
}

#[cfg(test)]
mod tests {
    use oncegate_core::{hex, unhex};

    use super::*;

    fn record(state: State) -> Record {
        Record {
            fingerprint: Fingerprint { version: 3, digest: [0xfd; 32] },
            claim: Claim { owner: OwnerToken([0x0e; 16]), fence: Fence(1_790_000_000_123_456) },
            reserved_at: Timestamp(1_790_000_000_123_455),
            expires_at: Timestamp(1_790_086_430_123_455),
            refuse_for: Duration::ZERO,
            state,
        }
    }

    fn response() -> StoredResponse {
        StoredResponse {
            status: 201,
            headers: vec![
                ("location".into(), b"/v1/payments/7".to_vec()),
                ("x-raw".into(), vec![0xff, 0x00]),
                ("x-raw".into(), Vec::new()),
            ],
            body: b"{\"id\":7}".to_vec(),
        }
    }

    fn states() -> Vec<State> {
        let at = Timestamp(1_790_000_001_000_000);
        let reason = UnknownReason::AmbiguousStatus;
        vec![
            State::Claimed { lease_until: at },
            State::Dispatched { lease_until: at },
            State::Completed { at, response: response() },
            State::Tombstone { at, status: 200, reason: TombstoneReason::Streamed },
            State::Unknown { at, reason, response: None },
            State::Unknown { at, reason, response: Some(response()) },
        ]
    }

    /// Every state with a `refuse_for` of one week, and one marker.
    fn remembered() -> Vec<Record> {
        let refuse_for = Duration::from_secs(7 * 24 * 60 * 60);
        let mut records: Vec<Record> =
            states().into_iter().map(|state| Record { refuse_for, ..record(state) }).collect();
        records.extend(records[2].marker());
        records
    }

    /// Old records must stay readable. Never change the golden lines; only add new ones.
    #[test]
    fn golden_bytes() {
        let golden = include_str!("record/golden.txt");
        let lines: Vec<&str> = golden.lines().filter(|line| !line.starts_with('#')).collect();
        let states = states();
        assert_eq!(lines.len(), states.len());
        for (line, state) in lines.into_iter().zip(states) {
            let record = record(state);
            assert_eq!(hex(&encode(&record)), line);
            let bytes = unhex(line).expect("golden bytes are hexadecimal");
            assert_eq!(decode(&bytes), StoredRecord::Readable(record));
        }
    }

    #[test]
    fn golden_bytes_of_version_2() {
        let golden = include_str!("record/golden-2.txt");
        let lines: Vec<&str> = golden.lines().filter(|line| !line.starts_with('#')).collect();
        let records = remembered();
        assert_eq!(lines, records.iter().map(|record| hex(&encode(record))).collect::<Vec<_>>());
        for (line, record) in lines.into_iter().zip(records) {
            let bytes = unhex(line).expect("golden bytes are hexadecimal");
            assert_eq!(decode(&bytes), StoredRecord::Readable(record));
        }
    }

    #[test]
    fn version_2_is_written_only_when_needed() {
        assert!(states().into_iter().all(|state| encode(&record(state))[0] == 1));
        assert!(remembered().iter().all(|record| encode(record)[0] == 2));
    }

    /// No gateway ever wrote a marker in version 1.
    #[test]
    fn an_expired_record_of_version_1_is_unreadable() {
        let mut bytes = encode(&record(State::Dispatched { lease_until: Timestamp(1) }));
        bytes[1] = b'x';
        assert_eq!(decode(&bytes), StoredRecord::Unreadable);
    }

    #[test]
    fn every_cut_and_every_addition_is_unreadable() {
        for record in states().into_iter().map(record).chain(remembered()) {
            let mut bytes = encode(&record);
            for len in 0..bytes.len() {
                assert_eq!(decode(&bytes[..len]), StoredRecord::Unreadable, "cut at {len}");
            }
            bytes.push(0);
            assert_eq!(decode(&bytes), StoredRecord::Unreadable, "one byte more");
        }
    }

    #[test]
    fn newer_and_invalid_values_are_unreadable() {
        let whole = encode(&record(states().remove(5)));
        for (at, value) in [(0, 0), (0, 3), (1, b'y'), (83, 1), (85, 0), (85, 99), (86, 2), (87, 3)]
        {
            let mut bytes = whole.clone();
            bytes[at] = value;
            assert_eq!(decode(&bytes), StoredRecord::Unreadable, "byte {at} = {value}");
        }
    }

    #[test]
    fn absurd_lengths_are_unreadable_and_cheap() {
        for len in ["ffffffffffffffffff01", "ffffffffffffffffff7f", "ffffffffffffffffffff01"] {
            let bytes = unhex(&format!("0100c8{len}")).expect("hexadecimal");
            assert_eq!(decode_response(&bytes), None, "{len}");
        }
    }
}
