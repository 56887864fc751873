//! Round trips, defaults, and updates from older clients.

use crate::*;
use alloc::vec::Vec;
use serde_json::{Value as Json, json};

fn spec(json: &Json) -> ServiceSpec {
    ServiceSpec::read(json).unwrap()
}

#[test]
fn empty_unknown_and_malformed_fields_survive_a_round_trip() {
    let sent = json!({
        "Name": "web", "Future": [1], "UpdateConfig": { "Order": "", "MaxFailureRatio": 0 },
        "TaskTemplate": {
            "Placement": {},
            "ContainerSpec": { "TTY": false, "Env": [], "Isolation": 5, "Mounts": [{ "Target": "/a", "New": {} }] }
        }
    });
    let parsed = spec(&sent);
    assert_eq!(parsed.to_json(), sent);
    let mut unparsed = Vec::new();
    parsed.collect_unparsed("", &mut unparsed);
    let unparsed: Vec<_> = unparsed.iter().map(|(path, field)| (path.as_str(), field.expected)).collect();
    let expected = [
        ("Future", None),
        ("TaskTemplate.ContainerSpec.Isolation", Some("default")),
        ("TaskTemplate.ContainerSpec.Mounts[].New", None),
    ];
    assert_eq!(unparsed, expected);
    assert_eq!(parsed.task.container.write(Style::Minimal), json!({ "Mounts": [{ "Target": "/a" }] }));
}

#[test]
fn field_names_match_in_any_case_and_label_names_are_kept() {
    let sent = json!({
        "mode": { "replicated": { "Replicas": 2 } }, "Labels": { "mode": "x" },
        "TaskTemplate": { "ContainerSpec": { "HealthCheck": { "retries": 1 } } }
    });
    let expected = json!({
        "Mode": { "Replicated": { "Replicas": 2 } }, "Labels": { "mode": "x" },
        "TaskTemplate": { "ContainerSpec": { "Healthcheck": { "Retries": 1 } } }
    });
    assert_eq!(spec(&sent).to_json(), expected);
}

#[test]
fn null_absent_empty_and_default_mean_the_same() {
    let plain = spec(&json!({})).with_defaults();
    for same in [
        json!({ "Labels": null, "Mode": { "Replicated": { "Replicas": 1 } }, "EndpointSpec": { "Mode": "vip" } }),
        json!({ "TaskTemplate": { "ContainerSpec": { "Env": [], "Privileges": { "NoNewPrivileges": false } } } }),
        json!({ "TaskTemplate": { "RestartPolicy": { "Condition": "", "Delay": 5_000_000_000_u64 } } }),
        plain.to_json(),
    ] {
        assert_eq!(spec(&same).with_defaults(), plain, "{same}");
    }
    for other in [
        json!({ "UpdateConfig": { "Parallelism": 0 } }),
        json!({ "UpdateConfig": { "Order": "stop-first" } }),
        json!({ "TaskTemplate": { "ContainerSpec": { "Init": false } } }),
        json!({ "TaskTemplate": { "ContainerSpec": { "StopGracePeriod": 0 } } }),
    ] {
        assert_ne!(spec(&other).with_defaults(), plain, "{other}");
    }
}

#[test]
fn job_without_numbers_gets_those_of_docker() {
    for (sent, expected) in [
        (json!({}), json!({ "MaxConcurrent": 1, "TotalCompletions": 1 })),
        (json!({ "MaxConcurrent": 3 }), json!({ "MaxConcurrent": 3, "TotalCompletions": 3 })),
        (json!({ "TotalCompletions": 5 }), json!({ "MaxConcurrent": 1, "TotalCompletions": 5 })),
    ] {
        let job = spec(&json!({ "Mode": { "ReplicatedJob": sent } })).with_required_fields();
        assert_eq!(job.mode.to_json(), json!({ "ReplicatedJob": expected }));
    }
}

#[test]
fn client_removes_only_fields_that_it_knows_or_sends() {
    let template = |container: Json| TaskTemplate::read(&json!({ "ContainerSpec": container })).unwrap();
    let volume = |options: Json| json!([{ "Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": options }]);
    let stored = template(json!({
        "Privileged": true, "Devices": [{ "PathOnHost": "/dev/kvm" }], "Privileges": { "NoNewPrivileges": true },
        "Mounts": volume(json!({ "Subpath": "a" }))
    }));
    let update = |client, container: Json| {
        let mut sent = template(container);
        let restored = sent.restore_fields_unknown_to(client, &stored);
        (sent, restored.into_iter().collect::<Vec<_>>())
    };
    let stripped = json!({ "Mounts": volume(json!({})) });
    assert_eq!(update((1, 41), stripped.clone()).0, stored);
    assert_eq!(update((1, 50), stripped).1, ["Devices", "Privileged"]);
    let (emptied, restored) = update((1, 50), json!({ "Privileged": false, "Devices": [] }));
    assert!(emptied.host_access().is_empty() && restored.is_empty());
}

#[test]
fn client_that_does_not_know_addresses_opens_no_port_wider() {
    let spec = |ports: Json| ServiceSpec::read(&json!({ "EndpointSpec": { "Ports": ports } })).unwrap();
    let port = |published: u16, target: u16, mode: &str| json!({ "PublishedPort": published, "TargetPort": target, "PublishMode": mode });
    let bound = |published: u16, target: u16, ip: &str| {
        let mut port = port(published, target, "host");
        port["HostIP"] = ip.into();
        port
    };
    let web = port(8080, 80, "ingress");
    let both = json!([web, bound(90, 80, "127.0.0.1"), bound(90, 80, "::1")]);
    for (sent, expected) in [
        // `docker service scale`, then `docker stack deploy`.
        (json!([web, port(90, 80, "host"), port(90, 80, "host")]), both.clone()),
        (json!([web, port(90, 80, "ingress"), port(90, 80, "ingress")]), both.clone()),
        // `docker service update --publish-add`.
        (json!([web, port(90, 80, "host")]), both.clone()),
        (json!([port(91, 80, "ingress"), web]), json!([bound(91, 80, "127.0.0.1"), web])),
        (json!([port(90, 81, "ingress")]), json!([bound(90, 81, "127.0.0.1")])),
        (json!([web, port(70, 71, "ingress")]), json!([web, port(70, 71, "ingress")])),
        (json!([bound(90, 80, "")]), json!([port(90, 80, "host")])),
    ] {
        let mut updated = spec(sent.clone());
        let restored = updated.restore_fields_unknown_to((1, 50), &spec(both.clone()));
        assert_eq!(updated, spec(expected), "{sent}");
        assert_eq!(restored.contains("HostIP"), updated != spec(sent));
    }
}

#[test]
fn images_of_mounts_follow_that_of_the_container() {
    let mounts = json!([{ "Type": "volume", "Source": "data" }, { "Type": "image", "Source": "assets:1" }]);
    let template =
        TaskTemplate::read(&json!({ "ContainerSpec": { "Image": "web", "Mounts": mounts } })).unwrap();
    assert_eq!(template.images().collect::<Vec<_>>(), ["web", "assets:1"]);
}

#[test]
fn client_without_image_mounts_keeps_their_subpath() {
    let template = |options: Json| {
        let mount = json!({ "Type": "image", "Source": "a", "Target": "/a", "ImageOptions": options });
        TaskTemplate::read(&json!({ "ContainerSpec": { "Mounts": [mount] } })).unwrap()
    };
    let stored = template(json!({ "Subpath": "www" }));
    for (client, expected) in [((1, 47), "www"), ((1, 48), "")] {
        let mut sent = template(Json::Null);
        sent.restore_fields_unknown_to(client, &stored);
        assert_eq!(sent.container.mounts[0].image.subpath, expected);
    }
}
