//! Rules for new names. They apply from [`NAMES_LEVEL`] on, because older managers do not know them, and all managers must decide
//! alike.

use crate::{NewEndpoint, Refusal, State};
use alloc::string::ToString;
use core::iter;
use swarm_model::{DnsName, Endpoint, NAMES_LEVEL, SandboxId, check_new_name};

/// Rejects reserved names, which resolve on every host.
pub fn check<'a>(state: &State, mut names: impl Iterator<Item = &'a DnsName>) -> Result<(), Refusal> {
    if !is_enabled(state) {
        return Ok(());
    }
    names.try_for_each(|name| check_new_name(name.as_str()).map_err(|e| Refusal::Invalid(e.to_string())))
}

/// Also rejects an alias such as `web.lab1` if another sandbox is called `web` on the network `lab1`.
pub fn check_endpoint(state: &State, new: &NewEndpoint) -> Result<(), Refusal> {
    if !is_enabled(state) {
        return Ok(());
    }
    check(state, iter::once(&new.name).chain(&new.aliases))?;
    for alias in &new.aliases {
        if let Some(holder) = endpoint_named_by(state, alias, new.sandbox) {
            let network = state.network(&holder.network).map_or(alias, |network| network.name()).clone();
            let host = state.hostname(holder.node);
            return Err(Refusal::EndpointNameTaken { name: alias.clone(), network, host });
        }
    }
    Ok(())
}

fn is_enabled(state: &State) -> bool {
    state.feature_level() >= NAMES_LEVEL
}

/// The endpoint of another sandbox that this alias already resolves to: `web.lab1` is the endpoint `web` on the network `lab1`.
fn endpoint_named_by<'s>(state: &'s State, alias: &DnsName, sandbox: SandboxId) -> Option<&'s Endpoint> {
    let (name, network) = alias.split_network()?;
    let indices = &state.indices;
    let network = *indices.network_names.get(&network)?;
    let endpoint = state.endpoint(indices.endpoint_names.get(&(network, name))?)?;
    (endpoint.sandbox != sandbox).then_some(endpoint)
}
