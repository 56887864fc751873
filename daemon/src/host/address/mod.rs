//! Chooses this host's advertised, listen and data-path addresses from the address flags and the host's own addresses. Pure
//! functions.
//!
//! The value of a flag is an IP address or the name of an interface. It may end with `:PORT`, except for `--data-path-addr`.

mod choose_again;
mod follow;
mod retype;

pub use choose_again::{AddressHistory, NextAddresses, TypedAddresses, choose_again};
pub use follow::{HostNetwork, Surroundings};
pub use retype::{retype, with_ip};

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use thiserror::Error;
use tonic::Status;

/// The TCP port on which managers listen by default.
pub const DEFAULT_PORT: u16 = 2377;
/// The longest name of an interface that Linux allows.
const MAX_INTERFACE_BYTES: usize = 15;

/// One address of one interface of this host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostAddress {
    pub interface: String,
    pub ip: IpAddr,
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AddressError {
    #[error("could not choose an IP address to advertise: this host has several ({}); specify one with --advertise-addr", list(.0))]
    Several(Vec<HostAddress>),
    #[error("could not find an IP address to advertise on this host; specify one with --advertise-addr")]
    NoneFound,
    #[error("{flag} {given:?}: must be a non-zero IP address that other nodes can reach")]
    Zero { flag: &'static str, given: String },
    #[error("{flag} {given:?} cannot be reached by other nodes: it is a multicast or broadcast address")]
    NotUnicast { flag: &'static str, given: String },
    #[error(
        "{flag} {given:?} is neither an IP address nor an interface of this host; expected IP or INTERFACE{port}"
    )]
    NotAnAddress { flag: &'static str, given: String, port: &'static str },
    #[error("{flag} {given:?} is not an IP address")]
    NotAnIp { flag: &'static str, given: String },
    #[error("{flag} {given:?} is not an address of this host; it has {}", list(.has))]
    NotOurs { flag: &'static str, given: String, has: Vec<HostAddress> },
    #[error("{advertised} is not an address of this host, so VXLAN packets cannot be sent from it; choose an \
             address of this host with --data-path-addr ({})", list(.has))]
    DataPathUnclear { advertised: IpAddr, has: Vec<HostAddress> },
    #[error("{flag} {interface}: this host has no interface of that name with a usable address; it has {}", list(.has))]
    InterfaceWithout { flag: &'static str, interface: String, has: Vec<HostAddress> },
    #[error("interface {interface} has several addresses ({}); specify one with `{flag}`", list(.has))]
    InterfaceSeveral { flag: &'static str, interface: String, has: Vec<HostAddress> },
    #[error("{flag} {given:?}: invalid port {port:?}, expected 1 to 65535")]
    BadPort { flag: &'static str, given: String, port: String },
    #[error(
        "{flag} {given:?} is a loopback address, which other nodes cannot reach; this host has {}", list(.has)
    )]
    Loopback { flag: &'static str, given: String, has: Vec<HostAddress> },
    #[error("{flag} {given:?} must not include a port")]
    PortNotTaken { flag: &'static str, given: String },
    #[error("{flag} {given:?} must be an {} address, because this host's data path uses {data_path}",
            if data_path.is_ipv4() { "IPv4" } else { "IPv6" })]
    OtherFamily { flag: &'static str, given: String, data_path: IpAddr },
}

/// A wrong flag is an invalid argument. A host without a single obvious address is a failed precondition.
impl From<AddressError> for Status {
    fn from(error: AddressError) -> Self {
        let message = error.to_string();
        match error {
            AddressError::Several(_) | AddressError::NoneFound | AddressError::DataPathUnclear { .. } => {
                Self::failed_precondition(message)
            }
            _ => Self::invalid_argument(message),
        }
    }
}

fn list(addresses: &[HostAddress]) -> String {
    let entries: Vec<_> = addresses.iter().map(|a| format!("{} on {}", a.ip, a.interface)).collect();
    entries.join(", ")
}

/// The addresses chosen for this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChosenAddresses {
    /// How others reach this node's manager.
    pub advertise: SocketAddr,
    pub listen: SocketAddr,
    /// The outer source address of VXLAN.
    pub data_path: IpAddr,
    /// Where other nodes send VXLAN packets, if a NAT gateway translates `data_path`.
    pub advertised_data_path: Option<IpAddr>,
}

impl ChosenAddresses {
    /// Where other nodes send VXLAN packets.
    pub fn outer_data_path(&self) -> IpAddr {
        self.advertised_data_path.unwrap_or(self.data_path)
    }

    /// A warning if the advertised address or port is not this host's own. That is right behind a NAT gateway or with port
    /// forwarding. Otherwise it is a mistake, which would be noticed only when another node tries to connect.
    pub fn warning(&self, host: &[HostAddress]) -> Option<String> {
        let (ip, port, listen_port) = (self.advertise.ip(), self.advertise.port(), self.listen.port());
        if is_local(ip, host) {
            return (port != listen_port).then(|| {
                format!(
                    "{} is advertised, but swarmd listens on port {listen_port}, so other nodes can reach this node \
                     only if the advertised port is forwarded there; without --listen-addr, swarmd listens on the \
                     advertised port",
                    self.advertise
                )
            });
        }
        if self.advertised_data_path == Some(ip) {
            return None;
        }
        Some(format!(
            "{ip} is advertised, but is not an address of this host (it has {}), so other nodes can reach this node \
             only through a NAT or proxy, and its containers only at {}; if that address is translated too, set the \
             external address with --data-path-advertise-addr",
            list(host),
            self.data_path
        ))
    }
}

/// Rejects loopback addresses, unless all managers (`peers`) are on loopback too, which is a cluster on a single host.
pub fn check_reachable(
    peers: &[IpAddr],
    typed: AddressFlags<'_>,
    chosen: &ChosenAddresses,
    host: &[HostAddress],
) -> Result<(), AddressError> {
    let has_remote_peer = peers.iter().any(|ip| !ip.is_loopback());
    for (flag, given, ip) in [
        ("--advertise-addr", typed.advertise, chosen.advertise.ip()),
        ("--data-path-addr", typed.data_path, chosen.data_path),
    ] {
        if has_remote_peer && ip.is_loopback() {
            let given = if given.is_empty() { ip.to_string() } else { given.to_owned() };
            return Err(AddressError::Loopback { flag, given, has: host.to_vec() });
        }
    }
    Ok(())
}

/// A worker's advertised address must be one of this host's. No other node tries it before it is used, so a mistake would be
/// noticed only when traffic stops.
pub fn check_worker_address(given: &str, ip: IpAddr, host: &[HostAddress]) -> Result<(), AddressError> {
    check_local("--advertise-addr", given, ip, host).map(drop)
}

/// The address flags as typed; empty if not given.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AddressFlags<'a> {
    pub advertise: &'a str,
    pub listen: &'a str,
    pub data_path: &'a str,
    pub advertised_data_path: &'a str,
}

impl AddressFlags<'_> {
    /// A copy for `node.json`, from which the addresses are chosen again when the host's addresses change.
    pub fn to_stored(self) -> TypedAddresses {
        TypedAddresses {
            advertise: self.advertise.to_owned(),
            listen: self.listen.to_owned(),
            data_path: self.data_path.to_owned(),
            advertised_data_path: self.advertised_data_path.to_owned(),
        }
    }
}

/// # Errors
/// See [`AddressError`]. Each message names the flag and what was expected.
pub fn choose(typed: AddressFlags<'_>, host: &[HostAddress]) -> Result<ChosenAddresses, AddressError> {
    let translated = translated_address(typed.advertised_data_path, host)?;
    let requested_advertise = match typed.advertise {
        // A gateway that translates the data path translates connections too.
        "" => translated.map(|ip| (ip, None)),
        given => Some(resolve("--advertise-addr", given, host)?),
    };
    let listen = match (typed.listen, requested_advertise) {
        // If the advertised address is this host's own, the host must listen on the advertised port. Behind NAT the ports may
        // differ.
        ("", Some((ip, Some(port)))) if is_local(ip, host) => SocketAddr::new(wildcard_address(host), port),
        (given, _) => listen_address(given, host)?,
    };
    let advertise = match requested_advertise {
        None if !listen.ip().is_unspecified() => listen,
        None => SocketAddr::new(only_address(host)?, listen.port()),
        Some((ip, port)) => SocketAddr::new(ip, port.unwrap_or(listen.port())),
    };
    let data_path = match typed.data_path {
        "" => choose_data_path(advertise.ip(), host)?,
        given => data_path_address(given, host)?,
    };
    if translated.is_some_and(|ip| ip.is_ipv4() != data_path.is_ipv4()) {
        let given = typed.advertised_data_path.into();
        return Err(AddressError::OtherFamily { flag: DATA_PATH_ADVERTISE_FLAG, given, data_path });
    }
    Ok(ChosenAddresses { advertise, listen, data_path, advertised_data_path: translated })
}

const DATA_PATH_ADVERTISE_FLAG: &str = "--data-path-advertise-addr";

/// The outer address of the data path. `None` if it is not translated: the flag was not given, or names an address of this host.
fn translated_address(given: &str, host: &[HostAddress]) -> Result<Option<IpAddr>, AddressError> {
    if given.is_empty() {
        return Ok(None);
    }
    let (name, port) = split(DATA_PATH_ADVERTISE_FLAG, given)?;
    if port.is_some() {
        return Err(AddressError::PortNotTaken { flag: DATA_PATH_ADVERTISE_FLAG, given: given.into() });
    }
    let not_an_address = |_| AddressError::NotAnIp { flag: DATA_PATH_ADVERTISE_FLAG, given: given.into() };
    let ip = unicast(DATA_PATH_ADVERTISE_FLAG, given, name.parse::<IpAddr>().map_err(not_an_address)?)?;
    Ok(if is_local(ip, host) { None } else { Some(ip) })
}

/// `[::]`, which accepts IPv4 too, or `0.0.0.0` on a host without IPv6.
fn wildcard_address(host: &[HostAddress]) -> IpAddr {
    let has_ipv6 = host.iter().any(|address| address.ip.is_ipv6());
    if has_ipv6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() }
}

/// Reads `--listen-addr`. The default is the wildcard address.
fn listen_address(given: &str, host: &[HostAddress]) -> Result<SocketAddr, AddressError> {
    const FLAG: &str = "--listen-addr";
    if given.is_empty() {
        return Ok(SocketAddr::new(wildcard_address(host), DEFAULT_PORT));
    }
    let (name, port) = split(FLAG, given)?;
    let ip = match name.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => ip,
        Ok(ip) => check_local(FLAG, given, unicast(FLAG, given, ip)?, host)?,
        Err(_) => interface_address(FLAG, given, name, host)?,
    };
    Ok(SocketAddr::new(ip, port.unwrap_or(DEFAULT_PORT)))
}

/// Reads `--data-path-addr`, which must name an address of this host, without a port.
fn data_path_address(given: &str, host: &[HostAddress]) -> Result<IpAddr, AddressError> {
    const FLAG: &str = "--data-path-addr";
    let (ip, port) = resolve(FLAG, given, host)?;
    if port.is_some() {
        return Err(AddressError::PortNotTaken { flag: FLAG, given: given.into() });
    }
    check_local(FLAG, given, ip, host)
}

/// The default data-path address. VXLAN packets must leave from an address of this host, so an advertised address of a NAT gateway
/// cannot be used.
fn choose_data_path(advertised: IpAddr, host: &[HostAddress]) -> Result<IpAddr, AddressError> {
    if is_local(advertised, host) {
        return Ok(advertised);
    }
    preferred_address(host).map_err(|has| AddressError::DataPathUnclear { advertised, has })
}

/// Reads an address that other nodes will use. Behind NAT it need not be one of this host's.
fn resolve(
    flag: &'static str,
    given: &str,
    host: &[HostAddress],
) -> Result<(IpAddr, Option<u16>), AddressError> {
    let (name, port) = split(flag, given)?;
    let ip = match name.parse::<IpAddr>() {
        Ok(ip) => unicast(flag, given, ip)?,
        Err(_) => interface_address(flag, given, name, host)?,
    };
    Ok((ip, port))
}

fn unicast(flag: &'static str, given: &str, ip: IpAddr) -> Result<IpAddr, AddressError> {
    let broadcast = matches!(ip, IpAddr::V4(v4) if v4.is_broadcast());
    if ip.is_unspecified() {
        Err(AddressError::Zero { flag, given: given.into() })
    } else if ip.is_multicast() || broadcast {
        Err(AddressError::NotUnicast { flag, given: given.into() })
    } else {
        Ok(ip)
    }
}

fn is_local(ip: IpAddr, host: &[HostAddress]) -> bool {
    ip.is_loopback() || host.iter().any(|address| address.ip == ip)
}

fn check_local(
    flag: &'static str,
    given: &str,
    ip: IpAddr,
    host: &[HostAddress],
) -> Result<IpAddr, AddressError> {
    if is_local(ip, host) {
        return Ok(ip);
    }
    Err(AddressError::NotOurs { flag, given: given.into(), has: host.to_vec() })
}

/// Splits the value of a flag into the address or interface, and the port. Accepts `10.0.0.1`, `10.0.0.1:2377`, `[::1]`,
/// `[::1]:2377`, `::1`, `eth0`, `eth0:2377`.
fn split<'a>(flag: &'static str, given: &'a str) -> Result<(&'a str, Option<u16>), AddressError> {
    let bracketed = given.strip_prefix('[').and_then(|rest| rest.split_once(']'));
    let (name, port) = match bracketed {
        Some((ip, "")) => (ip, None),
        Some((ip, rest)) => (ip, Some(rest.strip_prefix(':').unwrap_or(rest))),
        None if given.parse::<Ipv6Addr>().is_ok() => (given, None),
        None => match given.split_once(':') {
            Some((name, port)) => (name, Some(port)),
            None => (given, None),
        },
    };
    let Some(text) = port else { return Ok((name, None)) };
    match text.parse::<u16>() {
        Ok(port) if port > 0 => Ok((name, Some(port))),
        _ => Err(AddressError::BadPort { flag, given: given.into(), port: text.into() }),
    }
}

/// Like `split`, for a caller that reports no error and so needs no name of a flag.
fn split_if_valid(given: &str) -> Option<(&str, Option<u16>)> {
    split("", given).ok()
}

fn interface_address(
    flag: &'static str,
    given: &str,
    interface: &str,
    host: &[HostAddress],
) -> Result<IpAddr, AddressError> {
    if !host.iter().any(|a| a.interface == interface) {
        return Err(unknown_interface(flag, given, interface, host));
    }
    let on_interface: Vec<HostAddress> = host.iter().filter(|a| a.interface == interface).cloned().collect();
    match preferred_address(&on_interface) {
        Ok(ip) => Ok(ip),
        Err(several) => {
            Err(AddressError::InterfaceSeveral { flag, interface: interface.into(), has: several })
        }
    }
}

/// The error for a flag whose value is neither an IP address nor an interface with a usable address.
fn unknown_interface(flag: &'static str, given: &str, interface: &str, host: &[HostAddress]) -> AddressError {
    if flag == "--data-path-addr" {
        return AddressError::NotAnAddress { flag, given: given.into(), port: "" };
    }
    // A text with dots is more likely a mistyped address.
    let looks_like_interface = !interface.is_empty()
        && interface.len() <= MAX_INTERFACE_BYTES
        && !interface.contains(['/', ' ', '.']);
    let has_no_port = interface == given;
    if looks_like_interface && has_no_port {
        return AddressError::InterfaceWithout { flag, interface: interface.into(), has: host.to_vec() };
    }
    AddressError::NotAnAddress { flag, given: given.into(), port: ", optionally with :PORT" }
}

fn only_address(host: &[HostAddress]) -> Result<IpAddr, AddressError> {
    if host.is_empty() {
        return Err(AddressError::NoneFound);
    }
    preferred_address(host).map_err(AddressError::Several)
}

/// The only IPv4 address, or the only IPv6 address if there is no IPv4 address. Otherwise the error lists all addresses.
fn preferred_address(addresses: &[HostAddress]) -> Result<IpAddr, Vec<HostAddress>> {
    let v4: Vec<_> = addresses.iter().filter(|a| a.ip.is_ipv4()).collect();
    match (v4.as_slice(), addresses) {
        ([only], _) => Ok(only.ip),
        ([], [only]) => Ok(only.ip),
        _ => Err(addresses.to_vec()),
    }
}

#[cfg(test)]
mod tests;
