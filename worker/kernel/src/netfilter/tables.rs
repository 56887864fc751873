//! Loads an nftables table of family `ip` in the calling thread's namespace, unless the kernel already has exactly this table.

use super::filter::LoadedRules;
use super::transaction::Transaction;
use super::typed::TypedTable;
use super::{filter, nft};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::NFT_FAMILY_IPV4;
use crate::netlink::wire::Messages;
use swarm_overlay::mesh::Table;
use swarm_overlay::rules::{Expected, RulesDigest};

/// Makes the table `name` equal to `wanted`; `None` removes it. Returns true if something had to be changed.
pub fn ensure(name: &str, wanted: Option<&Table>) -> Result<bool, KernelError> {
    match (compare(name, wanted)?, wanted) {
        (LoadedRules::None, None) | (LoadedRules::Expected, Some(_)) => return Ok(false),
        (LoadedRules::None, Some(table)) => create(table)?,
        (_, Some(table)) => replace(table)?,
        (_, None) => Transaction::delete(name)?,
    }
    Ok(true)
}

/// Loads a table of which the kernel has no rules.
fn create(table: &Table) -> Result<(), KernelError> {
    match TypedTable::of(table) {
        Some(typed) => Transaction::create(table.name, |transaction| typed.add_to(transaction)),
        // `creation` removes nothing, so nft need not wait for the kernel. It fails if a table without rules is in the way.
        None => nft::load(&table.creation()).or_else(|_| nft::load(&table.text())),
    }
}

fn replace(table: &Table) -> Result<(), KernelError> {
    match TypedTable::of(table) {
        Some(typed) => Transaction::replace(table.name, |transaction| typed.add_to(transaction)),
        None => nft::load(&table.text()),
    }
}

/// True if the table `name` equals `wanted`. `None`: there must be no such table.
pub fn is_loaded(name: &str, wanted: Option<&Table>) -> Result<bool, KernelError> {
    let required = if wanted.is_some() { LoadedRules::Expected } else { LoadedRules::None };
    Ok(compare(name, wanted)? == required)
}

fn compare(name: &str, wanted: Option<&Table>) -> Result<LoadedRules, KernelError> {
    let request = |m: &mut Messages| filter::get_rules(m, NFT_FAMILY_IPV4, name);
    let answers = NetlinkSocket::filter()?.dump_or_nothing(request, &format!("read the table {name}"))?;
    let nothing = Expected { digest: RulesDigest(0), rules: 0 };
    Ok(filter::compare_rules(&answers, name, wanted.map_or(nothing, Table::expected)))
}
