//! Converts a network of this host for the API.

use swarm_model::{LocalNetwork, Scope};
use swarm_proto::v1;

pub(super) fn show(network: &LocalNetwork) -> v1::LocalNetwork {
    let details = v1::Network {
        id: network.id.to_string(),
        spec: Some((&network.spec).into()),
        vni: 0,
        subnets: network.subnets.iter().map(Into::into).collect(),
        predefined: network.is_predefined(),
        created_ms: network.created_ms,
    };
    v1::LocalNetwork {
        id: network.id.to_string(),
        name: network.name().to_string(),
        driver: network.spec.driver.as_str().into(),
        scope: Scope::Local.as_str().into(),
        network: Some(details),
    }
}
