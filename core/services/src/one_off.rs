//! Derives the temporary job of `swarmctl service run` from a service.
//!
//! The job has nothing that attracts the service's traffic: no ports, no routes, no aliases, and none of the labels that reverse proxies read.

use crate::container::ContainerRequest;
use crate::document::{DocumentError, FoundNetwork, parse_stored, read_service};
use crate::placeholders::INHERITED_LABEL_PREFIX;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde_json::{Value, json};
use swarm_model::{
    ALLOW_FROM_LABEL, Discovery, Labels, ONE_OFF_LABEL, OneOff, POLICY_MODE_LABEL, SOCKET_LABEL, STACK_LABEL,
    ServiceId, ServiceMode, ServiceSpec as StoredSpec, volume_name,
};
use swarm_spec::{
    ContainerSpec, Driver, Healthcheck, Mount, MountType, RestartCondition, RestartPolicy, ServiceSpec,
    is_built_in_network,
};

/// Leaves room for a suffix in a DNS label.
const MAX_NAME_PREFIX: usize = 45;

/// How the container differs from those of the service. Empty values change nothing.
#[derive(Default)]
pub struct OneOffOptions {
    pub entrypoint: Option<String>,
    pub command: Vec<String>,
    pub env: Vec<String>,
    pub user: String,
    pub workdir: String,
    pub stdin: bool,
    pub tty: bool,
    /// Keeps the named volumes and the writable bind mounts.
    pub volumes: bool,
}

pub struct OneOffJob {
    pub spec: StoredSpec,
    /// The targets of the mounts that were left out.
    pub omitted_mounts: Vec<String>,
}

/// `stack` owns the service, and `id` is the job's.
pub fn one_off_job(
    service: &StoredSpec,
    stack: Option<&str>,
    origin: &OneOff,
    id: ServiceId,
    options: OneOffOptions,
) -> Result<OneOffJob, DocumentError> {
    let ServiceSpec { task, legacy_networks, .. } = parse_stored(service);
    let prefix: String = service.name.as_str().chars().take(MAX_NAME_PREFIX).collect();
    let mut job = ServiceSpec {
        name: format!("{prefix}-run-{}", id.short()),
        labels: labels(&service.labels, stack, origin),
        mode: ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 }.into(),
        task,
        legacy_networks,
        ..ServiceSpec::default()
    };
    job.endpoint.mode = Some(Discovery::Tasks);
    job.networks_mut().for_each(|network| network.aliases.clear());
    // Nodes may share an address range there, so the job could get the address of the running task.
    for macvlan in service.macvlans() {
        job.task.networks.retain(|network| network.target != macvlan.id.as_str());
        job.legacy_networks.retain(|network| network.target != macvlan.id.as_str());
    }
    job.task.restart_policy = RestartPolicy { condition: RestartCondition::None, ..RestartPolicy::default() };
    // The output may be a database dump, and only the client needs it.
    job.task.log_driver = Driver { name: "none".to_owned(), ..Driver::default() };
    let mounts = &mut job.task.container.mounts;
    let omitted = mounts.extract_if(.., |mount| !options.volumes && is_shared_with_tasks(mount));
    let omitted_mounts = omitted.map(|mount| mount.target).collect();
    for mount in mounts.iter_mut().filter(|mount| mount.kind == Some(MountType::Volume)) {
        mount.source = first_slots_volume(&mount.source, origin);
    }
    override_process(&mut job.task.container, options);

    let find_network = |target: &str| match is_built_in_network(target) {
        true => Some(FoundNetwork::BuiltIn),
        false => target.parse().ok().map(FoundNetwork::Overlay),
    };
    let mut spec =
        read_service(&job.to_json().to_string(), None, &service.name, Some(service), &find_network)?.spec;
    spec.login.clone_from(&service.login);
    let checked = service.checked_volumes.iter().map(|source| first_slots_volume(source, origin));
    spec.checked_volumes = checked.filter(|name| spec.local_volumes.contains(name)).collect();
    Ok(OneOffJob { spec, omitted_mounts })
}

fn labels(of_service: &Labels, stack: Option<&str>, origin: &OneOff) -> Labels {
    let inherited = of_service.iter().map(|(key, value)| match key.as_str() {
        SOCKET_LABEL | ALLOW_FROM_LABEL | POLICY_MODE_LABEL => (key.clone(), value.clone()),
        _ => (format!("{INHERITED_LABEL_PREFIX}{key}"), value.clone()),
    });
    let stack = stack.map(|stack| (STACK_LABEL.to_owned(), stack.to_owned()));
    inherited.chain(stack).chain([(ONE_OFF_LABEL.to_owned(), origin.to_string())]).collect()
}

/// Stricter than `Mount::data_kind`, because a socket of the host can change as much as a directory. An anonymous volume would be new.
fn is_shared_with_tasks(mount: &Mount) -> bool {
    match mount.kind {
        Some(MountType::Tmpfs | MountType::Image) => false,
        Some(MountType::Volume) => !mount.source.is_empty(),
        _ => !mount.read_only,
    }
}

/// Fills in the service and the slot, so that the scheduler finds the volume's record.
fn first_slots_volume(source: &str, origin: &OneOff) -> String {
    let name = volume_name(source, &origin.service_name, origin.service, 1);
    // The recorded form of a label's placeholder is not a valid template.
    name.filter(|_| !source.contains(".Service.Labels")).unwrap_or_else(|| source.to_owned())
}

fn override_process(container: &mut ContainerSpec, options: OneOffOptions) {
    container.labels.retain(|key, _| key == STACK_LABEL);
    // With the hostname `db`, the container would resolve that name to itself.
    container.hostname.clear();
    container.healthcheck = Healthcheck { test: vec!["NONE".to_owned()], ..Healthcheck::default() };
    (container.open_stdin, container.tty) = (options.stdin, options.tty);
    if options.entrypoint.is_some() || !options.command.is_empty() {
        container.args = options.command;
    }
    if let Some(entrypoint) = options.entrypoint {
        container.command = vec![entrypoint];
    }
    for variable in options.env {
        container.env.retain(|other| other.split('=').next() != variable.split('=').next());
        // The values in a spec are templates.
        container.env.push(variable.replace("{{", r#"{{"{{"}}"#));
    }
    for (field, given) in [(&mut container.user, options.user), (&mut container.dir, options.workdir)] {
        if !given.is_empty() {
            *field = given;
        }
    }
}

impl ContainerRequest {
    /// Lets the container's input end with that of its client. `console_size`: rows and columns.
    pub fn expect_client(&mut self, console_size: [u32; 2]) {
        let Value::Object(body) = &mut self.body else { return };
        body.insert("StdinOnce".to_owned(), true.into());
        if let Some(Value::Object(host)) = body.get_mut("HostConfig") {
            host.insert("ConsoleSize".to_owned(), json!(console_size));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placeholders::{Placeholders, TaskValues};
    use swarm_model::Id;

    fn job(options: OneOffOptions) -> (OneOffJob, ContainerSpec) {
        let document = json!({
            "Labels": { "traefik.enable": "true", "swarm.route.0": "a.test:80", "tier": "1", STACK_LABEL: "relabeled" },
            "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] },
            "TaskTemplate": {
                "Networks": [{ "Target": "net", "Aliases": ["db"] }],
                "ContainerSpec": {
                    "Image": "postgres", "Command": ["entry"], "Args": ["serve"], "Env": ["A=1", "AB=2"], "User": "db",
                    "Hostname": "db", "Labels": { "traefik.enable": "true" },
                    "Mounts": [
                        { "Type": "volume", "Source": "{{.Service.Name}}-{{.Task.Slot}}", "Target": "/data" },
                        { "Type": "bind", "Source": "/srv", "Target": "/srv" },
                        { "Type": "bind", "Source": "/etc/ssl", "Target": "/ssl", "ReadOnly": true },
                    ],
                },
            },
        });
        let origin = OneOff {
            service_name: "shop_db".parse().unwrap(),
            service: Id::from_random([1; 16]),
            manager: Id::from_random([2; 16]),
        };
        let network = |_: &str| Some(FoundNetwork::Overlay(Id::from_random([3; 16])));
        let service =
            read_service(&document.to_string(), None, &origin.service_name, None, &network).unwrap().spec;
        let job = one_off_job(&service, Some("shop"), &origin, Id::from_random([4; 16]), options).unwrap();
        assert_eq!(OneOff::of(&job.spec.labels), Some(origin));
        let container = parse_stored(&job.spec).task.container;
        (job, container)
    }

    #[test]
    fn job_gets_neither_the_traffic_nor_the_data_of_its_service() {
        let (OneOffJob { spec, omitted_mounts }, container) = job(OneOffOptions::default());
        assert!(
            spec.ports.is_empty() && spec.networks[0].aliases.is_empty() && spec.local_volumes.is_empty()
        );
        assert!(!spec.labels.contains_key("traefik.enable") && container.labels.is_empty());
        assert_eq!((spec.labels[STACK_LABEL].as_str(), container.hostname.as_str()), ("shop", ""));
        assert!(spec.routes.is_empty());
        assert_eq!(omitted_mounts, ["/data", "/srv"]);
        assert_eq!(parse_stored(&spec).task.restart_policy.condition, RestartCondition::None);
    }

    #[test]
    fn placeholders_and_volumes_are_those_of_the_first_slot() {
        let (OneOffJob { spec, .. }, _) = job(OneOffOptions { volumes: true, ..OneOffOptions::default() });
        assert_eq!(spec.local_volumes, ["shop_db-1"]);
        let placeholders = Placeholders::of_task(TaskValues::default(), &spec.labels);
        let expanded = placeholders.expand("{{.Service.Name}} {{.Task.Slot}} {{.Service.Labels.tier}}");
        assert_eq!(expanded.unwrap(), "shop_db 1 1");
    }

    #[test]
    fn options_replace_only_what_they_name() {
        let line = |options| {
            let (_, ContainerSpec { env, user, command, args, .. }) = job(options);
            [env, vec![user], command, args].concat().join(" ")
        };
        let none = OneOffOptions::default;
        assert_eq!(line(none()), "A=1 AB=2 db entry serve");
        assert_eq!(
            line(OneOffOptions { command: vec!["ls".into()], env: vec!["A=3".into()], ..none() }),
            "AB=2 A=3 db entry ls"
        );
        assert_eq!(
            line(OneOffOptions { entrypoint: Some("sh".into()), user: "0".into(), ..none() }),
            "A=1 AB=2 0 sh"
        );
    }
}
