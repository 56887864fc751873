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

fn table(settings: &ForwardingSettings, interfaces: Option<&BTreeSet<u32>>) -> Option<Table> {
    interfaces.and_then(|interfaces| settings.table(interfaces))
}

/// Checks whether the host forwards as `want` says. If it does, returns the desired state, which is `None` if no forwarding is desired.
/// Otherwise reports forwarding that does not work, so that the pass sets it up again or stops it.
pub fn observe(
    route: &mut NetlinkSocket,
    links: &[Link],
    want: &Segment,
    former: &FormerValues,
) -> Result<Option<Forwarding>, KernelError> {
    let settings = settings(route, links)?;
    let interfaces = want.forwarding.as_ref().map(|forwarding| &*forwarding.interfaces);
    if is_set_up(&settings, interfaces, former)? {
        return Ok(want.forwarding.clone());
    }
    Ok(Some(Forwarding { interfaces: Arc::default(), works: false }))
}

/// Whether the sysctls and the table forward for exactly these interfaces. With `None`, whether nothing of ours is left.
fn is_set_up(
    settings: &ForwardingSettings,
    interfaces: Option<&BTreeSet<u32>>,
    former: &FormerValues,
) -> Result<bool, KernelError> {
    let lacks_bridge = interfaces.is_some() && settings.gateway.is_none();
    if lacks_bridge || !settings.changes(interfaces, former).is_empty() {
        return Ok(false);
    }
    tables::is_loaded(FORWARDING_TABLE, table(settings, interfaces).as_ref())
}

/// Lets packets pass between the gateway bridge and these interfaces. `None` stops this forwarding.
pub fn change(netlink: &mut NetlinkScope, interfaces: Option<&BTreeSet<u32>>) -> Result<(), KernelError> {
    let here = netlink.here()?;
    let links = links(&mut here.route)?;
    let before = settings(&mut here.route, &links)?;
    let changes = before.changes(interfaces, &here.former_forwarding);
    let after = before.clone().with(&changes);
    let (turned_off, turned_on): (BTreeMap<u32, u32>, BTreeMap<u32, u32>) =
        changes.into_iter().partition(|(_, value)| *value == 0);
    // The table must cover an interface as long as it forwards. So forwarding is turned off before the table changes, and on after.
    write_values(&links, &turned_off)?;
    tables::ensure(FORWARDING_TABLE, table(&after, interfaces).as_ref())?;
    write_values(&links, &turned_on)?;
    here.former_forwarding = interfaces.map(|interfaces| after.values_of(interfaces)).unwrap_or_default();
    Ok(())
}

/// Writes the `forwarding` sysctls. `values` is keyed by interface index.
fn write_values(links: &[Link], values: &BTreeMap<u32, u32>) -> Result<(), KernelError> {
    // The gateway bridge comes last, because its setting shows that packets can pass.
    let (gateway, others): (Vec<&Link>, _) = links.iter().partition(|link| link.name == GATEWAY_BRIDGE);
    for link in others.into_iter().chain(gateway) {
        if let Some(value) = values.get(&link.index) {
            sysctl::set_forwarding(&link.name, *value)?;
        }
    }
    Ok(())
}
