//! A keep-alive connection with at most one request in flight.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use httparse::{EMPTY_HEADER, Response, Status};
use nix::sys::epoll::{Epoll, EpollEvent, EpollFlags};
use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::Arguments;
use crate::requests::Protocol;

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const READ_BYTES: usize = 16 * 1024;
const HEADERS_MAX: usize = 64;

/// A client that makes a full handshake for each request.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Handshake {
    /// It sends key shares for X25519MLKEM768 and X25519, as browsers do.
    PostQuantum,
    /// It sends a key share for X25519, and also lists P-256 and P-384.
    Classic,
}

pub(crate) struct Connector {
    address: SocketAddr,
    tls: Option<Arc<ClientConfig>>,
}

impl Connector {
    pub(crate) fn new(arguments: &Arguments) -> Result<Self> {
        let Arguments { address, handshake, .. } = *arguments;
        let Some(authority) = &arguments.authority else { return Ok(Self { address, tls: None }) };

        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(authority)?)?;
        let mut provider = CryptoProvider::clone(&oncegate_test_support::tls::provider());
        match handshake {
            Some(Handshake::PostQuantum) => {
                provider.kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1]
            }
            Some(Handshake::Classic) => provider.kx_groups = vec![X25519, SECP256R1, SECP384R1],
            None => {}
        }

        let builder = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = match arguments.certificate.as_ref().zip(arguments.private_key.as_ref()) {
            Some((certificate, key)) => builder.with_client_auth_cert(
                vec![CertificateDer::from_pem_file(certificate)?],
                PrivateKeyDer::from_pem_file(key)?,
            )?,
            None => builder.with_no_client_auth(),
        };
        if handshake.is_some() {
            config.resumption = Resumption::disabled();
        }
        Ok(Self { address, tls: Some(Arc::new(config)) })
    }

    fn connect(&self) -> Result<Transport> {
        let stream = TcpStream::connect_timeout(&self.address, CONNECT_WITHIN)
            .with_context(|| format!("cannot connect to {}", self.address))?;
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else {
            stream.set_nonblocking(true)?;
            return Ok(Transport::Clear(stream));
        };
        let name = ServerName::IpAddress(self.address.ip().into());
        let mut stream = StreamOwned::new(ClientConnection::new(Arc::clone(tls), name)?, stream);
        stream.conn.complete_io(&mut stream.sock).context("the TLS handshake failed")?;
        stream.sock.set_nonblocking(true)?;
        Ok(Transport::Tls(Box::new(stream)))
    }
}

enum Transport {
    Clear(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Transport {
    fn socket(&self) -> &TcpStream {
        match self {
            Self::Clear(stream) => stream,
            Self::Tls(stream) => &stream.sock,
        }
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Clear(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Clear(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Clear(_) => Ok(()),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

/// The result of polling a connection.
pub(crate) enum Progress {
    /// The socket would block.
    Waiting,
    Answered {
        status: u16,
        /// The server closes the connection after it.
        last: bool,
        due: Instant,
    },
    Broken,
}

pub(crate) struct Connection {
    wire: Transport,
    pub(crate) request: Vec<u8>,
    written: usize,
    response: Vec<u8>,
    /// When the request in flight was due.
    due: Option<Instant>,
}

impl Connection {
    pub(crate) fn open(
        dial: &Connector,
        epoll: &Epoll,
        index: usize,
        request: Vec<u8>,
    ) -> Result<Self> {
        let wire = watched(dial, epoll, index)?;
        Ok(Self { wire, request, written: 0, response: Vec::with_capacity(1024), due: None })
    }

    /// Closing the old socket removes it from the epoll set.
    pub(crate) fn reopen(&mut self, dial: &Connector, epoll: &Epoll, index: usize) -> Result<()> {
        self.wire = watched(dial, epoll, index)?;
        self.due = None;
        Ok(())
    }

    /// Sends the request. epoll signals when the response can be read.
    pub(crate) fn begin(&mut self, due: Instant) -> Progress {
        self.due = Some(due);
        self.written = 0;
        self.response.clear();
        self.send().map_or(Progress::Broken, |()| Progress::Waiting)
    }

    pub(crate) fn progress(&mut self, speech: Protocol) -> Progress {
        let Some(due) = self.due else { return Progress::Waiting };
        match self.send().and_then(|()| self.receive(speech)) {
            Ok((status, last)) => {
                self.due = None;
                Progress::Answered { status, last, due }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Progress::Waiting,
            Err(_) => Progress::Broken,
        }
    }

    fn send(&mut self) -> io::Result<()> {
        while self.written < self.request.len() {
            match self.wire.write(&self.request[self.written..]) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => self.written += bytes,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        match self.wire.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    fn receive(&mut self, speech: Protocol) -> io::Result<(u16, bool)> {
        let mut buffer = [0; READ_BYTES];
        loop {
            let bytes = self.wire.read(&mut buffer)?;
            if bytes == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.response.extend_from_slice(&buffer[..bytes]);
            let response = match speech {
                Protocol::Http => whole(&self.response)?,
                Protocol::Redis => self.response.ends_with(b"\r\n").then_some((200, false)),
            };
            if let Some((status, last)) = response {
                // A response may arrive before the request is fully sent. Then the connection
                // cannot be reused.
                return Ok((status, last || self.written < self.request.len()));
            }
        }
    }
}

/// Edge-triggered, so the registration never has to change.
fn watched(dial: &Connector, epoll: &Epoll, index: usize) -> Result<Transport> {
    let wire = dial.connect()?;
    let changes = EpollFlags::EPOLLIN | EpollFlags::EPOLLOUT | EpollFlags::EPOLLET;
    epoll.add(wire.socket(), EpollEvent::new(changes, index as u64))?;
    Ok(wire)
}

/// Status of a response, and whether it is the connection's last; `None` while some of it is missing.
fn whole(response: &[u8]) -> io::Result<Option<(u16, bool)>> {
    let broken = |_| io::Error::from(ErrorKind::InvalidData);
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut head = Response::new(&mut headers);
    let Status::Complete(end) = head.parse(response).map_err(broken)? else { return Ok(None) };
    let (mut length, mut chunked, mut last) = (0, false, false);
    for header in head.headers.iter() {
        if header.name.eq_ignore_ascii_case("content-length") {
            let digits = str::from_utf8(header.value).ok().and_then(|text| text.parse().ok());
            length = digits.ok_or(ErrorKind::InvalidData)?;
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            chunked = header.value.eq_ignore_ascii_case(b"chunked");
        } else if header.name.eq_ignore_ascii_case("connection") {
            last = header.value.eq_ignore_ascii_case(b"close");
        }
    }
    let body = &response[end..];
    let ended = if chunked { all_chunks(body)? } else { body.len() >= length };
    Ok(ended.then_some((head.code.unwrap_or_default(), last)))
}

fn all_chunks(mut body: &[u8]) -> io::Result<bool> {
    loop {
        let size = httparse::parse_chunk_size(body).map_err(|_| ErrorKind::InvalidData)?;
        let Status::Complete((begin, size)) = size else { return Ok(false) };
        let end = begin + size as usize + b"\r\n".len();
        if body.len() < end {
            return Ok(false);
        }
        if size == 0 {
            return Ok(true);
        }
        body = &body[end..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(response: &str, expected: Option<(u16, bool)>) {
        assert_eq!(whole(response.as_bytes()).expect("an answer"), expected, "{response:?}");
        for cut in 0..response.len() {
            assert_eq!(whole(&response.as_bytes()[..cut]).expect("a part"), None, "{cut}");
        }
    }

    #[test]
    fn a_response_ends_where_its_head_says() {
        check("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", Some((200, false)));
        check("HTTP/1.1 409 Conflict\r\nConnection: close\r\n\r\n", Some((409, true)));
        check(
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
            Some((200, false)),
        );
    }
}
