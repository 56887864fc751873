//! Checks that every field of a service spec is applied, rejected or warned about.

use super::tests::accept;
use crate::container::tests::host;
use crate::{ContainerNetwork, container_request, is_same_container};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde_json::{Value, json};
use swarm_model::{SecretOrConfigId, StoredSpec};
use swarm_spec::{Field, ServiceSpec, TaskTemplate};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Effect {
    /// Changes the request to the engine, and so replaces tasks.
    Container,
    /// Changes the request to the engine, but is of no use to a container that exists.
    NextContainer,
    /// Replaces tasks in another way: networks, ports, secrets, configs, `ForceUpdate`.
    Task,
    /// Changes what managers or nodes decide, and keeps the containers.
    Orchestration,
    /// Informational: stored and returned, but not used.
    Description,
    Warned,
    Rejected,
}
use Effect::{Container, Description, NextContainer, Orchestration, Rejected, Task, Warned};

/// Rows of fields that share a prefix. Each row is a field, a sample value as JSON, and the effect of setting it in [`base`].
type Section = (&'static str, &'static [(&'static str, &'static str, Effect)]);

const FIELDS: &[Section] = &[
    (
        "",
        &[
            ("Name", r#""other""#, Orchestration),
            ("Labels", r#"{"a":"1"}"#, Orchestration),
            ("Mode.Replicated.Replicas", "2", Orchestration),
            ("Mode.Global", "{}", Orchestration),
            ("Mode.ReplicatedJob.MaxConcurrent", "2", Orchestration),
            ("Mode.ReplicatedJob.TotalCompletions", "2", Orchestration),
            ("Mode.GlobalJob", "{}", Orchestration),
            ("Networks[].Target", r#""back""#, Task),
            ("Networks[].Aliases[]", r#""db""#, Task),
            ("Networks[].DriverOpts", r#"{"a":"1"}"#, Rejected),
            ("EndpointSpec.Mode", r#""dnsrr""#, Task),
            ("EndpointSpec.Ports[].Name", r#""http""#, Description),
            ("EndpointSpec.Ports[].Protocol", r#""udp""#, Task),
            ("EndpointSpec.Ports[].TargetPort", "81", Task),
            ("EndpointSpec.Ports[].PublishedPort", "81", Task),
            ("EndpointSpec.Ports[].PublishMode", r#""host""#, Task),
            ("EndpointSpec.Ports[].HostIP", r#""127.0.0.1""#, Task),
            ("EndpointSpec.Ports[].HostIP", r#""localhost""#, Rejected),
        ],
    ),
    ("UpdateConfig.", UPDATE),
    ("RollbackConfig.", UPDATE),
    (
        "TaskTemplate.",
        &[
            ("PluginSpec", r#"{"Name":"a"}"#, Rejected),
            ("NetworkAttachmentSpec", r#"{"ContainerID":"a"}"#, Rejected),
            ("Runtime", r#""plugin""#, Rejected),
            ("ForceUpdate", "1", Task),
            ("RestartPolicy.Condition", r#""none""#, Orchestration),
            ("RestartPolicy.Delay", "0", Orchestration),
            ("RestartPolicy.MaxAttempts", "1", Orchestration),
            ("RestartPolicy.Window", "1", Orchestration),
            ("Placement.Constraints[]", r#""node.role==worker""#, Orchestration),
            ("Placement.Preferences[].Spread.SpreadDescriptor", r#""node.labels.zone""#, Orchestration),
            ("Placement.Preferences[].Spread.SpreadDescriptor", r#""zone""#, Warned),
            ("Placement.MaxReplicas", "1", Orchestration),
            ("Placement.Platforms[].Architecture", r#""arm64""#, Orchestration),
            ("Placement.Platforms[].OS", r#""linux""#, Orchestration),
            ("Networks[].Target", r#""host""#, Container),
            ("Networks[].Target", r#""back""#, Container),
            ("Networks[].Aliases[]", r#""db""#, Task),
            (
                "Networks[].DriverOpts",
                r#"{"com.docker.network.endpoint.sysctls":"net.ipv4.conf.IFNAME.a=1,net.ipv6.conf.ifname.b=2"}"#,
                Container,
            ),
            (
                "Networks[].DriverOpts",
                r#"{"com.docker.network.endpoint.sysctls":"net.ipv4.conf.eth0.a=1"}"#,
                Rejected,
            ),
            ("Networks[].DriverOpts", r#"{"a":"1"}"#, Warned),
            ("LogDriver.Name", r#""local""#, Container),
            ("LogDriver.Options", r#"{"a":"1"}"#, Container),
        ],
    ),
    (
        "TaskTemplate.Resources.",
        &[
            ("Limits.NanoCPUs", "1000000", Container),
            ("Limits.MemoryBytes", "9000000", Container),
            ("Limits.Pids", "9", Container),
            ("Limits.GenericResources", r#"[{"DiscreteResourceSpec":{"Kind":"gpu","Value":1}}]"#, Warned),
            ("Reservations.NanoCPUs", "1000000", Orchestration),
            ("Reservations.MemoryBytes", "9000000", Container),
            ("Reservations.Pids", "9", Warned),
            ("Reservations.GenericResources[].DiscreteResourceSpec.Kind", r#""ssd""#, Rejected),
            ("Reservations.GenericResources[].DiscreteResourceSpec.Value", "2", Container),
            ("Reservations.GenericResources[].NamedResourceSpec.Kind", r#""ssd""#, Warned),
            ("Reservations.GenericResources[].NamedResourceSpec.Value", r#""a""#, Warned),
            ("SwapBytes", "0", Container),
            ("SwapBytes", "-2", Rejected),
            ("MemorySwappiness", "0", Container),
            ("MemorySwappiness", "101", Rejected),
        ],
    ),
    (
        "TaskTemplate.ContainerSpec.",
        &[
            ("Image", r#""nginx""#, Container),
            ("Labels", r#"{"a":"1"}"#, Container),
            ("Command[]", r#""a""#, Container),
            ("Args[]", r#""a""#, Container),
            ("Hostname", r#""a""#, Container),
            ("Env[]", r#""A=1""#, Container),
            ("Dir", r#""/a""#, Container),
            ("User", r#""a""#, Container),
            ("Groups[]", r#""a""#, Container),
            ("Init", "false", Container),
            ("StopSignal", r#""SIGINT""#, Container),
            ("StopGracePeriod", "0", Container),
            ("TTY", "true", Container),
            ("OpenStdin", "true", Container),
            ("ReadOnly", "true", Container),
            ("Healthcheck.Test[]", r#""NONE""#, Container),
            ("Healthcheck.Interval", "1000000", Container),
            ("Healthcheck.Timeout", "1000000", Container),
            ("Healthcheck.Retries", "1", Container),
            ("Healthcheck.StartPeriod", "1000000", Container),
            ("Healthcheck.StartInterval", "1000000", Container),
            ("Hosts[]", r#""10.0.0.1 a""#, Container),
            ("DNSConfig.Nameservers[]", r#""10.0.0.1""#, Container),
            ("DNSConfig.Search[]", r#""a""#, Container),
            ("DNSConfig.Options[]", r#""ndots:2""#, Container),
            ("Secrets[].SecretID", r#""t0ddon2wptmiu89677detnlj3""#, Task),
            ("Secrets[].SecretName", r#""a""#, Description),
            ("Configs[].ConfigID", r#""t0ddon2wptmiu89677detnlj3""#, Task),
            ("Configs[].ConfigName", r#""a""#, Description),
            ("Configs[].Runtime", "{}", Rejected),
            ("Isolation", r#""hyperv""#, Rejected),
            ("Sysctls", r#"{"a":"1"}"#, Container),
            ("CapabilityAdd[]", r#""CAP_NET_ADMIN""#, Container),
            ("CapabilityDrop[]", r#""ALL""#, Container),
            ("Ulimits[].Name", r#""nofile""#, Container),
            ("Ulimits[].Soft", "1", Container),
            ("Ulimits[].Hard", "1", Container),
            ("OomScoreAdj", "1", Container),
            ("Privileged", "true", Container),
            ("Devices[].PathOnHost", r#""/dev/kvm""#, Container),
            ("Devices[].PathInContainer", r#""/dev/kvm""#, Container),
            ("Devices[].CgroupPermissions", r#""r""#, Container),
            ("DeviceRequests[].Driver", r#""cdi""#, Container),
            ("DeviceRequests[].Count", "1", Container),
            ("DeviceRequests[].DeviceIDs[]", r#""a""#, Container),
            ("DeviceRequests[].Capabilities[][]", r#""gpu""#, Container),
            ("DeviceRequests[].Options", r#"{"a":"1"}"#, Container),
        ],
    ),
    ("TaskTemplate.ContainerSpec.Secrets[].File.", FILE),
    ("TaskTemplate.ContainerSpec.Configs[].File.", FILE),
    (
        "TaskTemplate.ContainerSpec.Privileges.",
        &[
            ("CredentialSpec.Config", r#""a""#, Rejected),
            ("CredentialSpec.File", r#""a""#, Rejected),
            ("CredentialSpec.Registry", r#""a""#, Rejected),
            ("SELinuxContext.Disable", "true", Container),
            ("SELinuxContext.User", r#""a""#, Container),
            ("SELinuxContext.Role", r#""a""#, Container),
            ("SELinuxContext.Type", r#""a""#, Container),
            ("SELinuxContext.Level", r#""a""#, Container),
            ("Seccomp", r#"{"Mode":"unconfined"}"#, Container),
            ("Seccomp.Mode", r#""default""#, Rejected),
            ("Seccomp.Profile", r#""eyJhIjoxfQ==""#, Container),
            ("Seccomp.Profile", r#""{}""#, Rejected),
            ("AppArmor.Mode", r#""disabled""#, Container),
            ("AppArmor.Mode", r#""my-profile""#, Rejected),
            ("NoNewPrivileges", "true", Container),
        ],
    ),
    (
        "TaskTemplate.ContainerSpec.Mounts[].",
        &[
            ("Type", r#""volume""#, Container),
            // The source `/a` is not an image.
            ("Type", r#""image""#, Rejected),
            ("Type", r#""cluster""#, Rejected),
            ("Source", r#""/other""#, Container),
            ("Target", r#""/other""#, Container),
            ("ReadOnly", "true", Container),
            ("Consistency", r#""cached""#, Warned),
            ("BindOptions.Propagation", r#""shared""#, Container),
            ("BindOptions.NonRecursive", "true", Container),
            ("BindOptions.CreateMountpoint", "true", NextContainer),
            ("BindOptions.ReadOnlyNonRecursive", "true", Container),
            ("BindOptions.ReadOnlyForceRecursive", "true", Container),
            ("VolumeOptions.NoCopy", "true", Container),
            ("VolumeOptions.Labels", r#"{"a":"1"}"#, Container),
            ("VolumeOptions.DriverConfig.Name", r#""a""#, Container),
            ("VolumeOptions.DriverConfig.Options", r#"{"a":"1"}"#, Container),
            ("VolumeOptions.DriverConfig.Options", r#"{"a":"{{.Unknown}}"}"#, Rejected),
            ("VolumeOptions.Subpath", r#""a""#, Container),
            ("ImageOptions.Subpath", r#""a""#, Container),
            ("ImageOptions.Subpath", r#""/a""#, Rejected),
            ("ImageOptions.Subpath", r#""a/../..""#, Rejected),
            ("TmpfsOptions.SizeBytes", "1", Container),
            ("TmpfsOptions.Mode", "1", Container),
            ("TmpfsOptions.Options[][]", r#""exec""#, Container),
        ],
    ),
];

const UPDATE: &[(&str, &str, Effect)] = &[
    ("Parallelism", "0", Orchestration),
    ("Delay", "1", Orchestration),
    ("FailureAction", r#""continue""#, Orchestration),
    ("Monitor", "1", Orchestration),
    ("MaxFailureRatio", "0.5", Orchestration),
    ("Order", r#""start-first""#, Orchestration),
];

const FILE: &[(&str, &str, Effect)] = &[
    ("Name", r#""other""#, Task),
    ("UID", r#""1""#, Task),
    ("GID", r#""1""#, Task),
    ("Mode", "256", Task),
    ("Mode", "2468", Warned),
];

fn rows() -> impl Iterator<Item = (String, &'static str, Effect)> {
    FIELDS.iter().flat_map(|(prefix, rows)| {
        rows.iter().map(move |(field, value, effect)| (format!("{prefix}{field}"), *value, *effect))
    })
}

/// A service in which the field at `path` can be set on its own.
fn base(path: &str) -> Value {
    let id = SecretOrConfigId::from_random([9; 16]);
    let mut document = json!({
        "EndpointSpec": { "Ports": [{ "TargetPort": 80 }] },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "busybox",
                "Privileges": { "Seccomp": { "Mode": "custom", "Profile": "e30=" } },
                "Mounts": [{ "Type": "bind", "Source": "/a", "Target": "/a" }],
                "Secrets": [{ "SecretID": id, "File": { "Name": "secret" } }],
                "Configs": [{ "ConfigID": id, "File": { "Name": "config" } }]
            },
            "Resources": {
                "Limits": { "MemoryBytes": 8_000_000 },
                "Reservations": { "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 1 } }] }
            }
        }
    });
    let networks =
        if path.starts_with("Networks") { "Networks[].Target" } else { "TaskTemplate.Networks[].Target" };
    set(&mut document, networks, "front".into());
    if path.ends_with("HostIP") {
        set(&mut document, "EndpointSpec.Ports[].PublishMode", "host".into());
    }
    if path.contains("ImageOptions") {
        let mount = json!({ "Type": "image", "Source": "assets:1", "Target": "/a" });
        set(&mut document, "TaskTemplate.ContainerSpec.Mounts[]", mount);
    }
    if path.starts_with("Mode.ReplicatedJob") {
        set(&mut document, "Mode.ReplicatedJob", json!({}));
    }
    document
}

/// `[]` in the path means the first item of a list.
fn set(document: &mut Value, path: &str, value: Value) {
    let mut current = document;
    for segment in path.split('.') {
        current = &mut current[segment.trim_end_matches("[]")];
        for _ in segment.matches("[]") {
            if current.is_null() {
                *current = json!([null]);
            }
            current = &mut current[0];
        }
    }
    *current = value;
}

fn observed_effect(before: &StoredSpec, document: &Value) -> Effect {
    let Ok(accepted) = accept(document, None) else { return Rejected };
    if !accepted.warnings.is_empty() {
        return Warned;
    }
    let request = |spec: &StoredSpec| {
        let network = |id: swarm_model::NetworkId| ContainerNetwork {
            id,
            network: id.as_str().into(),
            ipv4: None,
            ipv6: None,
            own_names: Vec::new(),
        };
        let attached = TaskTemplate::parse(&spec.template).unwrap().networks;
        let networks: Vec<_> =
            attached.iter().filter_map(|one| one.target.parse().ok()).map(network).collect();
        container_request(&crate::testing::task(&spec.template), &host(), &networks, &[]).unwrap()
    };
    let decided_by = |spec: &StoredSpec| {
        let restart_policy = TaskTemplate::parse(&spec.template).unwrap().restart_policy;
        (StoredSpec { document: "".into(), template: "".into(), ..spec.clone() }, restart_policy)
    };
    let after = &accepted.spec;
    match (request(before) == request(after), is_same_container(before, after)) {
        (false, false) => Container,
        (false, true) => NextContainer,
        (true, false) => Task,
        (true, true) if decided_by(before) != decided_by(after) => Orchestration,
        (true, true) => Description,
    }
}

#[test]
fn every_field_has_the_effect_that_the_table_states() {
    for (path, value, effect) in rows() {
        let mut document = base(&path);
        let before = accept(&document, None).unwrap();
        assert_eq!(before.warnings, [""; 0]);
        set(&mut document, &path, serde_json::from_str(value).unwrap());
        assert_eq!(observed_effect(&before.spec, &document), effect, "{path} = {value}");
    }
}

#[test]
fn every_field_of_docker_and_of_our_types_has_a_row() {
    let mut ours = Vec::new();
    ServiceSpec::collect_paths("", &mut ours);
    let dockers = include_str!("docker-fields.txt").lines().filter(|line| !line.starts_with('#'));
    // A row for an object that is rejected or warned about covers all its fields.
    let covers = |(row, _, effect): &(String, &str, Effect), field: &str| {
        let (row, field) = (row.to_ascii_lowercase(), field.to_ascii_lowercase());
        let is_inside = field.strip_prefix(&row).is_some_and(|rest| rest.starts_with(['.', '[']));
        row == field || (is_inside && matches!(effect, Rejected | Warned))
    };
    let rows: Vec<_> = rows().collect();
    let fields = ours.iter().map(String::as_str).chain(dockers);
    let missing: Vec<&str> = fields.filter(|field| !rows.iter().any(|row| covers(row, field))).collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn every_row_names_a_field_of_our_types() {
    let mut ours = Vec::new();
    ServiceSpec::collect_paths("", &mut ours);
    for (path, ..) in rows() {
        assert!(ours.iter().any(|field| field.starts_with(&path)), "{path}");
    }
}
