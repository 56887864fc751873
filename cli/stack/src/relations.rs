//! Relations between services: `depends_on` and `links`.

use crate::budget::Budget;
use crate::fields::{self, Fields, Findings};
use crate::networks::{add_alias, remove_repeated_aliases};
use crate::stack::{Condition, Dependency, StackService};
use crate::yaml::{Entry, Node, Value};
use crate::{At, keys};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{Alias, SCHEDULE_LABEL, ServiceMode};
use swarm_spec::{RestartCondition, RestartPolicy, UpdateConfig};

const COMPLETED: &str = "service_completed_successfully";

/// The dependencies and links of one service. The services that it names may not exist.
pub struct Relations {
    depends_on: Vec<(At, Dependency)>,
    links: Vec<Link>,
    /// The file sets a restart policy. If it does not, a service that becomes a job is never restarted.
    has_restart_policy: bool,
}

/// `SERVICE[:ALIAS]`
struct Link {
    at: At,
    service: String,
    alias: String,
}

impl Relations {
    pub fn read(service: &Fields<'_>) -> Self {
        let findings = service.findings;
        let named = |item: &Node| Some((item.at, fields::text(item, findings)?));
        let long = |entry: &Entry| {
            let read = |fields: &Fields<'_>| dependency(&entry.key, fields);
            (entry.at, Fields::read_all(&entry.node, &keys::DEPENDENCY, findings, read))
        };
        let depends_on = match service.take("depends_on") {
            Some(Node { value: Value::Map(entries), .. }) => entries.iter().map(long).collect(),
            Some(node) => {
                node.items().iter().filter_map(named).map(|(at, name)| (at, started(name))).collect()
            }
            None => Vec::new(),
        };
        let link = |(at, text): (At, String)| {
            let (service, alias) = text.split_once(':').unwrap_or((&text, &text));
            Link { at, service: service.to_owned(), alias: alias.to_owned() }
        };
        let links = service.take("links").map(Node::items).unwrap_or_default();
        let has_restart_policy =
            service.peek("restart").and_then(Node::as_text).is_some_and(|text| !text.is_empty())
                || service.peek("deploy").is_some_and(|deploy| deploy.get("restart_policy").is_some());
        Self { depends_on, links: links.iter().filter_map(named).map(link).collect(), has_restart_policy }
    }
}

fn started(service: String) -> Dependency {
    Dependency { service, condition: Condition::Started, is_required: true }
}

fn dependency(service: &str, fields: &Fields<'_>) -> Dependency {
    let expected = "service_started, service_healthy or service_completed_successfully";
    let condition = fields.read("condition", expected, |text| match text {
        "service_started" => Some(Condition::Started),
        "service_healthy" => Some(Condition::Healthy),
        COMPLETED => Some(Condition::Completed),
        _ => None,
    });
    Dependency {
        service: service.to_owned(),
        condition: condition.unwrap_or(Condition::Started),
        is_required: fields.flag("required").unwrap_or(true),
    }
}

/// The keys of the services whose completion another service waits for. Services of inactive profiles count too, or a migration would
/// become a service that restarts forever whenever its dependents are left out.
pub fn awaited_services(services: &[Entry]) -> BTreeSet<String> {
    let dependencies = services.iter().filter_map(|service| match &service.node.get("depends_on")?.value {
        Value::Map(entries) => Some(entries),
        _ => None,
    });
    let is_awaited = |entry: &&Entry| entry.node.get("condition").and_then(Node::as_text) == Some(COMPLETED);
    dependencies.flatten().filter(is_awaited).map(|entry| entry.key.clone()).collect()
}

/// The positions of the services in their list, by key.
type Indices = BTreeMap<String, usize>;

/// Gives the services their dependencies and the aliases of links, and makes jobs of those that must complete.
pub fn resolve(
    drafts: Vec<(StackService, Relations)>,
    must_complete: &BTreeSet<String>,
    budget: &Budget,
    findings: &Findings,
) -> Vec<StackService> {
    let (mut services, relations): (Vec<_>, Vec<_>) = drafts.into_iter().unzip();
    let indices: Indices = services.iter().map(|service| service.key.clone()).zip(0..).collect();
    let mut owners = alias_owners(&services);
    let acyclic = orderable(&relations, &indices);
    let has_restart_policy: Vec<bool> =
        relations.iter().map(|relation| relation.has_restart_policy).collect();
    for (index, Relations { depends_on, links, .. }) in relations.into_iter().enumerate() {
        for (at, Dependency { service: key, .. }) in &depends_on {
            let other = indices.get(key).and_then(|position| services.get(*position));
            if other.is_some_and(|other| other.spec.labels.contains_key(SCHEDULE_LABEL)) {
                findings.error(
                    *at,
                    format!("cannot wait for \"{key}\": a scheduled job does not run at deployment"),
                );
            }
        }
        let mut dependencies = existing(depends_on, &indices, findings);
        let mut dependency_keys: BTreeSet<String> =
            dependencies.iter().map(|dependency| dependency.service.clone()).collect();
        for link in links {
            let Some(&linked) = indices.get(&link.service) else {
                findings.note(
                    link.at,
                    format!("this link has no effect: the stack has no service \"{}\"", link.service),
                );
                continue;
            };
            let networks = [index, linked]
                .into_iter()
                .filter_map(|position| services.get(position))
                .flat_map(StackService::networks);
            // The alias is copied for each network, which counts toward the size limit of the stack.
            if budget.spend(link.at, networks.map(|name| name.len() + link.alias.len()), findings).is_some() {
                add_link_alias(&link, (index, linked), &mut services, &mut owners, findings);
            }
            if !acyclic.contains(&linked) {
                findings.note(link.at, "this link does not delay the start: the links form a cycle");
            } else if dependency_keys.insert(link.service.clone()) {
                dependencies.push(started(link.service));
            }
        }
        if let Some(service) = services.get_mut(index) {
            service.depends_on = dependencies;
        }
    }
    for (service, has_restart_policy) in services.iter_mut().zip(has_restart_policy) {
        service.spec.task.networks.iter_mut().for_each(remove_repeated_aliases);
        if must_complete.contains(&service.key) {
            make_job(service, has_restart_policy, findings);
        }
    }
    services
}

/// Drops the dependencies on missing services. `docker stack deploy` ignores plain dependencies, so working files may have stale ones, and
/// these only get a note. It rejects conditions, so a required condition that can never be met is an error.
fn existing(listed: Vec<(At, Dependency)>, indices: &Indices, findings: &Findings) -> Vec<Dependency> {
    let exists = |(at, dependency): (At, Dependency)| {
        if indices.contains_key(&dependency.service) {
            return Some(dependency);
        }
        let missing = format!("the stack has no service \"{}\"", dependency.service);
        if dependency.is_required && dependency.condition != Condition::Started {
            findings.error(at, format!("this condition can never be met: {missing}"));
        } else {
            findings.note(at, format!("this dependency has no effect: {missing}"));
        }
        None
    };
    listed.into_iter().filter_map(exists).collect()
}

/// The services that neither are in a cycle nor wait for one, if links count as dependencies (Kahn's algorithm). Files for Docker
/// Swarm may link in both directions.
fn orderable(relations: &[Relations], indices: &Indices) -> BTreeSet<usize> {
    let (mut waits_for, mut dependents) =
        (vec![0_usize; relations.len()], BTreeMap::<usize, Vec<usize>>::new());
    for (index, (relation, count)) in relations.iter().zip(&mut waits_for).enumerate() {
        let names = relation
            .depends_on
            .iter()
            .map(|(_, dependency)| &dependency.service)
            .chain(relation.links.iter().map(|link| &link.service));
        for other in names.filter_map(|name| indices.get(name)) {
            dependents.entry(*other).or_default().push(index);
            *count += 1;
        }
    }
    let mut ready: Vec<usize> =
        (0..relations.len()).filter(|index| waits_for.get(*index) == Some(&0)).collect();
    let mut done = BTreeSet::new();
    while let Some(index) = ready.pop() {
        done.insert(index);
        for dependent in dependents.remove(&index).unwrap_or_default() {
            let Some(count) = waits_for.get_mut(dependent) else { continue };
            *count -= 1;
            if *count == 0 {
                ready.push(dependent);
            }
        }
    }
    done
}

/// The positions of the services that have an alias, by the network and the alias in lowercase.
type AliasOwners = BTreeMap<(String, String), BTreeSet<usize>>;

fn alias_owners(services: &[StackService]) -> AliasOwners {
    let mut owners = AliasOwners::new();
    for (index, service) in services.iter().enumerate() {
        for attachment in &service.spec.task.networks {
            for alias in &attachment.aliases {
                owners
                    .entry((attachment.target.clone(), alias.to_ascii_lowercase()))
                    .or_default()
                    .insert(index);
            }
        }
    }
    owners
}

/// In Compose only the linking container sees the alias. Here the whole network does, so it must not mean another service already.
fn add_link_alias(
    link: &Link,
    (from, to): (usize, usize),
    services: &mut [StackService],
    owners: &mut AliasOwners,
    findings: &Findings,
) {
    let Link { at, service, alias } = link;
    if alias.parse::<Alias>().is_err() {
        return findings.note(*at, format!("alias \"{alias}\" will not resolve: it is not a valid hostname"));
    }
    let networks: BTreeSet<String> =
        services.get(from).into_iter().flat_map(StackService::networks).cloned().collect();
    let attachments = services.get_mut(to).into_iter().flat_map(|linked| &mut linked.spec.task.networks);
    let mut is_added = false;
    for attachment in attachments.filter(|attachment| networks.contains(&attachment.target)) {
        let on_network = owners.entry((attachment.target.clone(), alias.to_ascii_lowercase())).or_default();
        let is_new_owner = on_network.insert(to);
        if is_new_owner && on_network.len() > 1 {
            let why = "and a link alias applies to the whole network; use the service's own name";
            return findings.error(*at, format!("\"{alias}\" is also the name of another service, {why}"));
        }
        is_added |= add_alias(attachment, alias);
    }
    if !is_added {
        findings.note(
            *at,
            format!(
                "alias \"{alias}\" will not resolve: \"{service}\" shares no cluster network with this service"
            ),
        );
    }
}

/// Only a job completes. The cluster would restart any other service when it exits.
fn make_job(service: &mut StackService, has_restart_policy: bool, findings: &Findings) {
    let StackService { at, key, spec, .. } = service;
    let job_mode = match spec.mode.resolve() {
        Some(ServiceMode::Replicated { replicas }) => {
            ServiceMode::ReplicatedJob { concurrent: replicas, completions: replicas }
        }
        Some(ServiceMode::Global) => ServiceMode::GlobalJob,
        _ => return,
    };
    spec.mode = job_mode.into();
    if !has_restart_policy {
        // Compose's default: a failure is reported instead of being retried forever.
        spec.task.restart_policy =
            RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    }
    let (mode, retries) = (spec.mode.name(), spec.task.restart_policy.condition != RestartCondition::None);
    let restarts = if retries { "restarts only after a failure" } else { "does not restart" };
    findings.note(
        *at,
        format!(
            "service \"{key}\" runs as a {mode} and {restarts}, because another service waits for it to complete"
        ),
    );
    for (name, config) in [("update_config", &mut spec.update), ("rollback_config", &mut spec.rollback)] {
        let removed = std::mem::take(config);
        if removed != UpdateConfig::default() {
            findings.note(*at, format!("`{name}` has no effect: a job has no rolling updates"));
        }
    }
}
