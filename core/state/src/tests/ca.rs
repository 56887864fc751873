//! Changing the settings, and replacing the root CA.

use super::builders::*;
use crate::*;
use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use alloc::{format, vec};
use proptest::prelude::*;
use swarm_model::*;

/// The text that is proposed as a root certificate.
fn root(n: u64) -> String {
    match n {
        0 => ROOT.to_string(),
        n => ROOT.replace("root0", &format!("root{n}")),
    }
}

pub fn rotate(old: u64, new: u64) -> Command {
    Command::RotateRoot(Box::new(RotateRoot {
        replaces: root(old),
        root_ca_cert: root(new),
        root_ca_key: format!("key{new}"),
        cross_cert: format!("cross{new}\n"),
        cert_expiry_ms: None,
        force_rotate: None,
    }))
}

fn number(log: &Log) -> Option<u64> {
    log.state.cluster().unwrap().rotation.as_ref().map(|rotation| rotation.number)
}

fn report_renewal(log: &mut Log, node: u64) -> Reply {
    let rotation = number(log).unwrap();
    log.ask(Command::NoteRenewed { node: id(node), rotation })
}

fn behind(log: &Log) -> Vec<String> {
    log.state.not_renewed().map(|node| node.hostname.clone()).collect()
}

#[test]
fn settings_out_of_range_are_rejected() {
    let mut log = Log::new();
    let change = |expiry, heartbeat| {
        Command::UpdateSettings(SettingsChange {
            cert_expiry_ms: expiry,
            heartbeat_ms: heartbeat,
            ..SettingsChange::default()
        })
    };
    assert_eq!(log.ask(change(Some(3_600_000), None)), Reply::Done);
    assert_eq!(log.events, [Event::SettingsChanged]);
    let settings = log.state.cluster().unwrap().settings.clone();
    assert_eq!(settings.cert_expiry_ms, 3_600_000);
    for (expiry, heartbeat, said) in [
        (Some(3_599_999), None, "1h to 10 years"),
        (Some(1 << 40), None, "10 years"),
        (None, Some(1), "heartbeat"),
    ] {
        let refused = log.refused(change(expiry, heartbeat)).to_string();
        assert!(refused.contains(said), "{refused}");
    }
    assert_eq!(log.state.cluster().unwrap().settings, settings);
}

#[test]
fn a_number_replaces_the_root_once() {
    let mut log = Log::new();
    let forced = |new, number| {
        let Command::RotateRoot(mut asked) = rotate(0, new) else { panic!("another command") };
        asked.force_rotate = Some(number);
        Command::RotateRoot(asked)
    };
    assert_eq!(log.ask(forced(1, 1)), Reply::Done);
    assert_eq!(log.state.cluster().unwrap().settings.force_rotate, 1);
    let begun = number(&log);
    assert_eq!(log.refused(forced(2, 1)), Refusal::RootReplaced);
    assert_eq!(number(&log), begun);
    // Requests without a number leave it as it is.
    assert_eq!(log.ask(rotate(0, 3)), Reply::Done);
    assert_eq!(log.state.cluster().unwrap().settings.force_rotate, 1);
    assert_eq!((forced(1, 1).level(), rotate(0, 1).level()), (SERVICES_LEVEL, FIRST_RELEASED_LEVEL));
}

#[test]
fn settings_of_dockers_clients_need_their_level() {
    let (task_history, log_entries_kept) = (Some(3), Some(1_200));
    for change in [
        SettingsChange { task_history, ..SettingsChange::default() },
        SettingsChange { log_entries_kept, ..SettingsChange::default() },
    ] {
        assert_eq!(Command::UpdateSettings(change).level(), SERVICES_LEVEL);
    }
}

#[test]
fn the_old_root_is_valid_until_every_node_has_renewed() {
    let mut log = Log::new();
    assert_eq!(log.ask(rotate(0, 1)), Reply::Done);
    let cluster = log.state.cluster().unwrap().clone();
    assert_eq!(cluster.roots(), root(0) + &root(1));
    assert_eq!((cluster.issuer().cert, cluster.issuer().intermediate), (root(1).as_str(), "cross1\n"));
    let rotation = number(&log).unwrap();
    for node in 0..3 {
        assert_eq!(report_renewal(&mut log, node), Reply::Done);
    }
    let refused = log.refused(Command::FinishRotation { rotation });
    assert_eq!(refused, Refusal::NotRenewed(vec!["h3".to_string()]));
    // A node that has left is not waited for.
    log.ask(Command::LeaveNode { node: id(3) });
    assert_eq!(log.ask(Command::FinishRotation { rotation }), Reply::Done);
    let cluster = log.state.cluster().unwrap();
    assert_eq!((cluster.roots(), cluster.root_ca_key.as_str()), (root(1), "key1"));
    assert_eq!((cluster.issuer().cert, cluster.issuer().intermediate), (root(1).as_str(), ""));
    assert_eq!(log.refused(Command::FinishRotation { rotation }), Refusal::RotationOver);
}

/// Earlier releases proposed an operator's whole file, which could contain the certificate and its key. Such entries are still in
/// logs and are applied unchanged.
#[test]
fn a_key_proposed_with_a_certificate_is_not_sent_to_nodes() {
    let mut log = Log::new();
    let given = root(1) + "-----BEGIN PRIVATE KEY-----\nMIG2\n-----END PRIVATE KEY-----\n";
    let mut command = rotate(0, 1);
    if let Command::RotateRoot(asked) = &mut command {
        asked.root_ca_cert.clone_from(&given);
    }
    log.ask(command);
    for rotating in [true, false] {
        let cluster = log.state.cluster().unwrap();
        assert!(cluster.is_root_key_exposed());
        assert_eq!(cluster.issuer().cert, given, "the state keeps the text as proposed");
        assert_eq!(cluster.roots(), if rotating { root(0) + &root(1) } else { root(1) });
        assert_eq!(log.state.assigned(&id(1)).settings.roots, cluster.roots());
        if let Some(rotation) = number(&log) {
            (0..4).for_each(|node| drop(report_renewal(&mut log, node)));
            log.ask(Command::FinishRotation { rotation });
        }
    }
    let mut command = rotate(1, 2);
    if let Command::RotateRoot(asked) = &mut command {
        asked.replaces = given;
    }
    log.ask(command);
    assert!(!log.state.cluster().unwrap().is_root_key_exposed(), "the new root was proposed without its key");
}

#[test]
fn a_second_rotation_replaces_the_first() {
    let mut log = Log::new();
    log.ask(rotate(0, 1));
    let first = number(&log).unwrap();
    for node in 0..4 {
        report_renewal(&mut log, node);
    }
    log.ask(rotate(0, 2));
    assert_eq!(log.refused(Command::FinishRotation { rotation: first }), Refusal::RotationOver);
    assert_eq!(
        log.refused(Command::NoteRenewed { node: id(1), rotation: first }),
        Refusal::RotationOver,
        "a renewal for the first rotation no longer counts"
    );
    assert_eq!(behind(&log).len(), 4);
    assert_eq!(log.state.cluster().unwrap().roots(), root(0) + &root(2));
    for node in 0..4 {
        report_renewal(&mut log, node);
    }
    let rotation = number(&log).unwrap();
    log.ask(Command::FinishRotation { rotation });
    assert_eq!(log.state.cluster().unwrap().roots(), root(2));
    // The cross certificate of this rotation was signed by a root that has been removed.
    assert_eq!(log.refused(rotate(0, 3)), Refusal::RootReplaced);
    assert_eq!(log.refused(rotate(2, 2)), Refusal::SameRoot);
}

/// Outdated tokens and users are still listed, marked as such.
#[test]
fn tokens_and_users_of_a_removed_root_are_outdated() {
    use super::access::{join, token, user};
    let mut log = Log::new();
    log.ask(token(1, None, None));
    log.ask(user(1, "anna"));
    log.ask(rotate(0, 1));
    // Tokens name the old root until it is gone.
    log.ask(token(2, None, None));
    assert!(log.state.tokens().all(|token| token.fault(log.now_ms).is_none()));
    // The new root issues users' certificates from the beginning. If another rotation replaces this one, these certificates are
    // no longer valid.
    log.ask(user(3, "vera"));
    log.ask(rotate(0, 2));
    log.ask(user(4, "emil"));
    let outdated =
        |log: &Log| -> Vec<bool> { log.state.users().map(|user| user.outdated_ms.is_some()).collect() };
    assert_eq!(outdated(&log), [false, true, false]);
    let rotation = number(&log).unwrap();
    (0..4).for_each(|node| drop(report_renewal(&mut log, node)));
    assert_eq!(log.ask(Command::FinishRotation { rotation }), Reply::Done);
    log.ask(token(3, None, None));
    log.ask(user(2, "otto"));
    let faults: Vec<_> = log.state.tokens().map(|token| token.fault(log.now_ms)).collect();
    assert_eq!(faults, [Some(TokenFault::OldRoot), Some(TokenFault::OldRoot), None]);
    assert_eq!(outdated(&log), [true, false, true, false], "anna, otto, vera, emil");
    // An outdated token's secret admits nobody, even if somebody writes it into a token that names the new root.
    assert_eq!(log.refused(join(20, 1)), Refusal::TokenOfOldRoot);
    assert_eq!(log.ask(Command::RevokeToken { token: id(1) }), Reply::Done);
}

/// Managers below `OUTDATED_LEVEL` would drop the mark, and their state would differ from that of other managers.
#[test]
fn tokens_are_not_marked_as_outdated_below_that_level() {
    let mut log = Log::new();
    let cluster = log.state.tables.cluster.as_mut().unwrap();
    alloc::sync::Arc::make_mut(cluster).feature_level = OUTDATED_LEVEL - 1;
    log.ask(super::access::token(1, None, None));
    log.ask(rotate(0, 1));
    let rotation = number(&log).unwrap();
    (0..4).for_each(|node| drop(report_renewal(&mut log, node)));
    assert_eq!(log.ask(Command::FinishRotation { rotation }), Reply::Done);
    assert!(log.state.tokens().all(|token| token.outdated_ms.is_none()));
}

#[test]
fn a_rotation_waits_for_new_nodes_but_not_for_removed_ones() {
    let mut log = Log::new();
    log.ask(rotate(0, 1));
    log.ask(Command::RemoveNode { node: id(3), force: true });
    log.ask(Command::AdmitNode(admission(7, Role::Worker)));
    assert_eq!(behind(&log), ["h0", "h1", "h2", "h7"]);
}

proptest! {
    /// In any order of steps: the valid root is the old one, or one for which every node has renewed its certificate.
    #[test]
    fn no_root_is_removed_while_a_node_needs_it(steps in proptest::collection::vec((0u8..5, 0u64..5, 1u64..4), 1..60)) {
        let mut log = Log::new();
        for (what, node, new) in steps {
            let (before, waits) = (log.state.cluster().unwrap().clone(), !behind(&log).is_empty());
            let rotation = number(&log).unwrap_or(1);
            log.ask(match what {
                0 => {
                    let mut command = rotate(0, new);
                    if let Command::RotateRoot(asked) = &mut command {
                        asked.replaces.clone_from(&before.root_ca_cert);
                    }
                    command
                }
                1 | 2 => Command::NoteRenewed { node: id(node), rotation },
                3 => Command::AdmitNode(admission(node, Role::Worker)),
                _ => Command::FinishRotation { rotation },
            });
            let after = log.state.cluster().unwrap();
            if after.root_ca_cert != before.root_ca_cert {
                prop_assert!(!waits);
                prop_assert_eq!(&after.root_ca_cert, &before.rotation.clone().unwrap().root_ca_cert);
            }
        }
    }
}
