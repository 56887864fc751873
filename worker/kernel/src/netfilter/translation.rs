//! Falls back to NAT in namespaces where the kernel rejects rules that rewrite a packet's header.

use super::expressions::{Data, Expressions, Field};
use super::transaction::Transaction;
use crate::KernelError;
use nix::errno::Errno;
use swarm_overlay::rules::Translation;

const PROBE_TABLE: &str = "swarmd-probe";
/// The offset of the checksum in the UDP header.
pub(super) const UDP_CHECKSUM: u32 = 6;

/// Calls `load` with [`Translation::Rewrite`], and again with [`Translation::Nat`] if the calling thread's namespace needs that. The program
/// `nft` reports no error code, so a probe finds out why it has failed.
pub fn load_with_fallback(load: impl Fn(Translation) -> Result<(), KernelError>) -> Result<(), KernelError> {
    load(Translation::Rewrite)
        .or_else(|error| if rejects_rewriting() { load(Translation::Nat) } else { Err(error) })
}

fn rejects_rewriting() -> bool {
    let probed = Transaction::create(PROBE_TABLE, |transaction| {
        let mut rule = Expressions::default();
        rule.load_constant(Data::Bytes(&[0; 2])).store_field(Field::SOURCE_PORT, UDP_CHECKSUM);
        // No hook leads to this chain, so no packet passes the rule.
        transaction.chain("unused", None);
        transaction.rule("unused", &rule, None);
        transaction.delete_table();
    });
    probed.is_err_and(|error| error.errno() == Some(Errno::EPERM))
}
