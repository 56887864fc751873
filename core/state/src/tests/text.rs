//! Text with control characters, and host names that are not DNS names: rejected from `TEXT_LEVEL` on, kept if they
//! were stored before.

use super::access::join;
use super::builders::*;
use crate::*;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::*;

const FORGED: &str = "a\nnode h1 Ready";

fn labels() -> Labels {
    [("rack".to_string(), FORGED.to_string())].into()
}

fn label(node: u64) -> Command {
    let update = NodeUpdate { labels_add: labels(), ..NodeUpdate::default() };
    Command::UpdateNode(UpdateNode { node: id(node), update, if_revision: None })
}

fn token(n: u64) -> Command {
    let (role, digest) = (Role::Worker, [n as u8; 32]);
    Command::CreateToken(CreateToken {
        token: id(n),
        role,
        digest,
        labels: labels(),
        uses: None,
        expires_ms: None,
    })
}

fn register(node: u64, hostname: &str, version: &str) -> Command {
    let (hostname, version) = (hostname.to_string(), version.to_string());
    Command::RegisterNode(RegisterNode { hostname, version, ..register_node(node, 77) })
}

/// Commands with invalid text of each kind. `n` makes their objects distinct.
fn commands(n: u64) -> Vec<Command> {
    let named = |hostname: &str| AdmitNode { hostname: hostname.to_string(), ..admission(n, Role::Worker) };
    let mut optional = spec(&format!("o{n}"));
    optional.options = [("a\u{202e}b".to_string(), String::new())].into();
    let aux_addresses = [("\u{9b}2J".to_string(), ip(&format!("10.{n}.0.9")))].into();
    let auxiliary = IpamConfig { aux_addresses, ..ipam(&format!("10.{n}.0.0/16")) };
    let auxiliary = NetworkSpec { ipam: [auxiliary].into(), ..spec(&format!("x{n}")) };
    [
        network(n, NetworkSpec { labels: labels(), ..spec(&format!("l{n}")) }),
        network(n + 1, optional),
        network(n + 2, auxiliary),
        label(1),
        token(n),
        register(2, "h 2", "0.1.0"),
        register(3, "h3", "0.1.0\u{1b}[7m"),
        Command::AdmitNode(named("an old name")),
    ]
    .into()
}

/// A cluster from an earlier release, with text that it accepted.
fn earlier() -> Log {
    let mut log = Log { now_ms: 1_700_000_000_000, ..Log::default() };
    let Command::CreateCluster(mut create) = creation(settings("10.0.0.0/8", 24)) else {
        panic!("expected a command that creates a cluster")
    };
    create.feature_level = TEXT_LEVEL - 1;
    log.ask(Command::CreateCluster(create));
    for n in 1..4 {
        log.ask(Command::AdmitNode(admission(n, Role::Worker)));
    }
    for command in commands(9) {
        let reply = log.ask(command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }
    log
}

#[test]
fn control_characters_are_rejected_from_level_7_on() {
    let mut log = earlier();
    log.ask(Command::SetFeatureLevel { level: TEXT_LEVEL, leader_records: None });
    // Nodes can register again with the text that they have on record. Other nodes cannot register with it.
    let commands = commands(20).into_iter().filter(|command| command.verb() != Verb::RegisterNode);
    for command in commands.chain([register(1, "h 1", "0.1.0"), register(1, "h1", "a\nb")]) {
        let verb = command.verb();
        let refusal = log.refused(command);
        assert_eq!(refusal.kind(), RefusalKind::Invalid, "{verb:?}: {refusal}");
        assert!(!refusal.to_string().contains(is_control_character), "{refusal:?}");
    }
}

#[test]
fn stored_control_characters_are_kept() {
    let mut log = earlier();
    log.ask(Command::SetFeatureLevel { level: TEXT_LEVEL, leader_records: None });
    let mut restored = Log {
        now_ms: log.now_ms,
        state: State::from_snapshot(log.state.snapshot()).unwrap(),
        ..Log::default()
    };
    let node = |reply| match reply {
        Reply::Node(node) => node,
        other => panic!("expected a node, got {other:?}"),
    };
    assert_eq!(node(restored.ask(register(2, "h 2", "0.1.0"))).hostname, "h 2");
    assert_eq!(node(restored.ask(register(3, "h3", "0.1.0\u{1b}[7m"))).status.state, NodeState::Ready);
    // The token's label was accepted by the earlier release.
    assert_eq!(node(restored.ask(join(30, 9))).labels, labels());
    let drain = NodeUpdate { availability: Some(Availability::Drain), ..NodeUpdate::default() };
    let drain = UpdateNode { node: id(1), update: drain, if_revision: None };
    assert_eq!(node(restored.ask(Command::UpdateNode(drain))).labels, labels());
}
