//! Creates the WireGuard interface, and keeps its settings.

use super::configuration::{Driver, is_program_listening};
use crate::netlink::messages::{self, link_header};
use crate::netlink::query::{addresses, link_of};
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::*;
use crate::netlink::wire::Messages;
use crate::{KernelError, sysctl};
use ipnet::IpNet;
use nix::errno::Errno;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use swarm_model::TUNNEL_DEVICE;
use swarm_overlay::tunnels::TunnelTarget;
use wireguard_uapi::WgSocket;

const PROGRAM: &str = "wireguard-go";
const ALIAS: &str = "swarmd tunnel";
/// Even a loose reverse path filter drops packets on an interface without an address. Nothing takes this one for an address of the host.
const PLACEHOLDER: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 47, 90, 1));
const START_DEADLINE: Duration = Duration::from_secs(10);
/// The wireguard-go of a deleted device holds the port for a moment.
const EXIT_DEADLINE: Duration = Duration::from_secs(1);

/// Starts a program with these arguments, so that it outlives the daemon.
pub type StartProgram = fn(&Path, &[&str]) -> io::Result<()>;

/// Fails if this host has no WireGuard. The kernel may load its module for this.
pub fn check_support() -> Result<(), KernelError> {
    needed_program().map(drop)
}

/// `None` if the kernel has the driver.
fn needed_program() -> Result<Option<PathBuf>, KernelError> {
    if WgSocket::connect().is_ok() {
        return Ok(None);
    }
    let directories = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin".into());
    let lacks =
        match std::env::split_paths(&directories).map(|dir| dir.join(PROGRAM)).find(|path| path.is_file()) {
            None => format!("the package {PROGRAM} is not installed"),
            Some(_) if !Path::new("/dev/net/tun").exists() => format!("{PROGRAM} needs /dev/net/tun"),
            found => return Ok(found),
        };
    Err(KernelError::WireGuard(format!("the kernel has no WireGuard module, and {lacks}")))
}

/// wireguard-go would only log this error.
pub fn check_port(port: u16) -> Result<(), KernelError> {
    let is_taken =
        |any: IpAddr| UdpSocket::bind((any, port)).is_err_and(|e| e.kind() == ErrorKind::AddrInUse);
    let is_free = wait_until(EXIT_DEADLINE, || {
        !is_taken(Ipv4Addr::UNSPECIFIED.into()) && !is_taken(Ipv6Addr::UNSPECIFIED.into())
    });
    is_free
        .then_some(())
        .ok_or_else(|| KernelError::WireGuard(format!("another program uses UDP port {port}")))
}

pub(super) fn ensure(target: &TunnelTarget, start: StartProgram) -> Result<Driver, KernelError> {
    let mut socket = NetlinkSocket::route()?;
    let is_usable = |link: &Link| link.kind == "wireguard" || (link.kind == "tun" && is_program_listening());
    let link = match link_of(&mut socket, TUNNEL_DEVICE)?.filter(is_usable) {
        Some(link) => link,
        None => create(&mut socket, target.encryption.port, start)?,
    };
    let mut batch = Messages::default();
    if !link.up || link.mtu != target.mtu || link.alias != ALIAS {
        messages::no_link_local(&mut batch, TUNNEL_DEVICE);
        batch
            .begin(NEW_LINK, 0, &link_header(link.index, 0, 0))
            .attr_u32(IFLA_MTU, target.mtu)
            .attr(IFLA_IFALIAS, ALIAS.as_bytes());
        messages::set_up(&mut batch, TUNNEL_DEVICE);
    }
    let placeholder = IpNet::from(PLACEHOLDER);
    if !addresses(&mut socket)?.get(&link.index).is_some_and(|own| own.contains(&placeholder)) {
        messages::address(&mut batch, NEW_ADDR, link.index, placeholder);
    }
    socket.run_ignoring(batch, &[Errno::EAFNOSUPPORT], "set up the WireGuard device")?;
    sysctl::loosen_reverse_path(TUNNEL_DEVICE)?;
    Ok(if link.kind == "tun" { Driver::Program } else { Driver::Kernel })
}

fn create(socket: &mut NetlinkSocket, port: u16, start: StartProgram) -> Result<Link, KernelError> {
    let program = needed_program()?;
    delete()?;
    check_port(port)?;
    if let Some(program) = &program {
        start(program, &["--foreground", TUNNEL_DEVICE])
            .map_err(|e| KernelError::io(format!("start {PROGRAM}"), e))?;
        wait_until(START_DEADLINE, is_program_listening);
    } else {
        let mut batch = Messages::default();
        batch
            .begin(NEW_LINK, CREATE | EXCLUSIVE, &link_header(0, 0, 0))
            .attr_text(IFLA_IFNAME, TUNNEL_DEVICE);
        let info = batch.open(IFLA_LINKINFO);
        batch.attr(INFO_KIND, b"wireguard").close(info);
        socket.run_all(batch, "create the WireGuard device")?;
    }
    let driver = if program.is_some() { PROGRAM } else { "the kernel" };
    let missing = || {
        KernelError::WireGuard(format!("{driver} has not created {TUNNEL_DEVICE} (see the log of swarmd)"))
    };
    let link = link_of(socket, TUNNEL_DEVICE)?.ok_or_else(missing)?;
    tracing::info!("created {TUNNEL_DEVICE} with {driver}");
    Ok(link)
}

pub(super) fn delete() -> Result<(), KernelError> {
    let mut batch = Messages::default();
    messages::delete_link(&mut batch, TUNNEL_DEVICE);
    NetlinkSocket::route()?.run_ignoring(batch, &[Errno::ENODEV], "delete the WireGuard device")
}

#[expect(clippy::disallowed_methods, reason = "this module runs on blocking threads")]
fn wait_until(deadline: Duration, is_done: impl Fn() -> bool) -> bool {
    let begun = Instant::now();
    while !is_done() {
        if begun.elapsed() > deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    true
}
