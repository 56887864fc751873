//! Container requests.

use super::*;
use swarm_model::{Id, Protocol, PublishMode, ServicePort};

fn task(template: &Value) -> AssignedTask {
    AssignedTask { slot: 3, ..crate::testing::task(&template.to_string()) }
}

pub fn host() -> Host {
    Host {
        id: Id::from_random([3; 16]),
        hostname: "h1".into(),
        platform: Platform { os: "linux".into(), architecture: "x86_64".into() },
        docker_socket: "/run/swarmd/docker.sock".into(),
        read_socket: "/run/swarmd/read/api".into(),
        engine_run: EngineRun { id: "7".into(), has_live_restore: false },
        api_version: (1, 50),
        log_defaults: None,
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
        json!({ "Image": "busybox", "StopTimeout": 10, "HostConfig": { "NetworkMode": "bridge" } })
    );
}

#[test]
fn image_of_the_cluster_is_named_by_its_local_tag() {
    let image = swarm_model::ImageRef::new(Some("shop"), "web", swarm_model::Digest([1; 32]));
    let mounts = json!([{ "Type": "image", "Source": image, "Target": "/a" }]);
    let template = json!({ "ContainerSpec": { "Image": image, "Mounts": mounts } });
    let body = container_request(&task(&template), &host(), &[], &[]).unwrap().body;
    assert_eq!(body["Image"], image.local_tag());
    assert_eq!(body["HostConfig"]["Mounts"][0]["Source"], image.local_tag());
}

#[test]
fn environment_that_the_engine_would_quote_in_an_error_is_not_sent() {
    for (entry, field) in
        [("{{.Service.Labels.none}}=s3cret", "Env[0]:"), ("PW=s3cret{{\"\\u0000\"}}", "Env[0] (PW):")]
    {
        let template = json!({ "ContainerSpec": { "Image": "busybox", "Env": [entry] } });
        let error = container_request(&task(&template), &host(), &[], &[]).unwrap_err().to_string();
        assert!(error.contains(field) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn devices_and_privileges_reach_the_engine() {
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
fn explicit_zero_and_false_are_kept() {
    let request = |spec: Value| {
        let template = json!({ "ContainerSpec": spec });
        container_request(&task(&template), &host(), &[], &[]).unwrap().body
    };
    let chosen = request(json!({ "Image": "busybox", "StopGracePeriod": 0, "Init": false }));
    assert_eq!((&chosen["StopTimeout"], &chosen["HostConfig"]["Init"]), (&json!(0), &json!(false)));
    let open = request(json!({ "Image": "busybox" }));
    assert!(open["HostConfig"]["Init"].is_null());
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
        ip: published.map(|_| [127, 0, 0, 1].into()),
    };
    task.host_ports = [port(Some(8080)), port(None)].into();
    let network = |name: &str, last: u8| ContainerNetwork {
        id: Id::from_random([last; 16]),
        network: name.into(),
        ipv4: Some(Ipv4Addr::new(10, 0, 1, last)),
        ipv6: None,
        own_names: Vec::new(),
    };
    let files = [ContainerFile {
        source: "/run/key".into(),
        target: "/etc/key".into(),
        relabel: None,
        is_copy: false,
    }];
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
    assert_eq!(
        host["PortBindings"]["80/tcp"],
        json!([{ "HostIp": "127.0.0.1", "HostPort": "8080" }, { "HostPort": "" }])
    );
    assert_eq!(host["NetworkMode"], "front");
    let first = &body["NetworkingConfig"]["EndpointsConfig"]["front"];
    assert_eq!(first["IPAMConfig"]["IPv4Address"], "10.0.1.5");
    assert_eq!(request.more_networks.len(), 1);
    assert_eq!(request.more_networks[0].1["IPAMConfig"]["IPv4Address"], "10.0.1.6");
}

#[test]
fn volume_labels_and_driver_options_are_expanded() {
    let options = json!({ "device": ":/export/{{.Task.Slot}}", "o": "{{.Unknown}}" });
    let volume = json!({ "Labels": { "slot": "{{.Task.Slot}}" }, "DriverConfig": { "Options": options } });
    let mount =
        json!({ "Type": "volume", "Source": "v{{.Task.Slot}}", "Target": "/v", "VolumeOptions": volume });
    let template = json!({ "ContainerSpec": { "Image": "busybox", "Mounts": [mount] } });
    let request = container_request(&task(&template), &host(), &[], &[]).unwrap();
    let options = json!({ "device": ":/export/3", "o": "{{.Unknown}}" });
    let volume = json!({ "Labels": { "slot": "3" }, "DriverConfig": { "Options": options } });
    let expected = json!([{ "Type": "volume", "Source": "v3", "Target": "/v", "VolumeOptions": volume }]);
    assert_eq!(request.body["HostConfig"]["Mounts"], expected);
}

#[test]
fn custom_seccomp_profile_reaches_the_engine_decoded() {
    let options = |profile: &str| {
        let privileges = json!({ "Seccomp": { "Mode": "custom", "Profile": profile } });
        let template = json!({ "ContainerSpec": { "Image": "busybox", "Privileges": privileges } });
        container_request(&task(&template), &host(), &[], &[]).unwrap().body["HostConfig"]["SecurityOpt"]
            .clone()
    };
    assert_eq!(options("eyJhIjoxfQ=="), json!([r#"seccomp={"a":1}"#]));
    assert_eq!(options("dW5jb25maW5lZA=="), Value::Null, "`unconfined` is not a profile");
}

#[test]
fn malformed_mount_never_becomes_a_writable_one() {
    let mount = json!({ "Type": "bind", "Source": "/etc", "Target": "/etc", "ReadOnly": "true" });
    let template = json!({ "ContainerSpec": { "Image": "busybox", "Mounts": [mount] } });
    let error = container_request(&task(&template), &host(), &[], &[]).unwrap_err();
    assert_eq!(error.to_string(), "invalid ContainerSpec.Mounts[].ReadOnly: expected true or false");
}

fn body(container: &Value, api_version: (u32, u32)) -> Value {
    let task = task(&json!({ "ContainerSpec": container }));
    container_request(&task, &Host { api_version, ..host() }, &[], &[]).unwrap().body
}

#[test]
fn empty_command_clears_only_the_entrypoint() {
    let body = body(&json!({ "Command": [""] }), (1, 41));
    assert_eq!((&body["Entrypoint"], body.get("Cmd")), (&json!([]), None));
}

#[test]
fn older_engine_gets_a_bind_that_creates_its_source() {
    let bind = |source: &str, target: &str| {
        let options = json!({ "CreateMountpoint": true, "Propagation": "rslave" });
        json!({ "Type": "bind", "Source": source, "Target": target, "ReadOnly": true, "BindOptions": options })
    };
    let plain = json!({ "Type": "bind", "Source": "/p", "Target": "/p" });
    let mounts = [bind("/srv/a", "/a"), bind("/srv/b:c", "/b"), bind("relative", "/c"), plain];
    let [old, new] =
        [(1, 41), (1, 50)].map(|version| body(&json!({ "Mounts": mounts }), version)["HostConfig"].take());
    assert_eq!((&old["Binds"], &old["Mounts"]), (&json!(["/srv/a:/a:ro,rslave"]), &json!(mounts[1..])));
    assert_eq!((new.get("Binds"), &new["Mounts"]), (None, &json!(mounts)));
}

#[test]
fn tmpfs_with_options_is_sent_as_text() {
    let options = json!({ "SizeBytes": 4096, "Mode": 0o1770, "Options": [["exec"], ["uid", "70"]] });
    let mount = json!({ "Type": "tmpfs", "Target": "/t", "ReadOnly": true, "TmpfsOptions": options });
    let host = &body(&json!({ "Mounts": [mount] }), (1, 50))["HostConfig"];
    assert_eq!(
        (&host["Tmpfs"], host.get("Mounts")),
        (&json!({ "/t": "exec,uid=70,ro,size=4096,mode=1770" }), None)
    );
}

#[test]
fn image_mount_reaches_only_an_engine_that_has_them() {
    let mount = json!({ "Type": "image", "Source": "assets:1", "Target": "/a", "ImageOptions": { "Subpath": "www" } });
    let container = json!({ "Mounts": [mount] });
    assert_eq!(body(&container, (1, 48))["HostConfig"]["Mounts"], json!([mount]));
    let (task, older) =
        (task(&json!({ "ContainerSpec": container })), Host { api_version: (1, 47), ..host() });
    assert!(matches!(container_request(&task, &older, &[], &[]), Err(RequestError::Engine(_))));
}

#[test]
fn swap_is_added_to_the_memory_limit() {
    for (swap, expected) in [(0, 64), (32, 96), (-1, -1)] {
        let resources = json!({ "Limits": { "MemoryBytes": 64 }, "SwapBytes": swap, "MemorySwappiness": 0 });
        let request =
            container_request(&task(&json!({ "Resources": resources })), &host(), &[], &[]).unwrap();
        let host = &request.body["HostConfig"];
        assert_eq!((&host["MemorySwap"], &host["MemorySwappiness"]), (&json!(expected), &json!(0)));
    }
}
