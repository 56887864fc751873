//! Reads a host's report, in which each line is a key and its words. `inspect` in `cli/src/verbs/host/remote.sh` writes it.

use crate::package::Format;
use crate::version::Version;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::str::FromStr;
use swarm_model::{Digest, Protocol};

#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub login: Login,
    pub system: System,
    /// Those that the default routes use come first.
    pub addresses: Vec<Address>,
    pub listeners: Vec<Listener>,
    pub docker: Docker,
    /// An active ufw or firewalld.
    pub firewall: Option<Firewall>,
    pub swarmd: Installation,
}

#[derive(Debug, Clone, Default)]
pub struct Login {
    pub user: String,
    /// The user is root, or in the group `swarm`.
    pub can_use_socket: bool,
    /// The address of the ssh client, if the host reaches it through a gateway.
    pub routed_client: Option<IpAddr>,
}

#[derive(Debug, Clone, Default)]
pub struct System {
    pub hostname: String,
    /// As in `uname -m`.
    pub machine: String,
    pub kernel: Version,
    pub glibc: Option<Version>,
    /// The installed version, or else the one that apt offers.
    pub nftables: Option<Version>,
    pub has_apt: bool,
    /// Neither the kernel has it, nor is wireguard-go installed.
    pub lacks_wireguard: bool,
    pub lacks_restic: bool,
    /// `host reboot` has left a mark that the next boot removes.
    pub awaits_reboot: bool,
    /// Programs that the commands need.
    pub missing: Vec<String>,
    pub free_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub interface: String,
    pub ip: IpAddr,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    pub protocol: Protocol,
    pub port: u16,
    pub program: String,
}

/// Only with the rules that these commands have added, apart from `open_ports`.
#[derive(Debug, Clone, Default)]
pub struct Firewall {
    /// `ufw` or `firewalld`.
    pub program: String,
    pub peers: BTreeSet<IpAddr>,
    pub has_web_rule: bool,
    /// The TCP ports that any rule opens to everyone.
    pub open_ports: BTreeSet<u16>,
}

impl Firewall {
    pub fn admits_web(&self, ports: [u16; 2]) -> bool {
        ports.iter().all(|port| self.open_ports.contains(port))
    }
}

#[derive(Debug, Clone, Default)]
pub struct Docker {
    pub state: DockerState,
    pub version: Option<Version>,
    pub is_in_swarm_mode: bool,
    /// daemon.json sets no address pools, so Docker's bridge uses 172.17.0.0/16.
    pub has_default_bridge: bool,
    pub is_snap: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DockerState {
    #[default]
    Missing,
    Stopped,
    /// It runs, but would not after a reboot.
    Disabled,
    Running,
}

#[derive(Debug, Clone, Default)]
pub struct Installation {
    pub format: Option<Format>,
    pub version: Option<Version>,
    /// See [`crate::Package::build`].
    pub running_build: Option<Digest>,
    /// The state directory has a node's identity.
    pub has_state: bool,
    /// Its daemon has found that this identity is another host's.
    pub is_copy: bool,
    /// It would not start at a boot.
    pub is_disabled: bool,
    /// Files of a manual installation, which take precedence over a package's.
    pub overrides: Vec<String>,
}

impl FromStr for Facts {
    type Err = String;

    fn from_str(report: &str) -> Result<Self, String> {
        let mut facts = Self::default();
        for line in report.lines().filter(|line| !line.trim().is_empty()) {
            let words: Vec<&str> = line.split_whitespace().collect();
            facts.read(&words).ok_or_else(|| format!("unexpected line in the host's report: {line:?}"))?;
        }
        Ok(facts)
    }
}

impl Facts {
    fn read(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["login", ref user @ ..] => self.login.user = user.join(" "),
            ["can-use-socket"] => self.login.can_use_socket = true,
            ["routed-client", ip] => self.login.routed_client = ip.parse().ok(),
            ["address", interface, ip] => {
                self.addresses.push(Address { interface: interface.into(), ip: ip.parse().ok()? })
            }
            ["default-source", ip] => {
                let ip: IpAddr = ip.parse().ok()?;
                self.addresses.sort_by_key(|address| address.ip != ip);
            }
            ["listener", protocol, port, ref program @ ..] => {
                let protocol = if protocol == "udp" { Protocol::Udp } else { Protocol::Tcp };
                self.listeners.push(Listener {
                    protocol,
                    port: port.parse().ok()?,
                    program: program.join(" "),
                });
            }
            ["firewall", program] => {
                self.firewall = Some(Firewall { program: program.into(), ..Firewall::default() })
            }
            ["firewall-peer", ip] => self.firewall.as_mut()?.peers.extend(ip.parse::<IpAddr>()),
            ["firewall-web"] => self.firewall.as_mut()?.has_web_rule = true,
            ["firewall-open", ports] => {
                self.firewall
                    .as_mut()?
                    .open_ports
                    .extend(ports.split(',').filter_map(|port| port.parse::<u16>().ok()));
            }
            ["docker", ref rest @ ..] => self.docker.read(rest)?,
            ["swarmd", ref rest @ ..] => self.swarmd.read(rest)?,
            _ => self.system.read(words)?,
        }
        Some(())
    }
}

impl System {
    fn read(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["hostname", ref name @ ..] => self.hostname = name.join(" "),
            ["machine", machine] => self.machine = machine.into(),
            ["kernel", version, ..] => self.kernel = version.parse().ok()?,
            ["glibc", version, ..] => self.glibc = version.parse().ok(),
            ["nftables", version, ..] => self.nftables = version.parse().ok(),
            ["awaits-reboot"] => self.awaits_reboot = true,
            ["lacks-restic"] => self.lacks_restic = true,
            ["lacks-wireguard"] => self.lacks_wireguard = true,
            ["apt"] => self.has_apt = true,
            ["missing", program] => self.missing.push(program.into()),
            ["free-kib", kib] => self.free_bytes = kib.parse::<u64>().ok()?.saturating_mul(1024),
            _ => return None,
        }
        Some(())
    }
}

impl Docker {
    fn read(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["stopped"] => self.state = DockerState::Stopped,
            ["disabled"] => self.state = DockerState::Disabled,
            ["running"] => self.state = DockerState::Running,
            ["version", version] => self.version = version.parse().ok(),
            ["swarm-mode"] => self.is_in_swarm_mode = true,
            ["snap"] => self.is_snap = true,
            ["default-bridge"] => self.has_default_bridge = true,
            _ => return None,
        }
        Some(())
    }
}

impl Installation {
    fn read(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["format", "deb"] => self.format = Some(Format::Deb),
            ["format", "rpm"] => self.format = Some(Format::Rpm),
            ["format", "tar"] => self.format = Some(Format::Tar),
            ["version", version] => self.version = version.parse().ok(),
            ["build", hex] => self.running_build = Digest::from_hex(hex),
            ["copy"] => self.is_copy = true,
            ["disabled"] => self.is_disabled = true,
            ["state"] => self.has_state = true,
            ["override", path] => self.overrides.push(path.into()),
            _ => return None,
        }
        Some(())
    }
}
