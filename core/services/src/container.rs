//! Describes the container of a task to the node's engine (`POST /containers/create`).

use crate::engine_run::{ENGINE_RUN_LABEL, EngineRun};
use crate::expand::{ExpandError, Values, expand, expand_with};
use crate::template::{ContainerSpec, Privileges, TaskTemplate, TemplateError};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::net::{Ipv4Addr, Ipv6Addr};
use serde_json::{Map, Value, json};
use swarm_model::{AssignedTask, FileKind, NodeId, Platform};

/// The paths at which programs expect the engine's socket.
const ENGINE_SOCKETS: [&str; 2] = ["/var/run/docker.sock", "/run/docker.sock"];

/// The names that placeholders can use, besides the labels of the service.
const PLACEHOLDERS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

/// The node that runs the task.
#[derive(Debug, Clone)]
pub struct Host {
    pub id: NodeId,
    pub hostname: String,
    pub platform: Platform,
    /// The socket at which the cluster answers Docker's clients. A container that mounts the engine's socket gets this one, because it would
    /// see only one node otherwise. Empty: there is none.
    pub docker_socket: String,
    pub engine_run: EngineRun,
}

/// One of the engine's networks, with the addresses that the task has there.
#[derive(Debug, Clone)]
pub struct ContainerNetwork {
    /// The engine's id or name of it.
    pub network: String,
    pub ipv4: Option<Ipv4Addr>,
    pub ipv6: Option<Ipv6Addr>,
}

/// A secret or config.
#[derive(Debug, Clone)]
pub struct ContainerFile {
    /// Where the host has it.
    pub source: String,
    /// The absolute path in the container.
    pub target: String,
}

#[derive(Debug, Clone, PartialEq)]
pub struct ContainerRequest {
    pub name: String,
    pub image: String,
    pub body: Value,
    /// The engine takes one network with the container. It has to be connected to these before it starts.
    pub more_networks: Vec<(String, Value)>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error(transparent)]
    Template(#[from] TemplateError),
    #[error(transparent)]
    Expand(#[from] ExpandError),
}

/// `web.1.4tk0qf1n8p0i5x5zvnz4y6v8r`, as in Docker Swarm. Services with a task on every node have the node's id in the middle.
pub fn task_name(task: &AssignedTask, node: NodeId) -> String {
    match shown_slot(task) {
        0 => format!("{}.{node}.{}", task.service_name, task.id),
        slot => format!("{}.{slot}.{}", task.service_name, task.id),
    }
}

/// Docker counts the tasks of jobs from 0.
fn shown_slot(task: &AssignedTask) -> u32 {
    if task.is_job { task.slot.saturating_sub(1) } else { task.slot }
}

/// `networks`: those of the cluster that the task is on. `files`: the task's secrets and configs.
pub fn container_request(
    task: &AssignedTask,
    host: &Host,
    networks: &[ContainerNetwork],
    files: &[ContainerFile],
) -> Result<ContainerRequest, RequestError> {
    let template = TaskTemplate::parse(&task.template)?;
    let spec = template.container()?;
    let name = task_name(task, host.id);
    let values = placeholder_values(task, host, &name);
    let expand = |text: &str| expand(text, &values, &task.service_labels);
    let mut body = container_config(spec, task, host, &name);
    let env: Vec<String> = spec.env.iter().map(|one| expand(one)).collect::<Result<_, _>>()?;
    body.insert("Env".into(), json!(env));
    if !spec.hostname.is_empty() {
        body.insert("Hostname".into(), expand(&spec.hostname)?.into());
    }
    let mut host_config = limits(&template);
    host_config.extend(host_settings(spec));
    host_config.extend(host_rights(&template, spec));
    let mounts = spec.mounts.iter().map(|mount| expand_mount(mount, host, &expand));
    let mut mounts = mounts.collect::<Result<Vec<_>, _>>()?;
    mounts.extend(files.iter().map(
        |file| json!({ "Type": "bind", "Source": file.source, "Target": file.target, "ReadOnly": true }),
    ));
    host_config.insert("Mounts".into(), mounts.into());
    if let Some(log) = &template.log_driver {
        host_config.insert("LogConfig".into(), json!({ "Type": log.name, "Config": log.options }));
    }
    publish(task, &mut body, &mut host_config);
    let mut attached = networks.iter().map(|network| (network.network.clone(), endpoint(network)));
    let first = attached.next();
    let built_in =
        template.networks.iter().find(|one| is_built_in_network(&one.target)).map(|one| &one.target);
    let mode = built_in.or(first.as_ref().map(|(network, _)| network)).cloned();
    host_config.insert("NetworkMode".into(), mode.unwrap_or_else(|| "bridge".to_owned()).into());
    if let Some((network, endpoint)) = first {
        body.insert("NetworkingConfig".into(), json!({ "EndpointsConfig": { network: endpoint } }));
    }
    body.insert("HostConfig".into(), host_config.into());
    Ok(ContainerRequest {
        name,
        image: spec.image.clone(),
        body: body.into(),
        more_networks: attached.collect(),
    })
}

/// The contents of a secret or config with its placeholders filled in. `find` returns the contents of another secret or config of the
/// task, by the name that its file has in the container.
pub fn fill_in(
    text: &str,
    task: &AssignedTask,
    host: &Host,
    find: &dyn Fn(FileKind, &str) -> Option<String>,
) -> Result<String, RequestError> {
    let template = TaskTemplate::parse(&task.template)?;
    let name = task_name(task, host.id);
    let values = placeholder_values(task, host, &name);
    let env = template.container()?.env.iter().map(|one| expand(one, &values, &task.service_labels));
    let env = env.collect::<Result<Vec<_>, _>>()?;
    let variable = |name: &str| {
        env.iter().rev().find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
    };
    let call = |function: &str, name: &str| match function {
        "env" => Some(variable(name).unwrap_or_default()),
        "secret" => find(FileKind::Secret, name),
        "config" => find(FileKind::Config, name),
        _ => None,
    };
    Ok(expand_with(text, &values, &task.service_labels, &call)?)
}

/// True for the networks that every engine has. They do not belong to the cluster.
pub fn is_built_in_network(network: &str) -> bool {
    matches!(network, "host" | "bridge" | "none")
}

/// Refuses placeholders that no node could replace.
pub fn check_placeholders(template: &TaskTemplate) -> Result<(), ExpandError> {
    let Some(spec) = &template.container_spec else { return Ok(()) };
    let values = PLACEHOLDERS.map(|name| (name, String::new())).into();
    let paths = spec.mounts.iter().flat_map(|mount| ["Source", "Target"].map(|key| mount.get(key)?.as_str()));
    let mut texts = spec.env.iter().chain([&spec.hostname]).map(String::as_str).chain(paths.flatten());
    texts.try_for_each(|text| expand(text, &values, &Default::default()).map(drop))
}

fn placeholder_values(task: &AssignedTask, host: &Host, name: &str) -> Values {
    let slot = if task.slot == 0 { host.id.to_string() } else { shown_slot(task).to_string() };
    // The values are in the order of `PLACEHOLDERS`.
    let values = [
        task.service.to_string(),
        task.service_name.to_string(),
        host.id.to_string(),
        host.hostname.clone(),
        host.platform.os.clone(),
        host.platform.architecture.clone(),
        task.id.to_string(),
        name.to_owned(),
        slot,
    ];
    PLACEHOLDERS.into_iter().zip(values).collect()
}

fn container_config(
    spec: &ContainerSpec,
    task: &AssignedTask,
    host: &Host,
    name: &str,
) -> Map<String, Value> {
    let mut labels = spec.labels.clone();
    labels.extend(
        [
            ("node.id", host.id.to_string()),
            ("service.id", task.service.to_string()),
            ("service.name", task.service_name.to_string()),
            ("task", String::new()),
            ("task.id", task.id.to_string()),
            ("task.name", name.to_owned()),
        ]
        .map(|(label, value)| (format!("com.docker.swarm.{label}"), value)),
    );
    labels.insert(ENGINE_RUN_LABEL.to_owned(), host.engine_run.label());
    let fields = [
        ("Image", spec.image.as_str().into()),
        ("Labels", json!(labels)),
        ("User", spec.user.as_str().into()),
        ("WorkingDir", spec.dir.as_str().into()),
        ("Tty", spec.tty.into()),
        ("OpenStdin", spec.open_stdin.into()),
        ("Entrypoint", json!(spec.command)),
        ("Cmd", json!(spec.args)),
        ("StopSignal", spec.stop_signal.as_str().into()),
        ("Healthcheck", spec.healthcheck.clone().unwrap_or_default()),
    ];
    let mut config = without_unset(fields);
    if let Some(ns) = spec.stop_grace_period {
        // Zero is passed on too, because without this field the engine waits ten seconds.
        config.insert("StopTimeout".into(), ns.div_ceil(1_000_000_000).into());
    }
    config
}

fn limits(template: &TaskTemplate) -> Map<String, Value> {
    let (limits, reserved) = (&template.resources.limits, &template.resources.reservations);
    without_unset([
        ("NanoCpus", limits.nano_cpus.into()),
        ("Memory", limits.memory_bytes.into()),
        ("PidsLimit", limits.pids.into()),
        ("MemoryReservation", reserved.memory_bytes.into()),
    ])
}

fn host_settings(spec: &ContainerSpec) -> Map<String, Value> {
    // `ADDRESS NAME NAME` in a service is `NAME:ADDRESS` in a container.
    let hosts = spec.hosts.iter().flat_map(|host| {
        let mut words = host.split_whitespace();
        let address = words.next().unwrap_or_default();
        words.map(move |name| format!("{name}:{address}"))
    });
    let mut settings = without_unset([
        ("ReadonlyRootfs", spec.read_only.into()),
        ("GroupAdd", json!(spec.groups)),
        ("ExtraHosts", hosts.collect::<Vec<_>>().into()),
        ("Dns", json!(spec.dns_config.nameservers)),
        ("DnsSearch", json!(spec.dns_config.search)),
        ("DnsOptions", json!(spec.dns_config.options)),
        ("Sysctls", json!(spec.sysctls)),
        ("Ulimits", json!(spec.ulimits)),
        ("CapAdd", json!(spec.capability_add)),
        ("CapDrop", json!(spec.capability_drop)),
        ("SecurityOpt", security_options(&spec.privileges).into()),
        ("OomScoreAdj", spec.oom_score_adj.into()),
    ]);
    if let Some(init) = spec.init {
        // `false` is passed on too, because the engine's default may be `true`.
        settings.insert("Init".into(), init.into());
    }
    settings
}

/// Devices, and more rights than a container usually has. Docker's API for services has no fields for them, so clients use the field
/// names of a container.
fn host_rights(template: &TaskTemplate, spec: &ContainerSpec) -> Map<String, Value> {
    let gpus = template.resources.reservations.gpus();
    let gpus = (gpus != 0).then(|| json!({ "Count": gpus, "Capabilities": [["gpu"]] }));
    let requests: Vec<Value> = spec.device_requests.iter().cloned().chain(gpus).collect();
    without_unset([
        ("Privileged", spec.privileged.into()),
        ("Devices", json!(spec.devices)),
        ("DeviceRequests", requests.into()),
    ])
}

fn security_options(privileges: &Privileges) -> Vec<String> {
    let mut options = Vec::new();
    if privileges.no_new_privileges {
        options.push("no-new-privileges".to_owned());
    }
    if privileges.seccomp.as_ref().is_some_and(|profile| profile.mode == "unconfined") {
        options.push("seccomp=unconfined".to_owned());
    }
    if privileges.app_armor.as_ref().is_some_and(|profile| profile.mode == "disabled") {
        options.push("apparmor=unconfined".to_owned());
    }
    if let Some(context) = &privileges.selinux_context {
        let labels = [
            ("user", &context.user),
            ("role", &context.role),
            ("type", &context.r#type),
            ("level", &context.level),
        ];
        let labels = labels.into_iter().filter(|(_, value)| !value.is_empty());
        match context.disable {
            true => options.push("label=disable".to_owned()),
            false => options.extend(labels.map(|(label, value)| format!("label={label}:{value}"))),
        }
    }
    options
}

/// Leaves out what is not set, so that the image's own settings and the engine's defaults apply.
fn without_unset<const N: usize>(fields: [(&str, Value); N]) -> Map<String, Value> {
    let is_set = |value: &Value| match value {
        Value::Null => false,
        Value::Bool(set) => *set,
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    };
    fields
        .into_iter()
        .filter(|(_, value)| is_set(value))
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

fn expand_mount(
    mount: &Value,
    host: &Host,
    expand: &dyn Fn(&str) -> Result<String, ExpandError>,
) -> Result<Value, ExpandError> {
    let mut mount = mount.clone();
    for key in ["Source", "Target"] {
        if let Some(text) = mount.get(key).and_then(Value::as_str) {
            let expanded = expand(text)?;
            let is_socket = key == "Source" && ENGINE_SOCKETS.contains(&expanded.as_str());
            let expanded = if is_socket && !host.docker_socket.is_empty() {
                host.docker_socket.clone()
            } else {
                expanded
            };
            if let Value::Object(fields) = &mut mount {
                fields.insert(key.to_owned(), expanded.into());
            }
        }
    }
    Ok(mount)
}

/// Opens ports on this host only.
fn publish(task: &AssignedTask, body: &mut Map<String, Value>, host_config: &mut Map<String, Value>) {
    if task.host_ports.is_empty() {
        return;
    }
    let (mut exposed, mut bound) = (Map::new(), Map::new());
    for port in &task.host_ports {
        let inside = format!("{}/{}", port.target, port.protocol);
        // Without a number the engine chooses one.
        let published = port.published.map(|port| port.to_string()).unwrap_or_default();
        exposed.insert(inside.clone(), json!({}));
        if let Value::Array(ports) = bound.entry(inside).or_insert_with(|| json!([])) {
            ports.push(json!({ "HostPort": published }));
        }
    }
    body.insert("ExposedPorts".into(), exposed.into());
    host_config.insert("PortBindings".into(), bound.into());
}

fn endpoint(network: &ContainerNetwork) -> Value {
    let addresses = without_unset([
        ("IPv4Address", network.ipv4.map(|ip| ip.to_string()).into()),
        ("IPv6Address", network.ipv6.map(|ip| ip.to_string()).into()),
    ]);
    json!({ "IPAMConfig": addresses })
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{Id, Protocol, PublishMode, ServicePort};

    fn task(template: &Value) -> AssignedTask {
        AssignedTask { slot: 3, ..crate::testing::task(&template.to_string()) }
    }

    fn host() -> Host {
        Host {
            id: Id::from_random([3; 16]),
            hostname: "h1".into(),
            platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
            docker_socket: "/run/swarmd/docker.sock".into(),
            engine_run: EngineRun { id: "7".into(), has_live_restore: false },
        }
    }

    #[test]
    fn settings_that_are_not_given_are_left_to_the_image() {
        let request =
            container_request(&task(&json!({ "ContainerSpec": { "Image": "busybox" } })), &host(), &[], &[])
                .unwrap();
        assert!(request.name.starts_with("web.3."), "{}", request.name);
        let Value::Object(mut body) = request.body else { panic!("no object") };
        let labels = body.remove("Labels").unwrap();
        assert_eq!(labels["com.docker.swarm.service.name"], "web");
        assert_eq!(labels[ENGINE_RUN_LABEL], "7");
        assert_eq!(
            Value::Object(body),
            json!({ "Image": "busybox", "Env": [], "HostConfig": { "Mounts": [], "NetworkMode": "bridge" } })
        );
    }

    #[test]
    fn placeholders_in_files_name_the_task_its_environment_and_other_files() {
        let template =
            json!({ "ContainerSpec": { "Image": "busybox", "Env": ["PORT=80", "NODE={{.Node.Hostname}}"] } });
        let find =
            |kind, name: &str| (kind == FileKind::Secret && name == "key").then(|| "s3cret".to_owned());
        let fill = |text: &str| fill_in(text, &task(&template), &host(), &find);
        let text = r#"{{.Service.Name}}:{{ env "PORT" }} on {{env "NODE"}} with {{ secret "key" }}"#;
        assert_eq!(fill(text).unwrap(), "web:80 on h1 with s3cret");
        assert!(fill(r#"{{ config "key" }}"#).is_err(), "the task has no such config");
    }

    #[test]
    fn devices_and_rights_are_passed_on() {
        let device =
            json!({ "PathOnHost": "/dev/kvm", "PathInContainer": "/dev/kvm", "CgroupPermissions": "rwm" });
        let template = json!({
            "ContainerSpec": {
                "Image": "busybox", "Privileged": true, "Devices": [device], "CapabilityAdd": ["NET_ADMIN"],
                "Sysctls": { "net.core.somaxconn": "99" },
                "Ulimits": [{ "Name": "nofile", "Soft": 9, "Hard": 99 }]
            },
            "Resources": { "Reservations": { "GenericResources": [
                { "DiscreteResourceSpec": { "Kind": "gpu", "Value": 2 } },
                { "DiscreteResourceSpec": { "Kind": "apple", "Value": 3 } }
            ] } }
        });
        let request = container_request(&task(&template), &host(), &[], &[]).unwrap();
        let host = &request.body["HostConfig"];
        assert_eq!((&host["Privileged"], &host["Devices"]), (&json!(true), &json!([device])));
        assert_eq!((&host["CapAdd"], &host["Ulimits"][0]["Soft"]), (&json!(["NET_ADMIN"]), &json!(9)));
        assert_eq!(host["Sysctls"], json!({ "net.core.somaxconn": "99" }));
        assert_eq!(host["DeviceRequests"], json!([{ "Count": 2, "Capabilities": [["gpu"]] }]));
    }

    #[test]
    fn a_service_can_ask_for_all_gpus() {
        let all = json!({ "DiscreteResourceSpec": { "Kind": "gpu", "Value": -1 } });
        let template = json!({
            "ContainerSpec": { "Image": "busybox" },
            "Resources": { "Reservations": { "GenericResources": [all] } }
        });
        let request = container_request(&task(&template), &host(), &[], &[]).unwrap();
        assert_eq!(request.body["HostConfig"]["DeviceRequests"][0]["Count"], -1);
    }

    #[test]
    fn zero_and_false_are_choices() {
        let request = |spec: Value| {
            let template = json!({ "ContainerSpec": spec });
            container_request(&task(&template), &host(), &[], &[]).unwrap().body
        };
        let chosen = request(json!({ "Image": "busybox", "StopGracePeriod": 0, "Init": false }));
        assert_eq!((&chosen["StopTimeout"], &chosen["HostConfig"]["Init"]), (&json!(0), &json!(false)));
        let open = request(json!({ "Image": "busybox" }));
        assert!(open["StopTimeout"].is_null() && open["HostConfig"]["Init"].is_null());
    }

    #[test]
    fn a_service_becomes_a_container_with_the_same_meaning() {
        let template = json!({
            "ContainerSpec": {
                "Image": "busybox", "Command": ["sh"], "Args": ["-c", "true"], "Env": ["NODE={{.Node.Hostname}}"],
                "Hostname": "{{.Task.Slot}}", "StopGracePeriod": 15_500_000_000_u64, "Hosts": ["10.0.0.9 db data"],
                "Mounts": [{ "Type": "bind", "Source": "/var/run/docker.sock", "Target": "/var/run/docker.sock" }],
                "Privileges": null, "TTY": false
            },
            "Resources": { "Limits": { "NanoCPUs": 500_000_000, "MemoryBytes": 67_108_864 } },
            "LogDriver": { "Name": "json-file", "Options": { "max-size": "1m" } }
        });
        let mut task = task(&template);
        let port = |published| ServicePort {
            protocol: Protocol::Tcp,
            target: 80,
            published,
            mode: PublishMode::Host,
        };
        task.host_ports = [port(Some(8080)), port(None)].into();
        let network = |name: &str, last: u8| ContainerNetwork {
            network: name.into(),
            ipv4: Some(Ipv4Addr::new(10, 0, 1, last)),
            ipv6: None,
        };
        let files = [ContainerFile { source: "/run/key".into(), target: "/etc/key".into() }];
        let request =
            container_request(&task, &host(), &[network("front", 5), network("back", 6)], &files).unwrap();
        let body = &request.body;
        assert_eq!((&body["Entrypoint"], &body["Cmd"]), (&json!(["sh"]), &json!(["-c", "true"])));
        assert_eq!((&body["Env"], &body["Hostname"]), (&json!(["NODE=h1"]), &json!("3")));
        assert_eq!(body["StopTimeout"], 16, "no less than was asked for");
        let host = &body["HostConfig"];
        assert_eq!(host["ExtraHosts"], json!(["db:10.0.0.9", "data:10.0.0.9"]));
        assert_eq!(host["Mounts"][0]["Source"], "/run/swarmd/docker.sock");
        let file = json!({ "Type": "bind", "Source": "/run/key", "Target": "/etc/key", "ReadOnly": true });
        assert_eq!(host["Mounts"][1], file);
        assert_eq!((&host["NanoCpus"], &host["Memory"]), (&json!(500_000_000), &json!(67_108_864)));
        assert_eq!(host["LogConfig"]["Type"], "json-file");
        assert_eq!(host["PortBindings"]["80/tcp"], json!([{ "HostPort": "8080" }, { "HostPort": "" }]));
        assert_eq!(host["NetworkMode"], "front");
        let first = &body["NetworkingConfig"]["EndpointsConfig"]["front"];
        assert_eq!(first["IPAMConfig"]["IPv4Address"], "10.0.1.5");
        assert_eq!(request.more_networks.len(), 1);
        assert_eq!(request.more_networks[0].1["IPAMConfig"]["IPv4Address"], "10.0.1.6");
    }
}
