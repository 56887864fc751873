//! Tests the program's maps in the kernel. Needs root.
#![cfg(test)]

use std::collections::BTreeMap;
use swarm_fast_path::{Destination, LoadedPrograms, Program};
use swarm_model::MacAddr;

/// More entries than one system call can read.
const MANY: u32 = 10_000;

fn destinations() -> BTreeMap<MacAddr, Destination> {
    let mac = |[a, b, c, d]: [u8; 4]| MacAddr([2, 0x42, a, b, c, d]);
    (0..MANY).map(|number| (mac(number.to_be_bytes()), Destination::Vxlan(7))).collect()
}

#[test]
fn a_full_map_is_read_back_also_by_the_next_daemon() {
    let mut program = Program::load(MANY, false).unwrap();
    let mut all = destinations();
    program.put_destinations(all.clone()).unwrap();
    assert_eq!(program.destinations().unwrap(), all);

    let gone = *all.keys().next().unwrap();
    program.delete_destination(gone).unwrap();
    program.delete_destination(gone).unwrap();
    all.remove(&gone);
    let opened = LoadedPrograms::read().open(program.id()).unwrap().unwrap();
    assert_eq!((opened.destinations().unwrap(), opened.room()), (all, MANY));
}

#[test]
fn a_map_that_is_too_small_gives_an_error() {
    let refused = Program::load(100, false).unwrap().put_destinations(destinations()).unwrap_err();
    assert!(refused.to_string().starts_with("cannot write to a fast path map: "), "{refused}");
}
