//! Derives the temporary job of `swarmctl service run` from a service.

use crate::container::ContainerRequest;
use crate::derived_job::{job_document, stored_job};
use crate::document::DocumentError;
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use serde_json::{Value, json};
use swarm_model::{JobOrigin, ONE_OFF_LABEL, OneOff, ServiceId, StoredSpec};
use swarm_spec::{ContainerSpec, Driver, Mount, MountType};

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
    let mut job = job_document(service, stack, &format!("run-{}", id.short()));
    job.labels.insert(ONE_OFF_LABEL.to_owned(), origin.to_string());
    // The output may be a database dump, and only the client needs it.
    job.task.log_driver = Driver { name: "none".to_owned(), ..Driver::default() };
    let mounts = &mut job.task.container.mounts;
    let omitted = mounts.extract_if(.., |mount| !options.volumes && is_shared_with_tasks(mount));
    let omitted_mounts = omitted.map(|mount| mount.target).collect();
    override_process(&mut job.task.container, options);

    let origin = JobOrigin { service_name: origin.service_name.clone(), service: origin.service };
    let first_slot = "1";
    let spec = StoredSpec {
        login: service.login.clone(),
        files: service.files.clone(),
        ..stored_job(job, service, &origin, first_slot)?
    };
    Ok(OneOffJob { spec, omitted_mounts })
}

/// Stricter than `Mount::data_kind`, because a socket of the host can change as much as a directory. An anonymous volume would be new.
fn is_shared_with_tasks(mount: &Mount) -> bool {
    match mount.kind {
        Some(MountType::Tmpfs | MountType::Image) => false,
        Some(MountType::Volume) => !mount.source.is_empty(),
        _ => !mount.read_only,
    }
}

fn override_process(container: &mut ContainerSpec, options: OneOffOptions) {
    (container.open_stdin, container.tty) = (options.stdin, options.tty);
    if options.entrypoint.is_some() || !options.command.is_empty() {
        container.args = options.command;
    }
    if let Some(entrypoint) = options.entrypoint {
        container.command = vec![entrypoint];
    }
    // The values in a spec are templates.
    let env = options.env.iter().map(|variable| variable.replace("{{", r#"{{"{{"}}"#)).collect();
    container.override_environment(env, options.user, options.workdir);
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
    use crate::document::{FoundNetwork, parse_stored, read_service};
    use crate::placeholders::{Placeholders, TaskValues};
    use swarm_model::{Id, STACK_LABEL};
    use swarm_spec::RestartCondition;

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
