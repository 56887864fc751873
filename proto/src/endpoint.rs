//! Conversions of endpoints.

use crate::convert::{ConvertError, ID, MAC, NAME, aliases, each, inner_or_none, parse, parse_all};
use crate::{network_labels, v1};
use std::sync::Arc;
use swarm_model as model;

impl From<&model::Endpoint> for v1::Endpoint {
    fn from(endpoint: &model::Endpoint) -> Self {
        Self {
            id: endpoint.id.to_string(),
            network: endpoint.network.to_string(),
            node: endpoint.node.to_string(),
            sandbox: endpoint.sandbox.to_string(),
            name: endpoint.name.to_string(),
            aliases: endpoint.aliases.iter().map(ToString::to_string).collect(),
            addresses: endpoint.addresses.iter().map(ToString::to_string).collect(),
            mac: endpoint.mac.to_string(),
            created_ms: endpoint.created_ms,
            ports: endpoint.ports.iter().map(Into::into).collect(),
            virtuals: endpoint.virtuals.iter().map(Into::into).collect(),
            readiness: v1::Readiness::from(endpoint.readiness).into(),
            labels: endpoint.labels.as_deref().map(Into::into),
            is_ipv6_disabled: endpoint.is_ipv6_disabled,
            is_fallback: endpoint.is_fallback,
            route_target: endpoint.route_target.as_deref().map(Into::into),
        }
    }
}

impl From<model::Readiness> for v1::Readiness {
    fn from(readiness: model::Readiness) -> Self {
        match readiness {
            model::Readiness::Ready => Self::Ready,
            model::Readiness::Starting => Self::Starting,
            model::Readiness::Unhealthy => Self::Unhealthy,
            model::Readiness::Paused => Self::Paused,
            model::Readiness::Stopping => Self::Stopping,
        }
    }
}

impl From<v1::Readiness> for model::Readiness {
    fn from(readiness: v1::Readiness) -> Self {
        match readiness {
            v1::Readiness::Ready => Self::Ready,
            v1::Readiness::Starting => Self::Starting,
            v1::Readiness::Unhealthy => Self::Unhealthy,
            v1::Readiness::Paused => Self::Paused,
            v1::Readiness::Stopping => Self::Stopping,
        }
    }
}

impl TryFrom<v1::Endpoint> for model::Endpoint {
    type Error = ConvertError;

    fn try_from(endpoint: v1::Endpoint) -> Result<Self, ConvertError> {
        let cidr = "an address with its subnet's prefix length, as in 10.0.1.5/24";
        // A number that only a newer release knows counts as ready.
        let readiness = endpoint.readiness().into();
        Ok(Self {
            id: parse("id", &endpoint.id, ID)?,
            network: parse("network", &endpoint.network, ID)?,
            node: parse("node", &endpoint.node, ID)?,
            sandbox: parse("sandbox", &endpoint.sandbox, ID)?,
            name: parse("name", &endpoint.name, NAME)?,
            aliases: aliases("aliases", &endpoint.aliases)?,
            addresses: parse_all("addresses", &endpoint.addresses, cidr)?,
            mac: parse("mac", &endpoint.mac, MAC)?,
            created_ms: endpoint.created_ms,
            ports: each("ports", endpoint.ports)?,
            virtuals: each("virtuals", endpoint.virtuals)?,
            readiness,
            labels: network_labels(endpoint.labels.as_ref())?,
            is_ipv6_disabled: endpoint.is_ipv6_disabled,
            is_fallback: endpoint.is_fallback,
            route_target: inner_or_none("route_target", endpoint.route_target)?.map(Arc::new),
        })
    }
}
