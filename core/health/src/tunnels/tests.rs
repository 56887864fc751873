//! Tests the probes of the tunnels, and the leader's decisions in a switch.

use super::*;
use alloc::format;
use alloc::string::String;
use swarm_model::*;

fn id(n: u8) -> NodeId {
    NodeId::from_random([n; 16])
}

/// The packets from a peer that has stopped answering.
#[derive(Clone, Copy, PartialEq)]
enum Signs {
    Nothing,
    Keepalives,
    Probes,
}

/// Returns the state after 100 s, and the first round in which the peer was avoided.
fn after_last_answer(signs: Signs) -> (TunnelState, Option<u64>) {
    let mut probes = PeerProbes::default();
    probes.follow(&[(id(2), PeerPlace::Reachable)].into());
    probes.receive(mac_for_id(id(2)), true);
    let mut avoided_at = None;
    for round in 1..200 {
        probes.next_round();
        probes.note_device(&id(2), if signs == Signs::Nothing { 0 } else { round / 22 }, Some(0));
        if signs == Signs::Probes {
            probes.receive(mac_for_id(id(2)), false);
        }
        avoided_at = avoided_at.or(probes.unreachable().contains(&id(2)).then_some(round));
    }
    (probes.states()[&id(2)], avoided_at)
}

#[test]
fn peer_is_avoided_for_a_broken_tunnel_but_not_for_a_stopped_daemon() {
    assert_eq!(after_last_answer(Signs::Nothing), (TunnelState::Failed(PathFault::Lost), Some(36)));
    assert_eq!(after_last_answer(Signs::Probes), (TunnelState::Failed(PathFault::Unanswered), Some(24)));
    assert_eq!(after_last_answer(Signs::Keepalives), (TunnelState::Failed(PathFault::Blocked), None));
}

#[test]
fn pair_behind_different_gateways_blocks_only_if_it_works_today() {
    let tunnels = &[(id(2), TunnelState::Failed(PathFault::Apart))].into();
    let faults = |clear| {
        PathStates { tunnels, clear: &[(id(2), clear)].into(), gossip: &[].into(), without_esp: &[].into() }
            .faults(EncryptionPhase::Probe)
    };
    assert_eq!(faults(TunnelState::Connecting), None);
    assert_eq!(faults(TunnelState::Failed(PathFault::Apart)), Some(Vec::new()));
    assert_eq!(faults(TunnelState::Connected), Some([TunnelFault::Path(id(2), PathFault::Lost)].into()));
}

#[test]
fn node_is_reached_directly_if_all_live_peers_answer_outside_the_tunnel() {
    let lost = TunnelState::Failed(PathFault::Lost);
    let tunnels = &[(id(2), TunnelState::Connected), (id(3), lost)].into();
    for (state, expected) in
        [(TunnelState::Connected, Some(true)), (TunnelState::Connecting, None), (lost, Some(false))]
    {
        let paths = PathStates {
            tunnels,
            clear: &[(id(2), state), (id(3), lost)].into(),
            gossip: &[].into(),
            without_esp: &[].into(),
        };
        assert_eq!(paths.is_reached_directly(), expected);
    }
}

#[test]
fn peer_behind_nat_is_avoided_until_it_has_opened_the_tunnel() {
    let mut probes = PeerProbes::default();
    let behind_nat = PeerPlace::of(None, Some([203, 0, 113, 9].into()));
    probes.follow(&[(id(2), behind_nat), (id(3), PeerPlace::of(None, None))].into());
    assert_eq!(probes.unreachable(), [id(2)].into());
    probes.note_device(&id(2), 0, Some(0));
    assert_eq!(probes.unreachable(), [].into());
}

#[test]
fn closed_gossip_port_keeps_encryption_on() {
    let working = &[(id(2), TunnelState::Connected)].into();
    let lost = Vec::from([TunnelFault::Path(id(2), PathFault::GossipLost)]);
    for (state, expected) in [
        (TunnelState::Connecting, None),
        (TunnelState::Connected, Some(Vec::new())),
        (TunnelState::Failed(PathFault::Lost), Some(lost)),
    ] {
        let gossip = &[(id(2), state)].into();
        let paths = PathStates { tunnels: working, clear: working, gossip, without_esp: &[].into() };
        assert_eq!(paths.faults(EncryptionPhase::ProbeClear), expected);
    }
}

proptest::proptest! {
    #[test]
    fn probe_survives_the_wire_and_any_bytes_are_read(from: [u8; 6], is_answer: bool, route in 0..3_usize, bytes: Vec<u8>) {
        let probe = Probe { from: MacAddr(from), is_answer, route: ProbeRoute::ALL[route] };
        assert_eq!(Probe::decode(&probe.encode(MacAddr([2; 6]))[8..]), Some(probe));
        assert!(Probe::decode(&bytes).is_none() || bytes.len() >= 16);
        assert_eq!(Probe::among_gossip(&probe.encode(MacAddr([2; 6]))).is_some(), probe.route == ProbeRoute::Gossip);
        assert_eq!(Probe::among_gossip(&bytes), None);
    }
}

const STEP: Revision = 7;
/// The tasks of this node run without its daemon.
const UNATTENDED: u8 = 9;
const BEGAN_MS: u64 = 1_000_000;

/// It is Ready, and has confirmed the phase.
fn node(n: u8, faults: &[TunnelFault]) -> Node {
    Node {
        id: id(n),
        hostname: format!("h{n}"),
        role: Role::Worker,
        availability: Availability::Active,
        keeps_stuck_tasks: false,
        reboot_announced_ms: None,
        labels: Labels::new(),
        addr: [192, 0, 2, n].into(),
        data_path_addr: [192, 0, 2, n].into(),
        version: String::new(),
        status: NodeStatus { state: NodeState::Ready, message: String::new(), since_ms: 0 },
        manager: None,
        joined_ms: 0,
        revision: 1,
        features: FEATURE_LEVEL,
        incarnation: None,
        engine: None,
        is_cut_off: false,
        announced_stop: false,
        last_absence: None,
        tunnel: Some(NodeTunnel { identity: None, step: STEP, faults: faults.into() }.into()),
    }
}

fn down_since(since_ms: u64) -> Node {
    Node {
        status: NodeStatus { state: NodeState::Down, message: String::new(), since_ms },
        tunnel: None,
        ..node(2, &[])
    }
}

/// Returns after how many seconds the leader acts, and the problems if it gives up.
fn outcome(phase: EncryptionPhase, turns_on: bool, nodes: &[Node]) -> Option<(u64, String)> {
    let mut settings = ClusterSettings::with_defaults(Vec::new(), "fd00::/48".parse().unwrap());
    settings.encryption = Encryption { phase, step: STEP, ..Encryption::default() };
    let switch = EncryptionSwitch { turns_on, is_running: true, began_ms: BEGAN_MS, failure: Vec::new() };
    let facts = SwitchFacts::new(&settings, &switch, nodes.iter(), [id(UNATTENDED)].into());
    let mut watch = SwitchWatch::default();
    for second in 0..600 {
        match watch.judge(&facts, second * 1000) {
            SwitchVerdict::Wait => {}
            SwitchVerdict::Advance => return Some((second, String::new())),
            SwitchVerdict::GiveUp(problems) => {
                return Some((second, problems.into_iter().map(|problem| problem.what).collect()));
            }
        }
    }
    None
}

#[test]
fn switch_waits_for_a_node_whose_containers_may_still_serve() {
    use EncryptionPhase::{Probe, Send};
    let with = |phase, other: Node| outcome(phase, true, &[node(1, &[]), other]);
    let given_up = Some((120, "h2 has not confirmed the change.".into()));
    assert_eq!(with(Probe, down_since(BEGAN_MS - 1)), Some((0, String::new())));
    assert_eq!(with(Probe, down_since(BEGAN_MS)), given_up);
    assert_eq!(with(Probe, Node { announced_stop: true, ..down_since(BEGAN_MS - 1) }), given_up);
    assert_eq!(with(Probe, Node { id: id(UNATTENDED), ..down_since(0) }), given_up);
    assert_eq!(with(Send, down_since(BEGAN_MS)), Some((120, String::new())));
    assert_eq!(with(Send, Node { tunnel: None, ..node(2, &[]) }), None);
}

#[test]
fn switch_does_not_wait_for_a_dead_host() {
    let engine = Engine {
        version: String::new(),
        platform: Platform { os: "linux".into(), architecture: "amd64".into() },
        resources: Resources::default(),
        labels: Labels::new(),
        refuses_host_rights: false,
        is_away: false,
        config_networks: [].into(),
        shares: [].into(),
        is_disk_full: false,
    };
    for (announced_stop, seconds) in [(false, 0), (true, 120)] {
        let down = Node { engine: Some(engine.clone()), announced_stop, ..down_since(BEGAN_MS) };
        assert_eq!(outcome(EncryptionPhase::Probe, true, &[node(1, &[]), down]).unwrap().0, seconds);
    }
}

#[test]
fn each_closed_port_is_named_once() {
    let faults = [PathFault::ClearLost, PathFault::GossipLost];
    let lost = |n, peer| node(n, &faults.map(|fault| TunnelFault::Path(id(peer), fault)));
    let (_, text) = outcome(EncryptionPhase::ProbeClear, false, &[lost(1, 2), lost(2, 1)]).unwrap();
    for port in ["(UDP 4789) between h1 and h2", "(UDP 7946) between h1 and h2"] {
        assert_eq!(text.matches(port).count(), 1, "{text}");
    }
}

#[test]
fn lasting_fault_names_the_pair_once() {
    let lost = |n, peer| node(n, &[TunnelFault::Path(id(peer), PathFault::Lost)]);
    let expected = "WireGuard packets (UDP 4790) between h1 and h2 are lost.";
    assert_eq!(outcome(EncryptionPhase::Probe, true, &[lost(1, 2), lost(2, 1)]), Some((12, expected.into())));
}

#[test]
fn broken_device_does_not_keep_encryption_on() {
    let nodes = [node(1, &[TunnelFault::NoDevice("why".into())])];
    assert_eq!(outcome(EncryptionPhase::ProbeClear, false, &nodes), Some((0, String::new())));
    assert_eq!(
        outcome(EncryptionPhase::Prepare, true, &nodes),
        Some((12, "h1 cannot set up WireGuard: why.".into()))
    );
}

#[test]
fn worker_behind_nat_keeps_encryption_on_while_it_is_down() {
    let mut asleep = down_since(0);
    let identity = TunnelIdentity {
        key: TunnelKey([2; 32]),
        addr: asleep.addr,
        nat_gateway: Some([203, 0, 113, 9].into()),
    };
    asleep.tunnel = Some(NodeTunnel { identity: Some(identity), ..NodeTunnel::default() }.into());
    let expected = "h2 is behind NAT, so other nodes reach it only through the tunnels.";
    assert_eq!(
        outcome(EncryptionPhase::ProbeClear, false, &[node(1, &[]), asleep]),
        Some((12, expected.into()))
    );
}
