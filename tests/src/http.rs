//! An HTTPS client that stays on one connection and never retries, so that a test sees every failure.

use crate::poll::DEFAULT_LIMIT;
use crate::space::Space;
use anyhow::{Context, Result, ensure};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// A site at one edge node, as a client sees it.
#[derive(Debug, Clone)]
pub struct Site {
    /// The client's network namespace.
    pub net: PathBuf,
    pub address: SocketAddr,
    pub name: String,
    /// A PEM file with the only root that the client trusts.
    pub root: PathBuf,
}

#[derive(Debug)]
pub struct Response {
    /// The status line and the fields, in lower case.
    head: String,
    pub body: String,
}

impl Response {
    pub fn field(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(':')?.trim()))
    }

    pub fn ensure_status(&self, status: u16) -> Result<()> {
        ensure!(self.head.starts_with(&format!("http/1.1 {status} ")), "expected {status}: {self:?}");
        Ok(())
    }

    /// The version of the `http-echo` that responded.
    pub fn version(&self) -> Result<&str> {
        self.ensure_status(200)?;
        let version = self.body.lines().next().and_then(|line| line.strip_prefix("version: "));
        version.with_context(|| format!("not from http-echo: {self:?}"))
    }
}

impl Site {
    pub fn connect(&self) -> Result<Connection> {
        self.connect_within(DEFAULT_LIMIT)
    }

    /// The limit also applies to each read.
    pub fn connect_within(&self, limit: Duration) -> Result<Connection> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(&std::fs::read(&self.root)?)?)?;
        let config = ClientConfig::builder_with_provider(swarm_tls_provider::provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let mut tls = ClientConnection::new(Arc::new(config), ServerName::try_from(self.name.clone())?)?;
        let mut tcp = Space::in_net(&self.net, || Ok(TcpStream::connect_timeout(&self.address, limit)?))?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(limit))?;
        tls.complete_io(&mut tcp)
            .with_context(|| format!("handshake for {} at {}", self.name, self.address))?;
        Ok(Connection { stream: BufReader::new(StreamOwned::new(tls, tcp)), name: self.name.clone() })
    }

    /// The version of the `http-echo` that responds on a new connection.
    pub fn version(&self) -> Result<String> {
        Ok(self.connect()?.post()?.version()?.to_owned())
    }

    /// The certificate that a new connection gets.
    pub fn certificate(&self) -> Result<CertificateDer<'static>> {
        let connection = self.connect()?;
        let chain = connection.stream.get_ref().conn.peer_certificates().unwrap_or_default();
        Ok(chain.first().context("no certificate")?.clone().into_owned())
    }

    pub fn open_websocket(&self, path: &str) -> Result<WebSocket> {
        let mut connection = self.connect()?;
        let fields = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                      Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
        let request = format!("GET {path} HTTP/1.1\r\nHost: {}\r\n{fields}\r\n\r\n", self.name);
        connection.exchange(&request)?.ensure_status(101)?;
        Ok(WebSocket(connection))
    }
}

pub struct Connection {
    stream: BufReader<StreamOwned<ClientConnection, TcpStream>>,
    name: String,
}

impl Connection {
    /// Sends a request with a body, which the proxy must not repeat either.
    pub fn post(&mut self) -> Result<Response> {
        self.post_to("/")
    }

    pub fn post_to(&mut self, path: &str) -> Result<Response> {
        let request =
            format!("POST {path} HTTP/1.1\r\nHost: {}\r\nContent-Length: 5\r\n\r\nhello", self.name);
        self.exchange(&request)
    }

    /// Sends a request without the end of its body, so that it stays open until [`Self::finish_post`].
    pub fn begin_post(&mut self) -> Result<()> {
        let start = format!("POST / HTTP/1.1\r\nHost: {}\r\nContent-Length: 5\r\n\r\nhel", self.name);
        self.send(start.as_bytes())
    }

    pub fn finish_post(&mut self) -> Result<Response> {
        self.exchange("lo")
    }

    /// Each of the `fields` ends with CRLF.
    pub fn get(&mut self, path: &str, fields: &str) -> Result<Response> {
        self.exchange(&format!("GET {path} HTTP/1.1\r\nHost: {}\r\n{fields}\r\n", self.name))
    }

    fn exchange(&mut self, request: &str) -> Result<Response> {
        self.send(request.as_bytes())?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            ensure!(self.stream.read_line(&mut head)? > 0, "the connection was closed after {head:?}");
        }
        let mut response = Response { head: head.to_lowercase(), body: String::new() };
        let length: usize = response.field("content-length").unwrap_or("0").parse()?;
        response.body = String::from_utf8(self.receive(length)?)?;
        Ok(response)
    }

    fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.stream.get_mut().write_all(bytes)?;
        Ok(self.stream.get_mut().flush()?)
    }

    fn receive(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        self.stream.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

pub struct WebSocket(Connection);

impl WebSocket {
    /// Sends a message and waits until it comes back.
    pub fn echoes(&mut self) -> Result<()> {
        // A final text frame of two bytes. The client's frame has a mask of zeros, which leaves the text as it is.
        self.0.send(b"\x81\x82\0\0\0\0hi")?;
        let frame = self.0.receive(4).context("the WebSocket has ended")?;
        ensure!(frame == b"\x81\x02hi", "the message came back as {frame:?}");
        Ok(())
    }
}
