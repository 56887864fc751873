//! Networks that are no longer desired, but may still have a device. The guard covers them until the device is gone, and no longer, because
//! another program may then use their VNI.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use swarm_model::EncryptionPhase;
use swarm_overlay::esp::{Guard, GuardElement};
use swarm_overlay::{Desired, Scope, Segment, Vxlan};

#[derive(Default)]
pub struct LeavingNetworks {
    networks: BTreeMap<Scope, Leaving>,
    /// That of the last desired guard, so that a node that leaves sends no clear text from its last devices.
    phase: EncryptionPhase,
}

struct Leaving {
    vxlan: Vxlan,
    /// Only the network's element is kept, without its members: no node may send into a network that is being
    /// removed.
    element: GuardElement,
}

impl LeavingNetworks {
    /// Adds the networks of the devices that are no longer desired, and removes networks that are desired
    /// again. `elements` come from the guard that covers the devices.
    pub fn update(
        &mut self,
        desired: &Desired,
        devices: impl IntoIterator<Item = (Scope, Vxlan)>,
        elements: &BTreeSet<GuardElement>,
    ) {
        if let Some(guard) = desired.segment(Scope::Gateway).and_then(|gateway| gateway.guard.as_ref()) {
            self.phase = guard.phase;
        }
        let is_desired = |scope: Scope, vxlan: &Vxlan| has_vni(desired.segment(scope), vxlan);
        self.networks.retain(|scope, leaving| !is_desired(*scope, &leaving.vxlan));
        for (scope, vxlan) in devices {
            if is_desired(scope, &vxlan) {
                continue;
            }
            let encrypted = GuardElement::Encrypted(vxlan.vni);
            let element =
                if elements.contains(&encrypted) { encrypted } else { GuardElement::Plain(vxlan.vni) };
            self.networks.insert(scope, Leaving { vxlan, element });
        }
    }

    /// Call it when the kernel matches `segment`. Returns true if the guard has covered a network that no longer has a device.
    pub fn remove_if_gone(&mut self, scope: Scope, segment: &Arc<Segment>) -> bool {
        let is_gone =
            self.networks.get(&scope).is_some_and(|leaving| !has_vni(Some(segment), &leaving.vxlan));
        if is_gone {
            self.networks.remove(&scope);
        }
        is_gone
    }

    /// Adds the networks to the guard of the gateway's desired segment.
    pub fn cover(&self, gateway: &Arc<Segment>) -> Arc<Segment> {
        let Some(Leaving { vxlan, .. }) = self.networks.values().next() else { return gateway.clone() };
        let new =
            || Guard { vtep: vxlan.local, port: vxlan.port, phase: self.phase, elements: BTreeSet::new() };
        let mut guard = gateway.guard.as_deref().cloned().unwrap_or_else(new);
        guard.elements.extend(self.networks.values().map(|leaving| leaving.element));
        Arc::new(Segment { namespace: true, guard: Some(Arc::new(guard)), ..Segment::clone(gateway) })
    }
}

fn has_vni(segment: Option<&Arc<Segment>>, vxlan: &Vxlan) -> bool {
    segment.and_then(|segment| segment.vxlan.as_ref()).is_some_and(|held| held.vni == vxlan.vni)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;
    use swarm_model::{NetworkId, Vni};
    use swarm_overlay::OverlayNs;

    fn scope(number: u8) -> Scope {
        Scope::Overlay(OverlayNs::of(NetworkId::from_random([number; 16])))
    }

    fn vxlan(vni: u32) -> Vxlan {
        let (vni, local) = (Vni::new(vni).unwrap(), IpAddr::from([192, 0, 2, 1]));
        Vxlan { vni, port: 4789, local, nolearning: true, mtu: 1450, up: true, on_bridge: true }
    }

    fn segment(vni: u32) -> Arc<Segment> {
        Arc::new(Segment { namespace: true, vxlan: Some(vxlan(vni)), ..Segment::default() })
    }

    fn covered(leaving: &LeavingNetworks, gateway: &Arc<Segment>) -> Vec<GuardElement> {
        let guard = leaving.cover(gateway).guard.clone();
        guard.into_iter().flat_map(|guard| guard.elements.clone()).collect()
    }

    #[test]
    fn removed_network_is_covered_until_its_device_is_gone() {
        let (plain, encrypted) = (vxlan(4097).vni, vxlan(4098).vni);
        let member = GuardElement::Member(plain, IpAddr::from([192, 0, 2, 2]));
        let elements = [GuardElement::Plain(plain), GuardElement::Encrypted(encrypted), member].into();
        let devices = || [(scope(1), vxlan(4097)), (scope(2), vxlan(4098))];
        let (mut leaving, nothing) = (LeavingNetworks::default(), Arc::<Segment>::default());
        leaving.update(&Desired::nothing(), devices(), &elements);
        let both = [GuardElement::Plain(plain), GuardElement::Encrypted(encrypted)];
        assert_eq!(covered(&leaving, &nothing), both, "nobody may send into a removed network");
        assert!(!leaving.remove_if_gone(scope(1), &segment(4097)), "an earlier target has been reached");
        assert!(leaving.remove_if_gone(scope(1), &nothing) && !leaving.remove_if_gone(scope(1), &nothing));
        assert_eq!(covered(&leaving, &nothing), both[1..]);
        assert!(leaving.remove_if_gone(scope(2), &nothing));
        assert!(Arc::ptr_eq(&leaving.cover(&nothing), &nothing), "no guard is left");
    }

    #[test]
    fn network_that_is_wanted_again_is_not_leaving() {
        let (mut leaving, mut desired) = (LeavingNetworks::default(), Desired::nothing());
        let devices = || [(scope(1), vxlan(4097))];
        leaving.update(&desired, devices(), &BTreeSet::new());
        desired.segments.insert(scope(1), segment(4097));
        leaving.update(&desired, devices(), &BTreeSet::new());
        assert!(covered(&leaving, &Arc::default()).is_empty());
    }
}
