//! Accepting and rejecting documents.

use super::*;
use crate::data_guard::LEAVES_VOLUMES;
use alloc::format;
use serde_json::{Value, json};
use swarm_model::{FailureAction, Id, Resources, ServiceMode, UpdateOrder, UpdateRules};

/// Knows the cluster networks `front` and `back`.
pub fn accept(document: &Value, previous: Option<&StoredSpec>) -> Result<AcceptedService, DocumentError> {
    let networks = [("front", Id::from_random([7; 16])), ("back", Id::from_random([8; 16]))];
    let find = |given: &str| match networks.iter().find(|(name, id)| [*name, id.as_str()].contains(&given)) {
        Some((_, id)) => Some(FoundNetwork::Overlay(*id)),
        None => swarm_spec::is_built_in_network(given).then_some(FoundNetwork::BuiltIn),
    };
    read_service(&document.to_string(), None, &"unnamed".parse().unwrap(), previous, &find)
}

pub fn read(document: &Value) -> Result<StoredSpec, DocumentError> {
    accept(document, None).map(|accepted| accepted.spec)
}

fn template() -> Value {
    json!({ "ContainerSpec": { "Image": "busybox" } })
}

#[test]
fn spec_is_returned_with_api_defaults() {
    let sent = json!({
        "Name": "web", "TaskTemplate": template(), "EndpointSpec": { "Ports": [{ "TargetPort": 80 }] }
    });
    let spec = read(&sent).unwrap();
    let whole: Value = serde_json::from_str(&whole_document(&spec)).unwrap();
    let expected = json!({
        "Name": "web", "Labels": {}, "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Mode": "vip", "Ports": [
            { "TargetPort": 80, "Protocol": "tcp", "PublishMode": "ingress" }
        ] },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "busybox", "Isolation": "default" },
            "ForceUpdate": 0, "Runtime": "container"
        }
    });
    assert_eq!(whole, expected);
    let again = read(&whole).unwrap();
    assert!(again == spec, "sending it back changes nothing");
}

#[test]
fn update_that_is_only_written_differently_keeps_the_stored_text() {
    let stored = read(&json!({ "TaskTemplate": template() })).unwrap();
    let container = json!({ "Image": "busybox", "Env": [], "StopGracePeriod": 10_000_000_000_u64 });
    let mut verbose = json!({
        "TaskTemplate": { "ContainerSpec": container, "Placement": {} }, "UpdateConfig": { "Parallelism": 1 }
    });
    assert_ne!(read(&verbose).unwrap().template, stored.template);
    assert_eq!(accept(&verbose, Some(&stored)).unwrap().spec, stored);
    verbose["UpdateConfig"]["Order"] = "stop-first".into();
    let updated = accept(&verbose, Some(&stored)).unwrap().spec;
    assert_eq!(updated.template, stored.template);
    assert_eq!([&stored, &updated].map(crate::moves_stop_first), [false, true]);
}

#[test]
fn unknown_field_is_returned_and_gets_a_warning() {
    let sent = json!({ "TaskTemplate": { "ContainerSpec": { "Image": "busybox", "ShmSize": 1 } } });
    let AcceptedService { spec, warnings } = accept(&sent, None).unwrap();
    assert_eq!(warnings, ["TaskTemplate.ContainerSpec.ShmSize has no effect: the field is unknown"]);
    assert!(whole_document(&spec).contains(r#""ShmSize":1"#));
}

#[test]
fn rejected_value_is_tolerated_while_it_equals_the_stored_one() {
    for (key, value, other) in [
        ("Isolation", json!("hyperv"), json!("process")),
        ("Privileges", json!({ "AppArmor": { "Mode": "mine" } }), json!({ "AppArmor": { "Mode": "yours" } })),
        (
            "Privileges",
            json!({ "Seccomp": { "Mode": "custom" } }),
            json!({ "Seccomp": { "Profile": "e30=" } }),
        ),
    ] {
        let task = |value: &Value| json!({ "ContainerSpec": { "Image": "busybox", key: value } });
        let scaled =
            |value| json!({ "TaskTemplate": task(value), "Mode": { "Replicated": { "Replicas": 2 } } });
        let plain = read(&json!({ "TaskTemplate": template() })).unwrap();
        let stored = StoredSpec { template: task(&value).to_string().into(), ..plain };
        assert!(read(&scaled(&value)).is_err(), "{value}");
        let AcceptedService { spec, warnings } = accept(&scaled(&value), Some(&stored)).unwrap();
        assert_eq!((&spec.template, warnings.len()), (&stored.template, 1), "{value}");
        assert!(accept(&scaled(&other), Some(&stored)).is_err(), "{other}");
    }
}

#[test]
fn derived_values_match_the_spec() {
    let spec = read(&json!({
        "Name": "db", "Mode": { "Global": {} }, "Labels": null,
        "UpdateConfig": { "Parallelism": 0, "Order": "start-first" },
        "RollbackConfig": {
            "Parallelism": 2, "Delay": 1_500_000_000, "FailureAction": "continue", "Monitor": 20_000_000_000_u64,
            "MaxFailureRatio": 0.2, "Order": "stop-first"
        },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "busybox" },
            "Resources": { "Reservations": { "MemoryBytes": 16777216, "NanoCPUs": 500000000 } },
            "Placement": {
                "Constraints": ["node.labels.disk == ssd"], "MaxReplicas": 2,
                "Preferences": [
                    { "Spread": { "SpreadDescriptor": "node.labels.zone" } },
                    { "Spread": { "SpreadDescriptor": "com.example.unknown" } }
                ],
                "Platforms": [{ "Architecture": "amd64", "OS": "linux" }]
            },
            "Networks": [{ "Target": "front", "Aliases": ["data"] }, { "Target": "bridge" }]
        }
    }))
    .unwrap();
    assert_eq!(spec.mode, ServiceMode::Global);
    let update = UpdateRules { parallelism: 0, order: UpdateOrder::StartFirst, ..UpdateRules::default() };
    let rollback = UpdateRules {
        parallelism: 2,
        delay_ms: 1_500,
        monitor_ms: 20_000,
        on_failure: FailureAction::Continue,
        accepted_failures: 200_000,
        order: UpdateOrder::StopFirst,
    };
    assert_eq!((spec.update, spec.rollback), (update, rollback));
    assert_eq!(spec.reserved, Resources { nano_cpus: 500_000_000, memory_bytes: 16 << 20 });
    assert_eq!((spec.placement.constraints.len(), spec.placement.most_on_node), (1, Some(2)));
    assert_eq!(spec.placement.spread_over.len(), 1);
    let network = Id::from_random([7; 16]);
    assert_eq!(
        spec.networks,
        [ServiceNetwork { network, aliases: ["data".parse().unwrap()].into(), macvlan: None }]
    );
    assert!(spec.template.contains(network.as_str()), "{}", spec.template);
}

#[test]
fn only_local_volumes_pin_a_task_to_its_node() {
    let volume = |source: &str, options: Value| json!({ "Type": "volume", "Source": source, "Target": format!("/{source}x"), "VolumeOptions": options });
    let nfs = json!({ "DriverConfig": { "Name": "local", "Options": { "type": "nfs", "device": ":/x" } } });
    let mounts = [
        volume("data", Value::Null),
        volume("", Value::Null),
        volume("shared", nfs),
        volume("cloud", json!({ "DriverConfig": { "Name": "rexray" } })),
        json!({ "Type": "bind", "Source": "/srv", "Target": "/srv" }),
    ];
    let document = |label: &str| {
        let template = json!({ "ContainerSpec": { "Image": "busybox", "Mounts": mounts } });
        json!({ "TaskTemplate": template, "Labels": { LEAVES_VOLUMES: label } })
    };
    let [tied, loose] = ["", "True"].map(|label| read(&document(label)).unwrap());
    assert_eq!((tied.local_volumes, tied.leaves_volumes), (["data".to_string()].into(), false));
    assert!(loose.leaves_volumes);
}

#[test]
fn elevated_privileges_are_detected() {
    for (key, value, expected) in [
        ("CapabilityAdd", json!(["CAP_CHOWN", "setuid"]), false),
        ("CapabilityAdd", json!(["NET_ADMIN"]), true),
        ("Privileged", json!(true), true),
        ("Devices", json!([{ "PathOnHost": "/dev/kvm" }]), true),
    ] {
        let template = json!({ "ContainerSpec": { "Image": "busybox", key: value } });
        let spec = read(&json!({ "TaskTemplate": template })).unwrap();
        assert_eq!(spec.has_host_rights, expected, "{key} {value}");
    }
}

#[test]
fn legacy_networks_apply_if_the_template_has_none() {
    let spec = read(&json!({ "TaskTemplate": template(), "Networks": [{ "Target": "front" }] })).unwrap();
    assert_eq!((spec.networks.len(), spec.name.as_str()), (1, "unnamed"));
}

#[test]
fn invalid_spec_is_rejected_with_the_reason() {
    let with = |key: &str, value: Value| {
        let mut spec = json!({ "Name": "web", "TaskTemplate": template() });
        spec.as_object_mut().unwrap().insert(key.into(), value);
        spec
    };
    let container = |key: &str, value: Value| {
        let mut spec = json!({ "Image": "busybox" });
        spec.as_object_mut().unwrap().insert(key.into(), value);
        json!({ "TaskTemplate": { "ContainerSpec": spec } })
    };
    let limited = |limits: Value| json!({ "TaskTemplate": { "ContainerSpec": { "Image": "busybox" }, "Resources": { "Limits": limits } } });
    for (document, said) in [
        (with("Name", json!("a.b")), "valid as a DNS name component"),
        (with("Name", json!("x".repeat(64))), "63 characters or fewer"),
        (with("TaskTemplate", json!({})), "ContainerSpec"),
        (with("TaskTemplate", json!({ "ContainerSpec": {} })), "image reference must be provided"),
        (with("Networks", json!([{ "Target": "side" }])), "network side not found"),
        (container("Env", json!(["A={{.Nope}}"])), "Env[0] (A): unknown placeholder at line 1, column 3"),
        (container("Mounts", json!([{ "Target": "data" }])), "must be an absolute path: data"),
        (container("Env", json!("A=secret")), "ContainerSpec.Env: expected a list"),
        (container("Image", json!("Bad:Image")), "\"Bad:Image\" is not a valid repository/tag"),
        (limited(json!({ "MemoryBytes": 1 })), "invalid memory value 1: Must be at least 4MiB"),
        (limited(json!({ "NanoCPUs": 1_000 })), "invalid cpu value 0.000001: Must be at least 0.001"),
        (with("Mode", json!({ "Replicated": {}, "Global": {} })), "one mode"),
        (with("EndpointSpec", json!({ "Ports": [{ "TargetPort": 9, "Protocol": "sctp" }] })), "sctp"),
        (
            with("Mode", json!({ "Replicated": { "Replicas": -1 } })),
            "Mode.Replicated.Replicas: expected an integer",
        ),
        (with("UpdateConfig", json!({ "MaxFailureRatio": 2 })), "between 0 and 1"),
        (with("UpdateConfig", json!({ "FailureAction": "panic" })), "pause, continue or rollback"),
    ] {
        let error = read(&document).unwrap_err().to_string();
        assert!(error.contains(said), "{document}: {error}");
    }
}

#[test]
fn rejection_names_the_field_and_not_its_value() {
    let volume = json!({ "DriverConfig": { "Options": { "o": "password={{s3cret}}" } } });
    for (key, value, field) in [
        ("Env", json!(["A=1", "PW=x{{s3cret}}"]), "Env[1] (PW)"),
        ("Env", json!(["{{s3cret}}=1"]), "Env[0]"),
        ("Env", json!(["=s3cret"]), "Env[0]"),
        ("Env", json!({ "PW": "s3cret" }), "Env"),
        ("Labels", json!({ "a": ["s3cret"] }), "Labels"),
        ("Hostname", json!("{{s3cret}}"), "Hostname"),
        ("Hosts", json!(["s3cret"]), "Hosts[0]"),
        ("Image", json!("https://me:s3cret@a.example/app"), "image"),
        ("Mounts", json!([{ "Source": "{{s3cret}}", "Target": "/a" }]), "Mounts[0].Source"),
        ("Mounts", json!([{ "Target": "/a", "VolumeOptions": volume }]), "VolumeOptions (o)"),
    ] {
        let mut document = json!({ "TaskTemplate": template() });
        document["TaskTemplate"]["ContainerSpec"][key] = value;
        let error = read(&document).unwrap_err().to_string();
        assert!(error.contains(field) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn fields_that_together_expand_beyond_the_limit_are_rejected() {
    let large = "{{.Service.Labels.a}}".repeat(150);
    let with = |mounts: Value| {
        let container = json!({ "Image": "busybox", "Env": [format!("A={large}")], "Mounts": mounts });
        read(
            &json!({ "Labels": { "a": "x".repeat(10_000) }, "TaskTemplate": { "ContainerSpec": container } }),
        )
    };
    assert!(with(json!([])).is_ok());
    let error = with(json!([{ "Target": "/a", "VolumeOptions": { "Labels": { "b": large } } }])).unwrap_err();
    let expected = "invalid template in service unnamed: ContainerSpec.Mounts[0].VolumeOptions: templates expand to more than \
                    the limit of 2097152 bytes";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn stricter_allow_list_moves_no_task_until_its_container_changes() {
    let document = |image: &str, replicas: u32| {
        let container =
            json!({ "Image": image, "Mounts": [{ "Type": "bind", "Source": "/srv", "Target": "/srv" }] });
        json!({ "Mode": { "Replicated": { "Replicas": replicas } }, "TaskTemplate": { "ContainerSpec": container } })
    };
    let older = StoredSpec { has_host_rights: false, ..read(&document("web:1", 1)).unwrap() };
    let flag = |document: Value| accept(&document, Some(&older)).unwrap().spec.has_host_rights;
    assert!(!flag(document("web:1", 2)) && flag(document("web:2", 1)));
}

#[test]
fn address_that_the_port_would_not_be_bound_to_is_rejected() {
    let bound_to = |ip: &str, mode: &str, network: &str| {
        let task = json!({ "ContainerSpec": { "Image": "busybox" }, "Networks": [{ "Target": network }] });
        let ports = json!([{ "TargetPort": 80, "PublishMode": mode, "HostIP": ip }]);
        read(&json!({ "TaskTemplate": task, "EndpointSpec": { "Ports": ports } }))
            .map(|spec| spec.ports[0].ip)
    };
    assert_eq!(bound_to("::1", "host", "front"), Ok("::1".parse().ok()));
    assert_eq!(bound_to("0.0.0.0", "ingress", "front"), Ok(None));
    assert!(bound_to("::1", "ingress", "front").is_err() && bound_to("::1", "host", "host").is_err());
}

#[test]
fn attachment_that_no_task_could_get_is_rejected_unless_it_is_stored() {
    let with = |networks: Value| json!({ "TaskTemplate": { "ContainerSpec": { "Image": "busybox" }, "Networks": networks } });
    let mut stored = read(&with(json!([{ "Target": "front" }]))).unwrap();
    let twice = with(json!([{ "Target": stored.networks[0].network.as_str() }, { "Target": "front" }]));
    let reserved = with(json!([{ "Target": "front", "Aliases": ["localhost"] }]));
    assert_eq!(accept(&twice, Some(&stored)), Err(DocumentError::NetworkTwice("front".into())));
    assert!(matches!(read(&reserved), Err(DocumentError::ReservedAlias(_))));

    let Alias(alias) = "localhost".parse().unwrap();
    stored.networks.push(ServiceNetwork { aliases: [alias].into(), ..stored.networks[0].clone() });
    assert!(accept(&twice, Some(&stored)).is_ok() && accept(&reserved, Some(&stored)).is_ok());
}

#[test]
fn images_of_the_cluster_are_listed_once_and_need_a_digest() {
    let named = |name: &str| format!("cluster.invalid/shop/{name}@sha256:{}", "ab".repeat(32));
    let mount = |source: &str, target: &str| json!({ "Type": "image", "Source": source, "Target": target });
    let mounts = [mount(&named("web"), "/a"), mount("busybox", "/b"), mount(&named("assets"), "/c")];
    let with =
        |image: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Image": image, "Mounts": mounts } } });
    let spec = read(&with(&named("web"))).unwrap();
    assert_eq!(spec.images.iter().map(ImageRef::path).collect::<Vec<_>>(), ["shop/assets", "shop/web"]);
    assert!(matches!(read(&with("cluster.invalid/shop/web:1")), Err(DocumentError::ClusterImage(_))));
}
