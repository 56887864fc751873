//! Conversions of published ports and virtual IPs.

use crate::convert::{ALIAS, ConvertError, inner, narrow, optional, parse};
use crate::enums::enum_field;
use crate::v1;
use swarm_model::{self as model, Alias};

const PORT: &str = "a port: 1 to 65535";
const IPV4: &str = "an IPv4 address";

impl From<&model::PublishedPort> for v1::PublishedPort {
    fn from(port: &model::PublishedPort) -> Self {
        Self {
            protocol: v1::Protocol::from(port.protocol).into(),
            published: port.published.into(),
            target: port.target.into(),
        }
    }
}

impl TryFrom<v1::PublishedPort> for model::PublishedPort {
    type Error = ConvertError;

    fn try_from(port: v1::PublishedPort) -> Result<Self, ConvertError> {
        Ok(Self {
            protocol: enum_field("protocol", port.protocol)?,
            published: number("published", port.published)?,
            target: number("target", port.target)?,
        })
    }
}

fn number(field: &str, given: u32) -> Result<u16, ConvertError> {
    match narrow(field, given, PORT)? {
        0 => Err(ConvertError::new(field, &given, PORT)),
        port => Ok(port),
    }
}

impl From<&model::Publication> for v1::Publication {
    fn from(publication: &model::Publication) -> Self {
        Self {
            port: Some((&publication.port).into()),
            mode: v1::PublishMode::from(publication.mode).into(),
            ip: publication.ip.map(|ip| ip.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::Publication> for model::Publication {
    type Error = ConvertError;

    fn try_from(publication: v1::Publication) -> Result<Self, ConvertError> {
        let ip = optional("ip", &publication.ip, IPV4)?;
        let mode = enum_field("mode", publication.mode)?;
        if ip.is_some() && mode == model::PublishMode::Ingress {
            return Err(ConvertError::new("ip", &publication.ip, "none with mode=ingress"));
        }
        Ok(Self { port: inner("port", publication.port)?, mode, ip })
    }
}

impl From<&model::VirtualAddress> for v1::VirtualAddress {
    fn from(vip: &model::VirtualAddress) -> Self {
        Self { alias: vip.alias.to_string(), ip: vip.ip.to_string() }
    }
}

impl TryFrom<v1::VirtualAddress> for model::VirtualAddress {
    type Error = ConvertError;

    fn try_from(vip: v1::VirtualAddress) -> Result<Self, ConvertError> {
        Ok(Self { alias: parse::<Alias>("alias", &vip.alias, ALIAS)?.0, ip: parse("ip", &vip.ip, IPV4)? })
    }
}
