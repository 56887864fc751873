//! The networks that a client names in a service spec.

use crate::error::ApiError;
use crate::networks::{Listed, find};
use hyper::StatusCode;
use swarm_spec::{ServiceSpec, is_built_in_network};

/// True for an engine's built-in network. Clients may look for it among the swarm's networks.
pub fn is_engine_built_in(network: &Listed) -> bool {
    !network.is_swarm_scoped() && is_built_in_network(network.name())
}

/// Resolves each network reference: cluster networks to their IDs, engine networks to their names.
pub fn resolve_networks(spec: &mut ServiceSpec, all: &[Listed]) -> Result<(), ApiError> {
    for network in spec.networks_mut() {
        network.target = resolve_reference(&network.target, all)?;
    }
    Ok(())
}

fn resolve_reference(reference: &str, all: &[Listed]) -> Result<String, ApiError> {
    match find(all, reference) {
        Ok(found) if found.is_swarm_scoped() => Ok(found.id().to_owned()),
        Ok(found) if is_engine_built_in(found) => Ok(found.name().to_owned()),
        Ok(found) => Err(ApiError::new(
            StatusCode::FORBIDDEN,
            format!(
                "The network {} cannot be used with services. Only networks scoped to the swarm can be used, such as \
                 those created with the overlay driver.",
                found.name()
            ),
        )),
        // This manager may have no engine.
        Err(_) if is_built_in_network(reference) => Ok(reference.to_owned()),
        Err(error) if error.status == StatusCode::NOT_FOUND => {
            Err(ApiError { status: StatusCode::INTERNAL_SERVER_ERROR, ..error })
        }
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn listed(id: &str, name: &str, scope: &str) -> Listed {
        Listed { shown: json!({ "Id": id, "Name": name, "Scope": scope }), engine_id: None }
    }

    #[test]
    fn networks_are_named_as_the_cluster_knows_them() {
        let all = [
            listed("897i", "front", "swarm"),
            listed("aaaa", "host", "local"),
            listed("bbbb", "mine", "local"),
        ];
        for (given, expected) in [
            ("front", Ok("897i")),
            ("897i", Ok("897i")),
            ("aaaa", Ok("host")),
            ("none", Ok("none")),
            ("mine", Err(403)),
            ("back", Err(500)),
        ] {
            let mut spec =
                ServiceSpec::parse(&json!({ "Networks": [{ "Target": given }] }).to_string()).unwrap();
            let resolved = resolve_networks(&mut spec, &all).map_err(|e| e.status.as_u16());
            let target = resolved.map(|()| spec.legacy_networks[0].target.as_str());
            assert_eq!(target, expected, "{given}");
        }
    }
}
