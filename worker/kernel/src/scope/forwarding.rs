//! Lets the host forward packets between the gateway bridge and its other interfaces.
//!
//! `swarm_overlay::ForwardingSettings` decides what to change, and gives the reasons.

use super::open::NetlinkScope;
use crate::netfilter::tables;
use crate::netlink::query::links;
use crate::netlink::read::{self, Link};
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::{AF_INET, EVERY_INTERFACE, GET_SETTINGS};
use crate::netlink::wire::Messages;
use crate::{KernelError, sysctl};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_overlay::mesh::Table;
use swarm_overlay::{
    FORWARDING_TABLE, FormerValues, Forwarding, ForwardingSettings, GATEWAY_BRIDGE, InterfaceSetting, Segment,
};

/// Reads the settings of these interfaces.
fn settings(route: &mut NetlinkSocket, links: &[Link]) -> Result<ForwardingSettings, KernelError> {
    let request = |messages: &mut Messages| {
        messages.begin(GET_SETTINGS, 0, &[AF_INET]);
    };
    let answers = route.dump(request, "read which interfaces forward packets")?;
    let values: BTreeMap<u32, u32> = answers.iter().filter_map(|a| read::forwarding(&a.body)).collect();
    let setting = |link: &Link| {
        let value = *values.get(&link.index)?;
        Some((link.index, InterfaceSetting { value, is_bridge: link.kind == "bridge" }))
    };
    Ok(ForwardingSettings {
        is_router: values.get(&EVERY_INTERFACE).is_some_and(|value| *value != 0),
        gateway: links.iter().find(|link| link.name == GATEWAY_BRIDGE).map(|link| link.index),
        interfaces: links.iter().filter_map(setting).collect(),
    })
}

fn table(settings: &ForwardingSettings, wanted: Option<&BTreeSet<u32>>) -> Option<Table> {
    wanted.and_then(|wanted| settings.table(wanted))
}

/// Reads the state of forwarding. The result equals the desired state if nothing has to change. It is `None`
/// if no forwarding is desired and none is left over.
pub fn observe(
    route: &mut NetlinkSocket,
    links: &[Link],
    want: &Segment,
    former: &FormerValues,
) -> Result<Option<Forwarding>, KernelError> {
    let settings = settings(route, links)?;
    let wanted = want.forwarding.as_ref().map(|wanted| wanted.interfaces.clone());
    let has_bridge_if_needed = wanted.is_none() || settings.gateway.is_some();
    let is_right = has_bridge_if_needed
        && settings.changes(wanted.as_deref(), former).is_empty()
        && tables::is_loaded(FORWARDING_TABLE, table(&settings, wanted.as_deref()).as_ref())?;
    let wrong = || Forwarding { interfaces: Arc::default(), works: false };
    Ok(if is_right { want.forwarding.clone() } else { Some(wrong()) })
}

/// Lets packets pass between the gateway bridge and the interfaces `wanted`. `None` stops this forwarding.
pub fn change(netlink: &mut NetlinkScope, wanted: Option<&BTreeSet<u32>>) -> Result<(), KernelError> {
    let here = netlink.here()?;
    let links = links(&mut here.route)?;
    let before = settings(&mut here.route, &links)?;
    let changes = before.changes(wanted, &here.former_forwarding);
    let after = before.clone().with(&changes);
    let write_values = |is_due: fn(u32) -> bool| -> Result<(), KernelError> {
        // The gateway bridge comes last, because its setting shows that packets can pass.
        let (gateway, others): (Vec<&Link>, _) = links.iter().partition(|link| link.name == GATEWAY_BRIDGE);
        for link in others.into_iter().chain(gateway) {
            if let Some(value) = changes.get(&link.index).copied().filter(|value| is_due(*value)) {
                sysctl::set_forwarding(&link.name, value)?;
            }
        }
        Ok(())
    };
    // The table must cover an interface as long as it forwards. So forwarding is turned off before the table changes, and on after.
    write_values(|value| value == 0)?;
    tables::ensure(FORWARDING_TABLE, table(&after, wanted).as_ref())?;
    write_values(|value| value != 0)?;
    here.former_forwarding = wanted.map(|wanted| after.values_of(wanted)).unwrap_or_default();
    Ok(())
}
