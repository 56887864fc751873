//! Fuzz targets for the replicated state: log entries and snapshots. If an entry or a snapshot made a manager
//! panic, the manager would panic again after each restart, and so would all others.

use swarm_codec::Encoded;
use swarm_state::{Entry, Snapshot, State, apply};

/// Applies the bytes as one entry, and then as a list of entries. In a list the length of each entry comes
/// before the entry (two bytes, big endian).
///
/// # Panics
/// If the state violates an invariant, or differs from its own snapshot.
pub fn entries(bytes: &[u8]) {
    let mut state = State::default();
    let single = Entry::decode(bytes).ok();
    let several = std::iter::from_fn({
        let mut rest = bytes;
        move || {
            let (length, after) = rest.split_first_chunk::<2>()?;
            let (piece, after) = after.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
            rest = after;
            Entry::decode(piece).ok()
        }
    });
    let mut index = 0;
    for entry in single.into_iter().chain(several) {
        index += 1;
        let _ = apply(&mut state, index, &entry);
    }
    if index > 0 {
        assert_eq!(state.check_invariants(), Ok(()));
        let bytes = state.snapshot().encode().expect("a snapshot");
        let again = State::from_snapshot(Snapshot::decode(&bytes).expect("a snapshot"));
        assert!(again.is_ok_and(|again| again == state), "the state differs from its own snapshot");
    }
}

/// # Panics
/// If a valid snapshot leads to a state that violates an invariant, or changes when it is written again.
pub fn snapshot(bytes: &[u8]) {
    let Ok(snapshot) = Snapshot::decode(bytes) else { return };
    let Ok(state) = State::from_snapshot(snapshot) else { return };
    assert_eq!(state.check_invariants(), Ok(()));
    let bytes = state.snapshot().encode().expect("a snapshot");
    let again = State::from_snapshot(Snapshot::decode(&bytes).expect("a snapshot"));
    assert!(again.is_ok_and(|again| again == state), "the state changes when it is written and read again");
}
