//! The warnings for a service that was created or updated.

use super::policy::published_port_warnings;
use std::collections::BTreeSet;
use swarm_deployer::StackScope;
use swarm_health::name_some;
use swarm_model::{
    ALLOW_FROM_LABEL, CONTAINER_OPTIONS_LEVEL, Discovery, KEEP_CLIENT_IP_LABEL, MacvlanNetwork,
    NetworkLabels, NodeState, PREFER_LOCAL_LABEL, PublishMode, RESCHEDULE_AFTER_LABEL, RESCHEDULE_LEVEL,
    Service, ServiceId, StoredSpec, TENANT_LEVEL, UpdateOrder,
};
use swarm_planner::{Presence, has_witness, why_site_stops};
use swarm_services::{TaskTemplate, Unchecked, health_check_calls, parse_stored, replica_volume_warning};
use swarm_state::{NameChange, NameConflict, State};

/// Reasons why the cluster starts no tasks, or leaves a node behind.
pub fn cluster_warnings(state: &State) -> Vec<String> {
    let no_engine = state.nodes().all(|node| node.engine.is_none()).then_some(
        "no node accepts tasks; a node needs a Docker engine, and a node that joined before services were supported also \
         needs `services = \"on\"` in its settings",
    );
    let paused = state.is_scheduling_paused().then_some(
        "scheduling is paused; no task is started or replaced until you run `swarmctl update --scheduling resume`",
    );
    let of_nodes = cut_off_warning(state).into_iter().chain(absent_daemon_warning(state));
    no_engine.into_iter().chain(paused).map(str::to_owned).chain(of_nodes).collect()
}

fn absent_daemon_warning(state: &State) -> Option<String> {
    let absent = state.nodes().filter(|node| Presence::recorded(state, node) == Presence::Unattended);
    let names = name_some(absent.map(|node| node.hostname.as_str()), 3);
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "swarmd is not running on {names}, so the ports, routes and containers there will not reach new tasks; start swarmd there"
    ))
}

/// Names the nodes that new tasks avoid.
pub fn cut_off_warning(state: &State) -> Option<String> {
    let cut_off = state.nodes().filter(|node| node.is_cut_off && node.status.state == NodeState::Ready);
    let names = name_some(cut_off.map(|node| node.hostname.as_str()), 3);
    if names.is_empty() {
        return None;
    }
    Some(format!(
        "other nodes cannot reach {names}, so new tasks with overlay networks run there only if they can run nowhere else; \
         `swarmctl doctor` shows the cause"
    ))
}

/// A warning if a node that takes tasks would not apply a setting of the service.
pub fn older_nodes_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    let mut older =
        state.nodes().filter(|node| node.engine.is_some() && node.features < CONTAINER_OPTIONS_LEVEL);
    let first = &older.next()?.hostname;
    let settings = TaskTemplate::parse(&spec.template).ok()?.settings_unknown_to_older_nodes().join(" or ");
    let nodes = match older.count() {
        0 => format!("node \"{first}\""),
        more => format!("node \"{first}\" and {more} more"),
    };
    (!settings.is_empty()).then(|| {
        format!(
            "the older swarmd on {nodes} does not support {settings}; upgrade it, then run `swarmctl service update --force {}`",
            spec.name
        )
    })
}

pub fn older_managers_warning(state: &State, spec: &StoredSpec) -> Option<String> {
    (spec.labels.contains_key(RESCHEDULE_AFTER_LABEL) && state.feature_level() < RESCHEDULE_LEVEL)
        .then(|| format!("an older manager that becomes the leader ignores label \"{RESCHEDULE_AFTER_LABEL}\"; upgrade all managers"))
}

/// A warning for each alias that the change makes private.
pub fn private_alias_warnings(
    state: &State,
    scope: &StackScope,
    id: ServiceId,
    spec: &StoredSpec,
) -> BTreeSet<String> {
    let mut conflicts = state.new_name_conflicts(NameChange::Spec(id, spec));
    conflicts.retain(|conflict| conflict.can_become_private() && state.feature_level() >= TENANT_LEVEL);
    conflicts.retain(|conflict| scope.grants().is_none_or(|grants| grants.stack == conflict.stack));
    conflicts.iter().filter_map(|conflict| private_alias_warning(state, conflict)).collect()
}

fn private_alias_warning(state: &State, conflict: &NameConflict) -> Option<String> {
    let NameConflict { name, service_name, stack, network, .. } = conflict;
    let network = state.network(network)?.name();
    Some(format!(
        "on network \"{network}\", \"{name}\" resolves to service \"{service_name}\" only within stack \"{stack}\", because the name \
         is also used outside that stack; other clients get that other service or no address, and must use \"{service_name}\""
    ))
}

pub fn spec_warnings(spec: &StoredSpec) -> impl Iterator<Item = String> {
    let warnings = stop_first_warning(spec).into_iter().chain(replica_volume_warning(spec));
    warnings
        .chain(idle_label_warnings(spec))
        .chain(own_name_warning(spec))
        .chain(macvlan_warnings(spec))
        .chain(published_port_warnings(spec))
}

fn macvlan_warnings(spec: &StoredSpec) -> Vec<String> {
    let Some(MacvlanNetwork { name, .. }) = spec.macvlans().next() else { return Vec::new() };
    let mut warnings = Vec::new();
    if spec.labels.contains_key(ALLOW_FROM_LABEL) {
        warnings.push(format!(
            "label \"{ALLOW_FROM_LABEL}\" does not protect the service on macvlan network \"{name}\""
        ));
    }
    if spec.host_ports().next().is_some() {
        warnings.push(format!(
            "the engine publishes no port in host mode for a task on macvlan network \"{name}\"; connect to the task's own address"
        ));
    }
    warnings
}

/// Warnings for network labels that have nothing to apply to.
fn idle_label_warnings(spec: &StoredSpec) -> impl Iterator<Item = String> {
    let labels = NetworkLabels::parse(&spec.labels).unwrap_or_default();
    let uses_mesh = spec.ports.iter().any(|port| port.mode == PublishMode::Ingress);
    let no_mesh = "the service publishes no port in ingress mode";
    let idle = [
        (
            labels.policy.is_some() && spec.networks.is_empty(),
            ALLOW_FROM_LABEL,
            "the service is on no cluster network",
        ),
        (labels.keeps_client_ip && !uses_mesh, KEEP_CLIENT_IP_LABEL, no_mesh),
        (labels.prefers_local && !uses_mesh, PREFER_LOCAL_LABEL, no_mesh),
    ];
    idle.into_iter()
        .filter(|(is_idle, ..)| *is_idle)
        .map(|(_, label, why)| format!("label \"{label}\" has no effect: {why}"))
}

/// For an update that replaces the service's containers.
pub fn site_gap_warning(state: &State, before: &Service, spec: &StoredSpec) -> Option<String> {
    let reason = why_site_stops(state, before, spec, swarm_os::now_ms())
        .filter(|_| stop_first_warning(spec).is_none())?;
    Some(format!("its only task stops before the new one starts, because {reason}"))
}

/// For an update that replaces the service's containers.
pub fn unchecked_warning(state: &State, before: &Service, spec: &StoredSpec) -> Option<String> {
    if before.spec.ports.is_empty() && !state.has_visitors(before) {
        return None;
    }
    let running = state.tasks_of(&before.id).filter(|task| task.is_running());
    let reports = Vec::from_iter(running.map(|task| &task.status.start));
    let port = match Unchecked::of(&before.spec, spec, &reports)? {
        Unchecked::AllPorts => "its ports".to_owned(),
        Unchecked::HttpsPort(port) => format!("port {port}"),
    };
    let of_site = if has_witness(state, before) { ", and that the start page of its site works" } else { "" };
    Some(format!(
        "the update checks only that the new version opens {port}{of_site}; add a health check to catch other errors"
    ))
}

/// Without a virtual IP, the name resolves to all tasks, which a program may need in order to find its peers.
fn own_name_warning(spec: &StoredSpec) -> Option<String> {
    if spec.discovery != Discovery::Tasks {
        return None;
    }
    let container = parse_stored(spec).task.container;
    let mut names = spec.networks.iter().flat_map(|network| &network.aliases).chain([&spec.name]);
    let name = names.find(|name| health_check_calls(&container, name.as_str()))?;
    Some(format!(
        "with dnsrr, another task may answer a health check that calls \"{name}\"; call localhost instead"
    ))
}

/// A warning if new tasks cannot start before old ones have stopped, although the service asks for that.
fn stop_first_warning(spec: &StoredSpec) -> Option<String> {
    if spec.update.order != UpdateOrder::StartFirst {
        return None;
    }
    if let Some(volume) = spec.local_volumes.first() {
        return Some(format!(
            "updates stop the old task first, so that it does not use volume \"{volume}\" together with the new one"
        ));
    }
    let port = spec.fixed_host_ports().next()?;
    Some(format!(
        "updates stop the old task first unless another node has host port {port} free, because only one task at a time can use that port"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, node_id, of_level, with_managers};
    use swarm_model::{CRASH_GRACE_LEVEL, Engine, Id, Platform, Resources, SessionId, SettingsChange};
    use swarm_services::read_service;
    use swarm_state::{AnnounceStop, Command, NoteEngine};

    fn session() -> SessionId {
        Id::from_random([1; 16])
    }

    fn add_engine(state: &mut State) {
        let engine = Engine {
            version: "28.5.2".into(),
            platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
            resources: Resources::default(),
            labels: Default::default(),
            refuses_host_rights: false,
            config_networks: Default::default(),
            shares: Default::default(),
            is_disk_full: false,
            is_away: false,
        };
        apply(
            state,
            Command::NoteEngine(NoteEngine { node: node_id(1), session: session(), engine: Some(engine) }),
        );
    }

    #[test]
    fn setting_that_an_older_node_ignores_gets_a_warning() {
        let warning = |features: u32, swappiness: i8| {
            let mut state = of_level(features, &[(1, features)]);
            add_engine(&mut state);
            let document = format!(
                r#"{{"TaskTemplate": {{"ContainerSpec": {{"Image": "db"}}, "Resources": {{"MemorySwappiness": {swappiness}}}}}}}"#
            );
            let accepted = read_service(&document, None, &"db".parse().unwrap(), None, &|_| None).unwrap();
            older_nodes_warning(&state, &accepted.spec)
        };
        let older = CONTAINER_OPTIONS_LEVEL - 1;
        assert!(warning(older, 0).unwrap().contains("does not support swap options"));
        assert_eq!([warning(older, -1), warning(CONTAINER_OPTIONS_LEVEL, 0)], [None, None]);
    }

    #[test]
    fn node_without_its_daemon_gets_a_warning_until_its_host_fails() {
        let mut state = of_level(CRASH_GRACE_LEVEL, &[(1, CRASH_GRACE_LEVEL)]);
        let node = node_id(1);
        add_engine(&mut state);
        apply(&mut state, Command::AnnounceStop(AnnounceStop { node, session: session() }));
        apply(
            &mut state,
            Command::SetNodeStatus { node, state: NodeState::Down, message: String::new(), session: None },
        );
        assert!(cluster_warnings(&state).concat().starts_with("swarmd is not running on "));
        apply(&mut state, Command::EndGrace { node, session: session() });
        assert_eq!(cluster_warnings(&state).concat(), "");
    }

    #[test]
    fn paused_cluster_gets_a_warning() {
        let warns = |state: &State| cluster_warnings(state).iter().any(|text| text.contains("is paused"));
        let mut state = with_managers(&[1]);
        assert!(!warns(&state));
        let pause = SettingsChange { is_scheduling_paused: Some(true), ..SettingsChange::default() };
        apply(&mut state, Command::UpdateSettings(pause));
        assert!(warns(&state));
    }
}
