//! Origin servers that report which requests they received.
//!
//! The [`Strict`] origin keeps every byte and accepts only unambiguous requests, which every server
//! parses alike. Real servers report through their logs.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use oncegate_test_support::wait::until;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::servers::Server;

/// One request, as an origin saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginRequest {
    /// Method and target.
    pub line: String,
    /// The length of its body, if the origin reports it.
    pub body: Option<usize>,
}

/// A server behind the gateway.
pub enum Origin {
    /// Our own strict parser.
    Strict(Strict),
    /// A third-party server.
    Server(Server),
}

impl Origin {
    /// Its display name.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Strict(_) => "strict",
            Self::Server(server) => server.name(),
        }
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        match self {
            Self::Strict(strict) => strict.address,
            Self::Server(server) => server.address(),
        }
    }

    /// The requests received since the last call.
    pub(super) fn take(&mut self) -> Vec<Result<OriginRequest, String>> {
        match self {
            Self::Strict(strict) => strict.take(),
            Self::Server(server) => server.take(),
        }
    }

    /// Waits for a GET for `target`, and returns the other requests since the last call. Bytes that are
    /// not a valid request are an error.
    pub async fn until_request(&mut self, target: &str) -> Vec<Result<OriginRequest, String>> {
        let last = format!("GET {target}");
        let mut asked = Vec::new();
        until(&last, async || {
            asked.extend(self.take());
            let is_last = |asked: &Result<OriginRequest, String>| {
                asked.as_ref().is_ok_and(|asked| asked.line == last)
            };
            let end = asked.iter().position(is_last)?;
            drop(asked.remove(end));
            Some(())
        })
        .await;
        asked
    }
}

/// An origin that rejects every ambiguous request.
pub struct Strict {
    address: SocketAddr,
    asked: Arc<Mutex<Vec<Result<OriginRequest, String>>>>,
    task: JoinHandle<()>,
}

impl Strict {
    /// Starts it on a free port.
    pub async fn start() -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let asked = Arc::new(Mutex::default());
        let task = tokio::spawn(accept(listener, Arc::clone(&asked)));
        Ok(Self { address, asked, task })
    }

    /// The requests received since the last call, with an error for each invalid one.
    fn take(&self) -> Vec<Result<OriginRequest, String>> {
        std::mem::take(&mut self.asked.lock())
    }
}

impl Drop for Strict {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, asked: Arc<Mutex<Vec<Result<OriginRequest, String>>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let asked = Arc::clone(&asked);
        tokio::spawn(async move {
            // An incomplete request is not recorded.
            let _ = serve(stream, &asked).await;
        });
    }
}

async fn serve(
    mut stream: TcpStream,
    asked: &Mutex<Vec<Result<OriginRequest, String>>>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut unread = Vec::new();
    loop {
        let read = match parse(&unread) {
            Ok(None) if stream.read_buf(&mut unread).await? == 0 => return Ok(()),
            Ok(None) => continue,
            Ok(Some((read, length))) => {
                unread.drain(..length);
                Ok(read)
            }
            Err(rule) => Err(format!("{rule}: {}", unread.escape_ascii())),
        };
        let line = read.as_ref().ok().map(|read| read.line.clone());
        asked.lock().push(read);
        let Some(line) = line else { return Ok(()) };
        let response = format!("HTTP/1.1 200 OK\r\nX-Saw: {line}\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(response.as_bytes()).await?;
    }
}

/// The first request of `bytes` and its length, if it is there whole.
fn parse(bytes: &[u8]) -> Result<Option<(OriginRequest, usize)>, &'static str> {
    let Some(end) = bytes.windows(4).position(|four| four == b"\r\n\r\n") else {
        return Ok(None);
    };
    let mut lines = lines(&bytes[..end])?.into_iter();
    let line = request_line(lines.next().unwrap_or_default())?;
    let (mut lengths, mut codings) = (Vec::new(), Vec::new());
    for header in lines {
        let (name, value) = field(header)?;
        match name.to_ascii_lowercase().as_slice() {
            b"content-length" => lengths.push(value),
            b"transfer-encoding" => codings.push(value),
            _ => {}
        }
    }
    let start = end + 4;
    let body = match (lengths.as_slice(), codings.as_slice()) {
        ([], []) => Some((0, 0)),
        ([length], []) => {
            let length = decimal(length).ok_or("a Content-Length is a plain number")?;
            (bytes.len() - start >= length).then_some((length, length))
        }
        ([], [b"chunked"]) => chunks(&bytes[start..])?,
        (_, _) => return Err("a request has one framing"),
    };
    Ok(body.map(|(content, length)| (OriginRequest { line, body: Some(content) }, start + length)))
}

/// Lines that end in CR LF and hold neither of the two, nor a NUL.
fn lines(head: &[u8]) -> Result<Vec<&[u8]>, &'static str> {
    let mut lines = Vec::new();
    let mut rest = head;
    while let Some(end) = rest.windows(2).position(|two| two == b"\r\n") {
        lines.push(&rest[..end]);
        rest = &rest[end + 2..];
    }
    lines.push(rest);
    match lines.iter().any(|line| line.iter().any(|byte| b"\r\n\0".contains(byte))) {
        true => Err("a line ends in CR LF and holds no NUL"),
        false => Ok(lines),
    }
}

fn request_line(line: &[u8]) -> Result<String, &'static str> {
    const RULE: &str = "a request begins `METHOD /target HTTP/1.1`";
    let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [method, target, b"HTTP/1.1"] = words.as_slice() else { return Err(RULE) };
    let sound = !method.is_empty()
        && method.iter().all(u8::is_ascii_uppercase)
        && target.starts_with(b"/")
        && target.iter().all(u8::is_ascii_graphic);
    match sound {
        true => {
            Ok(format!("{} {}", String::from_utf8_lossy(method), String::from_utf8_lossy(target)))
        }
        false => Err(RULE),
    }
}

fn field(line: &[u8]) -> Result<(&[u8], &[u8]), &'static str> {
    let colon = line.iter().position(|byte| *byte == b':').ok_or("a header line has a colon")?;
    let name = &line[..colon];
    let token = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    match !name.is_empty() && name.iter().all(token) {
        true => Ok((name, line[colon + 1..].trim_ascii())),
        false => Err("the name of a header is a token"),
    }
}

/// A number without sign, space or leading zero.
fn decimal(text: &[u8]) -> Option<usize> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse::<usize>().ok().filter(|number| number.to_string() == text)
}

/// The length of the content and of its framing, if all chunks are there.
fn chunks(bytes: &[u8]) -> Result<Option<(usize, usize)>, &'static str> {
    let (mut content, mut at) = (0, 0);
    loop {
        let rest = &bytes[at..];
        let Some(end) = rest.windows(2).position(|two| two == b"\r\n") else { return Ok(None) };
        let size = std::str::from_utf8(&rest[..end]).ok();
        let plain = size.filter(|size| size.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let size = plain.and_then(|size| usize::from_str_radix(size, 16).ok());
        let size = size.ok_or("the size of a chunk is a hexadecimal number and nothing else")?;
        let after = end + 2 + size;
        if size == 0 {
            let end = trailers(&rest[after..])?;
            return Ok(end.map(|end| (content, at + after + end)));
        }
        match rest.get(after..after + 2) {
            None => return Ok(None),
            Some(b"\r\n") => {}
            Some(_) => return Err("a chunk ends after its size"),
        }
        at += after + 2;
        content += size;
    }
}

/// The length of the trailers, including the blank line. Fields that belong only in a head are an
/// error.
fn trailers(bytes: &[u8]) -> Result<Option<usize>, &'static str> {
    const OF_A_HEAD: [&[u8]; 5] =
        [b"content-length", b"transfer-encoding", b"host", b"authorization", b"idempotency-key"];
    let mut at = 0;
    loop {
        let rest = &bytes[at..];
        let Some(end) = rest.windows(2).position(|two| two == b"\r\n") else { return Ok(None) };
        at += end + 2;
        if end == 0 {
            return Ok(Some(at));
        }
        let (name, _) = field(&rest[..end])?;
        if OF_A_HEAD.contains(&name.to_ascii_lowercase().as_slice()) {
            return Err("a trailer says what only a head says");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_form_of_a_request_is_taken() {
        let read = |text: &str| parse(text.replace('↵', "\r\n").as_bytes());
        let whole = |text: &str| {
            let length = text.replace('↵', "\r\n").len();
            let (asked, end) = read(text).expect("sound").expect("whole");
            assert_eq!(end, length, "{text}");
            asked.body.expect("it is told")
        };
        assert_eq!(whole("GET /a HTTP/1.1↵Host: a↵↵"), 0);
        assert_eq!(whole("POST /a HTTP/1.1↵Content-Length: 2↵↵ab"), 2);
        assert_eq!(whole("POST /a HTTP/1.1↵Transfer-Encoding: chunked↵↵2↵ab↵1↵c↵0↵X: 1↵↵"), 3);
        for part in [
            "GET /a HTTP/1.1↵",
            "POST /a HTTP/1.1↵Content-Length: 3↵↵ab",
            "POST /a HTTP/1.1↵Transfer-Encoding: chunked↵↵2↵ab↵0↵",
        ] {
            assert_eq!(read(part), Ok(None), "{part}");
        }
        for wrong in [
            "get /a HTTP/1.1↵↵",
            "GET /a HTTP/1.0↵↵",
            "GET  /a HTTP/1.1↵↵",
            "GET /a HTTP/1.1↵A: b\nC: d↵↵",
            "GET /a HTTP/1.1↵A : b↵↵",
            "POST /a HTTP/1.1↵Content-Length: 02↵↵ab",
            "POST /a HTTP/1.1↵Content-Length: 2↵Content-Length: 2↵↵ab",
            "POST /a HTTP/1.1↵Content-Length: 2↵Transfer-Encoding: chunked↵↵0↵↵",
            "POST /a HTTP/1.1↵Transfer-Encoding: chunked↵↵2;x↵ab↵0↵↵",
            "POST /a HTTP/1.1↵Transfer-Encoding: chunked↵↵1↵ab↵0↵↵",
            "POST /a HTTP/1.1↵Transfer-Encoding: chunked↵↵0↵Host: b↵↵",
        ] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
