//! Finds and detaches the BPF programs with which earlier releases forwarded a network's frames past its bridge.
//!
//! Such a program outlives its daemon, and would keep forwarding by outdated addresses and policies. The bridge takes over without a loss.

use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::tc;
use crate::netlink::wire::{self, Messages};
use nix::errno::Errno;

/// Where `tcmsg` has the interface's index, and the parent.
const INDEX_OFFSET: usize = 4;
const PARENT_OFFSET: usize = 12;

/// The devices that have a queueing discipline for incoming frames. In a network's namespace, only those programs needed one.
pub fn devices(route: &mut NetlinkSocket) -> Result<Vec<u32>, KernelError> {
    let request = |m: &mut Messages| _ = m.begin(tc::GET_QDISC, 0, &tc::header(0, 0, 0, 0));
    let answers = route.dump(request, "look for the BPF programs of an earlier release")?;
    let ingress =
        answers.iter().filter(|answer| wire::u32_at(&answer.body, PARENT_OFFSET) == Some(tc::INGRESS));
    Ok(ingress.filter_map(|answer| wire::u32_at(&answer.body, INDEX_OFFSET)).collect())
}

/// `route` is in the network's namespace.
pub fn detach(route: &mut NetlinkSocket) -> Result<(), KernelError> {
    let mut batch = Messages::default();
    for index in devices(route)? {
        batch.begin(tc::DEL_QDISC, 0, &tc::header(index, 0, tc::INGRESS, 0));
    }
    let absent = [Errno::ENOENT, Errno::EINVAL, Errno::ENODEV];
    route.run_ignoring(batch, &absent, "detach the BPF programs of an earlier release")
}
