//! The bodies from which a reader builds the most, for their size.

use std::io::Write as _;

/// A body that repeats a short unit.
#[derive(Clone, Copy)]
pub struct Shape {
    /// For reports.
    pub name: &'static str,
    /// Its `Content-Type`.
    pub media_type: &'static str,
    /// The start, the unit and the end. A `#` in the unit stands for a number that counts down.
    pieces: [&'static [u8]; 3],
    /// How often the start and the end are repeated.
    depth: usize,
}

/// `[0,0,…]`.
pub const NUMBERS: Shape = json("small numbers", [b"[", b"0,", b"0]"]);
/// `[{"a":0},…]`.
pub const OBJECTS: Shape = json("small objects", [b"[", br#"{"a":0},"#, b"0]"]);
/// `{"":0,"":0,…}`.
pub const ONE_NAME: Shape = json("one name repeated", [b"{", br#""":0,"#, br#""":1}"#]);
/// `{"9":0,"8":0,…}`.
pub const WIDE_OBJECT: Shape = json("a wide object", [b"{", br##""#":0,"##, br#""":0}"#]);
/// `[NaN,…]`, whose canonical text has a digest for each item.
pub const NOT_FINITE: Shape = json("NaN", [b"[", b"NaN,", b"0]"]);
/// `a=&a=&…`.
pub const FIELDS: Shape = Shape {
    media_type: "application/x-www-form-urlencoded",
    ..json("empty fields", [b"", b"a=&", b"a="])
};

/// JSON, with and without flaws.
pub const JSON: &[Shape] = &[
    NUMBERS,
    OBJECTS,
    ONE_NAME,
    NOT_FINITE,
    json("numbers that grow", [b"[", b"1e20,", b"0]"]),
    WIDE_OBJECT,
    json("repeated members", [b"[", br#"{"":0,"":1},"#, b"0]"]),
    json("cut names", [b"[", br#"{"\ud83d":0},"#, b"0]"]),
    Shape { depth: 60, ..json("deep objects", [br#"{"b":["#, b"0,", br#"0],"a":0},"#]) },
    Shape {
        depth: 126,
        ..json("arrays too deep", [b"[", b"[[[],[],[],[],[],[],[],[]]],", b"0],"])
    },
];

/// Forms of both kinds.
pub const FORMS: &[Shape] = &[
    FIELDS,
    multipart("empty parts", [b"--b", b"\r\n\r\n--b", b"--"]),
    multipart(
        "named parts",
        [b"--b", b"\r\nContent-Disposition:form-data;name=a\r\n\r\n\r\n--b", b"--"],
    ),
    multipart("many parameters", [PART, b";a=b", b"\r\n\r\n\r\n--b--"]),
    multipart("a long name that is not UTF-8", [PART, b"\xff", b"\r\n\r\n\r\n--b--"]),
];

/// A JSON-RPC batch.
pub const BATCH: Shape =
    json("a batch", [b"[", br#"{"jsonrpc":"2.0","id":#,"method":"tools/call"},"#, b"{}]"]);
/// A GraphQL request with one long mutation.
pub const MUTATION: Shape = json("a long mutation", [br#"{"query":"mutation{"#, b"a ", br#"}"}"#]);
/// A protobuf message, without its envelope.
pub const PROTOBUF: Shape =
    Shape { media_type: "application/grpc", ..json("protobuf fields", [b"", b"\x10\x01", b""]) };

const PART: &[u8] = b"--b\r\nContent-Disposition: form-data; name=a";

impl Shape {
    /// A body of almost this size.
    pub fn body(&self, bytes: usize) -> Vec<u8> {
        let [start, unit, end] = self.pieces;
        let (mut body, end) = (start.repeat(self.depth), end.repeat(self.depth));
        let room = bytes - body.len() - end.len();
        match unit.iter().position(|byte| *byte == b'#') {
            None => body.extend(unit.repeat(room / unit.len())),
            Some(at) => {
                for number in (0..room / (unit.len() + bytes.ilog10() as usize)).rev() {
                    body.extend_from_slice(&unit[..at]);
                    write!(body, "{number}").expect("a vector takes everything");
                    body.extend_from_slice(&unit[at + 1..]);
                }
            }
        }
        body.extend_from_slice(end.strip_suffix(b",").unwrap_or(&end));
        body
    }
}

const fn json(name: &'static str, pieces: [&'static [u8]; 3]) -> Shape {
    Shape { name, media_type: "application/json", pieces, depth: 1 }
}

const fn multipart(name: &'static str, pieces: [&'static [u8]; 3]) -> Shape {
    Shape { media_type: "multipart/form-data; boundary=b", ..json(name, pieces) }
}
