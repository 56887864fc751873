//! Builds a stack from the sections of its merged files.

use crate::fields::{Fields, Findings};
use crate::files::{load_used, read_files};
use crate::inputs::Inputs;
use crate::keys;
use crate::networks::read_networks;
use crate::objects::read_volumes;
use crate::relations::resolve;
use crate::scope::Scope;
use crate::service::read_service;
use crate::stack::{Stack, StackService};
use crate::yaml::{Entry, Node};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_spec::is_built_in_network;

/// `root`: the file without its services. `services`: the active ones, with `extends` resolved. They keep their order.
pub fn read_sections(root: &Node, services: &[Entry], inputs: &Inputs<'_>, findings: &Findings) -> Stack {
    let top = Fields::new(root, &keys::FILE, findings);
    let scope = Scope {
        inputs,
        networks: read_networks(&top, inputs.stack),
        volumes: read_volumes(&top, inputs),
        files: read_files(&top, inputs.stack),
    };
    if top.peek("name").and_then(Node::as_text) == Some(inputs.stack) {
        top.accept("name");
    }
    top.finish();
    let drafts = services.iter().map(|entry| read_service(entry, &scope, findings)).collect();
    let services = resolve(drafts, findings);
    check_unique_names(&services, findings);
    // Every node has the built-in networks, and the cluster does not list them.
    let mut used: BTreeSet<&String> =
        services.iter().flat_map(StackService::networks).filter(|name| !is_built_in_network(name)).collect();
    let networks = scope.networks.into_values().filter(|network| used.remove(&network.name)).collect();
    let files = load_used(scope.files, inputs, findings);
    Stack { networks, files, services, inactive_services: Vec::new(), notes: Vec::new(), sources: Vec::new() }
}

/// Names in the cluster have no dots and ignore case, so two keys can result in one name.
fn check_unique_names(services: &[StackService], findings: &Findings) {
    let mut keys = BTreeMap::new();
    for StackService { at, key, name, .. } in services {
        if let Some(other) = keys.insert(name.to_ascii_lowercase(), key) {
            findings.error(*at, format!("services {other} and {key} would both be named {name}: rename one"));
        }
    }
}
