//! Allocates VNIs for networks that did not ask for one.

use alloc::collections::BTreeMap;
use swarm_model::{NetworkId, Vni};

const COUNT: u32 = Vni::MAX - Vni::FIRST_ALLOCATED + 1;

/// The next free VNI from the cursor on, and the cursor after it. `None` if all are used.
pub fn next_vni(cursor: u32, used: &BTreeMap<Vni, NetworkId>) -> Option<(Vni, u32)> {
    let mut offsets = (0..COUNT).map(|step| (cursor % COUNT + step) % COUNT);
    offsets.find_map(|offset| {
        let vni = Vni::new(Vni::FIRST_ALLOCATED + offset)?;
        (!used.contains_key(&vni)).then_some((vni, (offset + 1) % COUNT))
    })
}
