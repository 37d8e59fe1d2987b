//! A few requests of Kafka's protocol. Kafka's own tools take seconds to start for each.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// A request without tagged fields.
pub(super) struct Request(Vec<u8>);

impl Request {
    /// Begins with the header: API, version, correlation id and client id.
    pub(super) fn new(api: i16, version: i16) -> Self {
        Self(Vec::new()).short(api).short(version).int(0).text("test")
    }

    pub(super) fn byte(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    pub(super) fn short(mut self, value: i16) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn int(mut self, value: usize) -> Self {
        self.0.extend(i32::try_from(value).expect("a small number").to_be_bytes());
        self
    }

    pub(super) fn long(mut self, value: i64) -> Self {
        self.0.extend(value.to_be_bytes());
        self
    }

    pub(super) fn text(self, value: &str) -> Self {
        let mut request = self.short(value.len().try_into().expect("a short text"));
        request.0.extend(value.as_bytes());
        request
    }

    /// The `N` bytes at this position of the response's body.
    pub(super) fn ask<const N: usize>(&self, broker: SocketAddr, at: usize) -> [u8; N] {
        *self.response(broker)[at..].first_chunk().expect("a whole response")
    }

    /// The body of the response.
    pub(super) fn response(&self, broker: SocketAddr) -> Vec<u8> {
        let exchange = || -> std::io::Result<Vec<u8>> {
            let mut stream = TcpStream::connect(broker)?;
            stream.write_all(&[Self(Vec::new()).int(self.0.len()).0, self.0.clone()].concat())?;
            let mut size = [0; 4];
            stream.read_exact(&mut size)?;
            let mut response = vec![0; u32::from_be_bytes(size) as usize];
            stream.read_exact(&mut response)?;
            Ok(response)
        };
        // The body follows the correlation id.
        exchange().expect("the broker answers").split_off(4)
    }
}
