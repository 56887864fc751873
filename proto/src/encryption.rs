//! Conversions of the encryption settings and the nodes' tunnels.

use crate::convert::{ConvertError, ID, IP, each, inner, inner_or_none, narrow, optional, parse, required};
use crate::enums::enum_field;
use crate::v1::{self, tunnel_fault::Fault};
use swarm_model as model;

/// The default is left out, so that managers of all releases send the same assignment.
pub(crate) fn unless_default(encryption: model::Encryption) -> Option<v1::Encryption> {
    let phase = v1::EncryptionPhase::from(encryption.phase).into();
    let wire = v1::Encryption { phase, port: encryption.port.into(), step: encryption.step };
    (!encryption.is_default()).then_some(wire)
}

pub fn encryption_port(port: u32) -> Result<u16, ConvertError> {
    narrow("encryption_port", port, "a port: 1024 to 49151")
}

impl TryFrom<v1::Encryption> for model::Encryption {
    type Error = ConvertError;

    fn try_from(wire: v1::Encryption) -> Result<Self, ConvertError> {
        Ok(Self {
            phase: enum_field("phase", wire.phase)?,
            port: encryption_port(wire.port)?,
            step: wire.step,
        })
    }
}

impl v1::ClusterSettings {
    /// For clients. A phase of a later release counts as off.
    pub fn encryption_or_default(&self) -> model::Encryption {
        self.encryption.and_then(|wire| wire.try_into().ok()).unwrap_or_default()
    }
}

impl From<model::TunnelIdentity> for v1::TunnelIdentity {
    fn from(identity: model::TunnelIdentity) -> Self {
        Self {
            public_key: identity.key.0.to_vec(),
            addr: identity.addr.to_string(),
            nat_gateway: identity.nat_gateway.map(|ip| ip.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::TunnelIdentity> for model::TunnelIdentity {
    type Error = ConvertError;

    fn try_from(wire: v1::TunnelIdentity) -> Result<Self, ConvertError> {
        let key = wire
            .public_key
            .as_slice()
            .try_into()
            .map_err(|_| ConvertError::new("public_key", &wire.public_key.len(), "32 bytes"))?;
        Ok(Self {
            key: model::TunnelKey(key),
            addr: parse("addr", &wire.addr, IP)?,
            nat_gateway: optional("nat_gateway", &wire.nat_gateway, IP)?,
        })
    }
}

impl From<&model::MemberTunnel> for v1::MemberTunnel {
    fn from(tunnel: &model::MemberTunnel) -> Self {
        Self {
            identity: Some(tunnel.identity.into()),
            outer_addr: tunnel.outer_addr.to_string(),
            control_addr: tunnel.control_addr.to_string(),
        }
    }
}

impl TryFrom<v1::MemberTunnel> for model::MemberTunnel {
    type Error = ConvertError;

    fn try_from(wire: v1::MemberTunnel) -> Result<Self, ConvertError> {
        Ok(Self {
            identity: inner("identity", wire.identity)?,
            outer_addr: parse("outer_addr", &wire.outer_addr, IP)?,
            control_addr: parse("control_addr", &wire.control_addr, IP)?,
        })
    }
}

impl From<model::NodeTunnel> for v1::TunnelReport {
    fn from(report: model::NodeTunnel) -> Self {
        let faults = report.faults.into_iter().map(Into::into).collect();
        Self { identity: report.identity.map(Into::into), step: report.step, faults }
    }
}

impl TryFrom<v1::TunnelReport> for model::NodeTunnel {
    type Error = ConvertError;

    fn try_from(wire: v1::TunnelReport) -> Result<Self, ConvertError> {
        let identity = inner_or_none("identity", wire.identity)?;
        Ok(Self { identity, step: wire.step, faults: each("faults", wire.faults)? }.bounded())
    }
}

impl From<model::TunnelFault> for v1::TunnelFault {
    fn from(fault: model::TunnelFault) -> Self {
        let fault = match fault {
            model::TunnelFault::NoDevice(reason) => Fault::NoDevice(reason),
            model::TunnelFault::NoEsp(reason) => Fault::NoEsp(reason),
            model::TunnelFault::IdentityTaken(owner) => Fault::IdentityTaken(owner.to_string()),
            model::TunnelFault::Path(node, fault) => Fault::Path(v1::FaultyPath {
                node: node.to_string(),
                fault: v1::PathFault::from(fault).into(),
            }),
        };
        Self { fault: Some(fault) }
    }
}

impl TryFrom<v1::TunnelFault> for model::TunnelFault {
    type Error = ConvertError;

    fn try_from(wire: v1::TunnelFault) -> Result<Self, ConvertError> {
        Ok(match required("fault", wire.fault)? {
            Fault::NoDevice(reason) => Self::NoDevice(reason),
            Fault::NoEsp(reason) => Self::NoEsp(reason),
            Fault::IdentityTaken(owner) => Self::IdentityTaken(parse("identity_taken", &owner, ID)?),
            Fault::Path(path) => Self::Path(parse("node", &path.node, ID)?, enum_field("fault", path.fault)?),
        })
    }
}
