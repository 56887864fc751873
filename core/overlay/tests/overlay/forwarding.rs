//! Tests what a host forwards while its sandboxes need external access. A model stands in for the kernel's settings.

use proptest::prelude::*;
use std::collections::BTreeSet;
use swarm_overlay::{FOR_SANDBOXES, FormerValues, ForwardingSettings, InterfaceSetting};

const GATEWAY: u32 = 9;
const INTERFACES: [u32; 3] = [2, 3, 4];

#[derive(Debug, Clone, Copy)]
enum Step {
    /// `sysctl net.ipv4.ip_forward=…`
    SetHost(bool),
    /// `sysctl net.ipv4.conf.IFACE.forwarding=…`
    SetInterface(u32, bool),
    /// Whether a sandbox needs external access.
    Need(bool),
    RestartDaemon,
}

struct Host {
    settings: ForwardingSettings,
    former: FormerValues,
    wanted: Option<BTreeSet<u32>>,
}

impl Host {
    fn new() -> Self {
        let off = InterfaceSetting { value: 0, is_bridge: false };
        let interfaces = INTERFACES.into_iter().chain([GATEWAY]).map(|index| (index, off)).collect();
        let settings = ForwardingSettings { is_router: false, gateway: Some(GATEWAY), interfaces };
        Self { settings, former: FormerValues::new(), wanted: None }
    }

    /// Applies a step to the kernel's settings or to the daemon's memory.
    fn take(&mut self, step: Step) {
        match step {
            // The kernel ignores a value that is set already.
            Step::SetHost(on) if on == self.settings.is_router => {}
            Step::SetHost(on) => {
                self.settings.is_router = on;
                self.settings.interfaces.values_mut().for_each(|setting| setting.value = on.into());
            }
            Step::SetInterface(index, on) => self.set(index, on.into()),
            Step::Need(needed) => self.wanted = needed.then(|| INTERFACES.into()),
            Step::RestartDaemon => self.former.clear(),
        }
    }

    fn set(&mut self, index: u32, value: u32) {
        self.settings.interfaces.entry(index).and_modify(|setting| setting.value = value);
    }

    /// Reconciles the settings, as the daemon does after each change.
    fn reconcile(&mut self) {
        let changes = self.settings.changes(self.wanted.as_ref(), &self.former);
        self.settings = self.settings.clone().with(&changes);
        self.former = self.wanted.as_ref().map(|all| self.settings.values_of(all)).unwrap_or_default();
        let left = self.settings.changes(self.wanted.as_ref(), &self.former);
        assert!(left.is_empty(), "a second pass changes {left:?}");
    }

    fn after(steps: &[Step]) -> Self {
        let mut host = Self::new();
        steps.iter().for_each(|step| {
            host.take(*step);
            host.reconcile();
        });
        host
    }

    fn value(&self, index: u32) -> u32 {
        self.settings.interfaces[&index].value
    }

    /// Interfaces from which packets are forwarded to any other one.
    fn routed(&self) -> Vec<u32> {
        INTERFACES.into_iter().filter(|index| ![0, FOR_SANDBOXES].contains(&self.value(*index))).collect()
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        any::<bool>().prop_map(Step::SetHost),
        (2u32..5).prop_map(|index| Step::SetInterface(index, true)),
        any::<bool>().prop_map(Step::Need),
        Just(Step::RestartDaemon),
    ]
}

proptest! {
    /// The same host without swarmd shows what its administrator and other programs want.
    #[test]
    fn host_routes_as_it_would_without_sandboxes(steps in proptest::collection::vec(step(), 1..12)) {
        let (mut host, mut plain) = (Host::new(), Host::new());
        for step in steps {
            host.take(step);
            host.reconcile();
            plain.take(step);
            prop_assert_eq!(host.routed(), plain.routed(), "{:?}", step);
            let forwards = |index: &u32| host.value(*index) != 0;
            prop_assert!(host.wanted.is_none() || INTERFACES.iter().chain([&GATEWAY]).all(forwards));
            prop_assert!(host.wanted.is_some() || host.settings == plain.settings, "{:?}", host.settings);
        }
    }
}

#[test]
fn interface_switched_off_stays_off_until_switched_on() {
    let off = [Step::Need(true), Step::SetInterface(2, false)];
    assert_eq!(Host::after(&off).value(2), 0);
    // The command that swarmd advises sets the value 1. The daemon takes that as forwarding for the sandboxes only.
    let on = [off[0], off[1], Step::SetInterface(2, true)];
    assert_eq!(Host::after(&on).value(2), FOR_SANDBOXES);
    let of_router = [Step::SetHost(true), off[0], off[1]];
    assert_eq!(Host::after(&of_router).value(2), 0);
    let reset = [of_router[0], off[0], off[1], Step::SetHost(false)];
    assert_eq!(Host::after(&reset).value(2), FOR_SANDBOXES);
}

#[test]
fn only_interfaces_opened_for_sandboxes_are_restricted() {
    let text = |host: &Host| host.settings.table(&INTERFACES.into()).map(|table| table.text());
    assert_eq!(text(&Host::after(&[Step::SetHost(true), Step::Need(true)])), None);
    let mut host = Host::after(&[Step::SetInterface(3, true), Step::Need(true)]);
    host.settings.interfaces.entry(4).and_modify(|setting| setting.is_bridge = true);
    let rules = text(&host).unwrap();
    for rule in [
        "iif 4 oif 4 accept",
        "iif { 2, 4 } oif { 2, 3, 4 } drop",
        "iif { 2, 4 } oifname != \"swarm_gwbridge\" drop",
    ] {
        assert!(rules.contains(rule), "{rule} in {rules}");
    }
}
