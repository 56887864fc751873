//! Tests encryption between two hosts with the real kernel. Needs ESP and AES-GCM.
//!
//! On a kernel that lacks these, nothing is tested here. `tests/vm/run.sh` runs the same program in a virtual machine whose kernel has
//! them.

use crate::net::{World, eventually, must, run};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::esp::{Esp, EspTarget};
use swarm_model::*;
use swarm_netns::NetNs;
use swarm_overlay::esp::{PeerState, Wanted, WantedPeer};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

struct Side {
    esp: Esp,
    targets: watch::Sender<Option<Arc<EspTarget>>>,
    stop: CancellationToken,
}

struct Pair {
    world: World,
    /// The sandbox on the first host.
    a: NetNs,
    sides: Vec<Side>,
    newest: GenerationNumber,
}

fn has_esp() -> bool {
    let lacks = swarm_kernel::esp::lacks([192, 0, 2, 1].into());
    if let Some(lacks) = &lacks {
        println!("not tested: {lacks}");
    }
    lacks.is_none()
}

fn pair() -> Pair {
    let mut world = World::new(2, 1500);
    let network = world.network(1, &["10.0.1.0/24"], |spec| spec.encrypted = true);
    let plain = world.network(2, &["10.0.2.0/24"], |_| {});
    let (a, b) = (world.sandbox(0, 1), world.sandbox(1, 2));
    world.attach(0, network, a, &["10.0.1.2/24"]);
    world.attach(1, network, b, &["10.0.1.3/24"]);
    world.attach(0, plain, a, &["10.0.2.2/24"]);
    world.attach(1, plain, b, &["10.0.2.3/24"]);
    world.apply_all();
    let a = world.in_sandbox(0, a);
    world.count_packets();
    let sides = (0..2).map(|host| start(&world, host)).collect();
    Pair { world, a, sides, newest: 3 }
}

/// Starts the encryption task as a new daemon does, without any state.
fn start(world: &World, host: usize) -> Side {
    let (targets, seen) = watch::channel(None);
    let stop = CancellationToken::new();
    let ends = stop.clone();
    let esp = world.hosts[host].block_on(|_| async move { Esp::start(seen, ends) });
    Side { esp, targets, stop }
}

impl Pair {
    /// Passes a host its secrets and its peer's incarnation, as a manager does.
    fn send_secrets(&self, host: usize) {
        let other = 1 - host;
        let generations = self.newest - 2..=self.newest;
        let secret = |g: GenerationNumber| (g, PairSecret([u8::try_from(g).unwrap_or_default(); 32]));
        let peer = WantedPeer {
            vtep: self.world.hosts[other].addr,
            incarnation: *self.sides[other].esp.incarnation.borrow(),
            ring: Some(PairRing { current: self.newest, secrets: generations.map(secret).collect() }),
        };
        self.set_peers(host, BTreeMap::from([(self.world.hosts[other].node, peer)]));
    }

    fn set_peers(&self, host: usize, peers: BTreeMap<NodeId, WantedPeer>) {
        let (node, vtep) = (self.world.hosts[host].node, self.world.hosts[host].addr);
        let target =
            EspTarget { wanted: Wanted { node, vtep, has_encrypted_network: true, peers }, port: 4789 };
        self.sides[host].targets.send_if_modified(|held| {
            let news = held.as_deref() != Some(&target);
            *held = Some(Arc::new(target));
            news
        });
    }

    fn state(&self, host: usize) -> Option<PeerState> {
        self.sides[host].esp.status.borrow().peers.get(&self.world.hosts[1 - host].node).cloned()
    }

    /// Passes on secrets and incarnations until both hosts send with the newest key.
    fn wait_for_newest_key(&self) {
        let newest = |host: usize| matches!(self.state(host), Some(PeerState::Verified { generation, .. }) if generation == self.newest);
        let mut polls = 0;
        eventually("both hosts send with the newest key", || {
            polls += 1;
            if polls % 300 == 0 {
                self.sides.iter().for_each(|side| println!("{:?}", *side.esp.status.borrow()));
            }
            (0..2).for_each(|host| self.send_secrets(host));
            (0..2).all(newest)
        });
    }

    fn ping(&self) -> bool {
        run(&self.a, "ping -c 3 -i 0.05 -W 1 10.0.1.3").is_ok()
    }
}

/// Pings continuously while `what` runs, and returns ping's summary.
fn under_load(a: &NetNs, what: impl FnOnce()) -> String {
    let a = a.clone();
    let load = std::thread::spawn(move || must(&a, "ping -q -i 0.005 -c 1200 -W 2 10.0.1.3"));
    what();
    load.join().unwrap()
}

#[allow(clippy::disallowed_methods, reason = "load needs time to pass")]
fn pause(ms: u64) {
    std::thread::sleep(Duration::from_millis(ms));
}

#[test]
fn encrypted_networks_send_encrypted_or_nothing() {
    if !has_esp() {
        return;
    }
    let mut pair = pair();
    assert!(!pair.ping(), "nothing may be sent before the encryption task has a target");
    (0..2).for_each(|host| pair.set_peers(host, BTreeMap::new()));
    assert!(!pair.ping(), "nothing may be sent to a node that is no peer");
    must(&pair.a, "ping -c 1 -W 60 10.0.2.3");
    assert_eq!(
        pair.world.packet_counts(),
        [0, 0, 2],
        "packets: ESP, unencrypted ones of the encrypted network, those of the plain network"
    );
    pair.wait_for_newest_key();
    assert!(pair.ping());
    let [esp, clear, _] = pair.world.packet_counts();
    assert!(esp >= 6 && clear == 0, "{esp} ESP packets, {clear} unencrypted ones");
    must(&pair.a, "ping -c 1 -W 60 -M do -s 1388 10.0.1.3");

    // The keys are rotated ten times. The hosts take turns in getting the new secrets first.
    let (newest, a) = (pair.newest, pair.a.clone());
    let said = under_load(&a, || {
        for turn in 1..=10 {
            pair.newest = newest + turn;
            let first = usize::try_from(turn % 2).unwrap_or_default();
            pair.send_secrets(first);
            pause(300);
            pair.send_secrets(1 - first);
            pause(200);
        }
    });
    assert!(said.contains(" 0% packet loss"), "{said}");
    pair.wait_for_newest_key();

    // One daemon restarts.
    pair.sides[0].stop.cancel();
    let restarted = start(&pair.world, 0);
    let before = *pair.sides[0].esp.incarnation.borrow();
    pair.sides[0] = restarted;
    let said = under_load(&a, || {
        pause(500);
        pair.wait_for_newest_key();
    });
    assert!(said.contains(" 0% packet loss"), "{said}");
    assert_ne!(before, *pair.sides[0].esp.incarnation.borrow());

    // Associations that were deleted by hand are replaced with new keys, not with the same ones.
    let before = *pair.sides[0].esp.incarnation.borrow();
    must(&pair.world.hosts[0].ns, "ip xfrm state flush");
    // This triggers a pass now, instead of when the next probe is due.
    pair.newest += 1;
    pair.send_secrets(0);
    eventually("the node gets a new incarnation", || *pair.sides[0].esp.incarnation.borrow() != before);
    pair.wait_for_newest_key();
    assert!(pair.ping());

    // The second node is removed from the cluster.
    pair.set_peers(0, BTreeMap::new());
    let policies = || must(&pair.world.hosts[0].ns, "ip xfrm policy");
    eventually("the policies for the removed node are deleted", || !policies().contains("192.0.2.2"));
    assert!(!pair.ping());
    assert_eq!(pair.world.packet_counts()[1], 0, "no packet of the encrypted network may be unencrypted");
}

/// Other programs' associations are kept even if they are between the same addresses as ours.
#[test]
fn associations_of_other_programs_are_not_changed() {
    if !has_esp() {
        return;
    }
    let pair = pair();
    let host = &pair.world.hosts[0].ns;
    let key = "0x000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f20212223";
    let foreign = "src 192.0.2.1 dst 192.0.2.2 proto esp spi 0x1234 reqid 7 mode transport";
    must(host, &format!("ip xfrm state add {foreign} aead rfc4106(gcm(aes)) {key} 128"));
    must(
        host,
        "ip xfrm policy add src 192.0.2.1/32 dst 192.0.2.9/32 dir out tmpl proto esp reqid 7 mode transport",
    );
    pair.wait_for_newest_key();
    pair.set_peers(0, BTreeMap::new());
    pause(500);
    assert!(must(host, "ip xfrm state").contains("0x00001234"));
    assert!(must(host, "ip xfrm policy").contains("192.0.2.9"));
}
