//! Some commands and fields have other names in the log and in snapshots than in the code. Every release must use the stored names.

use super::builders::*;
use super::key_generations::add_generation;
use crate::*;
use alloc::boxed::Box;
use swarm_model::*;

fn is_stored_as(value: &impl serde::Serialize, name: &str) -> bool {
    let bytes = rmp_serde::to_vec_named(value).unwrap();
    bytes.windows(name.len()).any(|part| part == name.as_bytes())
}

#[test]
fn renamed_commands_and_fields_keep_their_stored_names() {
    let recovery = ReplaceManagers {
        survivor: admission(1, Role::Manager),
        manager: manager(9, MemberState::Voter),
        random: 7,
        fork: None,
    };
    assert!(is_stored_as(&add_generation(0), "TurnRing"));
    assert!(is_stored_as(&add_generation(0).verb(), "TurnRing"));
    assert!(is_stored_as(&Refusal::NotNewestGeneration { newest: 1 }, "RingTurned"));
    assert!(is_stored_as(&SecretRing::default(), "spent"));
    assert!(is_stored_as(&Command::SetFeatureLevel { level: 1, leader_records: None }, "settled"));
    assert!(is_stored_as(&Command::ReplaceManagers(Box::new(recovery)), "drawn"));
}

#[test]
fn verb_of_a_confined_command_is_stored_as_the_inner_name() {
    let confined = Confined { user: id(1), checked_at: 0, command: Command::PruneNetworks };
    let verb = Command::Confined(Box::new(confined)).verb();
    assert_eq!(rmp_serde::to_vec_named(&verb).unwrap(), rmp_serde::to_vec("PruneNetworks").unwrap());
}
