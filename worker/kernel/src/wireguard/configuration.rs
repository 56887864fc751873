//! Reads and changes the keys and peers of the WireGuard device: over netlink for the kernel, and over its socket for wireguard-go.

use crate::KernelError;
use ipnet::IpNet;
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, BufRead, BufReader, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use swarm_model::{TUNNEL_DEVICE, TunnelKey};
use swarm_overlay::tunnels::{ObservedPeer, PeerChange};
use wireguard_uapi::{DeviceInterface, WgSocket, get, set, xplatform};
use x25519_dalek::{X25519_BASEPOINT_BYTES, x25519};
use zeroize::Zeroizing;

const PROGRAM_DEADLINE: Duration = Duration::from_secs(5);

type Outcome<T> = Result<T, Box<dyn Error>>;

pub struct PrivateKey {
    secret: Zeroizing<[u8; 32]>,
    pub public: TunnelKey,
}

impl PrivateKey {
    pub fn new(random: [u8; 32]) -> Self {
        Self { secret: Zeroizing::new(random), public: TunnelKey(x25519(random, X25519_BASEPOINT_BYTES)) }
    }

    /// A device returns the key with some bits of the first and the last byte changed (RFC 7748 §5).
    fn is_used_by(&self, device: &get::Device) -> bool {
        device.private_key.is_some_and(|held| held.get(1..31) == self.secret.get(1..31))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Driver {
    Kernel,
    Program,
}

impl Driver {
    /// Returns the device's peers.
    pub(super) fn ensure_identity(
        self,
        key: &PrivateKey,
        port: u16,
    ) -> Result<BTreeMap<TunnelKey, ObservedPeer>, KernelError> {
        let device = match self.read() {
            Ok(device) if key.is_used_by(&device) && device.listen_port == port => device,
            // The description of a new wireguard-go is too incomplete to parse.
            _ => self.set_identity(key, port).and_then(|()| self.read()).map_err(failure)?,
        };
        Ok(device.peers.iter().map(|peer| (TunnelKey(peer.public_key), observed(peer))).collect())
    }

    pub(super) fn change_peers(self, changes: &[PeerChange]) -> Result<(), KernelError> {
        let outcome = match self {
            _ if changes.is_empty() => Ok(()),
            Self::Kernel => set_in_kernel(
                set::Device::from_ifname(TUNNEL_DEVICE).peers(changes.iter().map(for_kernel).collect()),
            ),
            Self::Program => set_in_program(&xplatform::set::Device {
                peers: changes.iter().map(for_program).collect(),
                ..Default::default()
            }),
        };
        outcome.map_err(failure)
    }

    fn read(self) -> Outcome<get::Device> {
        Ok(match self {
            Self::Kernel => WgSocket::connect()?.get_device(DeviceInterface::from_name(TUNNEL_DEVICE))?,
            Self::Program => xplatform::parser::parse(ask_program("get=1\n\n")?.into_iter().map(Ok))?,
        })
    }

    fn set_identity(self, key: &PrivateKey, port: u16) -> Outcome<()> {
        match self {
            Self::Kernel => set_in_kernel(
                set::Device::from_ifname(TUNNEL_DEVICE).private_key(&key.secret).listen_port(port),
            ),
            Self::Program => set_in_program(&xplatform::set::Device {
                private_key: Some(*key.secret),
                listen_port: Some(port),
                ..Default::default()
            }),
        }
    }
}

/// The error's `Debug` form may contain the request, and with it the private key.
fn failure(error: Box<dyn Error>) -> KernelError {
    KernelError::WireGuard(format!("could not configure {TUNNEL_DEVICE}: {error}"))
}

fn observed(peer: &get::Peer) -> ObservedPeer {
    ObservedPeer {
        endpoint: peer.endpoint,
        allowed: peer
            .allowed_ips
            .iter()
            .filter_map(|net| IpNet::new(net.ipaddr, net.cidr_mask).ok())
            .collect(),
        keepalive_s: peer.persistent_keepalive_interval,
        handshake_ms: u64::try_from(peer.last_handshake_time.as_millis()).ok().filter(|ms| *ms != 0),
        received_bytes: peer.rx_bytes,
    }
}

fn set_in_kernel(device: set::Device<'_>) -> Outcome<()> {
    Ok(WgSocket::connect()?.set_device(device)?)
}

fn for_kernel(change: &PeerChange) -> set::Peer<'_> {
    match change {
        PeerChange::Remove(key) => set::Peer::from_public_key(&key.0).flags(vec![set::WgPeerF::RemoveMe]),
        PeerChange::Put { key, allowed, endpoint, keepalive_s } => set::Peer {
            flags: allowed.iter().map(|_| set::WgPeerF::ReplaceAllowedIps).collect(),
            allowed_ips: allowed.iter().map(set::AllowedIp::from_ipaddr).collect(),
            endpoint: endpoint.as_ref(),
            persistent_keepalive_interval: Some(*keepalive_s),
            ..set::Peer::from_public_key(&key.0)
        },
    }
}

fn for_program(change: &PeerChange) -> xplatform::set::Peer {
    use xplatform::set::{AllowedIp, Peer};
    let only = |ipaddr: IpAddr| AllowedIp { ipaddr, cidr_mask: IpNet::from(ipaddr).prefix_len() };
    match *change {
        PeerChange::Remove(key) => Peer::from_public_key(key.0).remove(true),
        PeerChange::Put { key, allowed, endpoint, keepalive_s } => Peer {
            allowed_ips: allowed.into_iter().map(only).collect(),
            endpoint,
            persistent_keepalive_interval: Some(keepalive_s),
            ..Peer::from_public_key(key.0).replace_allowed_ips(allowed.is_some())
        },
    }
}

fn set_in_program(device: &xplatform::set::Device) -> Outcome<()> {
    match ask_program(&Zeroizing::new(format!("set=1\n{device}\n")))?.concat().as_str() {
        "errno=0" => Ok(()),
        other => Err(format!("wireguard-go responded with {other}").into()),
    }
}

fn connect_to_program() -> io::Result<UnixStream> {
    UnixStream::connect(format!("/var/run/wireguard/{TUNNEL_DEVICE}.sock"))
}

/// Also true if that is unknown, as without free descriptors.
pub(super) fn is_program_listening() -> bool {
    !connect_to_program()
        .is_err_and(|e| matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused))
}

/// Returns the lines of the response, up to the empty one. The crate's own client has no timeout.
fn ask_program(request: &str) -> Outcome<Vec<String>> {
    let mut stream = connect_to_program()?;
    stream.set_read_timeout(Some(PROGRAM_DEADLINE))?;
    stream.set_write_timeout(Some(PROGRAM_DEADLINE))?;
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        response.push(line);
        if response.last().is_some_and(String::is_empty) {
            return Ok(response);
        }
    }
    Err("wireguard-go does not respond (kill it, and swarmd starts a new one)".into())
}
