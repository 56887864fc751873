//! Tests the keys whose values the reader does not simply copy.

use crate::tests::{errors, notes, one};
use crate::{Condition, Stack};
use serde_json::{Value, json};

/// The service `a` with these keys. `rest` continues the file after it.
fn file(keys: &str, rest: &str) -> String {
    format!("services:\n  a: {{image: a, {keys}}}\n{rest}")
}

fn field(stack: &Stack, service: &str, pointer: &str) -> Value {
    let service = stack.services.iter().find(|one| one.key == service).unwrap();
    service.spec.to_json().pointer(pointer).cloned().unwrap_or_default()
}

/// Each case has the keys of a service, the expected field, and a part of the expected note, or `""` for no note.
#[track_caller]
fn check(pointer: &str, rest: &str, cases: &[(&str, Value, &str)]) {
    for (keys, expected, note) in cases {
        let stack = one(&file(keys, rest));
        assert_eq!(&field(&stack, "a", pointer), expected, "{keys}");
        let notes = notes(&stack);
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{keys}: {notes}");
    }
}

#[test]
fn restart_has_the_values_of_compose() {
    check(
        "/TaskTemplate/RestartPolicy",
        "",
        &[
            ("restart: 'no'", json!({ "Condition": "none" }), ""),
            ("restart: on-failure:3", json!({ "Condition": "on-failure", "MaxAttempts": 3 }), ""),
            ("restart: ''", Value::Null, ""),
            (
                "restart: always, deploy: {restart_policy: {condition: always}}",
                json!({ "Condition": "any" }),
                "",
            ),
            (
                "restart: always, deploy: {restart_policy: {condition: no}}",
                json!({ "Condition": "none" }),
                "`restart` has no effect",
            ),
        ],
    );
}

#[test]
fn resources_outside_deploy_fill_in_those_inside() {
    let limits = json!({ "MemoryBytes": 64 << 20, "NanoCPUs": 1_000_000_000 });
    let gpus = |count: i64| json!({ "Reservations": { "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": count } }] } });
    check(
        "/TaskTemplate/Resources",
        "",
        &[
            ("mem_limit: 64m, deploy: {resources: {limits: {cpus: 1}}}", json!({ "Limits": limits }), ""),
            (
                "cpus: 2, deploy: {resources: {limits: {cpus: 1, memory: 64m}}}",
                json!({ "Limits": limits }),
                "`cpus` has no effect",
            ),
            ("mem_reservation: 64m", json!({ "Reservations": { "MemoryBytes": 64 << 20 } }), ""),
            (
                "cpus: 1, mem_limit: 64m, memswap_limit: 96m",
                json!({ "Limits": limits, "SwapBytes": 32 << 20 }),
                "",
            ),
            ("memswap_limit: 96m", json!({}), "`memswap_limit` has no effect"),
            ("gpus: all", gpus(-1), ""),
            ("gpus: [{count: 2}]", gpus(2), ""),
            (
                "deploy: {resources: {reservations: {devices: [{driver: nvidia, capabilities: [gpu]}]}}}",
                gpus(-1),
                "",
            ),
        ],
    );
}

#[test]
fn devices_have_a_short_and_a_long_form() {
    let fuse =
        json!([{ "PathOnHost": "/dev/fuse", "PathInContainer": "/dev/fuse", "CgroupPermissions": "rw" }]);
    check(
        "/TaskTemplate/ContainerSpec/Devices",
        "",
        &[
            ("devices: ['/dev/fuse:rw']", fuse.clone(), ""),
            ("devices: [{source: /dev/fuse, permissions: rw}]", fuse, ""),
        ],
    );
    check(
        "/TaskTemplate/ContainerSpec/DeviceRequests",
        "",
        &[
            (
                "devices: [nvidia.com/gpu=all]",
                json!([{ "Driver": "cdi", "DeviceIDs": ["nvidia.com/gpu=all"] }]),
                "",
            ),
            ("gpus: [{device_ids: ['1']}]", json!([{ "DeviceIDs": ["1"], "Capabilities": [["gpu"]] }]), ""),
        ],
    );
}

#[test]
fn platform_restricts_the_nodes() {
    let linux = |architecture: &str| json!([{ "OS": "linux", "Architecture": architecture }]);
    check(
        "/TaskTemplate/Placement/Platforms",
        "",
        &[
            ("platform: linux/amd64", linux("amd64"), ""),
            ("platform: linux/arm64/v8", linux("arm64"), ""),
            ("platform: arm64", linux("arm64"), ""),
            ("platform: linux/arm/v7", linux("arm"), "variant"),
        ],
    );
}

#[test]
fn empty_entrypoint_removes_that_of_the_image() {
    check(
        "/TaskTemplate/ContainerSpec/Command",
        "",
        &[
            ("entrypoint: []", json!([""]), ""),
            ("entrypoint: ''", json!([""]), ""),
            ("entrypoint: null", Value::Null, ""),
            ("entrypoint: sh, command: []", json!(["sh"]), ""),
            ("command: []", Value::Null, "an empty `command` has no effect"),
        ],
    );
}

#[test]
fn text_that_compose_reads_differently_gets_a_note() {
    check(
        "/TaskTemplate/ContainerSpec/Args",
        "",
        &[
            ("command: a && b", json!(["a", "&&", "b"]), "`command` is not run by a shell"),
            (r"command: sh -c 'a && b\.'", json!(["sh", "-c", r"a && b\."]), ""),
            (r#"command: grep "a\.b""#, json!(["grep", r"a\.b"]), "backslashes"),
        ],
    );
    check(
        "/TaskTemplate/ContainerSpec/Env",
        "",
        &[
            ("environment: {UMASK: 022}", json!(["UMASK=022"]), "\"UMASK\" is used literally"),
            ("environment: {D: 2001-01-31}", json!(["D=2001-01-31"]), "\"D\" is used literally"),
            ("environment: {V: 3.10}", json!(["V=3.10"]), "\"V\" is used literally"),
            (
                "environment: {A: '022', B: 0, C: 1.5, D: true}",
                json!(["A=022", "B=0", "C=1.5", "D=true"]),
                "",
            ),
        ],
    );
}

#[test]
fn network_mode_may_name_an_existing_network() {
    let stack = one(&file("network_mode: proxy", ""));
    assert_eq!(
        field(&stack, "a", "/TaskTemplate/Networks"),
        json!([{ "Target": "proxy", "Aliases": ["a"] }])
    );
    assert_eq!(
        Vec::from_iter(stack.networks.iter().map(|one| (one.name.as_str(), one.spec.is_none()))),
        [("proxy", true)]
    );
    assert!(errors(&file("network_mode: 'service:b'", "")).contains("cannot share a network namespace"));
}

#[test]
fn extra_hosts_lose_their_brackets() {
    check(
        "/TaskTemplate/ContainerSpec/Hosts",
        "",
        &[
            ("extra_hosts: {h: ['[fd00::1]', 10.0.0.1]}", json!(["fd00::1 h", "10.0.0.1 h"]), ""),
            ("extra_hosts: ['h:fd00::1', 'i=[::1]']", json!(["fd00::1 h", "::1 i"]), ""),
        ],
    );
}

#[test]
fn mounts_keep_their_options() {
    let bind = json!([{ "Type": "bind", "Source": "/x", "Target": "/x", "BindOptions": { "CreateMountpoint": true } }]);
    let tmpfs = |target: &str, options: Value| json!([{ "Type": "tmpfs", "Target": target, "TmpfsOptions": options }]);
    let all = json!({ "SizeBytes": 1 << 20, "Mode": 0o770, "Options": [["exec"], ["uid", "5"]] });
    check(
        "/TaskTemplate/ContainerSpec/Mounts",
        "",
        &[
            ("volumes: ['/x:/x', '/x:/x']", bind.clone(), ""),
            ("volumes: ['/y:/x/', '/x:/x']", bind.clone(), "has the same target"),
            ("volumes: ['/x${NO:-}:/x:readonly']", bind.clone(), "option `readonly` has no effect"),
            (
                "volumes: [{type: bind, source: /x, target: /x, bind: {}, volume: {nocopy: true}}]",
                bind,
                "`volume` has no effect",
            ),
            (
                "volumes: [{type: bind, source: /x, target: /x}]",
                json!([{ "Type": "bind", "Source": "/x", "Target": "/x" }]),
                "",
            ),
            ("tmpfs: '/t:size=1m,exec,uid=5,mode=770'", tmpfs("/t", all), ""),
            ("tmpfs: '/t:rw,exec,noexec,nosuid'", json!([{ "Type": "tmpfs", "Target": "/t" }]), ""),
            (
                "tmpfs: '/dev/shm:size=1m', shm_size: 2m",
                tmpfs("/dev/shm", json!({ "SizeBytes": 1 << 20 })),
                "`shm_size` has no effect",
            ),
            (
                "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1023}}]",
                tmpfs("/t", json!({ "Mode": 0o1777 })),
                "means 01777",
            ),
        ],
    );
    let device = "/TaskTemplate/ContainerSpec/Mounts/0/VolumeOptions/DriverConfig/Options/device";
    let volumes =
        "volumes: {b: {driver_opts: {o: bind, device: ./d}}, t: {driver_opts: {type: tmpfs, device: tmpfs}}}";
    check(
        device,
        volumes,
        &[("volumes: ['b:/d']", json!("/srv/d"), ""), ("volumes: ['t:/d']", json!("tmpfs"), "")],
    );
}

#[test]
fn mode_is_decimal_only_as_a_plain_number() {
    let cases = [("0440", ""), ("0o440", ""), ("'440'", ""), ("'${NO:-440}'", ""), ("288", "")];
    for (mode, note) in cases {
        let keys = format!("secrets: [{{source: s, mode: {mode}}}]");
        check(
            "/TaskTemplate/ContainerSpec/Secrets/0/File/Mode",
            "secrets: {s: {content: a}}",
            &[(&keys, json!(0o440), note)],
        );
    }
    let decimal = ("configs: [{source: c, mode: 256}]", json!(0o400), "means 0400");
    check("/TaskTemplate/ContainerSpec/Configs/0/File/Mode", "configs: {c: {content: a}}", &[decimal]);
}

#[test]
fn port_that_is_listed_twice_is_published_once() {
    let port =
        json!([{ "Protocol": "tcp", "PublishMode": "ingress", "PublishedPort": 80, "TargetPort": 80 }]);
    check(
        "/EndpointSpec/Ports",
        "",
        &[
            ("ports: ['80:80', {target: 80, published: 80}]", port.clone(), ""),
            ("ports: ['[::]:80:80', '0.0.0.0:80:80']", port.clone(), ""),
            ("ports: [{target: 80, published: 80-89}]", port, "only the first port"),
        ],
    );
}

#[test]
fn services_get_their_aliases_on_cluster_networks() {
    let networks = "networks: {h: {external: true, name: host}, p: {external: true, attachable: true}}";
    let default = |aliases: Value| json!([{ "Target": "shop_default", "Aliases": aliases }]);
    check(
        "/TaskTemplate/Networks",
        "",
        &[
            ("networks: []", default(json!(["a"])), ""),
            ("container_name: my.app", default(json!(["a", "my.app"])), ""),
            ("container_name: a", default(json!(["a"])), ""),
            (
                "container_name: b, network_mode: host",
                json!([{ "Target": "host" }]),
                "`container_name` has no effect",
            ),
        ],
    );
    check(
        "/TaskTemplate/Networks",
        networks,
        &[("networks: [h]", json!([{ "Target": "host" }]), "`attachable` has no effect")],
    );
    assert_eq!(one(&file("networks: [h]", networks)).networks, []);
}

#[test]
fn link_adds_an_alias_and_a_dependency() {
    let stack =
        one(&file("links: ['db:store']", "  db: {image: db, networks: [default, own]}\nnetworks: {own: }"));
    let aliases =
        [0, 1].map(|network| field(&stack, "db", &format!("/TaskTemplate/Networks/{network}/Aliases")));
    assert_eq!(aliases, [json!(["db", "store"]), json!(["db"])]);
    assert_eq!(stack.services.iter().map(|one| &one.key).collect::<Vec<_>>(), ["db", "a"]);
    assert!(
        notes(&one(&file("links: [b]", "  b: {image: b, links: [a]}"))).contains("the links form a cycle")
    );
    assert!(
        notes(&one(&file("links: ['b:c']", "  b: {image: b, network_mode: host}")))
            .contains("\"c\" will not resolve")
    );
}

#[test]
fn service_that_must_complete_becomes_a_job() {
    let waiting = "  b: {image: b, depends_on: {a: {condition: service_completed_successfully}}}";
    let job = |count: u32| json!({ "ReplicatedJob": { "MaxConcurrent": count, "TotalCompletions": count } });
    check(
        "/Mode",
        waiting,
        &[
            ("", job(1), "service \"a\" runs as a replicated-job"),
            ("deploy: {replicas: 2, update_config: {delay: 1s}}", job(2), "`update_config` has no effect"),
            ("deploy: {mode: global}", json!({ "GlobalJob": {} }), "global-job"),
            ("deploy: {mode: replicated-job}", job(1), ""),
        ],
    );
    check(
        "/TaskTemplate/RestartPolicy/Condition",
        waiting,
        &[
            ("", json!("none"), "does not restart"),
            ("restart: on-failure", json!("on-failure"), "restarts only after a failure"),
        ],
    );
}

#[test]
fn dependency_on_a_missing_service_is_dropped_with_a_note() {
    let stack = one(&file(
        "depends_on: {b: {required: false}, c: , d: {condition: service_healthy, required: false}}",
        "  b: {image: b}",
    ));
    let found: Vec<_> = stack.services[1]
        .depends_on
        .iter()
        .map(|one| (one.service.as_str(), one.condition, one.is_required))
        .collect();
    assert_eq!(found, [("b", Condition::Started, false)]);
    assert!(["no service \"c\"", "no service \"d\""].iter().all(|note| notes(&stack).contains(note)));
}

#[test]
fn dots_are_replaced_in_the_names_of_services_and_networks() {
    let stack = one(
        "services: {my.app: {image: a, networks: [my.net], volumes: ['my.data:/d']}}\nnetworks: {my.net: }\nvolumes: {my.data: }",
    );
    assert_eq!(
        (stack.services[0].name.as_str(), stack.networks[0].name.as_str()),
        ("shop_my_app", "shop_my_net")
    );
    assert_eq!(
        field(&stack, "my.app", "/TaskTemplate/Networks"),
        json!([{ "Target": "shop_my_net", "Aliases": ["my.app"] }])
    );
    assert_eq!(field(&stack, "my.app", "/TaskTemplate/ContainerSpec/Mounts/0/Source"), "shop_my.data");
    assert_eq!(stack.notes.len(), 2);
}

#[test]
fn unused_secret_and_options_of_other_drivers_get_a_note() {
    for (rest, expected) in [
        ("secrets: {s: {file: missing}}", "secret \"s\" is not created"),
        (
            "networks: {default: {driver_opts: {com.docker.network.bridge.name: b}}}",
            "bridge.name` has no effect",
        ),
        ("networks: {default: {driver: bridge}}", "`driver` has no effect"),
        ("networks: {unused: {driver: macvlan, driver_opts: {parent: eth0}}}", "`parent` has no effect"),
    ] {
        assert!(notes(&one(&file("", rest))).contains(expected), "{rest}");
    }
}

#[test]
fn value_that_would_mean_something_else_is_rejected() {
    let unset = "variable \"NO\" determines where data is stored";
    for (keys, rest, expected) in [
        ("restart: on_failure", "", "invalid value \"on_failure\" for `restart`: expected \"no\", always"),
        ("restart: 'on-failure:x'", "", "for `restart`: expected"),
        ("volumes: ['${NO}:/data']", "", unset),
        ("volumes: ['${NO}/data:/data']", "", unset),
        ("volumes: [{type: volume, source: $NO, target: /data}]", "", unset),
        ("volumes: ['v:/data']", "volumes: {v: {name: 'data$NO'}}", unset),
        ("volumes: ['${EMPTY}:/data']", "", "variable \"EMPTY\""),
        ("volumes: [':/data']", "", "the source of this mount is empty"),
        ("tmpfs: '/t:size=big'", "", "invalid tmpfs option `size=big`"),
        ("secrets: [{source: s, mode: 440}]", "secrets: {s: {content: a}}", "write 0440 or 0670"),
        ("secrets: [{source: s, mode: 600}]", "secrets: {s: {content: a}}", "write 0600"),
        ("extra_hosts: [h]", "", "requires a name and an address"),
        ("ports: ['1-65535']", "", "at most 64 ports"),
        ("depends_on: {dbb: {condition: service_healthy}}", "", "no service \"dbb\""),
        ("", "  b.c: {image: a}\n  b_c: {image: a}", "would both be named \"shop_b_c\""),
        ("", "networks: {b.c: , b_c: }", "would both be named \"shop_b_c\""),
        ("", "networks: {default: {driver_opts: {encrypt: 'true'}}}", "\"encrypt\" is not known"),
        (
            "",
            "networks: {default: {driver: macvlan, driver_opts: {parent: eth0}, ipam: {config: [{subnet: 192.0.2.0/24}]}}}",
            "--config-only -o parent=eth0 --subnet 192.0.2.0/24 shop_default-config`",
        ),
        ("", "networks: {default: {driver: ipvlan}}", "use macvlan instead"),
        ("", "networks: {default: {driver: host}}", "`network_mode: host`"),
        ("", "networks: {default: {driver: none}}", "`network_mode: none`"),
        ("", "networks: {default: {driver: weave}}", "driver \"weave\"; remove `driver`"),
        ("", "networks: {default: {external: maybe}}", "invalid value \"maybe\" for `external`"),
    ] {
        let found = errors(&file(keys, rest));
        assert!(found.contains(expected), "{keys} {rest}: {found}");
    }
}

#[test]
fn many_references_to_a_large_object_are_rejected() {
    let large = "x".repeat(500_000);
    let list = |item: &dyn Fn(usize) -> String| (0..200).map(item).collect::<Vec<_>>().join(", ");
    for (keys, rest) in [
        (
            format!("volumes: [{}]", list(&|n| format!("'v:/{n}'"))),
            format!("volumes: {{v: {{labels: [{large}]}}}}"),
        ),
        (
            format!("secrets: [{}]", list(&|_| "s".into())),
            format!("secrets: {{s: {{external: true, name: {large}}}}}"),
        ),
        (
            format!("links: [{}]", list(&|_| "b".into())),
            format!("  b: {{image: b}}\nnetworks: {{default: {{external: true, name: {large}}}}}"),
        ),
    ] {
        assert!(errors(&file(&keys, &rest)).contains("more than the limit of 67108864 bytes"), "{keys}");
    }
}
