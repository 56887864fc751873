//! Estimates how much space an object takes in the log, so that objects that are too large can be rejected. The estimate is never
//! too low.

use crate::limits::MAX_OBJECT_BYTES;
use crate::{NewEndpoint, Refusal};
use alloc::collections::BTreeMap;
use alloc::string::String;
use core::fmt::Display;
use swarm_model::{
    Callers, DnsName, EarlierVersion, Engine, IpamConfig, NetworkLabels, NetworkSpec, PolicyRule, Release,
    ReleaseStep, ReleasedFile, Service, StepWait, StoredSpec,
};

/// Ids, numbers and field names of one object, with their encoding.
const FIXED: usize = 512;
/// The longest address or CIDR as text, with its encoding.
pub const ADDRESS: usize = 64;
/// One published port, with its field names.
const PORT: usize = 48;
/// The encoding of one short text, without the text.
const FRAME: usize = 5;

pub fn check_text(what: &str, text: &str, limit: usize) -> Result<(), Refusal> {
    match text.len() {
        bytes if bytes > limit => Err(Refusal::TooLong { what: what.into(), bytes, limit }),
        _ => Ok(()),
    }
}

pub fn check_object(what: impl Display, bytes: usize) -> Result<(), Refusal> {
    if bytes <= MAX_OBJECT_BYTES {
        return Ok(());
    }
    Err(Refusal::TooLong { what: alloc::format!("{what}"), bytes, limit: MAX_OBJECT_BYTES })
}

pub fn of_map(map: &BTreeMap<String, String>) -> usize {
    map.iter().map(|(key, value)| key.len() + value.len() + 2 * FRAME).sum()
}

pub fn of_network(spec: &NetworkSpec) -> usize {
    // Each subnet is stored twice: in the spec and, as allocated, in the network.
    let subnets: usize = spec.ipam.iter().map(of_ipam).sum();
    let names = spec.name.as_str().len() + spec.config_from.as_ref().map_or(0, String::len);
    FIXED + names + 2 * subnets + of_map(&spec.options) + of_map(&spec.labels)
}

fn of_ipam(config: &IpamConfig) -> usize {
    let aux: usize = config.aux_addresses.keys().map(|name| name.len() + FRAME + ADDRESS).sum();
    3 * ADDRESS + aux
}

pub fn of_endpoint(new: &NewEndpoint) -> usize {
    of_names(&new.name, &new.aliases) + new.ports.len() * PORT + new.labels.as_deref().map_or(0, of_labels)
}

pub fn of_labels(labels: &NetworkLabels) -> usize {
    let rules = labels.policy.iter().flat_map(|policy| &policy.rules);
    let of_rule = |rule: &PolicyRule| {
        let (Callers::Sibling(name) | Callers::Stack(name) | Callers::Service(name)) = &rule.callers;
        PORT + name.as_str().len()
    };
    3 * ADDRESS + labels.stack.as_ref().map_or(0, |stack| stack.len()) + rules.map(of_rule).sum::<usize>()
}

/// The size of an endpoint with these names.
pub fn of_names(name: &DnsName, aliases: &[DnsName]) -> usize {
    let aliases: usize = aliases.iter().map(|alias| alias.as_str().len() + FRAME).sum();
    // Aliases count twice, because a virtual IP repeats its alias.
    FIXED + name.as_str().len() + 2 * ADDRESS + 2 * aliases
}

pub fn of_engine(engine: &Engine) -> usize {
    let platform = engine.platform.os.len() + engine.platform.architecture.len();
    let names: usize =
        engine.config_networks.iter().chain(&engine.shares).map(|name| name.len() + FRAME).sum();
    FIXED + engine.version.len() + platform + names + of_map(&engine.labels)
}

pub fn of_service(spec: &StoredSpec) -> usize {
    let texts =
        spec.document.len() + spec.template.len() + spec.login.as_ref().map_or(0, |login| login.0.len());
    let aliases = spec
        .networks
        .iter()
        .flat_map(|attachment| &attachment.aliases)
        .map(|alias| alias.as_str().len() + FRAME);
    let placement = &spec.placement;
    let rules = placement.constraints.len() + placement.spread_over.len() + placement.platforms.len();
    let constraint_values: usize =
        placement.constraints.iter().map(|constraint| constraint.value.len()).sum();
    let targets: usize = spec.files.iter().map(|file| file.target.len()).sum();
    let fixed = FIXED
        * (1 + spec.networks.len()
            + spec.ports.len()
            + spec.files.len()
            + spec.routes.len()
            + spec.images.len()
            + spec.backups.len()
            + rules);
    fixed + texts + targets + aliases.sum::<usize>() + constraint_values + of_map(&spec.labels)
}

/// The size of all specs that a service keeps. It includes room for the two that any change keeps for rollbacks, so scaling down never
/// needs more.
pub fn of_versions(service: &Service) -> usize {
    let current = of_service(&service.spec);
    let for_rollback =
        |kept: &Option<EarlierVersion>| kept.as_ref().map_or(0, |kept| of_service(&kept.spec)).max(current);
    let earlier: usize = service.earlier.values().map(|spec| of_service(spec)).sum();
    current + for_rollback(&service.previous) + for_rollback(&service.last_changed) + earlier
}

pub fn of_line(line: &str) -> usize {
    line.len() + FRAME
}

/// The size of a release without its secrets and configs.
pub fn of_release(release: &Release) -> usize {
    let changes: usize = release.changes.iter().map(|line| of_line(line)).sum();
    let services: usize = release.services.values().map(|service| FIXED + of_service(&service.spec)).sum();
    let networks: usize = release.networks.values().map(of_network).sum();
    let steps: usize = release.run.iter().flat_map(|run| &run.steps).map(of_step).sum();
    let dependencies: usize = release.dependencies.values().map(|waits| of_waits(waits)).sum();
    // The user, the message and the result are bounded.
    MAX_OBJECT_BYTES + changes + services + networks + steps + dependencies + FIXED * release.awaited.len()
}

pub fn of_step(step: &ReleaseStep) -> usize {
    let predecessors = step
        .takeover
        .iter()
        .flat_map(|takeover| &takeover.predecessors)
        .chain(&step.takes_from)
        .map(|name| of_line(name));
    let failure = step.failure().map_or(0, |failure| failure.error.len() + failure.details.len());
    FIXED + step.name.len() + of_waits(&step.after) + predecessors.sum::<usize>() + failure
}

pub fn of_waits(waits: &[StepWait]) -> usize {
    waits.iter().map(|wait| PORT + wait.service.len()).sum()
}

pub fn of_released_file(file: &ReleasedFile) -> usize {
    FIXED + file.document.len() + file.data.0.len()
}

pub fn of_node(hostname: &str, labels: &BTreeMap<String, String>) -> usize {
    FIXED + 2 * ADDRESS + hostname.len() + of_map(labels)
}
