//! Applies the flags of `service create` and `service update` to a spec. A flag that is absent changes nothing.

use super::scale::set_replicas;
use crate::args::service_flags::{
    Additions, ContainerFlags, HealthFlags, Removals, ResourceFlags, RestartFlags, RollbackFlags, Settings,
    UpdateFlags,
};
use crate::args::spec_values::extra_host;
use crate::error::CliError;
use std::collections::BTreeSet;
use swarm_model::Labels;
use swarm_spec::{
    ContainerSpec, Driver, GenericResource, Healthcheck, Mount, Port, RestartPolicy, ServiceSpec,
    TaskTemplate, UpdateConfig, capability_name,
};

const NO_HEALTH_CHECK: &str = "NONE";
/// `RESET`, as [`capability_name`] returns it.
const RESET_CAPABILITIES: &str = "CAP_RESET";

/// The error text is printed after "service NAME".
pub fn set(spec: &mut ServiceSpec, settings: &Settings) -> Result<(), &'static str> {
    if let Some(number) = settings.replicas {
        set_replicas(&mut spec.mode, number)?;
    }
    if let Some(number) = settings.max_concurrent {
        let job = spec.mode.replicated_job.as_mut();
        job.ok_or("cannot use `--max-concurrent`: it is not a replicated job")?.max_concurrent = Some(number);
    }
    put(&mut spec.task.placement.max_replicas, settings.replicas_max_per_node);
    put(&mut spec.endpoint.mode, settings.endpoint_mode.map(Some));
    set_container(&mut spec.task.container, &settings.container);
    set_logging(&mut spec.task.log_driver, &settings.container);
    set_health(&mut spec.task.container.healthcheck, &settings.health);
    set_resources(&mut spec.task, &settings.resources);
    set_restart(&mut spec.task.restart_policy, &settings.restart);
    set_update(&mut spec.update, &settings.update);
    set_rollback(&mut spec.rollback, &settings.rollbacks);
    Ok(())
}

fn put<T>(field: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *field = given;
    }
}

fn set_container(container: &mut ContainerSpec, flags: &ContainerFlags) {
    put(&mut container.command, flags.entrypoint.clone());
    put(&mut container.user, flags.user.clone());
    put(&mut container.dir, flags.workdir.clone());
    put(&mut container.hostname, flags.hostname.clone());
    put(&mut container.init, flags.init.map(Some));
    put(&mut container.read_only, flags.read_only);
    put(&mut container.tty, flags.tty);
    put(&mut container.stop_signal, flags.stop_signal.clone());
    put(&mut container.stop_grace_period, flags.stop_grace_period.map(Some));
    set_capabilities(container, flags);
}

/// As in Docker, a flag first undoes an earlier opposite one, and `--cap-add` wins if both name a capability.
fn set_capabilities(container: &mut ContainerSpec, flags: &ContainerFlags) {
    let names = |given: &[String]| BTreeSet::from_iter(given.iter().map(|name| capability_name(name)));
    let mut added = names(&flags.cap_add);
    let mut dropped = names(&flags.cap_drop);
    if added.remove(RESET_CAPABILITIES) {
        container.capability_add.clear();
    }
    if dropped.remove(RESET_CAPABILITIES) {
        container.capability_drop.clear();
    }
    for name in dropped.difference(&added) {
        undo_or_add(name, &mut container.capability_add, &mut container.capability_drop);
    }
    for name in &added {
        undo_or_add(name, &mut container.capability_drop, &mut container.capability_add);
    }
}

fn undo_or_add(name: &str, opposite: &mut Vec<String>, own: &mut Vec<String>) {
    let is_it = |other: &String| capability_name(other) == name;
    if opposite.iter().any(is_it) {
        opposite.retain(|other| !is_it(other));
    } else if !own.iter().any(is_it) {
        own.push(name.to_owned());
        own.sort();
    }
}

fn set_logging(driver: &mut Driver, flags: &ContainerFlags) {
    // One driver rejects the options of another.
    if let Some(name) = flags.log_driver.as_ref().filter(|name| **name != driver.name) {
        *driver = Driver { name: name.clone(), ..Driver::default() };
    }
    driver.options.extend(flags.log_opt.iter().cloned());
}

fn set_health(check: &mut Healthcheck, flags: &HealthFlags) {
    if flags.no_healthcheck {
        *check = Healthcheck { test: vec![NO_HEALTH_CHECK.into()], ..Healthcheck::default() };
        return;
    }
    if *flags != HealthFlags::default() && check.test == [NO_HEALTH_CHECK] {
        check.test.clear();
    }
    let test =
        |line: &String| if line.is_empty() { Vec::new() } else { vec!["CMD-SHELL".into(), line.clone()] };
    put(&mut check.test, flags.health_cmd.as_ref().map(test));
    put(&mut check.interval, flags.health_interval);
    put(&mut check.timeout, flags.health_timeout);
    put(&mut check.retries, flags.health_retries);
    put(&mut check.start_period, flags.health_start_period);
    put(&mut check.start_interval, flags.health_start_interval);
}

fn set_resources(task: &mut TaskTemplate, flags: &ResourceFlags) {
    let resources = &mut task.resources;
    put(&mut resources.limits.nano_cpus, flags.limit_cpu);
    put(&mut resources.limits.memory_bytes, flags.limit_memory);
    put(&mut resources.limits.pids, flags.limit_pids.map(i64::from));
    put(&mut resources.reservations.nano_cpus, flags.reserve_cpu);
    put(&mut resources.reservations.memory_bytes, flags.reserve_memory);
    put(&mut task.container.oom_score_adj, flags.oom_score_adj);
}

fn set_restart(policy: &mut RestartPolicy, flags: &RestartFlags) {
    put(&mut policy.condition, flags.restart_condition);
    put(&mut policy.delay, flags.restart_delay.map(Some));
    put(&mut policy.max_attempts, flags.restart_max_attempts);
    put(&mut policy.window, flags.restart_window);
}

fn set_update(config: &mut UpdateConfig, flags: &UpdateFlags) {
    put(&mut config.parallelism, flags.update_parallelism.map(Some));
    put(&mut config.delay, flags.update_delay);
    put(&mut config.monitor, flags.update_monitor);
    put(&mut config.failure_action, flags.update_failure_action.map(Some));
    put(&mut config.max_failure_ratio, flags.update_max_failure_ratio);
    put(&mut config.order, flags.update_order.map(Some));
}

fn set_rollback(config: &mut UpdateConfig, flags: &RollbackFlags) {
    put(&mut config.parallelism, flags.rollback_parallelism.map(Some));
    put(&mut config.delay, flags.rollback_delay);
    put(&mut config.monitor, flags.rollback_monitor);
    put(&mut config.failure_action, flags.rollback_failure_action.map(Some));
    put(&mut config.max_failure_ratio, flags.rollback_max_failure_ratio);
    put(&mut config.order, flags.rollback_order.map(Some));
}

/// Removes the variables in `removed`, and sets those in `added`. The last value of a name counts.
pub fn change_environment(env: &mut Vec<String>, added: &[(String, String)], removed: &[String]) {
    if added.is_empty() && removed.is_empty() {
        return;
    }
    let name = |line: &String| line.split('=').next().unwrap_or_default().to_owned();
    env.retain(|line| !removed.contains(&name(line)));
    let lines = Vec::from_iter(added.iter().map(|(name, value)| format!("{name}={value}")));
    upsert(env, &lines, |a, b| name(a) == name(b));
    // Stack files give them sorted too, so that `stack deploy` shows no difference for the same variables.
    env.sort();
}

/// Adds each item, in place of those with the same key. Adding what is there changes nothing, not even the order.
pub fn upsert<T: Clone>(list: &mut Vec<T>, items: &[T], has_same_key: impl Fn(&T, &T) -> bool) {
    for item in items {
        let position = list.iter().position(|old| has_same_key(old, item)).unwrap_or(list.len());
        list.retain(|old| !has_same_key(old, item));
        list.insert(position, item.clone());
    }
}

/// Like [`upsert`], but rejects different items with the same key, of which only the last would count. `key` names it.
pub fn upsert_distinct<T: Clone + PartialEq>(
    list: &mut Vec<T>,
    items: &[T],
    has_same_key: impl Fn(&T, &T) -> bool,
    key: impl Fn(&T) -> String,
) -> Result<(), CliError> {
    let has_rival = |item: &&T| items.iter().any(|other| other != *item && has_same_key(other, item));
    if let Some(item) = items.iter().find(has_rival) {
        return Err(CliError::Usage(format!("{} is given more than once", key(item))));
    }
    upsert(list, items, has_same_key);
    Ok(())
}

/// Networks, secrets and configs are left to [`super::references`].
pub fn add(spec: &mut ServiceSpec, additions: &Additions) -> Result<(), CliError> {
    spec.labels.extend(additions.labels.iter().cloned());
    upsert_distinct(&mut spec.endpoint.ports, &additions.ports.concat(), is_same_port, port_key)?;
    let TaskTemplate { container, placement, resources, .. } = &mut spec.task;
    upsert(&mut placement.constraints, &additions.constraints, |a, b| is_same_constraint(a, b));
    upsert(&mut placement.preferences, &additions.preferences, PartialEq::eq);
    upsert(&mut resources.reservations.generic, &additions.generic_resources, |a, b| kind(a) == kind(b));
    container.labels.extend(additions.container_labels.iter().cloned());
    container.sysctls.extend(additions.sysctls.iter().cloned());
    let mount_key = |mount: &Mount| format!("mount target {}", mount.target);
    upsert_distinct(
        &mut container.mounts,
        &additions.mounts,
        |a, b| is_same_path(&a.target, &b.target),
        mount_key,
    )?;
    upsert(&mut container.ulimits, &additions.ulimits, |a, b| a.name == b.name);
    upsert(&mut container.hosts, &additions.extra_hosts, PartialEq::eq);
    upsert(&mut container.groups, &additions.groups, PartialEq::eq);
    upsert(&mut container.dns.nameservers, &additions.name_servers, PartialEq::eq);
    upsert(&mut container.dns.search, &additions.dns_search, PartialEq::eq);
    upsert(&mut container.dns.options, &additions.dns_options, PartialEq::eq);
    Ok(())
}

fn port_key(port: &Port) -> String {
    let number = if port.published == 0 { port.target } else { port.published };
    format!("port {number}/{}", port.protocol.as_str())
}

fn is_same_port(a: &Port, b: &Port) -> bool {
    (a.published, a.protocol, a.bound_ip()) == (b.published, b.protocol, b.bound_ip())
        && (a.published != 0 || a.target == b.target)
}

fn is_same_constraint(a: &str, b: &str) -> bool {
    a.replace(' ', "") == b.replace(' ', "")
}

fn is_same_path(a: &str, b: &str) -> bool {
    a.trim_end_matches('/') == b.trim_end_matches('/')
}

fn kind(resource: &GenericResource) -> Option<&String> {
    let named = resource.named.as_ref().map(|named| &named.kind);
    resource.discrete.as_ref().map(|discrete| &discrete.kind).or(named)
}

/// The removals that matched nothing, as in `--label-rm team`. They are no errors, so that a script can be repeated.
#[derive(Debug, Default)]
pub struct Unmatched(pub Vec<String>);

impl Unmatched {
    pub fn remove<T>(&mut self, flag: &str, value: &str, list: &mut Vec<T>, matches: impl Fn(&T) -> bool) {
        if !list.iter().any(&matches) {
            self.0.push(format!("--{flag}-rm {value}"));
        }
        list.retain(|item| !matches(item));
    }

    fn remove_each<T>(
        &mut self,
        flag: &str,
        values: &[String],
        list: &mut Vec<T>,
        matches: impl Fn(&T, &str) -> bool,
    ) {
        for value in values {
            self.remove(flag, value, list, |item| matches(item, value));
        }
    }

    fn remove_keys(&mut self, flag: &str, keys: &[String], map: &mut Labels) {
        for key in keys {
            if map.remove(key).is_none() {
                self.0.push(format!("--{flag}-rm {key}"));
            }
        }
    }
}

/// Networks, secrets and configs are left to [`super::references`].
pub fn remove(spec: &mut ServiceSpec, removals: &Removals) -> Unmatched {
    let mut found = Unmatched::default();
    found.remove_keys("label", &removals.label_rm, &mut spec.labels);
    for port in removals.publish_rm.iter().flatten() {
        let published = if port.published == 0 { String::new() } else { format!("{}:", port.published) };
        let value = format!("{published}{}/{}", port.target, port.protocol.as_str());
        found.remove("publish", &value, &mut spec.endpoint.ports, |old| names_port(port, old));
    }
    let TaskTemplate { container, placement, resources, .. } = &mut spec.task;
    found.remove_each("constraint", &removals.constraint_rm, &mut placement.constraints, |a, b| {
        is_same_constraint(a, b)
    });
    for preference in &removals.placement_pref_rm {
        let value = format!("spread={}", preference.spread.descriptor);
        found.remove("placement-pref", &value, &mut placement.preferences, |old| old == preference);
    }
    let has_kind = |resource: &GenericResource, given: &str| kind(resource).is_some_and(|kind| kind == given);
    found.remove_each(
        "generic-resource",
        &removals.generic_resource_rm,
        &mut resources.reservations.generic,
        has_kind,
    );
    remove_from_container(container, removals, &mut found);
    found
}

fn remove_from_container(container: &mut ContainerSpec, removals: &Removals, found: &mut Unmatched) {
    found.remove_keys("container-label", &removals.container_label_rm, &mut container.labels);
    found.remove_keys("sysctl", &removals.sysctl_rm, &mut container.sysctls);
    found.remove_each("mount", &removals.mount_rm, &mut container.mounts, |mount, path| {
        is_same_path(&mount.target, path)
    });
    found
        .remove_each("ulimit", &removals.ulimit_rm, &mut container.ulimits, |limit, name| limit.name == name);
    found.remove_each("group", &removals.group_rm, &mut container.groups, |a, b| a == b);
    found.remove_each("dns", &removals.dns_rm, &mut container.dns.nameservers, |a, b| a == b);
    found.remove_each("dns-search", &removals.dns_search_rm, &mut container.dns.search, |a, b| a == b);
    found.remove_each("dns-option", &removals.dns_option_rm, &mut container.dns.options, |a, b| a == b);
    if !removals.host_rm.is_empty() {
        // A line may have several names, and the others stay.
        container.hosts = container.hosts.iter().flat_map(|line| one_line_per_name(line)).collect();
        found.remove_each("host", &removals.host_rm, &mut container.hosts, |line, given| {
            names_host(given, line)
        });
    }
}

/// As in Docker, a number alone is the container's port.
fn names_port(given: &Port, port: &Port) -> bool {
    (given.target, given.protocol) == (port.target, port.protocol)
        && [0, port.published].contains(&given.published)
        && given.bound_ip().is_none_or(|ip| port.bound_ip() == Some(ip))
}

fn one_line_per_name(line: &str) -> Vec<String> {
    let mut words = line.split_whitespace();
    let address = words.next().unwrap_or_default();
    words.map(|name| format!("{address} {name}")).collect()
}

fn names_host(given: &str, line: &str) -> bool {
    line.split(' ').nth(1) == Some(given) || extra_host(given).is_ok_and(|named| named == line)
}
