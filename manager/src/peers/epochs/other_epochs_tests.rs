//! Which epochs of other managers are followed, stored and warned about.

use super::*;

const SLOW_ELECTION: Duration = Duration::from_secs(3_600);

fn epochs() -> (tempfile::TempDir, OtherEpochs) {
    let dir = tempfile::tempdir().unwrap();
    let epochs = OtherEpochs::load(dir.path().to_owned());
    (dir, epochs)
}

fn later(drawn: u32) -> Lineage {
    Lineage::default().after_recovery(drawn)
}

#[test]
fn later_epoch_is_declined_only_with_a_stable_quorum() {
    let long = Some(QUORUM_STABLE_AFTER);
    assert_eq!(choose_epoch(true, long), EpochChoice::Decline);
    assert_eq!(choose_epoch(true, Some(Duration::ZERO)), EpochChoice::Follow);
    assert_eq!(choose_epoch(true, None), EpochChoice::Follow);
    // The first check after a start: the cluster may have continued without this manager while it was down.
    assert_eq!(choose_epoch(false, long), EpochChoice::Follow);
}

fn node(n: u8) -> NodeId {
    NodeId::from_random([n; 16])
}

/// No manager responds.
fn no_answer(_: NodeId) -> EpochAnswer {
    EpochAnswer::NoAnswer
}

fn set_stable_quorum(epochs: &OtherEpochs) {
    let since = Instant::now().checked_sub(QUORUM_STABLE_AFTER).unwrap();
    epochs.inner.lock().quorum = QuorumHistory::Held { since };
}

fn lose_quorum(epochs: &OtherEpochs) {
    epochs.inner.lock().quorum = QuorumHistory::Lost { missing_since: Instant::now() };
}

#[test]
fn decision_to_stay_survives_a_restart_until_a_rejoin() {
    let (dir, epochs) = epochs();
    let own = Lineage::default();
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    set_stable_quorum(&epochs);
    epochs.note_confirmed(&own, later(7), node(1), "h1 (192.0.2.1:2377)");
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    lose_quorum(&epochs);
    assert_eq!(
        epochs.choose_epoch_to_follow(&own, &no_answer),
        None,
        "the decision to stay is kept without a quorum"
    );
    let warnings = epochs.warnings(&own).join("\n");
    assert!(warnings.contains("h1 (192.0.2.1:2377)") && warnings.contains("1-00000007"), "{warnings}");
    // The decision is still there after a restart, and is told to managers that were away.
    let again = OtherEpochs::load(dir.path().to_owned());
    again.note_confirmed(&own, later(7), node(1), "h1");
    assert_eq!(
        (again.choose_epoch_to_follow(&own, &no_answer), again.declined_epochs()),
        (None, vec![later(7).epoch])
    );
    again.follow(later(7));
    set_stable_quorum(&again);
    for _ in 0..2 {
        assert_eq!(
            again.choose_epoch_to_follow(&own, &|_| EpochAnswer::NotAManager),
            Some(later(7)),
            "an order of the operator counts, even with a quorum"
        );
    }
    assert_eq!(
        OtherEpochs::load(dir.path().to_owned()).choose_epoch_to_follow(&own, &no_answer),
        Some(later(7))
    );
}

/// A majority that has just missed its quorum once, and now learns of a later epoch.
fn majority_in_doubt() -> (tempfile::TempDir, OtherEpochs) {
    let ((dir, epochs), own) = (epochs(), Lineage::default());
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    set_stable_quorum(&epochs);
    epochs.note_quorum_check(false, SLOW_ELECTION);
    epochs.note_confirmed(&own, later(7), node(1), "h1");
    assert_eq!((epochs.choose_epoch_to_follow(&own, &no_answer), epochs.declined_epochs()), (None, vec![]));
    (dir, epochs)
}

#[test]
fn majority_stays_although_it_was_electing_a_leader() {
    let (_dir, epochs) = majority_in_doubt();
    epochs.note_quorum_check(true, SLOW_ELECTION);
    assert_eq!(epochs.choose_epoch_to_follow(&Lineage::default(), &no_answer), None);
    assert_eq!(epochs.declined_epochs(), [later(7).epoch]);
}

#[test]
fn manager_follows_once_its_quorum_is_lost_for_certain() {
    let (_dir, epochs) = majority_in_doubt();
    lose_quorum(&epochs);
    assert_eq!(epochs.choose_epoch_to_follow(&Lineage::default(), &no_answer), Some(later(7)));
}

#[test]
fn returning_manager_follows_unless_its_peers_stayed() {
    let own = Lineage::default();
    let (_dir, away) = epochs();
    away.note_confirmed(&own, later(7), node(1), "h1");
    assert_eq!(away.choose_epoch_to_follow(&own, &no_answer), Some(later(7)));
    let (_dir, informed) = epochs();
    informed.add_declined_epochs([later(7).epoch]);
    informed.note_confirmed(&own, later(7), node(1), "h1");
    assert_eq!(informed.choose_epoch_to_follow(&own, &no_answer), None);
}

#[test]
fn unconfirmed_epoch_is_never_followed_or_stored() {
    let (dir, epochs) = epochs();
    let own = Lineage::default();
    epochs.note_unconfirmed(&own, later(7), "h4 (192.0.2.4:2377)");
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    // Reports of nodes that are no longer managers are ignored.
    epochs.note_confirmed(&own, later(8), node(4), "h4 (192.0.2.4:2377)");
    assert_eq!(epochs.choose_epoch_to_follow(&own, &|_| EpochAnswer::NotAManager), None);
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    assert_eq!(SavedEpochs::load(dir.path()), SavedEpochs::default());
}

#[test]
fn withdrawn_epoch_is_not_followed_if_there_is_a_quorum() {
    let own = Lineage::default();
    for (answer, keeps) in [
        (EpochAnswer::NotAManager, false),
        (EpochAnswer::Epoch(own.clone()), false),
        (EpochAnswer::NoAnswer, true),
        (EpochAnswer::Epoch(later(7)), true),
        (EpochAnswer::Epoch(later(7).after_recovery(8)), true),
    ] {
        let (dir, epochs) = epochs();
        epochs.note_confirmed(&own, later(7), node(4), "h4");
        assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), Some(later(7)));
        let again = OtherEpochs::load(dir.path().to_owned());
        assert_eq!(
            again.choose_epoch_to_follow(&own, &|_| answer.clone()),
            Some(later(7)),
            "without a quorum, the stored epoch is followed"
        );
        set_stable_quorum(&again);
        assert_eq!(again.choose_epoch_to_follow(&own, &|_| answer.clone()).is_some(), keeps, "{answer:?}");
        assert_eq!(SavedEpochs::load(dir.path()).follows.is_some(), keeps, "{answer:?}");
    }
    // An earlier release did not store who reported the epoch. This manager still follows the epoch if some manager
    // confirms it.
    let dir = tempfile::tempdir().unwrap();
    for (confirmed, follows) in [(true, Some(later(7))), (false, None)] {
        SavedEpochs { follows: Some(later(7)), ..SavedEpochs::default() }.store(dir.path()).unwrap();
        let epochs = OtherEpochs::load(dir.path().to_owned());
        set_stable_quorum(&epochs);
        if confirmed {
            epochs.note_confirmed(&own, later(7), node(1), "h1");
        }
        assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), follows);
    }
}

/// Regression: there was no warning on a manager that was recovered by force while a majority still ran.
#[test]
fn manager_recovered_beside_a_majority_is_warned() {
    let (_dir, epochs) = epochs();
    let (own, past) = (later(7), Lineage::default());
    epochs.note_past(&own, past.clone(), &[], "h2 (192.0.2.2:2377)");
    epochs.note_past(&own, past.clone(), &[later(8).epoch], "h2 (192.0.2.2:2377)");
    assert_eq!(epochs.warnings(&own), Vec::<String>::new(), "h2 may still follow this epoch");
    for who in ["h2 (192.0.2.2:2377)", "h3 (192.0.2.3:2377)"] {
        epochs.note_past(&own, past.clone(), &[own.epoch], who);
    }
    assert_eq!(epochs.choose_epoch_to_follow(&own, &no_answer), None);
    let warnings = epochs.warnings(&own);
    assert_eq!(warnings.len(), 1, "{warnings:?}");
    for fact in ["h2 (192.0.2.2:2377) and h3", "epoch 1-00000007", "epoch 0", "leave --force", "rejoin"] {
        assert!(warnings.join("").contains(fact), "{warnings:?}");
    }
}

#[test]
fn other_branch_causes_a_warning_and_is_never_followed() {
    let (_dir, epochs) = epochs();
    epochs.note_confirmed(&later(7), later(9).after_recovery(10), node(2), "h2 (192.0.2.2:2377)");
    assert_eq!(epochs.choose_epoch_to_follow(&later(7), &no_answer), None);
    let warnings = epochs.warnings(&later(7)).join("\n");
    for fact in ["h2 (192.0.2.2:2377)", "2-0000000a", "1-00000007", "leave --force"] {
        assert!(warnings.contains(fact), "{warnings}");
    }
    for n in 0..100 {
        epochs.note_unconfirmed(&later(7), later(9), &format!("h{n}"));
    }
    assert_eq!(epochs.warnings(&later(7)).len(), MAX_REPORTS);
}
