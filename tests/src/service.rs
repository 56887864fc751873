//! A service for tests of published ports and virtual addresses. It tells each caller the service's name and the
//! address that the call comes from, and then echoes every line.

use crate::poll::DEFAULT_LIMIT;
use crate::space::Space;
use anyhow::{Context, Result};
use nix::sys::socket::setsockopt;
use nix::sys::socket::sockopt::ReceiveTimeout;
use nix::sys::time::{TimeVal, TimeValLike};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// How long one attempt waits for a connection or a datagram, which may be dropped.
const LIMIT: Duration = Duration::from_secs(2);
/// How often a service checks whether it should end.
const CHECK_EVERY_MS: i64 = 100;

/// Answers until it is dropped.
pub struct Service(Arc<AtomicBool>);

impl Drop for Service {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// What the service told a caller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceReply {
    pub name: String,
    /// The caller's address as the service sees it.
    pub seen: IpAddr,
}

impl Service {
    /// Listens on that port in a namespace, TCP and UDP.
    pub fn begin(net: &Path, port: u16, name: &str) -> Result<Self> {
        Self::begin_at(net, (Ipv4Addr::UNSPECIFIED, port).into(), name)
    }

    /// Listens at one address in a namespace.
    pub fn begin_at(net: &Path, at: SocketAddr, name: &str) -> Result<Self> {
        let (tcp, udp) = Space::in_net(net, move || Ok((TcpListener::bind(at)?, UdpSocket::bind(at)?)))?;
        // The timeout applies to `accept` too.
        setsockopt(&tcp, ReceiveTimeout, &TimeVal::milliseconds(CHECK_EVERY_MS))?;
        udp.set_read_timeout(Some(Duration::from_millis(CHECK_EVERY_MS.cast_unsigned())))?;
        let (ended, name) = (Arc::new(AtomicBool::new(false)), Arc::<str>::from(name));
        let (stop, who) = (ended.clone(), name.clone());
        thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                if let Ok((stream, peer)) = tcp.accept() {
                    let who = who.clone();
                    thread::spawn(move || serve(&stream, peer, &who));
                }
            }
        });
        let stop = ended.clone();
        thread::spawn(move || {
            let mut buffer = [0; 64];
            while !stop.load(Ordering::Relaxed) {
                if let Ok((_, peer)) = udp.recv_from(&mut buffer) {
                    let _ = udp.send_to(greeting(&name, peer).as_bytes(), peer);
                }
            }
        });
        Ok(Self(ended))
    }
}

fn greeting(name: &str, peer: SocketAddr) -> String {
    format!("{name} {}\n", peer.ip())
}

fn serve(stream: &TcpStream, peer: SocketAddr, name: &str) -> Option<()> {
    // The timeout of the listening socket applies to accepted ones too.
    stream.set_read_timeout(None).ok()?;
    let mut out = stream;
    out.write_all(greeting(name, peer).as_bytes()).ok()?;
    for line in BufReader::new(stream).lines() {
        writeln!(out, "{}", line.ok()?).ok()?;
    }
    Some(())
}

fn parse_reply(text: &str) -> Result<ServiceReply> {
    let (name, seen) = text.trim().split_once(' ').with_context(|| format!("said {text:?}"))?;
    Ok(ServiceReply { name: name.to_owned(), seen: seen.parse()? })
}

/// An open connection.
pub struct Call {
    stream: BufReader<TcpStream>,
    pub reply: ServiceReply,
}

impl Call {
    pub fn begin(from: &Path, to: SocketAddr) -> Result<Self> {
        Self::begin_within(from, to, LIMIT)
    }

    pub fn begin_within(from: &Path, to: SocketAddr, limit: Duration) -> Result<Self> {
        let stream = Space::in_net(from, move || Ok(TcpStream::connect_timeout(&to, limit)?))?;
        stream.set_read_timeout(Some(DEFAULT_LIMIT))?;
        let mut stream = BufReader::new(stream);
        let mut text = String::new();
        stream.read_line(&mut text)?;
        Ok(Self { reply: parse_reply(&text)?, stream })
    }

    /// Sends nothing, and waits until the connection is reset.
    pub fn wait_for_reset(&mut self) -> Result<()> {
        let read = self.stream.read_line(&mut String::new()).map_err(|error| error.kind());
        anyhow::ensure!(read == Err(ErrorKind::ConnectionReset), "not reset: {read:?}");
        Ok(())
    }

    /// Sends a line and waits until it comes back.
    pub fn echoes(&mut self, line: &str) -> Result<()> {
        writeln!(self.stream.get_mut(), "{line}")?;
        let mut back = String::new();
        self.stream.read_line(&mut back)?;
        anyhow::ensure!(back.trim() == line, "{line:?} came back as {back:?}");
        Ok(())
    }
}

/// Calls once over TCP.
pub fn call(from: &Path, to: SocketAddr) -> Result<ServiceReply> {
    Call::begin(from, to).map(|call| call.reply)
}

/// Sends all its datagrams from the same port.
pub struct Datagrams(UdpSocket);

impl Datagrams {
    pub fn begin(from: &Path) -> Result<Self> {
        let socket = Space::in_net(from, || Ok(UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?))?;
        socket.set_read_timeout(Some(LIMIT))?;
        Ok(Self(socket))
    }

    pub fn send(&self, to: SocketAddr) -> Result<()> {
        self.0.send_to(b"?", to)?;
        Ok(())
    }

    pub fn call(&self, to: SocketAddr) -> Result<ServiceReply> {
        self.send(to)?;
        let mut buffer = [0; 64];
        let (length, _) = self.0.recv_from(&mut buffer)?;
        parse_reply(&String::from_utf8_lossy(&buffer[..length]))
    }
}

/// Calls once over UDP, from a new port.
pub fn call_udp(from: &Path, to: SocketAddr) -> Result<ServiceReply> {
    Datagrams::begin(from)?.call(to)
}

/// Makes `calls` calls over TCP and counts how often each service answered.
pub fn tally(from: &Path, to: SocketAddr, calls: usize) -> Result<BTreeMap<String, usize>> {
    let mut tally = BTreeMap::new();
    for _ in 0..calls {
        *tally.entry(call(from, to)?.name).or_default() += 1;
    }
    Ok(tally)
}
