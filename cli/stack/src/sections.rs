//! Builds a stack from the sections of its merged files.

use crate::budget::Budget;
use crate::build_sections::select_builds;
use crate::fields::{Fields, Findings};
use crate::inputs::{Inputs, Options};
use crate::network_drivers;
use crate::networks::{read_networks, used_networks};
use crate::objects::{backed_up, read_volumes};
use crate::redirects::check_loops;
use crate::relations::resolve;
use crate::routes::{check_protocols, share_certificates};
use crate::scope::Scope;
use crate::secrets_and_configs::{load_used, read_secrets_and_configs};
use crate::service::read_service;
use crate::stack::{Stack, StackService};
use crate::yaml::{Entry, Node};
use crate::{backups, declared_volumes, gates, keys, stack_backup};
use std::collections::{BTreeMap, BTreeSet};

pub struct Services {
    /// With `extends` resolved. They keep their order.
    pub active: Vec<Entry>,
    /// The services whose profiles are not active. A build can use their images.
    pub inactive: Vec<Entry>,
    /// The keys of the services that become jobs, because another service waits for their completion.
    pub awaited: BTreeSet<String>,
}

/// `root` is the file without its services.
pub fn read_sections(
    root: &Node,
    services: &Services,
    inputs: &Inputs<'_>,
    options: &Options,
    findings: &Findings,
) -> Stack {
    let top = Fields::new(root, &keys::FILE, findings);
    let (networks, unsupported_drivers) = read_networks(&top, inputs.stack);
    let scope = Scope {
        inputs,
        is_remote: options.is_remote,
        networks,
        build: &options.build,
        volumes: read_volumes(&top, inputs),
        files: read_secrets_and_configs(&top, inputs.stack),
        budget: Budget::default(),
        client_paths: Vec::new().into(),
    };
    if top.peek("name").and_then(Node::as_text) == Some(inputs.stack) {
        top.accept("name");
    }
    let context = top.text("x-context");
    let drafts = services
        .active
        .iter()
        .map(|entry| findings.in_service(&entry.key, || read_service(entry, &scope, findings)))
        .collect();
    let entries = services.active.iter().chain(&services.inactive);
    let mut services = resolve(drafts, &services.awaited, &scope.budget, findings);
    for (service, entry) in services.iter().zip(entries.clone()) {
        findings.in_service(&entry.key, || gates::check(service, &entry.node, findings));
    }
    let backup = stack_backup::apply(&top, &scope.volumes, &mut services);
    top.finish();
    let specs = services.iter().map(|service| &service.spec);
    let project_volumes = declared_volumes::find(inputs.stack, &scope.volumes, specs.clone(), findings);
    let others =
        backed_up(&scope.volumes).filter(|(name, _)| project_volumes.iter().all(|own| own.name != *name));
    backups::note_unmounted(specs, others, findings);
    let (builds, build_names) = select_builds(&mut services, entries, root, &scope, findings);
    check_protocols(&services, findings);
    share_certificates(&mut services, findings);
    check_unique_names(&services, findings);
    check_loops(&services, findings);
    let networks = used_networks(scope.networks, &services);
    network_drivers::reject_used(unsupported_drivers, &networks, findings);
    let files = load_used(scope.files, inputs, &scope.budget, findings);
    Stack {
        networks,
        files,
        services,
        builds,
        build_names,
        inactive_services: Vec::new(),
        project_volumes,
        backup,
        origins: BTreeMap::new(),
        context,
        notes: Vec::new(),
        warnings: Vec::new(),
        sources: Vec::new(),
        restores: None,
    }
}

/// Names in the cluster have no dots and ignore case, so two keys can result in one name.
fn check_unique_names(services: &[StackService], findings: &Findings) {
    let mut keys = BTreeMap::new();
    for StackService { at, key, name, .. } in services {
        if let Some(other) = keys.insert(name.to_ascii_lowercase(), key) {
            findings.error(
                *at,
                format!("services \"{other}\" and \"{key}\" would both be named \"{name}\"; rename one"),
            );
        }
    }
}
