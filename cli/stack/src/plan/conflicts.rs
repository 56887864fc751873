//! Finds the reasons why a stack cannot be deployed to this cluster, except those that only a manager can detect.

use super::Deployed;
use super::services::changes_mode;
use crate::route_labels::of_labels;
use crate::{Problem, Stack, StackNetwork, StackSecretOrConfig, StackService};
use swarm_model::{BOUND_PORTS_LEVEL, LOGIN_LEVEL, ROUTES_LEVEL, STACK_LABEL};
use swarm_spec::check_spec_size;

pub fn find(name: &str, stack: &Stack, deployed: &Deployed) -> Vec<Problem> {
    if let Some(problem) = similar_stack(name, stack, deployed) {
        return [problem].into();
    }
    let services = stack
        .services
        .iter()
        .filter_map(|service| Some(Problem::new(service.at, service_conflict(name, service, deployed)?)));
    object_conflicts(name, stack, deployed).into_iter().chain(services).collect()
}

/// The conflicts of networks, secrets and configs. They do not depend on images, so a deploy can report them before it builds.
pub fn object_conflicts(name: &str, stack: &Stack, deployed: &Deployed) -> Vec<Problem> {
    let networks =
        stack.networks.iter().filter_map(|network| Some((network.at, network_conflict(network, deployed)?)));
    let files = stack.files.iter().filter_map(|file| Some((file.at, file_conflict(name, file, deployed)?)));
    networks.chain(files).map(|(at, text)| Problem::new(at, text)).collect()
}

/// Names of services and networks ignore case, so the objects of both stacks would collide.
fn similar_stack(name: &str, stack: &Stack, deployed: &Deployed) -> Option<Problem> {
    let mut stacks = deployed.services.values().filter_map(|service| service.stack());
    let other = stacks.find(|other| *other != name && other.eq_ignore_ascii_case(name))?;
    let text = format!(
        "stack \"{other}\" already exists and differs only in case; use that spelling to update it, or choose another name"
    );
    Some(Problem::new(stack.services.first()?.at, text))
}

fn network_conflict(network: &StackNetwork, deployed: &Deployed) -> Option<String> {
    let name = &network.name;
    match (&network.spec, deployed.networks.get(name)) {
        (None, None) => Some(format!(
            "external network \"{name}\" does not exist in the cluster; create it with `swarmctl network create {name}`"
        )),
        (Some(wanted), Some(known)) if wanted.encrypted && !known.encrypted && !deployed.is_encrypted => {
            Some(format!(
                "network \"{name}\" already exists without encryption, which a deploy cannot change; encrypt all networks with `swarmctl update --encryption on`"
            ))
        }
        _ => None,
    }
}

fn file_conflict(stack: &str, file: &StackSecretOrConfig, deployed: &Deployed) -> Option<String> {
    let (kind, name) = (file.kind, &file.name);
    let data = file.contents.as_ref().and_then(|contents| contents.data.bytes());
    if let Some(Err(reason)) = data.map(|data| kind.check_size(name, data)) {
        return Some(reason);
    }
    match (&file.contents, deployed.files.get(&(kind, name.clone()))) {
        (None, None) => Some(format!(
            "external {kind} \"{name}\" does not exist; create it with `swarmctl {kind} create {name} FILE`; \
             for the stack's deployers to use it, add `--label {STACK_LABEL}={stack}`"
        )),
        // The API would take empty data in an update to mean "keep the data".
        _ if data.is_some_and(<[u8]>::is_empty) => Some(format!("{kind} \"{name}\" is empty")),
        (Some(contents), Some(known)) if contents.is_template != known.is_template => Some(format!(
            "cannot change the `template_driver` of existing {kind} \"{name}\"; use a different name"
        )),
        _ => None,
    }
}

fn service_conflict(stack: &str, service: &StackService, deployed: &Deployed) -> Option<String> {
    let (name, level) = (&service.name, deployed.feature_level);
    // A manager would reject the request as a whole, without naming the service.
    if let Err(reason) = check_spec_size(service.spec.to_json().to_string().as_bytes()) {
        return Some(format!("service \"{name}\": {reason}"));
    }
    // An older manager accepts the address as an unknown field, and opens the port on all addresses.
    if level < BOUND_PORTS_LEVEL && service.spec.endpoint.ports.iter().any(|port| port.bound_ip().is_some()) {
        return Some(format!(
            "service \"{name}\" binds a port to a host IP, which requires feature level {BOUND_PORTS_LEVEL}, but the cluster is at \
             level {level}; upgrade all managers first"
        ));
    }
    // An older manager stores the labels, and serves nothing.
    if level < ROUTES_LEVEL && service.has_routes() {
        return Some(format!(
            "service \"{name}\" has HTTP routes, which require feature level {ROUTES_LEVEL}, but the cluster is at level {level}; \
             upgrade all managers first"
        ));
    }
    if level < LOGIN_LEVEL && of_labels(&service.spec.labels).any(|route| route.basic_auth.is_some()) {
        return Some(format!(
            "service \"{name}\" uses basic_auth, which requires feature level {LOGIN_LEVEL}, but the cluster is at level {level}; \
             upgrade all managers first"
        ));
    }
    let known = deployed.services.get(name)?;
    if let Some(other) = known.stack().filter(|other| *other != stack) {
        return Some(format!(
            "service \"{name}\" belongs to stack \"{other}\"; rename it in one of the stacks"
        ));
    }
    if !changes_mode(&known.spec, &service.spec) {
        return None;
    }
    let (from, to) = (&known.spec.mode, &service.spec.mode);
    // A deploy recreates a service only to make it a job. Recreating a server would cause an outage, and a job that became a server
    // would run again after every exit.
    if to.is_job() {
        return known.has_irreplaceable_login.then(|| {
            format!("service \"{name}\" would lose its registry login when it is recreated as a job; add `--with-registry-auth`")
        });
    }
    Some(format!(
        "service \"{name}\" cannot change its mode from {} to {}; remove it first with `swarmctl service rm {name}`",
        from.name(),
        to.name()
    ))
}
