//! Derives which frames of a network can bypass its bridge, and the steps that configure this in the kernel.
//!
//! A program in the kernel forwards these frames directly between ports and the VXLAN device
//! (`worker/fast-path/bpf/forward.c`). It leaves all others to the bridge. So the network also works without the
//! program, and while this state is incomplete.

use crate::differences::differences;
use crate::op::FastPathStep;
use crate::policy::PolicyElement;
use crate::segment::{FastPath, FastPort, FastPortRole};
use crate::{Act, Filter, FilterElement, Port, PortMemo, PortName, Segment, SharedMap, Vxlan};
use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::MacAddr;

impl FastPort {
    fn of((port, role): &(Arc<Port>, FastPortRole)) -> Self {
        Self { mac: port.link.mac, addresses: port.allowed.clone(), role: *role }
    }
}

fn role_of(segment: &Segment, name: PortName, port: &Port) -> FastPortRole {
    if segment.admitted.contains(&FilterElement::Policy(PolicyElement::Protected(name))) {
        FastPortRole::Protected
    } else if segment.admitted.contains(&FilterElement::OwnRouter(name, port.link.mac)) {
        FastPortRole::Router
    } else {
        FastPortRole::Plain
    }
}

impl FastPath {
    /// The program's state for a network with these ports. `remote`: the MACs of its forwarding entries.
    ///
    /// An exposed port is left out, because its device on the bridge is not a veth, and the kernel cannot hand frames
    /// directly to its other end.
    pub(crate) fn of(segment: &Segment, remote: SharedMap<MacAddr, ()>, memo: &mut PortMemo) -> Self {
        let ports = segment.ports.iter().filter(|(name, _)| !name.is_exposed());
        let is_ingress = segment.rules.is_some_and(|rules| rules.filter == Some(Filter::Ingress));
        let admission = |element: FilterElement| {
            if let FilterElement::Ingress(admission) = element { Some(admission) } else { None }
        };
        Self {
            current: true,
            room: room_for(segment.ports.len() + remote.len()),
            ports: ports
                .map(|(name, port)| {
                    (*name, memo.fast.get(*name, (port.clone(), role_of(segment, *name, port)), FastPort::of))
                })
                .collect(),
            remote,
            admitted: is_ingress.then(|| segment.admitted.iter().filter_map(admission).collect()),
        }
    }

    fn apply(&mut self, step: &FastPathStep) {
        match step {
            FastPathStep::Load { .. } | FastPathStep::Unload => {}
            FastPathStep::PutPort(name, port) => drop(self.ports.insert(*name, port.clone())),
            FastPathStep::DeletePort(name, _) => drop(self.ports.remove(name)),
            FastPathStep::PutRemote(mac) => self.remote.insert(*mac, ()),
            FastPathStep::DeleteRemote(mac) => self.remote.remove(mac),
            FastPathStep::Admit(admission) => {
                if let Some(all) = &mut self.admitted {
                    all.insert(*admission);
                }
            }
            FastPathStep::Revoke(admission) => {
                if let Some(all) = &mut self.admitted {
                    all.remove(admission);
                }
            }
        }
    }
}

/// The steps from one state to another, grouped by when they must run.
#[derive(Default)]
pub(crate) struct FastPathSteps {
    /// These run before anything else is removed.
    pub(crate) removals: Vec<Act>,
    /// These run once the VXLAN device and its forwarding entries exist.
    pub(crate) entries: Vec<Act>,
    /// These run once the ports exist.
    pub(crate) ports: Vec<Act>,
}

impl FastPathSteps {
    /// `added`: the ports that are created. Each needs its entries again, even if it replaces an equal port.
    pub(crate) fn between(have: &Segment, want: &Segment, added: &BTreeSet<PortName>) -> Self {
        let mut steps = Self::default();
        let Some(wanted) = &want.fast_path else {
            if have.fast_path.is_some() {
                steps.removals.push(FastPathStep::Unload.into());
            }
            return steps;
        };
        let nothing = FastPath::default();
        let (room, is_filtered) = (wanted.room, wanted.admitted.is_some());
        let is_reusable = |held: &FastPath| {
            held.current
                && held.room == room
                && held.admitted.is_some() == is_filtered
                && keeps_device(have, want)
        };
        // A program that is loaded anew has empty maps, so all wanted entries are added below.
        let held = match &have.fast_path {
            Some(held) if is_reusable(held) => held,
            _ => {
                steps.entries.push(FastPathStep::Load { room, is_filtered }.into());
                &nothing
            }
        };
        let mut changed = differences(&held.ports, &wanted.ports);
        changed.extend(added);
        for name in changed {
            let (held_port, wanted_port) = (held.ports.get(name), wanted.ports.get(name));
            steps.removals.extend(held_port.map(|port| FastPathStep::DeletePort(*name, port.mac).into()));
            steps.ports.extend(wanted_port.map(|port| FastPathStep::PutPort(*name, port.clone()).into()));
        }
        let (gone, missing) = held.remote.difference(&wanted.remote);
        steps.removals.extend(gone.into_iter().map(|(mac, ())| FastPathStep::DeleteRemote(*mac).into()));
        steps.entries.extend(missing.into_iter().map(|(mac, ())| FastPathStep::PutRemote(*mac).into()));
        let none = BTreeSet::new();
        let held_admissions = held.admitted.as_ref().unwrap_or(&none);
        let wanted_admissions = wanted.admitted.as_ref().unwrap_or(&none);
        for admission in held_admissions.difference(wanted_admissions) {
            steps.removals.push(FastPathStep::Revoke(*admission).into());
        }
        for admission in wanted_admissions.difference(held_admissions) {
            steps.entries.push(FastPathStep::Admit(*admission).into());
        }
        steps
    }
}

/// The size of the table for this many MACs: 1024, or 16 times that, and so on. A new size means a new
/// program, so there are few sizes.
fn room_for(macs: usize) -> u32 {
    let mut sizes = core::iter::successors(Some(1024u32), |size| size.checked_mul(16));
    sizes.find(|size| *size as usize >= macs).unwrap_or(u32::MAX)
}

/// True if the VXLAN device exists and need not be created anew.
pub(crate) fn keeps_device(have: &Segment, want: &Segment) -> bool {
    let same = |(have, want): (&Vxlan, &Vxlan)| have.same_device(want);
    have.vxlan.as_ref().zip(want.vxlan.as_ref()).is_some_and(same)
}

impl From<FastPathStep> for Act {
    fn from(step: FastPathStep) -> Self {
        Self::FastPath(step)
    }
}

impl Segment {
    /// Applies a step as the kernel does, for simulated kernels.
    pub fn apply_to_fast_path(&mut self, step: &FastPathStep) {
        match (step, &mut self.fast_path) {
            (FastPathStep::Load { room, is_filtered }, held) => {
                let admitted = is_filtered.then(BTreeSet::new);
                *held = Some(FastPath { current: true, room: *room, admitted, ..FastPath::default() });
            }
            (FastPathStep::Unload, held) => *held = None,
            (step, Some(held)) => held.apply(step),
            (_, None) => {}
        }
    }
}
