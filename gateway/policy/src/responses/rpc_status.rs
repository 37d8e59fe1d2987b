//! The statuses of gRPC and Connect, with their HTTP equivalents (`google/rpc/code.proto`).

/// A status of gRPC or Connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RpcStatus(pub(crate) u8);

/// The name and the HTTP equivalent of each status, by its number.
const STATUSES: [(&str, u16); 17] = [
    ("OK", 200),
    ("CANCELLED", 499),
    ("UNKNOWN", 500),
    ("INVALID_ARGUMENT", 400),
    ("DEADLINE_EXCEEDED", 504),
    ("NOT_FOUND", 404),
    ("ALREADY_EXISTS", 409),
    ("PERMISSION_DENIED", 403),
    ("RESOURCE_EXHAUSTED", 429),
    ("FAILED_PRECONDITION", 400),
    ("ABORTED", 409),
    ("OUT_OF_RANGE", 400),
    ("UNIMPLEMENTED", 501),
    ("INTERNAL", 500),
    ("UNAVAILABLE", 503),
    ("DATA_LOSS", 500),
    ("UNAUTHENTICATED", 401),
];

#[allow(missing_docs, reason = "the names are those of gRPC")]
impl RpcStatus {
    pub const OK: Self = Self(0);
    pub const CANCELLED: Self = Self(1);
    pub const UNKNOWN: Self = Self(2);
    pub const INVALID_ARGUMENT: Self = Self(3);
    pub const DEADLINE_EXCEEDED: Self = Self(4);
    pub const ALREADY_EXISTS: Self = Self(6);
    pub const PERMISSION_DENIED: Self = Self(7);
    pub const RESOURCE_EXHAUSTED: Self = Self(8);
    pub const FAILED_PRECONDITION: Self = Self(9);
    pub const UNIMPLEMENTED: Self = Self(12);
    pub const INTERNAL: Self = Self(13);
    pub const UNAVAILABLE: Self = Self(14);
    pub const UNAUTHENTICATED: Self = Self(16);
}

impl RpcStatus {
    /// Every status, in the order of their numbers.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..STATUSES.len() as u8).map(Self)
    }

    /// The status with this number, if gRPC defines one.
    pub fn numbered(number: u8) -> Option<Self> {
        (usize::from(number) < STATUSES.len()).then_some(Self(number))
    }

    /// The status with this name, in any letter case. Connect writes `canceled` with one `l`.
    pub fn named(name: &str) -> Option<Self> {
        let by_connect = name.eq_ignore_ascii_case("canceled").then_some(Self::CANCELLED);
        Self::all().find(|status| status.name().eq_ignore_ascii_case(name)).or(by_connect)
    }

    /// The value of `grpc-status`.
    pub fn number(self) -> u8 {
        self.0
    }

    /// The name in gRPC, in capitals.
    pub fn name(self) -> &'static str {
        STATUSES[usize::from(self.0)].0
    }

    /// The equivalent HTTP status.
    pub fn http(self) -> u16 {
        STATUSES[usize::from(self.0)].1
    }
}
