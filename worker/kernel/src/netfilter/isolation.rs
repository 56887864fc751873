//! Loads the tables that isolate the containers on the engine's gateway bridge, in the calling thread's namespace.

use super::filter::{self, ElementChange, IFNAME, LoadedRules};
use super::nft;
use crate::KernelError;
use crate::netlink::query::links;
use crate::netlink::socket::{Answer, NetlinkSocket};
use crate::netlink::uapi::{NFT_DEL_SETELEM, NFT_FAMILY_BRIDGE, NFT_FAMILY_INET, NFT_NEW_SETELEM};
use crate::netlink::wire::{self, Messages};
use std::collections::BTreeSet;
use swarm_model::EngineGateway;
use swarm_overlay::isolation::{
    CONTAINER_PORT_PREFIX, ISOLATION_TABLE, Isolation, PORT_SET, SubnetScope, removal,
};

/// Makes the tables match the bridge and its current ports; `None` removes them.
pub fn ensure_isolation(gateway: Option<&EngineGateway>) -> Result<(), KernelError> {
    let mut socket = NetlinkSocket::filter()?;
    let loaded = loaded_rules(&mut socket)?;
    let Some(gateway) = gateway else {
        return if loaded.is_empty() { Ok(()) } else { nft::load(&removal()) };
    };
    let preferred = isolation(gateway, SubnetScope::OwnBridge)?;
    let fallback = isolation(gateway, SubnetScope::AllBridges)?;
    let ports = container_ports(&gateway.bridge)?;
    if is_loaded(&loaded, &preferred) || is_loaded(&loaded, &fallback) {
        return update_ports(&mut socket, &ports);
    }
    nft::load(&preferred.text(&ports)).or_else(|_| nft::load(&fallback.text(&ports)))
}

fn isolation(gateway: &EngineGateway, scope: SubnetScope) -> Result<Isolation, KernelError> {
    Isolation::of(gateway, scope).ok_or_else(|| KernelError::Rules {
        reason: format!("nft cannot match the interface name {:?}", gateway.bridge),
    })
}

fn is_loaded(rules: &[Answer], isolation: &Isolation) -> bool {
    matches!(filter::compare_rules(rules, ISOLATION_TABLE, isolation.expected()), LoadedRules::Expected)
}

fn loaded_rules(socket: &mut NetlinkSocket) -> Result<Vec<Answer>, KernelError> {
    let mut rules = Vec::new();
    for family in [NFT_FAMILY_BRIDGE, NFT_FAMILY_INET] {
        let request = |m: &mut Messages| filter::get_rules(m, family, ISOLATION_TABLE);
        rules.extend(socket.dump_or_nothing(request, "read the isolation rules")?);
    }
    Ok(rules)
}

fn container_ports(bridge: &str) -> Result<BTreeSet<String>, KernelError> {
    let all = links(&mut NetlinkSocket::route()?)?;
    let Some(bridge) = all.iter().find(|link| link.name == bridge) else { return Ok(BTreeSet::new()) };
    let ports = all.iter().filter(|link| link.master == Some(bridge.index)).map(|link| &link.name);
    Ok(ports.filter(|name| name.starts_with(CONTAINER_PORT_PREFIX)).cloned().collect())
}

fn update_ports(socket: &mut NetlinkSocket, ports: &BTreeSet<String>) -> Result<(), KernelError> {
    let request = |m: &mut Messages| filter::get_elements(m, NFT_FAMILY_BRIDGE, ISOLATION_TABLE, PORT_SET);
    let answers = socket.dump_or_nothing(request, "read the isolated ports")?;
    let keys = answers.iter().flat_map(|answer| filter::element_keys(&answer.body));
    let loaded: BTreeSet<String> = keys.map(|key| wire::text(key).to_owned()).collect();
    if loaded == *ports {
        return Ok(());
    }
    let added = ports.difference(&loaded).map(|port| change(NFT_NEW_SETELEM, port));
    let removed = loaded.difference(ports).map(|port| change(NFT_DEL_SETELEM, port));
    let (batch, ack_index) = filter::transaction(&Vec::from_iter(added.chain(removed)));
    let first_failure = socket.transact(batch, ack_index)?.into_iter().next();
    first_failure.map_or(Ok(()), |failure| Err(failure.into_error("update the isolated ports")))
}

fn change(kind: u16, port: &str) -> ElementChange<'static> {
    let mut key = port.as_bytes().to_vec();
    key.resize(IFNAME, 0);
    ElementChange { kind, family: NFT_FAMILY_BRIDGE, table: ISOLATION_TABLE, set: PORT_SET, key, value: None }
}
