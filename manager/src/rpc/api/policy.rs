//! Applies network policies to the records: tests a connection, and finds rules that match nothing.

use std::collections::BTreeSet;
use swarm_deployer::StackScope;
use swarm_model::policy_decision::{Identity, Verdict, decide};
use swarm_model::{
    ALLOW_FROM_LABEL, Callers, DnsName, Endpoint, HostPort, NetworkId, NetworkLabels, POLICY_LEVEL, Policy,
    Service, ServiceId, StoredSpec, stack_name,
};
use swarm_proto::v1::{self, PolicyVerdict};
use swarm_proto::{enum_field, parse};
use swarm_state::State;
use tonic::Status;

/// A service, container or sandbox.
struct Party {
    identity: Identity,
    policy: Option<Policy>,
    networks: BTreeSet<NetworkId>,
    /// Only known for services.
    macvlans: Vec<DnsName>,
    rule_warnings: Vec<String>,
}

/// A warning for each of these endpoints' nodes that is too old to enforce a policy. The scheduler moves tasks away from there, but only if
/// another node can take them.
pub fn unenforced_warnings<'s>(state: &State, endpoints: impl Iterator<Item = &'s Endpoint>) -> Vec<String> {
    let warning = |endpoint: &Endpoint| {
        let node = state.node(&endpoint.node).filter(|node| node.features < POLICY_LEVEL)?;
        let (name, host) = (Identity::of(endpoint).service, &node.hostname);
        Some(format!(
            "the policy of \"{name}\" is not enforced on node \"{host}\", whose swarmd is too old; upgrade it"
        ))
    };
    endpoints.filter_map(warning).collect::<BTreeSet<_>>().into_iter().collect()
}

/// An older manager accepts a policy as an ordinary label, which has no effect until the feature level rises.
pub fn below_level_warning(state: &State) -> Option<String> {
    let warning = "policies are not enforced, because a manager is too old; upgrade all managers";
    (state.feature_level() < POLICY_LEVEL).then(|| warning.to_owned())
}

/// [`unenforced_warnings`] for a service that is about to get this spec.
pub fn unenforced_in_service(state: &State, id: &ServiceId, spec: &StoredSpec) -> Vec<String> {
    let tasks = state.tasks_of(id).filter(|_| spec.labels.contains_key(ALLOW_FROM_LABEL));
    let endpoints = tasks.flat_map(|task| &task.endpoints).filter_map(|id| state.endpoint(id));
    unenforced_warnings(state, endpoints.filter(|endpoint| !endpoint.is_ingress_target()))
}

/// A warning for each rule that names a published port instead of its target.
pub fn published_port_warnings(spec: &StoredSpec) -> Vec<String> {
    let Ok(Some(policy)) = Policy::of(&spec.labels) else { return Vec::new() };
    let name = &spec.name;
    let mut warnings = Vec::new();
    for rule in &policy.rules {
        let Some(target) = rule.intended_target(&spec.ports) else { continue };
        warnings.push(format!(
            "the rule \"{rule}\" of \"{name}\" names a published port, but {ALLOW_FROM_LABEL} applies to the container's ports; \
             use the target port {target}"
        ));
    }
    warnings
}

pub fn test(state: &State, request: &v1::TestPolicyRequest) -> Result<v1::TestPolicyResponse, Status> {
    let (caller, receiver) = (find(state, "from", &request.from)?, find(state, "to", &request.to)?);
    let port = u16::try_from(request.port)
        .map_err(|_| Status::invalid_argument("the port is greater than 65535"))?;
    let port = HostPort { protocol: enum_field("protocol", request.protocol)?, port };
    let (verdict, rule) = match &receiver.policy {
        _ if caller.networks.is_disjoint(&receiver.networks) => {
            (PolicyVerdict::NoSharedNetwork, String::new())
        }
        None => (PolicyVerdict::NoPolicy, String::new()),
        Some(policy) => match decide(policy, &receiver.identity, &caller.identity, Some(port)) {
            Verdict::Allowed(rule) => (PolicyVerdict::Allowed, rule.to_string()),
            Verdict::Audited => (PolicyVerdict::Audited, policy.list()),
            Verdict::Denied => (PolicyVerdict::Denied, policy.list()),
        },
    };
    let endpoints =
        state.protected_endpoints().filter(|endpoint| Identity::of(endpoint) == receiver.identity);
    let mut warnings = unenforced_warnings(state, endpoints);
    warnings.extend(below_level_warning(state).filter(|_| receiver.policy.is_some()));
    let unprotected = |network| {
        format!(
            "\"{}\" is also reachable on macvlan network \"{network}\", where no policy applies",
            request.to
        )
    };
    warnings.extend(receiver.macvlans.iter().map(unprotected));
    warnings.extend(receiver.rule_warnings);
    Ok(v1::TestPolicyResponse { verdict: verdict.into(), rule, warnings })
}

fn find(state: &State, field: &str, name: &str) -> Result<Party, Status> {
    let name: DnsName = parse(field, name, "the name of a service, container or sandbox")?;
    if let Some(service) = state.service_named(&name) {
        let networks = service.spec.overlays().map(|attached| attached.network).collect();
        return Ok(Party {
            identity: identity_of(service),
            policy: NetworkLabels::of_service(service).policy,
            networks,
            rule_warnings: published_port_warnings(&service.spec),
            macvlans: service.spec.macvlans().map(|network| network.name.clone()).collect(),
        });
    }
    let is_ingress =
        |endpoint: &Endpoint| state.ingress().is_some_and(|ingress| ingress.id == endpoint.network);
    let candidates = || state.endpoints().filter(|endpoint| !is_ingress(endpoint));
    let found = candidates().find(|endpoint| endpoint.name == name || Identity::of(endpoint).service == name);
    let found = found.ok_or_else(|| {
        Status::not_found(format!("no service, container or sandbox \"{name}\" is on a cluster network"))
    })?;
    let networks =
        candidates().filter(|endpoint| endpoint.sandbox == found.sandbox).map(|endpoint| endpoint.network);
    Ok(Party {
        identity: Identity::of(found),
        policy: found.policy().cloned(),
        networks: networks.collect(),
        rule_warnings: Vec::new(),
        macvlans: Vec::new(),
    })
}

pub fn identity_of(service: &Service) -> Identity {
    Identity::new(&service.spec.name, Some(&NetworkLabels::of_service(service)))
}

/// Everyone whom a rule could name.
pub fn all_identities(state: &State) -> BTreeSet<Identity> {
    state.services().map(identity_of).chain(state.endpoints().map(Identity::of)).collect()
}

/// A warning for each rule that names nobody. `deployed_with`: the other services of the stack, which may not exist yet.
pub fn unmatched_rules(
    state: &State,
    scope: &StackScope,
    spec: &StoredSpec,
    deployed_with: &[String],
) -> Vec<String> {
    let Ok(Some(policy)) = Policy::of(&spec.labels) else { return Vec::new() };
    let stack: Option<DnsName> = stack_name(&spec.labels).and_then(|stack| stack.parse().ok());
    let in_stack = |service: DnsName| Identity { service, stack: stack.clone() };
    let (receiver, mut known) = (in_stack(spec.name.clone()), all_identities(state));
    known.extend(
        deployed_with.iter().filter_map(|name| name.parse().ok()).map(in_stack).chain([receiver.clone()]),
    );
    // A deployer must not learn the names in other stacks.
    let is_visible = |callers: &Callers| scope.grants().is_none() || matches!(callers, Callers::Sibling(_));
    let rules = policy.rules.iter().filter(|rule| is_visible(&rule.callers));
    rules
        .filter(|rule| !known.iter().any(|caller| receiver.names(&rule.callers, caller)))
        .map(|rule| {
            format!("the rule \"{rule}\" of swarm.allow-from matches no service, container or sandbox yet")
        })
        .collect()
}

#[cfg(test)]
#[test]
fn verdict_below_the_policy_level_comes_with_a_warning() {
    use crate::testing::{apply, of_level};
    use swarm_state::{Command, CreateService};

    let warnings = |level: u32| {
        let mut state = of_level(level, &[(1, level)]);
        let document =
            r#"{"Labels": {"swarm.allow-from": "web"}, "TaskTemplate": {"ContainerSpec": {"Image": "db"}}}"#;
        let name = "db".parse().unwrap();
        let spec = swarm_services::read_service(document, None, &name, None, &|_| None).unwrap().spec;
        let create = CreateService { id: ServiceId::from_random([1; 16]), spec, release: Default::default() };
        apply(&mut state, Command::CreateService(create.into()));
        let protocol = v1::Protocol::Tcp.into();
        let request = v1::TestPolicyRequest { from: "db".into(), to: "db".into(), port: 80, protocol };
        test(&state, &request).unwrap().warnings
    };
    assert!(warnings(POLICY_LEVEL - 1)[0].contains("not enforced"));
    assert_eq!(warnings(POLICY_LEVEL), [""; 0]);
}

#[cfg(test)]
#[test]
fn rule_with_a_published_port_gets_a_warning_on_deploy() {
    let document = r#"{"Labels": {"swarm.allow-from": "web:8080"}, "TaskTemplate": {"ContainerSpec": {"Image": "db"}},
        "EndpointSpec": {"Ports": [{"PublishedPort": 8080, "TargetPort": 80, "PublishMode": "host"}]}}"#;
    let name = "db".parse().unwrap();
    let spec = swarm_services::read_service(document, None, &name, None, &|_| None).unwrap().spec;
    assert!(super::service_warnings::spec_warnings(&spec).any(|text| text.ends_with("target port 80")));
}
