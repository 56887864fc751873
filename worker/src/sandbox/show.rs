//! Converts sandboxes for API responses.

use super::files::{HOSTS, RESOLV_CONF};
use super::publish::publications;
use crate::WorkerConfig;
use crate::context::WorkerContext;
use crate::store::{KnownNetworks, Link, Origin, Phase, Sandbox};
use swarm_model::{Network, NetworkId, SandboxId};
use swarm_overlay::{HostFacts, PortName, local::local_mtu, mtu::network_mtu};
use swarm_proto::v1;

/// Everything that is needed to show a sandbox, besides its record.
struct ViewContext<'a> {
    config: &'a WorkerConfig,
    known: KnownNetworks<'a>,
    facts: &'a HostFacts,
}

fn show(sandbox: &Sandbox, context: &ViewContext<'_>) -> v1::Sandbox {
    let files = context.config.files_of(sandbox.id);
    let text = |path: std::path::PathBuf| path.to_string_lossy().into_owned();
    // A command on the host's own network uses the host's files.
    let file = |name| if sandbox.origin == Origin::Host { String::new() } else { text(files.join(name)) };
    let kind = match sandbox.origin {
        Origin::Run | Origin::Host => v1::SandboxKind::Run,
        Origin::Path(_) | Origin::Process(_) | Origin::Handle | Origin::Router => v1::SandboxKind::Attached,
        Origin::Tap => v1::SandboxKind::Tap,
        Origin::Engine(_) => v1::SandboxKind::Container,
    };
    let state = match sandbox.phase {
        Phase::Creating | Phase::Ready => v1::SandboxState::Created,
        Phase::Running(_) => v1::SandboxState::Running,
        Phase::Removing => v1::SandboxState::Exited,
    };
    v1::Sandbox {
        id: sandbox.id.to_string(),
        name: sandbox.name.to_string(),
        kind: kind.into(),
        state: state.into(),
        pid: sandbox.process().map_or(0, |process| process.pid),
        netns: text(context.config.netns_of(sandbox.id)),
        command: sandbox.command.clone(),
        created_ms: sandbox.created_ms,
        endpoints: sandbox.links.iter().map(|link| show_link(link, context)).collect(),
        hostname: sandbox.hostname.clone(),
        resolv_conf: file(RESOLV_CONF),
        hosts: file(HOSTS),
        viewpoint: swarm_netns::viewpoint(),
        owner: sandbox.owner.clone(),
        publish: publications(sandbox).iter().map(Into::into).collect(),
    }
}

fn show_link(link: &Link, context: &ViewContext<'_>) -> v1::SandboxEndpoint {
    let assigned = context.known.assigned;
    let endpoint = assigned.endpoints.get(&link.endpoint);
    let name = link.network.and_then(|id| context.known.name(id));
    let mac = link.given.as_ref().map(|given| given.mac).or_else(|| endpoint.map(|endpoint| endpoint.mac));
    // An interface in passthru mode has the MAC address of its parent, which may change.
    let is_passthru = link.network.is_some_and(|id| context.known.is_passthru(id));
    let mac = if is_passthru { None } else { mac };
    v1::SandboxEndpoint {
        id: link.endpoint.to_string(),
        network: link.network.map(|id| id.to_string()).unwrap_or_default(),
        network_name: name.map_or_else(|| link.reference.clone(), ToString::to_string),
        addresses: link.addresses(assigned).iter().map(ToString::to_string).collect(),
        mac: mac.map(|mac| mac.to_string()).unwrap_or_default(),
        ifname: link.ifname.clone(),
        // A container gets its aliases after its endpoint, and only the cluster's record has them.
        aliases: endpoint
            .map_or(&link.aliases, |endpoint| &endpoint.aliases)
            .iter()
            .map(ToString::to_string)
            .collect(),
        mtu: link.network.map_or(0, |id| mtu_of(id, context)),
        readiness: v1::Readiness::from(endpoint.map(|endpoint| endpoint.readiness).unwrap_or_default())
            .into(),
        configuration: link.configuration.clone(),
        host_ifname: match link.exposed {
            true => PortName::of_exposed(link.endpoint).to_string(),
            false => String::new(),
        },
    }
}

fn mtu_of(network: NetworkId, context: &ViewContext<'_>) -> u32 {
    let facts = context.facts;
    let on_overlay = |network: &Network| network_mtu(network, context.known.assigned, facts);
    match context.known.own.get(&network) {
        Some(own) => local_mtu(own, facts),
        None => context.known.assigned.networks.get(&network).map_or(0, on_overlay),
    }
}

/// One of this host's sandboxes; `None` if it does not exist anymore.
pub(crate) fn view(host: &WorkerContext, id: SandboxId) -> Option<v1::Sandbox> {
    let sandbox = host.sandboxes.store.get(id)?;
    view_all(host, std::slice::from_ref(&sandbox)).pop()
}

/// Several sandboxes, in the given order.
pub(crate) fn view_all(host: &WorkerContext, sandboxes: &[Sandbox]) -> Vec<v1::Sandbox> {
    let facts = host.kernel.facts.facts.borrow().clone();
    host.known(|known| {
        let context = ViewContext { config: &host.config, known, facts: &facts };
        sandboxes.iter().map(|sandbox| show(sandbox, &context)).collect()
    })
}
