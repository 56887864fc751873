//! Changes forwarding entries, neighbor entries and elements of the port check, many per batch. The port check lets a port send only with
//! the MAC and IP addresses that are elements of two nftables sets.
//!
//! This module knows which errors of the kernel mean that an entry is already deleted.

use super::open::NetlinkScope;
use crate::KernelError;
use crate::netfilter::admissions;
use crate::netfilter::filter::{self, ElementChange};
use crate::netlink::messages;
use crate::netlink::socket::Failure;
use crate::netlink::uapi::{NFT_DEL_SETELEM, NFT_NEW_SETELEM, NTF_MASTER, NTF_SELF};
use crate::netlink::wire::Messages;
use nix::errno::Errno;
use swarm_overlay::{Act, FdbEntry, Op};

/// Failures, each with the index of its operation in the group. An error that concerns the whole group has index 0.
pub type Failures = Vec<(usize, KernelError)>;

/// Changes forwarding and neighbor entries, with one message for each.
pub fn change_entries(netlink: &mut NetlinkScope, ops: &[Op]) -> Failures {
    // A new entry may point to a new node, whose replies the guard must admit.
    let adds_entries = ops.iter().any(|op| !op.act.is_removal());
    if adds_entries && let Err(error) = netlink.guard_loader.admit_new_nodes() {
        // The gateway's scope loads the guard too, and reports the failure.
        tracing::debug!(%error, "the guard may drop replies from new nodes");
    }
    try_entries(netlink, ops).unwrap_or_else(|error| vec![(0, error)])
}

fn try_entries(netlink: &mut NetlinkScope, ops: &[Op]) -> Result<Failures, KernelError> {
    let scope = netlink.scope;
    let here = netlink.here()?;
    let mut batch = Messages::default();
    for op in ops {
        match &op.act {
            Act::PutFdb(mac, vtep) => messages::put_fdb(&mut batch, here.vxlan_index()?, *mac, *vtep),
            Act::DeleteFdb(mac, entry) => {
                messages::delete_fdb(&mut batch, here.vxlan_index()?, *mac, table_flags(*entry));
            }
            Act::PutNeighbour(ip, mac) => {
                messages::put_neighbour(&mut batch, here.bridge_index(scope)?, *ip, *mac)
            }
            Act::DeleteNeighbour(ip) => {
                messages::delete_neighbour(&mut batch, here.bridge_index(scope)?, *ip)
            }
            _ => {}
        }
    }
    let failures = here.route.run(batch)?;
    let op_of = |f: &Failure| ops.get(f.index);
    let mut device_deletions = Messages::default();
    for failure in &failures {
        // The kernel searches the bridge's table first. If the entry has moved to another port there, the kernel stops and leaves the VXLAN
        // device's entry in place. So the device's entry is deleted separately.
        if let Some(Act::DeleteFdb(mac, FdbEntry { vtep: Some(_), bridged: true })) =
            op_of(failure).map(|op| &op.act)
        {
            messages::delete_fdb(&mut device_deletions, here.vxlan_index()?, *mac, NTF_SELF);
        }
    }
    if !device_deletions.is_empty() {
        here.route.run(device_deletions)?;
    }
    let is_harmless = |f: &Failure| op_of(f).is_some_and(|op| is_already_deleted(&op.act, f.errno));
    let errors = failures.into_iter().filter(|f| !is_harmless(f));
    Ok(errors.map(|f| (f.index, f.into_error("change a table entry"))).collect())
}

fn table_flags(entry: FdbEntry) -> u8 {
    let own = if entry.vtep.is_some() { NTF_SELF } else { 0 };
    let bridge = if entry.bridged { NTF_MASTER } else { 0 };
    own | bridge
}

fn is_already_deleted(act: &Act, errno: Errno) -> bool {
    let delete = matches!(act, Act::DeleteFdb(..) | Act::DeleteNeighbour(_));
    delete && matches!(errno, Errno::ENOENT | Errno::ENODEV | Errno::ESRCH)
}

/// Deletes and adds elements of the port check and of the bridge's filter. That is one transaction, so a caller that an edited rule still
/// allows loses no packet.
pub fn change_elements(netlink: &mut NetlinkScope, ops: &[Op]) -> Failures {
    let element = |op: &Op| {
        let kind = if op.act.is_removal() { NFT_DEL_SETELEM } else { NFT_NEW_SETELEM };
        match &op.act {
            Act::Allow(allowed) | Act::Forbid(allowed) => Some(filter::change(kind, allowed)),
            Act::Admit(admission) | Act::Revoke(admission) => Some(admissions::change(kind, *admission)),
            _ => None,
        }
    };
    let all: Vec<ElementChange<'_>> = ops.iter().filter_map(element).collect();
    let (deletions, additions) = ops.split_at(ops.iter().take_while(|op| op.act.is_removal()).count());
    let error = match transact(netlink, &all) {
        Ok(None) => return Vec::new(),
        // Deleting an element that does not exist fails the whole transaction. So the elements are then deleted one at a time.
        Ok(Some(failure)) if !deletions.is_empty() && failure.errno == Errno::ENOENT => {
            let mut failures = delete_one_by_one(netlink, all.iter().take(deletions.len()));
            if !additions.is_empty() {
                let later = change_elements(netlink, additions).into_iter();
                failures.extend(later.map(|(index, error)| (deletions.len() + index, error)));
            }
            return failures;
        }
        Ok(Some(failure)) => failure.into_error("change the port check"),
        Err(error) => error,
    };
    // The caller must learn that a policy is missing.
    vec![(ops.iter().position(|op| op.act.enforces_policy()).unwrap_or(0), error)]
}

fn delete_one_by_one<'c>(
    netlink: &mut NetlinkScope,
    deletions: impl Iterator<Item = &'c ElementChange<'c>>,
) -> Failures {
    let mut failures = Vec::new();
    for (index, deletion) in deletions.enumerate() {
        match transact(netlink, std::slice::from_ref(deletion)) {
            Ok(None) => {}
            Ok(Some(failure)) if failure.errno == Errno::ENOENT => {}
            Ok(Some(failure)) => failures.push((index, failure.into_error("change the port check"))),
            Err(error) => failures.push((index, error)),
        }
    }
    failures
}

/// Sends the changes as one transaction. Returns the first one that the kernel rejected, if any.
fn transact(netlink: &mut NetlinkScope, all: &[ElementChange<'_>]) -> Result<Option<Failure>, KernelError> {
    let (batch, ack_index) = filter::transaction(all);
    let failures = netlink.here()?.filter.transact(batch, ack_index)?;
    Ok(failures.into_iter().next())
}
