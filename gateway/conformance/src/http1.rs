//! An HTTP/1.1 client that sends exact header lines, and can disconnect at a chosen point.
//!
//! Client libraries join headers, repair values and reuse connections, which would hide what is
//! tested here. So each request is written verbatim on a new connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// How long a response may take, from the first byte of the request to the last one of the response.
pub const ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// How long it may take to connect.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// How long the head of a message may be, in bytes.
pub const HEAD_BYTES_MAX: u64 = 64 * 1024;
/// How many header lines a response may have.
pub const HEADERS_MAX: usize = 128;
/// How long the body of a message may be, in bytes.
pub const BODY_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The server that is tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// Over TLS or not.
    pub tls: bool,
    /// Name or address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// Host and port as the URL had them, for the header `Host`.
    pub authority: String,
}

/// A request as it goes over the wire.
#[derive(Clone, Debug)]
pub struct Request {
    /// The method.
    pub method: String,
    /// Path and query.
    pub path: String,
    /// Header lines, in order; `Host`, `Connection` and `Content-Length` are added.
    pub headers: Vec<(String, Vec<u8>)>,
    /// The body.
    pub body: Vec<u8>,
}

/// An HTTP response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// Its header lines, with names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body, without framing.
    pub body: Vec<u8>,
}

/// Where a connection is cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cut {
    /// When half of the body was sent.
    InRequest,
    /// When the request was sent whole, before its response is read.
    BeforeResponse,
}

impl Server {
    /// The server of a URL, and the path with its query.
    pub fn parse(url: &str) -> Result<(Self, String), String> {
        let wrong = |why: &str| format!("{url:?} is no URL such as https://api.example.com: {why}");
        let uri: http::Uri = url.parse().map_err(|error| wrong(&format!("{error}")))?;
        let tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(wrong("it must begin with http:// or https://")),
        };
        let authority = uri.authority().ok_or_else(|| wrong("the host is missing"))?;
        if authority.as_str().contains('@') {
            return Err(wrong("credentials belong in a header"));
        }
        let server = Self {
            tls,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(if tls { 443 } else { 80 }),
            authority: authority.to_string(),
        };
        Ok((server, uri.path_and_query().map_or("/", |path| path.as_str()).to_owned()))
    }

    /// Sends a request and reads its response.
    pub fn exchange(&self, request: &Request) -> io::Result<Response> {
        self.exchange_timed(request).map(|(response, _)| response)
    }

    /// As [`Server::exchange`], with the time from the last byte of the request to the end of the response.
    pub fn exchange_timed(&self, request: &Request) -> io::Result<(Response, Range<Instant>)> {
        let mut connection = self.speak(self.connect_tcp()?)?;
        // A server may refuse a request before it has read all of it. So a write error counts only if no response
        // can be read.
        let sent = connection.write_all(&request.bytes(self)).and_then(|()| connection.flush());
        let sent_at = Instant::now();
        let response = read_response(&mut BufReader::new(connection));
        Ok((response.map_err(|error| sent.err().unwrap_or(error))?, sent_at..Instant::now()))
    }

    /// Sends a request as far as `cut` says, waits with `pause`, and closes the connection.
    pub fn cut(&self, request: &Request, cut: Cut, pause: impl FnOnce()) -> io::Result<()> {
        self.cut_unanswered(request, cut, pause).map(drop)
    }

    /// As [`Server::cut`]. Returns whether the server was still silent when the connection was closed.
    pub fn cut_unanswered(
        &self,
        request: &Request,
        cut: Cut,
        pause: impl FnOnce(),
    ) -> io::Result<bool> {
        let tcp = self.connect_tcp()?;
        let mut connection = self.speak(tcp.try_clone()?)?;
        let bytes = request.bytes(self);
        // A request without a body breaks off in its head.
        let unsent = if cut == Cut::InRequest { request.body.len().div_ceil(2).max(1) } else { 0 };
        connection.write_all(&bytes[..bytes.len() - unsent])?;
        connection.flush()?;
        pause();
        tcp.set_nonblocking(true)?;
        Ok(connection.read(&mut [0]).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock))
    }

    /// Adds the deadline to a connection, and TLS if the server uses it.
    fn speak(&self, tcp: TcpStream) -> io::Result<Box<dyn Connection>> {
        tcp.set_nodelay(true)?;
        let timed = Timed { tcp, until: Instant::now() + ANSWER_WITHIN };
        if !self.tls {
            return Ok(Box::new(timed));
        }
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        let client = ClientConnection::new(tls_config()?, name).map_err(io::Error::other)?;
        Ok(Box::new(StreamOwned::new(client, timed)))
    }

    fn connect_tcp(&self) -> io::Result<TcpStream> {
        let mut last_error = io::Error::other("the name has no address");
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECT_WITHIN) {
                Ok(tcp) => return Ok(tcp),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }
}

trait Connection: Read + Write {}
impl<T: Read + Write> Connection for T {}

/// A connection with an overall deadline, however slowly its bytes arrive.
struct Timed {
    tcp: TcpStream,
    until: Instant,
}

impl Timed {
    fn left(&self) -> io::Result<Option<Duration>> {
        match self.until.checked_duration_since(Instant::now()) {
            Some(left) if !left.is_zero() => Ok(Some(left)),
            _ => Err(io::ErrorKind::TimedOut.into()),
        }
    }
}

impl Read for Timed {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.tcp.set_read_timeout(self.left()?)?;
        self.tcp.read(into)
    }
}

impl Write for Timed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tcp.set_write_timeout(self.left()?)?;
        self.tcp.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.tcp.flush()
    }
}

/// Trusts the system's root certificates, or those in `SSL_CERT_FILE`.
fn tls_config() -> io::Result<Arc<ClientConfig>> {
    static CONFIG: OnceLock<Arc<ClientConfig>> = OnceLock::new();
    if let Some(config) = CONFIG.get() {
        return Ok(config.clone());
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let provider = oncegate_tls::provider();
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(CONFIG.get_or_init(|| Arc::new(config)).clone())
}

impl Request {
    fn bytes(&self, server: &Server) -> Vec<u8> {
        let mut bytes =
            format!("{} {} HTTP/1.1\r\nHost: {}\r\n", self.method, self.path, server.authority)
                .into_bytes();
        for (name, value) in &self.headers {
            bytes.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
        }
        if !self.body.is_empty() || self.method != "GET" {
            bytes.extend(format!("Content-Length: {}\r\n", self.body.len()).bytes());
        }
        bytes.extend(b"Connection: close\r\n\r\n");
        bytes.extend(&self.body);
        bytes
    }
}

impl Response {
    /// The first value of this header. `name` must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(received_name, _)| received_name == name)
            .map(|(_, value)| value.as_str())
    }

    /// Whether the operation succeeded.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the request itself was refused.
    pub fn is_refusal(&self) -> bool {
        (400..500).contains(&self.status)
    }

    /// Whether it says that the same request may be sent again later.
    pub fn says_wait(&self) -> bool {
        matches!(self.status, 409 | 423 | 425 | 429 | 503)
    }
}

/// The lines of a head up to the empty one.
pub(crate) fn read_head(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut limited = reader.take(HEAD_BYTES_MAX);
    while !head.ends_with(b"\r\n\r\n") {
        if limited.read_until(b'\n', &mut head)? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                if head.is_empty() { "closed without a response" } else { "the head has no end" },
            ));
        }
    }
    Ok(head)
}

fn read_response(reader: &mut impl BufRead) -> io::Result<Response> {
    let mut response = loop {
        let response = parse_head(&read_head(reader)?)?;
        // Informational responses come before the one that counts.
        if !(100..200).contains(&response.status) {
            break response;
        }
    };
    let header = |name| response.header(name).map(str::to_ascii_lowercase);
    let mut body = Vec::new();
    if matches!(response.status, 204 | 304) {
    } else if header("transfer-encoding").is_some_and(|coding| coding.ends_with("chunked")) {
        read_chunks(reader, &mut body)?;
    } else if let Some(length) = header("content-length") {
        let length: u64 = length.parse().map_err(|_| wrong("a wrong Content-Length"))?;
        read_part(reader, length, &mut body)?;
    } else {
        reader.take(BODY_BYTES_MAX).read_to_end(&mut body)?;
    }
    response.body = body;
    Ok(response)
}

fn parse_head(head: &[u8]) -> io::Result<Response> {
    let mut lines = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut parsed = httparse::Response::new(&mut lines);
    let status = parsed.parse(head).map_err(|error| wrong(&error.to_string()))?;
    let (true, Some(status)) = (status.is_complete(), parsed.code) else {
        return Err(wrong("no HTTP response"));
    };
    let line = |line: &httparse::Header<'_>| {
        (line.name.to_ascii_lowercase(), String::from_utf8_lossy(line.value).into_owned())
    };
    Ok(Response { status, headers: parsed.headers.iter().map(line).collect(), body: Vec::new() })
}

pub(crate) fn read_chunks(reader: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let mut line = Vec::new();
        reader.take(HEAD_BYTES_MAX).read_until(b'\n', &mut line)?;
        let size = match httparse::parse_chunk_size(&line) {
            Ok(httparse::Status::Complete((_, size))) => size,
            Ok(httparse::Status::Partial) | Err(_) => return Err(wrong("a wrong chunk")),
        };
        read_part(reader, size, body)?;
        // Skip the line ending after the chunk. The last chunk has one too, if there are no trailers.
        reader.take(HEAD_BYTES_MAX).read_until(b'\n', &mut line)?;
        if size == 0 {
            return Ok(());
        }
    }
}

/// Appends exactly `length` bytes to the body.
fn read_part(reader: &mut impl BufRead, length: u64, body: &mut Vec<u8>) -> io::Result<()> {
    if length.saturating_add(body.len() as u64) > BODY_BYTES_MAX {
        return Err(wrong("the body is too long"));
    }
    if reader.take(length).read_to_end(body)? as u64 != length {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the body ends too early"));
    }
    Ok(())
}

fn wrong(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> io::Result<Response> {
        read_response(&mut text.as_bytes())
    }

    #[test]
    fn every_framing_of_a_response_is_read() {
        for text in [
            "HTTP/1.1 201 Created\r\nContent-Length: 2\r\n\r\nok",
            "HTTP/1.1 201 Created\r\n\r\nok",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 201 Created\r\ncontent-length: 2\r\n\r\nok",
            "HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n1\r\no\r\n1;a=b\r\nk\r\n0\r\n\r\n",
        ] {
            let response = read(text).expect(text);
            assert_eq!((response.status, response.body.as_slice()), (201, &b"ok"[..]), "{text}");
        }
    }

    #[test]
    fn the_largest_chunk_size_is_too_long() {
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
        let error = read(&format!("{head}1\r\no\r\nffffffffffffffff\r\n")).map(drop);
        assert_eq!(error.expect_err("refused").to_string(), "the body is too long");
    }

    #[test]
    fn a_response_that_breaks_off_is_an_error() {
        for text in [
            "",
            "HTTP/1.1 201 Created\r\nContent-Le",
            "HTTP/1.1 201 Created\r\nContent-Length: 3\r\n\r\nok",
            "HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nok",
            "HTTP/1.1 201 Created\r\nContent-Length: many\r\n\r\nok",
            "HTTP/1.1 201 Created\r\nContent-Length: 99999999999\r\n\r\nok",
            "SSH-2.0-OpenSSH\r\n\r\n",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_target_is_a_url() {
        let (server, path) = Server::parse("https://[::1]:8443/v1/payments?a=b").expect("a URL");
        assert_eq!((server.tls, server.host.as_str(), server.port), (true, "::1", 8443));
        assert_eq!((server.authority.as_str(), path.as_str()), ("[::1]:8443", "/v1/payments?a=b"));
        for wrong in ["", "api.example.com", "ftp://a", "http://user:password@a/", "http://"] {
            assert!(Server::parse(wrong).is_err(), "{wrong}");
        }
    }
}
