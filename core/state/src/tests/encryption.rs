//! Switching encryption, and the records of the nodes' tunnels.

use super::builders::*;
use crate::*;
use alloc::vec::Vec;
use swarm_model::EncryptionPhase::{Off, Prepare, Probe, ProbeClear, Require, Send};
use swarm_model::*;

fn log() -> Log {
    let mut log = Log::new();
    for n in 0..4 {
        log.ask(Command::RegisterNode(register_node(n, n)));
    }
    log
}

fn switch(turns_on: bool) -> Command {
    Command::UpdateSettings(SettingsChange { encrypts: Some(turns_on), ..SettingsChange::default() })
}

fn next_step(log: &Log) -> AdvanceEncryption {
    let turns_on = log.state.running_switch().unwrap().turns_on;
    AdvanceEncryption { step: log.state.encryption().step, turns_on, failure: Vec::new() }
}

/// Returns the phases on the way. After each step, the changes must lead to the complete assignment.
fn finish(log: &mut Log) -> Vec<EncryptionPhase> {
    let mut phases = Vec::new();
    while log.state.running_switch().is_some() {
        phases.push(log.state.encryption().phase);
        let mut held = log.state.assigned(&id(1));
        log.ask(Command::AdvanceEncryption(next_step(log)));
        let changes = log.state.changes_for(&id(1), &log.events);
        held.apply(Assignment::Incremental {
            applies_to: held.revision,
            results_in: log.state.revision(),
            changes,
        })
        .unwrap();
        assert_eq!(held, log.state.assigned(&id(1)));
    }
    phases
}

fn report(log: &mut Log, n: u8, addr: &str, nat_gateway: Option<&str>) -> NodeTunnel {
    let identity =
        Some(TunnelIdentity { key: TunnelKey([n; 32]), addr: ip(addr), nat_gateway: nat_gateway.map(ip) });
    let report = NodeTunnel { identity, ..NodeTunnel::default() };
    log.ask(Command::NoteTunnel(NoteTunnel { node: id(n.into()), session: id(n.into()), report }));
    *log.state.node(&id(n.into())).unwrap().tunnel.clone().unwrap()
}

#[test]
fn addresses_and_edge_nodes_follow_the_switch() {
    let mut log = log();
    log.network(1, spec("back"));
    log.attach(1, endpoint(1, 1, "a"));
    log.attach(2, endpoint(2, 1, "b"));
    let before = log.state.assigned(&id(1));
    log.ask(switch(true));
    report(&mut log, 2, "172.16.0.2", None);
    report(&mut log, 3, "192.168.0.4", Some("203.0.113.9"));
    assert_eq!(log.state.assigned(&id(1)).peers, before.peers);
    assert_eq!(finish(&mut log), [Prepare, Probe, Send, Require]);
    log.ask(switch(true));
    assert_eq!(finish(&mut log), []);
    let assigned = log.state.assigned(&id(1));
    assert_eq!(
        [assigned.peers[&id(2)].data_path_addr, assigned.members[&id(2)].addr.ip()],
        [ip("172.16.0.2"); 2]
    );
    assert!(log.state.edge_nodes().map(|node| &node.hostname).eq(["h0", "h1", "h2"]));
    log.ask(switch(false));
    assert_eq!(finish(&mut log), [ProbeClear, Prepare]);
    assert_eq!(log.state.assigned(&id(1)).members, before.members);
}

#[test]
fn failure_turns_back_and_an_outdated_step_does_nothing() {
    let mut log = log();
    let failure = Vec::from([SwitchProblem { what: "what".into(), fix: "fix".into() }]);
    log.ask(switch(true));
    let outdated = next_step(&log);
    log.ask(Command::AdvanceEncryption(AdvanceEncryption { failure: failure.clone(), ..next_step(&log) }));
    assert_eq!((log.state.encryption().phase, log.state.running_switch()), (Off, None));
    log.ask(switch(true));
    log.ask(Command::AdvanceEncryption(outdated));
    assert_eq!(finish(&mut log), [Prepare, Probe, Send, Require]);
    log.ask(switch(false));
    log.ask(Command::AdvanceEncryption(AdvanceEncryption { failure: failure.clone(), ..next_step(&log) }));
    assert_eq!(finish(&mut log), [Require]);
    assert_eq!(log.state.cluster().unwrap().encryption_switch.as_ref().unwrap().failure, failure);
}

#[test]
fn older_node_blocks_encryption_and_cannot_come_later() {
    let mut log = log();
    let features = TUNNELS_LEVEL - 1;
    let downgrade = || Command::RegisterNode(RegisterNode { features, ..register_node(3, 3) });
    let too_old = |host: &str| Refusal::TooOldForTunnels { hosts: host.into() };
    log.ask(downgrade());
    assert_eq!(log.refused(switch(true)), too_old("h3"));
    log.ask(Command::RegisterNode(register_node(3, 3)));
    log.ask(switch(true));
    assert_eq!(log.refused(downgrade()), too_old("h3"));
    assert_eq!(
        log.refused(Command::AdmitNode(AdmitNode { features, ..admission(4, Role::Worker) })),
        too_old("h4")
    );
    let other_port = SettingsChange { encryption_port: Some(5000), ..SettingsChange::default() };
    assert_eq!(log.refused(Command::UpdateSettings(other_port)), Refusal::EncryptionPortInUse);
}

#[test]
fn tunnel_address_has_one_owner() {
    let mut log = log();
    log.ask(switch(true));
    let taken =
        |n| NodeTunnel { faults: [TunnelFault::IdentityTaken(id(n))].into(), ..NodeTunnel::default() };
    assert_eq!(report(&mut log, 2, "192.168.0.1", None), taken(0));
    report(&mut log, 1, "172.16.0.2", None);
    assert_eq!(report(&mut log, 2, "172.16.0.2", None), taken(1));
    log.ask(Command::SetNodeStatus {
        node: id(1),
        state: NodeState::Down,
        message: "".into(),
        session: None,
    });
    assert_eq!(report(&mut log, 2, "172.16.0.2", None), taken(1));
    log.ask(Command::RegisterNode(RegisterNode { data_path_addr: ip("192.168.0.2"), ..register_node(2, 2) }));
    assert!(report(&mut log, 2, "172.16.0.2", None).identity.is_some());
    assert_eq!(log.state.assigned(&id(0)).tunnel_of(&id(1)), None);
}
