//! Rejects network attachments for which no task could get an endpoint. A service that has one already keeps it, so that it remains
//! updatable.

use super::error::DocumentError;
use swarm_model::{DnsName, ServiceNetwork, check_new_name};

/// `name`: what the document calls the network. `listed`: the attachments before this one. `previous`: those of the spec that an update
/// replaces.
pub fn check(
    name: &str,
    new: &ServiceNetwork,
    listed: &[ServiceNetwork],
    previous: &[ServiceNetwork],
) -> Result<(), DocumentError> {
    // Tasks have no endpoints on a macvlan network.
    if new.macvlan.is_some() {
        return Ok(());
    }
    let is_same_network = |other: &&ServiceNetwork| other.network == new.network;
    let existing = || previous.iter().filter(is_same_network);
    if listed.iter().filter(is_same_network).count() >= existing().count().max(1) {
        return Err(DocumentError::NetworkTwice(name.into()));
    }
    let is_new = |alias: &&DnsName| !existing().any(|old| old.aliases.contains(*alias));
    let mut new_aliases = new.aliases.iter().filter(is_new);
    new_aliases.try_for_each(|alias| check_new_name(alias.as_str())).map_err(DocumentError::ReservedAlias)
}
