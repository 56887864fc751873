//! Errors of this host's kernel, worded for users.

use nix::errno::Errno;
use std::io;
use swarm_model::{MacvlanMode, Vni};
use swarm_netns::NsError;

#[derive(Debug, thiserror::Error)]
pub enum KernelError {
    #[error("could not {act}: {source}")]
    Io { act: String, source: io::Error },
    /// The kernel refused a request. `text` is its extended error message, if there was one.
    #[error("could not {act}: {} ({errno}{}{text})", .errno.desc(), if .text.is_empty() { "" } else { ": " })]
    Refused { act: String, errno: Errno, text: String },
    #[error(
        "this kernel cannot create interfaces of type {kind}; load the module with `modprobe {kind}`, or install the \
         kernel's extra modules package if it is missing"
    )]
    NoModule { kind: &'static str },
    #[error(transparent)]
    Namespace(#[from] NsError),
    #[error(
        "VNI {vni} on UDP port {port} is used by a vxlan device that swarmd did not create, in this host's network \
         namespace; find it with `ip -d link show type vxlan` and remove it, or create the network with another `--opt \
         vni=N`"
    )]
    ForeignVxlan { vni: Vni, port: u16 },
    #[error(
        "UDP port {port} is in use on this host, so VXLAN cannot receive on it; find the process with `ss -ulpn 'sport \
         = :{port}'` and stop it, or create the cluster with another `--data-path-port`"
    )]
    PortInUse { port: u16 },
    #[error(
        "interface \"{ifname}\" already exists in the sandbox at {sandbox} and does not belong to swarmd; choose \
         another name with `--ifname`, or remove that interface"
    )]
    NameTaken { ifname: String, sandbox: String },
    #[error(
        "interface \"{name}\" already exists on this host; choose another name with `--tap`, or remove that interface"
    )]
    TapTaken { name: String },
    #[error(
        "no port is left on the bridge {bridge} (Linux allows at most 1,024); start additional containers and sandboxes \
         on another host"
    )]
    BridgeFull { bridge: &'static str },
    #[error("parent interface \"{ifname}\" does not exist on this host{}", vlan_hint(ifname))]
    NoParent { ifname: String },
    #[error("cannot create a macvlan interface in mode {mode} on \"{ifname}\": {why}")]
    ParentRefused { ifname: String, mode: MacvlanMode, why: &'static str },
    #[error("the network with VNI {vni} is no longer needed on this host")]
    Superseded { vni: Vni },
    #[error("could not read or load the nftables rules: {reason}")]
    Rules { reason: String },
    #[error("the interface was not connected, because the network's policies could not be loaded")]
    PolicyNotLoaded,
    #[error("could not {act}: the table kept changing")]
    Unsteady { act: String },
    #[error("{0}")]
    WireGuard(String),
}

/// Says how to create a missing parent like `eth0.10`. swarmd does not create VLAN interfaces, because they change what the host itself
/// sends.
fn vlan_hint(ifname: &str) -> String {
    match ifname.rsplit_once('.') {
        Some((on, vlan)) if vlan.parse::<u16>().is_ok() => format!(
            ", and swarmd does not create VLAN interfaces; run `ip link add link {on} name {ifname} up type vlan id {vlan}`"
        ),
        _ => String::new(),
    }
}

impl KernelError {
    pub fn io(act: impl Into<String>, source: io::Error) -> Self {
        Self::Io { act: act.into(), source }
    }

    /// Names the module if the kernel knows no interfaces of this type.
    pub fn naming_module(self, kind: &'static str) -> Self {
        match &self {
            Self::Refused { errno: Errno::EOPNOTSUPP, text, .. } if text.contains("Unknown device type") => {
                Self::NoModule { kind }
            }
            _ => self,
        }
    }

    pub fn errno(&self) -> Option<Errno> {
        match self {
            Self::Refused { errno, .. } => Some(*errno),
            _ => None,
        }
    }
}

#[cfg(test)]
#[test]
fn missing_module_is_named_only_if_the_kernel_lacks_the_type() {
    let refused = |text: &str| {
        let text = text.to_owned();
        KernelError::Refused { act: "create the bridge br0".into(), errno: Errno::EOPNOTSUPP, text }
    };
    let named = refused("Unknown device type").naming_module("bridge").to_string();
    assert!(named.contains("`modprobe bridge`"), "{named}");
    let other = refused("").naming_module("bridge").to_string();
    assert!(other.contains("create the bridge br0"), "{other}");
}
