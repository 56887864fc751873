//! A proxy with its listeners, and both ends of its connections.

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use swarm_http::{RouteEntry, RouteTable};
use swarm_model::{KeyText, Scheme};
use swarm_proxy::{Limits, Proxy};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub const PLAIN: &str = "a.test:80/http";
pub const GET: &str = "GET / HTTP/1.1\r\nhost: a.test\r\n\r\n";
pub const POST: &str = "POST / HTTP/1.1\r\nhost: a.test\r\ncontent-length: 4\r\n\r\nbody";
pub const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
pub const CHUNKED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
pub const SHORT: Duration = Duration::from_millis(100);
const NEVER: Duration = Duration::from_secs(3_600);

/// No deadline passes unless a test shortens it.
pub fn limits() -> Limits {
    Limits {
        tick: Duration::from_millis(10),
        handshake: NEVER,
        head: NEVER,
        idle: NEVER,
        drain_idle: NEVER,
        stall: NEVER,
        hold: NEVER,
        reuse: NEVER,
        ..Limits::default()
    }
}

pub async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("it happens before the deadline")
}

/// Gives the proxy the time to do something that it must not do.
pub async fn stays_pending(future: impl Future) {
    assert!(tokio::time::timeout(3 * SHORT, future).await.is_err());
}

pub struct Wire<S = TcpStream>(pub BufReader<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> Wire<S> {
    pub fn new(stream: S) -> Self {
        Self(BufReader::new(stream))
    }

    pub async fn send(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub async fn until(&mut self, end: &str) -> String {
        let mut text = Vec::new();
        while !text.ends_with(end.as_bytes()) {
            let read = soon(self.0.read_until(end.bytes().last().unwrap(), &mut text)).await.unwrap();
            assert!(read > 0, "closed after {:?}", String::from_utf8_lossy(&text));
        }
        String::from_utf8(text).unwrap()
    }

    pub async fn head(&mut self) -> String {
        self.until("\r\n\r\n").await
    }

    /// Reads a whole response that has no chunks.
    pub async fn status(&mut self) -> u16 {
        let head = self.head().await.to_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap_or("0");
        soon(self.0.read_exact(&mut vec![0; length.parse().unwrap()])).await.unwrap();
        head.split(' ').nth(1).unwrap().parse().unwrap()
    }

    /// Reads until the connection is closed or reset.
    pub async fn rest(&mut self) -> String {
        let mut rest = Vec::new();
        let _ = soon(self.0.read_to_end(&mut rest)).await;
        String::from_utf8(rest).unwrap()
    }
}

pub struct Task(pub TcpListener);

impl Task {
    pub async fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub fn address(&self) -> SocketAddrV4 {
        v4(self.0.local_addr().unwrap())
    }

    pub async fn accept(&self) -> Wire {
        Wire::new(soon(self.0.accept()).await.unwrap().0)
    }

    /// Accepts a connection and reads a head.
    pub async fn request(&self) -> (Wire, String) {
        let mut wire = self.accept().await;
        let head = wire.head().await;
        (wire, head)
    }

    pub async fn respond(&self, response: &str) -> Wire {
        let (mut wire, _) = self.request().await;
        wire.send(response).await;
        wire
    }
}

pub fn v4(address: SocketAddr) -> SocketAddrV4 {
    address.to_string().parse().unwrap()
}

/// It keeps its port, and refuses connections until it listens.
pub fn bound_socket(ip: &str) -> (TcpSocket, SocketAddrV4) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(format!("{ip}:0").parse().unwrap()).unwrap();
    let address = v4(socket.local_addr().unwrap());
    (socket, address)
}

pub fn table(routes: &[&str], targets: &[SocketAddrV4]) -> RouteTable {
    let entry = |route: &&str| RouteEntry { route: route.parse().unwrap(), targets: targets.into() };
    RouteTable {
        http_port: 80,
        https_port: 443,
        routes: routes.iter().map(entry).collect(),
        ..Default::default()
    }
}

pub struct Edge {
    pub proxy: Proxy,
    pub http: SocketAddr,
    pub https: SocketAddr,
    pub task: Task,
}

async fn listen(proxy: &Proxy, scheme: Scheme) -> SocketAddr {
    let (proxy, Task(listener)) = (proxy.clone(), Task::new().await);
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { proxy.serve(listener, scheme).await });
    address
}

impl Edge {
    pub async fn new() -> Self {
        Self::with(limits(), &[PLAIN]).await
    }

    pub async fn with(limits: Limits, routes: &[&str]) -> Self {
        let (proxy, task) = (Proxy::with_limits(limits), Task::new().await);
        proxy.set_table(table(routes, &[task.address()]));
        Self {
            http: listen(&proxy, Scheme::Http).await,
            https: listen(&proxy, Scheme::Https).await,
            proxy,
            task,
        }
    }

    pub async fn send(&self, request: &str) -> Wire {
        let mut client = Wire::new(TcpStream::connect(self.http).await.unwrap());
        client.send(request).await;
        client
    }

    /// Returns the client's end and the task's end of an open WebSocket.
    pub async fn websocket(&self) -> (Wire, Wire) {
        let upgrade = "connection: upgrade\r\nupgrade: websocket\r\n\r\n";
        let mut client = self.send(&format!("GET / HTTP/1.1\r\nhost: a.test\r\n{upgrade}")).await;
        let task = self.task.respond(&format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}hello")).await;
        assert_eq!(client.status().await, 101);
        client.until("hello").await;
        (client, task)
    }

    pub fn certify(&self, sites: &[(&str, &Identity)]) {
        let pems = sites.iter().map(|(host, identity)| (host.parse().unwrap(), identity.pem()));
        assert_eq!(self.proxy.set_certificates(&pems.collect()), []);
    }

    pub async fn tls(&self, name: &str, config: &ClientConfig) -> std::io::Result<TlsStream<TcpStream>> {
        handshake(TcpStream::connect(self.https).await?, name, config).await
    }
}

pub async fn handshake(
    stream: TcpStream,
    name: &str,
    config: &ClientConfig,
) -> std::io::Result<TlsStream<TcpStream>> {
    let name = ServerName::try_from(name.to_string()).unwrap();
    soon(TlsConnector::from(Arc::new(config.clone())).connect(name, stream)).await
}

pub struct Identity(pub rcgen::CertifiedKey<rcgen::KeyPair>);

impl Identity {
    pub fn new(name: &str) -> Self {
        Self(rcgen::generate_simple_self_signed([name.to_string()]).unwrap())
    }

    /// The text has the key first, byte order marks and CRLF.
    fn pem(&self) -> KeyText {
        let pem = format!("\u{feff}{}\u{feff}{}", self.0.signing_key.serialize_pem(), self.0.cert.pem());
        KeyText(pem.replace('\n', "\r\n"))
    }

    pub fn client(&self, version: &'static rustls::SupportedProtocolVersion) -> ClientConfig {
        self.client_with(swarm_tls_provider::provider(), version)
    }

    pub fn client_with(
        &self,
        provider: std::sync::Arc<rustls::crypto::CryptoProvider>,
        version: &'static rustls::SupportedProtocolVersion,
    ) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.cert.der().clone()).unwrap();
        ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth()
    }
}
