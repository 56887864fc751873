//! Executes the steps of a network's fast path, and reads which of them are done.
//!
//! `worker/fast-path/bpf/forward.c` describes the program, `core/overlay/src/fast_path.rs` what its maps should hold.
//!
//! Frames that the program does not forward go to the bridge. So a step that fails costs speed only. It is logged, and the next audit plans
//! it again.

use super::open::NetlinkScope;
use crate::KernelError;
use crate::fast_path::{attach, attached_program, detach, devices_with_programs};
use crate::netlink::query::index_of;
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_fast_path::{Admitted, Destination, Program, Source};
use swarm_model::MacAddr;
use swarm_overlay::{
    Act, Admission, FastPath, FastPathStep, FastPort, FastPortRole, Op, PortName, Segment, VXLAN,
};

/// Executes steps of the fast path. Failures are logged.
pub fn change(netlink: &mut NetlinkScope, ops: &[Op]) {
    let mut remote = Vec::new();
    let mut errors = Vec::new();
    for op in ops {
        match &op.act {
            // There may be a hundred thousand of these, so they are written together.
            Act::FastPath(FastPathStep::PutRemote(mac)) => remote.push(*mac),
            Act::FastPath(step) => {
                // The collected MACs are written first, to keep the order of the steps.
                errors.extend(put_remote(netlink, &std::mem::take(&mut remote)).err());
                errors.extend(execute(netlink, step).err());
            }
            _ => {}
        }
    }
    errors.extend(put_remote(netlink, &remote).err());
    if let Some(error) = errors.first() {
        tracing::warn!(scope = %netlink.scope, %error, "some packets take the slow path through the bridge");
    }
}

/// Tells the network's program that these MACs are behind the VXLAN device.
fn put_remote(netlink: &mut NetlinkScope, macs: &[MacAddr]) -> Result<(), KernelError> {
    if macs.is_empty() {
        return Ok(());
    }
    let Some(program) = netlink.fast_path_programs.get(netlink.scope) else { return Ok(()) };
    let vxlan = Destination::Vxlan(netlink.here()?.vxlan_index()?);
    Ok(program.lock().put_destinations(macs.iter().map(|mac| (*mac, vxlan)))?)
}

fn execute(netlink: &mut NetlinkScope, step: &FastPathStep) -> Result<(), KernelError> {
    match step {
        FastPathStep::Load { room, is_filtered } => return load(netlink, *room, *is_filtered),
        FastPathStep::Unload => return unload(netlink),
        _ => {}
    }
    // If there is no program, an earlier step failed to load it.
    let Some(program) = netlink.fast_path_programs.get(netlink.scope) else { return Ok(()) };
    let mut program = program.lock();
    let route = &mut netlink.here()?.route;
    match step {
        // The first two are handled above, and `change` writes all `PutRemote` together.
        FastPathStep::Load { .. } | FastPathStep::Unload | FastPathStep::PutRemote(_) => {}
        FastPathStep::DeleteRemote(mac) => program.delete_destination(*mac)?,
        FastPathStep::Admit(admission) => program.admit(to_record(*admission))?,
        FastPathStep::Revoke(admission) => program.revoke(to_record(*admission))?,
        FastPathStep::PutPort(name, port) => {
            // A port that could not be created has been reported already.
            let Some(index) = index_of(route, name.as_str())? else { return Ok(()) };
            program.put_source(index, source_of(port))?;
            attach(route, index, &program)?;
            program.put_destinations([(port.mac, Destination::Port(index))])?;
        }
        FastPathStep::DeletePort(name, mac) => {
            program.delete_destination(*mac)?;
            if let Some(index) = index_of(route, name.as_str())? {
                detach(route, index)?;
                program.delete_source(index)?;
            }
        }
    }
    Ok(())
}

/// Replaces whatever program the network's devices have. The new one forwards nothing until its maps have entries.
fn load(netlink: &mut NetlinkScope, room: u32, is_filtered: bool) -> Result<(), KernelError> {
    unload(netlink)?;
    let mut program = Program::load(room, is_filtered)?;
    let here = netlink.here()?;
    let vxlan = here.vxlan_index()?;
    program.put_source(vxlan, Source::Vxlan)?;
    attach(&mut here.route, vxlan, &program)?;
    netlink.fast_path_programs.put(netlink.scope, program);
    Ok(())
}

fn unload(netlink: &mut NetlinkScope) -> Result<(), KernelError> {
    netlink.fast_path_programs.forget(netlink.scope);
    let route = &mut netlink.here()?.route;
    devices_with_programs(route)?.into_iter().try_for_each(|index| detach(route, index))
}

fn source_of(port: &FastPort) -> Source {
    let role = match port.role {
        FastPortRole::Plain => swarm_fast_path::Role::Plain,
        FastPortRole::Router => swarm_fast_path::Role::Router,
        FastPortRole::Protected => swarm_fast_path::Role::Protected,
    };
    Source::of_port(port.mac, role, port.addresses.iter().copied())
}

fn to_record(admission: Admission) -> Admitted {
    match admission {
        Admission::Router(mac) => Admitted { mac, target: None },
        Admission::Target(mac, port) => Admitted { mac, target: Some(port) },
    }
}

fn from_record(Admitted { mac, target }: Admitted) -> Admission {
    target.map_or(Admission::Router(mac), |port| Admission::Target(mac, port))
}

/// Reads the fast path's state. `links` are the devices of the network's namespace.
pub fn observe(
    netlink: &mut NetlinkScope,
    links: &[Link],
    want: &Segment,
) -> Result<Option<FastPath>, KernelError> {
    let (scope, programs) = (netlink.scope, netlink.fast_path_programs.clone());
    let route = &mut netlink.here()?.route;
    let devices = devices_with_programs(route)?;
    if devices.is_empty() {
        return Ok(None);
    }
    let vxlan = match links.iter().find(|link| link.name == VXLAN) {
        Some(link) if want.fast_path.is_some() => link.index,
        _ => return Ok(Some(outdated_programs())),
    };
    let attached = attached_program(route, vxlan)?;
    let Some(program) = programs.get_or_adopt(scope, attached) else { return Ok(Some(outdated_programs())) };
    let program = program.lock();
    if attached != Some(program.id()) {
        return Ok(Some(outdated_programs()));
    }
    let destinations = program.destinations()?;
    let links_with_program = links.iter().filter(|link| devices.contains(&link.index));
    let ports = observe_ports(route, &program, links_with_program, &destinations, want)?;
    // The remaining destinations should all point to the VXLAN device. One that does not is left over from a port that another program
    // has deleted, and makes the program outdated.
    let port_macs: BTreeSet<MacAddr> = ports.values().map(|port| port.mac).collect();
    let others = || destinations.iter().filter(|(mac, _)| !port_macs.contains(*mac));
    Ok(Some(FastPath {
        current: others().all(|(_, to)| *to == Destination::Vxlan(vxlan)),
        room: program.room(),
        ports,
        remote: others().map(|(mac, _)| (*mac, ())).collect(),
        admitted: program.admitted()?.map(|all| all.into_iter().map(from_record).collect()),
    }))
}

/// The state of a network whose devices have programs that must be replaced or removed.
fn outdated_programs() -> FastPath {
    FastPath { current: false, ..FastPath::default() }
}

/// The ports among `links` that have this program attached, and are among its destinations.
fn observe_ports<'l>(
    route: &mut NetlinkSocket,
    program: &Program,
    links: impl Iterator<Item = &'l Link>,
    destinations: &BTreeMap<MacAddr, Destination>,
    want: &Segment,
) -> Result<BTreeMap<PortName, Arc<FastPort>>, KernelError> {
    let macs_by_index: BTreeMap<u32, MacAddr> =
        destinations.iter().filter_map(|(mac, to)| Some((port_index(to)?, *mac))).collect();
    let mut ports = BTreeMap::new();
    for link in links {
        let Some(name) = PortName::from_kernel(&link.name) else { continue };
        let Some(&mac) = macs_by_index.get(&link.index) else { continue };
        if attached_program(route, link.index)? != Some(program.id()) {
            continue;
        }
        let wanted = want.fast_path.as_ref().and_then(|fast_path| fast_path.ports.get(&name));
        let port = match wanted {
            Some(port) if port.mac == mac && program.has_source(link.index, source_of(port)) => port.clone(),
            // Addresses are only compared, not read back. So a port that differs is reported without any.
            _ => Arc::new(FastPort { mac, addresses: BTreeSet::new(), role: FastPortRole::Plain }),
        };
        ports.insert(name, port);
    }
    Ok(ports)
}

fn port_index(to: &Destination) -> Option<u32> {
    match to {
        Destination::Port(index) => Some(*index),
        Destination::Vxlan(_) => None,
    }
}
