//! Tests with complete stack files.

use crate::*;
use serde_json::{Value, json};

fn source(name: &str, text: &str) -> Source {
    Source { name: name.to_owned(), text: text.to_owned() }
}

pub fn load(files: &[(&str, &str)]) -> Result<Stack, String> {
    let inputs = Inputs {
        stack: "shop",
        files: files.iter().map(|(name, text)| source(name, text)).collect(),
        variables: &|name| match name {
            "TAG" => Some("1.5".to_owned()),
            "PW" => Some("s3cret\"x".to_owned()),
            "EMPTY" => Some(String::new()),
            "B" => Some("host".to_owned()),
            _ => None,
        },
        read: &|path| {
            match path {
            "./s1" => Ok(b"secret".to_vec()),
            "endless" => Ok(vec![0; MAX_FILE_BYTES + 1]),
            "e.env" => Ok(b"E=from file\n# c\nF=\"quoted\"\n".to_vec()),
            "base.yml" => Ok(b"services: {base: {image: 'nginx:${TAG}', environment: [X=1]}}".to_vec()),
            "./db/compose.yml" => Ok(b"include: [more/compose.yml]\n\
                services: {db: {image: 'pg:${PG}', environment: [PG], env_file: db.env, volumes: ['./init:/init', 'data:/data']}}\n\
                volumes: {data: }\nnetworks: {default: {external: true, name: proxy}}"
                .to_vec()),
            "./db/.env" => Ok(b"PG=16\nTAG=other".to_vec()),
            "./db/db.env" => Ok(b"FROM=db".to_vec()),
            "./db/more/compose.yml" => Ok(b"services: {backup: {image: 'b:${TAG}', volumes: ['./x:/x']}}".to_vec()),
            "./circle.yml" => Ok(b"include: [circle.yml, other.yml]\nservices: {a: {image: a}}".to_vec()),
            "./other.yml" => Ok(b"include: [circle.yml]\nservices: {b: {image: b}}".to_vec()),
            "./common.yml" => Ok(b"services: {log: {image: l, volumes: ['./l:/l']}}\nvolumes: {v: }".to_vec()),
            "./sub/a.yml" => Ok(b"include: [../common.yml]\nservices: {a: {image: a}}\nvolumes: {v: {}}".to_vec()),
            other => Err(format!("there is no file {other}")),
        }
        },
        exists: &|path| path == "./db/.env",
        absolute: &|path| match path.strip_prefix("./") {
            Some(path) => format!("/srv/{path}"),
            None => path.to_owned(),
        },
    };
    read_stack(&inputs).map_err(|(sources, problems)| {
        problems.iter().map(|problem| Stack::show(&sources, problem)).collect::<Vec<_>>().join("\n")
    })
}

pub fn one(text: &str) -> Stack {
    load(&[("compose.yml", text)]).unwrap()
}

pub fn errors(text: &str) -> String {
    load(&[("compose.yml", text)]).unwrap_err()
}

pub fn notes(stack: &Stack) -> String {
    stack.notes.iter().map(|note| Stack::show(&stack.sources, note)).collect::<Vec<_>>().join("\n")
}

/// A service that uses every kind of setting.
pub const FULL: &str = r#"
version: "3.13"
services:
  full:
    image: busybox:lab
    command: sh -c 'sleep 100 && echo "a b"'
    entrypoint: ["env"]
    environment: {A: "1", B: , C: x y}
    env_file: [{path: e.env, format: raw}]
    hostname: "{{.Node.Hostname}}"
    user: "1000"
    working_dir: /tmp
    labels: {l: "1"}
    ports: ["8080:80", "53:53/udp", {target: 90, published: 9090, protocol: tcp, mode: host}, "100"]
    volumes:
      - data:/data:ro
      - /srv/x:/x
      - ./rel:/rel
      - {type: tmpfs, target: /t, tmpfs: {size: 1000000}}
      - /anon
      - {type: volume, source: data, target: /d2, volume: {nocopy: true}}
      - {type: bind, source: /srv/y, target: /y, read_only: true, bind: {propagation: rshared}}
    networks: {back: {aliases: [db]}, default: }
    secrets: [s1, {source: s1, target: other, uid: "5", mode: 0400}]
    healthcheck: {test: "true", interval: 1s, timeout: 2s, retries: 3, start_period: 5s}
    logging: {driver: json-file, options: {max-size: "1m"}}
    stop_grace_period: 1m30s
    stop_signal: SIGINT
    init: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    dns: [1.1.1.1]
    dns_search: example.com
    extra_hosts: ["db:10.0.0.1"]
    sysctls: {net.core.somaxconn: 1024}
    ulimits: {nproc: 100, nofile: {soft: 10, hard: 20}}
    deploy:
      replicas: 2
      labels: {d: "1"}
      update_config: {parallelism: 2, delay: 10s, failure_action: rollback, monitor: 20s, max_failure_ratio: 0.3, order: start-first}
      rollback_config: {parallelism: 0}
      restart_policy: {condition: on-failure, delay: 2s, max_attempts: 3, window: 10s}
      placement: {constraints: ["node.role == manager"], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      resources:
        limits: {cpus: "0.5", memory: 64M, pids: 100}
        reservations: {cpus: "0.1", memory: 16M, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 1}}]}
networks: {back: {internal: true, driver_opts: {com.docker.network.driver.mtu: 1400}, ipam: {config: [{subnet: 10.77.0.0/24}]}}}
volumes: {data: {labels: {v: "1"}}}
secrets: {s1: {file: ./s1, labels: {k: "1"}}}
"#;

/// The description is the one that Docker's client 28.2 sends for this file, so that both can deploy the same stack.
#[test]
fn service_is_described_as_by_dockers_client() {
    let stack = one(FULL);
    // Docker's client does not send this. It replaces no container.
    let create = json!({ "CreateMountpoint": true });
    let volume = json!({ "Labels": { "com.docker.stack.namespace": "shop", "v": "1" } });
    let volume_once = json!({ "Labels": { "com.docker.stack.namespace": "shop", "v": "1" }, "NoCopy": true });
    let expected = json!({
        "Name": "shop_full",
        "Labels": { "com.docker.stack.image": "busybox:lab", "com.docker.stack.namespace": "shop", "d": "1" },
        "Mode": { "Replicated": { "Replicas": 2 } },
        "EndpointSpec": { "Ports": [
            { "Protocol": "tcp", "PublishMode": "ingress", "TargetPort": 100 },
            { "Protocol": "udp", "PublishMode": "ingress", "PublishedPort": 53, "TargetPort": 53 },
            { "Protocol": "tcp", "PublishMode": "ingress", "PublishedPort": 8080, "TargetPort": 80 },
            { "Protocol": "tcp", "PublishMode": "host", "PublishedPort": 9090, "TargetPort": 90 }
        ] },
        "UpdateConfig": {
            "Delay": 10_000_000_000_u64, "FailureAction": "rollback", "MaxFailureRatio": 0.3, "Monitor": 20_000_000_000_u64,
            "Order": "start-first", "Parallelism": 2
        },
        "RollbackConfig": { "MaxFailureRatio": 0, "Order": "", "Parallelism": 0 },
        "TaskTemplate": {
            "ContainerSpec": {
                "Args": ["sh", "-c", "sleep 100 && echo \"a b\""], "CapabilityAdd": ["CAP_NET_ADMIN"],
                "CapabilityDrop": ["ALL"], "Command": ["env"],
                "DNSConfig": { "Nameservers": ["1.1.1.1"], "Search": ["example.com"] }, "Dir": "/tmp",
                "Env": ["A=1", "B=host", "C=x y", "E=from file", "F=\"quoted\""],
                "Healthcheck": {
                    "Interval": 1_000_000_000, "Retries": 3, "StartPeriod": 5_000_000_000_u64, "Test": ["CMD-SHELL", "true"],
                    "Timeout": 2_000_000_000
                },
                "Hostname": "{{.Node.Hostname}}", "Hosts": ["10.0.0.1 db"], "Image": "busybox:lab", "Init": true,
                "Labels": { "com.docker.stack.namespace": "shop", "l": "1" },
                "Mounts": [
                    { "ReadOnly": true, "Source": "shop_data", "Target": "/data", "Type": "volume", "VolumeOptions": volume },
                    { "Source": "/srv/x", "Target": "/x", "Type": "bind", "BindOptions": create },
                    { "Source": "/srv/rel", "Target": "/rel", "Type": "bind", "BindOptions": create },
                    { "Target": "/t", "TmpfsOptions": { "SizeBytes": 1_000_000 }, "Type": "tmpfs" },
                    { "Target": "/anon", "Type": "volume" },
                    { "Source": "shop_data", "Target": "/d2", "Type": "volume", "VolumeOptions": volume_once },
                    {
                        "BindOptions": { "CreateMountpoint": true, "Propagation": "rshared" }, "ReadOnly": true, "Source": "/srv/y", "Target": "/y",
                        "Type": "bind"
                    }
                ],
                "Privileges": { "NoNewPrivileges": false },
                "Secrets": [
                    { "File": { "GID": "0", "Mode": 292, "Name": "s1", "UID": "0" }, "SecretID": "", "SecretName": "shop_s1" },
                    { "File": { "GID": "0", "Mode": 256, "Name": "other", "UID": "5" }, "SecretID": "", "SecretName": "shop_s1" }
                ],
                "StopGracePeriod": 90_000_000_000_u64, "StopSignal": "SIGINT", "Sysctls": { "net.core.somaxconn": "1024" },
                "Ulimits": [{ "Hard": 20, "Name": "nofile", "Soft": 10 }, { "Hard": 100, "Name": "nproc", "Soft": 100 }],
                "User": "1000"
            },
            "LogDriver": { "Name": "json-file", "Options": { "max-size": "1m" } },
            "Networks": [
                { "Aliases": ["db", "full"], "Target": "shop_back" }, { "Aliases": ["full"], "Target": "shop_default" }
            ],
            "Placement": {
                "Constraints": ["node.role == manager"], "MaxReplicas": 2,
                "Preferences": [{ "Spread": { "SpreadDescriptor": "node.labels.zone" } }]
            },
            "Resources": {
                "Limits": { "MemoryBytes": 67_108_864, "NanoCPUs": 500_000_000, "Pids": 100 },
                "Reservations": {
                    "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 1 } }],
                    "MemoryBytes": 16_777_216, "NanoCPUs": 100_000_000
                }
            },
            "RestartPolicy": {
                "Condition": "on-failure", "Delay": 2_000_000_000, "MaxAttempts": 3, "Window": 10_000_000_000_u64
            }
        }
    });
    let found = &stack.services[0].spec.to_json();
    for (key, value) in expected["TaskTemplate"]["ContainerSpec"].as_object().unwrap() {
        assert_eq!(&found["TaskTemplate"]["ContainerSpec"][key], value, "{key}");
    }
    assert_eq!(found, &expected);
    let names: Vec<&str> = stack.networks.iter().map(|network| network.name.as_str()).collect();
    assert_eq!(names, ["shop_back", "shop_default"]);
    assert_eq!(stack.networks[0].spec.as_ref().unwrap().mtu, Some(1400));
    assert_eq!(stack.files[0].contents.as_ref().unwrap().data.bytes().unwrap(), b"secret");
    assert_eq!(notes(&stack), "");
}

#[test]
fn smallest_service_has_what_dockers_client_sends() {
    let stack = one("services: {web: {image: 'nginx:${TAG}', restart: unless-stopped}}");
    let expected = json!({
        "Name": "shop_web",
        "Labels": { "com.docker.stack.image": "nginx:1.5", "com.docker.stack.namespace": "shop" },
        "Mode": { "Replicated": { "Replicas": 1 } }, "EndpointSpec": {},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1.5", "Labels": { "com.docker.stack.namespace": "shop" },
                "Privileges": { "NoNewPrivileges": false }
            },
            "Networks": [{ "Aliases": ["web"], "Target": "shop_default" }], "Placement": {}, "Resources": {},
            "RestartPolicy": { "Condition": "any" }
        }
    });
    assert_eq!(stack.services[0].spec.to_json(), expected);
}

#[test]
fn legacy_stack_in_two_files_reports_ignored_keys() {
    let compose = "version: '3.7'\nx-common: &common\n  restart: unless-stopped\nservices:\n  web:\n    <<: *common\n    build: .\n    \
                   image: busybox:lab\n    container_name: my-web\n    expose: [\"80\"]\n    links: [cache]\n    privileged: false\n  \
                   cache:\n    <<: *common\n    image: busybox:lab\n    shm_size: 32m\n";
    let production = "services:\n  web:\n    environment:\n      - STAGE=production\n    deploy:\n      replicas: 2\n\
                      networks:\n  default:\n    name: company_net\n    external: true\n";
    let crlf = format!("\u{feff}{}", compose.replace('\n', "\r\n"));
    for compose in [compose, &crlf] {
        let stack = load(&[("compose.yml", compose), ("production.yml", production)]).unwrap();
        let notes = notes(&stack);
        let lines: Vec<&str> = notes.lines().collect();
        assert_eq!(lines.len(), 2, "{notes}");
        assert!(lines[0].starts_with("compose.yml:7:5: `build` has no effect: "), "{notes}");
        assert!(lines[1].starts_with("compose.yml:10:5: `expose` has no effect: "), "{notes}");
        let [cache, web] = stack.services.as_slice() else { panic!("{:?}", stack.services) };
        assert_eq!(web.spec.to_json()["Mode"]["Replicated"]["Replicas"], 2);
        assert_eq!(web.networks().collect::<Vec<_>>(), ["company_net"]);
        assert!(stack.networks.iter().all(|network| network.spec.is_none()));
        let shm = &cache.spec.to_json()["TaskTemplate"]["ContainerSpec"]["Mounts"][0];
        assert_eq!(
            (&shm["Target"], &shm["TmpfsOptions"]["SizeBytes"]),
            (&json!("/dev/shm"), &json!(32 << 20))
        );
    }
}

#[test]
fn errors_have_file_line_and_column() {
    for (text, expected) in [
        (
            "services:\n  web:\n    image: busybox:lab\n    replicas: 2\n",
            "compose.yml:4:5: service \"web\": unknown key replicas; it belongs under deploy",
        ),
        (
            "services:\n  web:\n    image: a\n    enviroment: [A=1]\n",
            "compose.yml:4:5: service \"web\": unknown key enviroment; did you mean environment?",
        ),
        ("services: {web: {user: app}}", "service \"web\" has no image; set `image` or `build`"),
        ("services: {web: {image: a, networks: [back]}}", "network \"back\" is not defined"),
        ("services: {web: {image: a, volumes: ['data:/d']}}", "volume \"data\" is not defined"),
        ("services: {web: {image: a, secrets: [s]}}", "secret \"s\" is not defined"),
        ("services: {web: {image: a, ports: ['x:1']}}", "invalid port \"x:1\""),
        ("services: {web: {image: a, ports: ['a.test:1/https']}}", "belongs under `x-ports`"),
        ("services: {web: {image: a, stop_grace_period: 10}}", "expected a duration, such as 10s or 1m30s"),
        ("services: {web: {image: 'a:${NO:?give a tag}'}}", "variable \"NO\" is not set: give a tag"),
        (
            "services: {a: {image: a, depends_on: [b]}, b: {image: b, depends_on: [a]}}",
            "depend on each other: a, b",
        ),
        ("services: {a: {extends: b}, b: {extends: a}}", "circular reference"),
        (
            "services: {db: {image: a}, mock: {image: a}, t: {image: a, links: ['mock:DB']}}",
            "\"DB\" is also the name of another service",
        ),
        (
            "services: {a: {image: a, links: ['b:db']}, b: {image: a, links: ['a:db']}}",
            "\"db\" is also the name of another service",
        ),
        ("services: {}", "the file has no services"),
        (
            "secrets: {s: {file: nothing}}\nservices: {web: {image: a, secrets: [s]}}",
            "compose.yml:1:11: cannot read \"nothing\": there is no file nothing",
        ),
    ] {
        let found = errors(text);
        assert!(found.contains(expected), "{text}\n{found}");
    }
    let both = errors("services:\n  web: {image: a, bad: 1}\n  db: {image: b, worse: 2}\n");
    assert_eq!(both.lines().count(), 2, "all at once: {both}");
    let shared = errors("services:\n  web: &base {image: a, bad: 1}\n  db: *base\n");
    assert_eq!(shared, "compose.yml:2:25: service \"web\": unknown key bad");
}

#[test]
fn services_extend_others_also_of_other_files() {
    let stack = one(
        "services: {web: {extends: {service: base, file: base.yml}, environment: {Y: 2}}, two: {extends: web}}",
    );
    let env = |at: usize| stack.services[at].spec.to_json()["TaskTemplate"]["ContainerSpec"]["Env"].clone();
    assert_eq!((env(0), env(1)), (json!(["X=1", "Y=2"]), json!(["X=1", "Y=2"])));
    assert_eq!(stack.services[0].image, "nginx:1.5");
}

#[test]
fn services_come_after_those_that_they_depend_on() {
    let stack = one(
        "services: {app: {image: a, depends_on: {migrate: {condition: service_completed_successfully}}}, \
         web: {image: w, depends_on: [app]}, migrate: {image: m, deploy: {mode: replicated-job}}}",
    );
    let keys: Vec<&str> = stack.services.iter().map(|service| service.key.as_str()).collect();
    assert_eq!(keys, ["migrate", "app", "web"]);
    assert_eq!(stack.services[1].depends_on[0].condition, Condition::Completed);
    assert_eq!(
        stack.services[0].spec.to_json()["Mode"],
        json!({ "ReplicatedJob": { "MaxConcurrent": 1, "TotalCompletions": 1 } })
    );
    let host = one("services: {a: {image: a, network_mode: host}}");
    assert_eq!(host.services[0].spec.to_json()["TaskTemplate"]["Networks"], json!([{ "Target": "host" }]));
    assert!(host.networks.is_empty());
}

#[test]
fn unset_variables_are_reported() {
    let stack = one("services: {web: {image: 'a${NO}'}}");
    assert_eq!(notes(&stack), "compose.yml:1:25: variable \"NO\" is not set and defaults to an empty string");
    assert_eq!(
        stack.services[0].spec.to_json()["TaskTemplate"]["ContainerSpec"]["Image"],
        Value::from("a".to_string())
    );
}

#[test]
fn included_files_keep_their_directory_and_variables() {
    let text = "include: [./db/compose.yml]\nservices: {web: {image: 'w:${TAG}'}}\n\
                networks: {default: {name: proxy, external: true}}";
    let stack = one(text);
    let found = |name: &str, path: &str| {
        let service = stack.services.iter().find(|service| service.key == name).unwrap();
        service.spec.to_json().pointer(path).cloned().unwrap_or_default()
    };
    let container = "/TaskTemplate/ContainerSpec";
    assert_eq!(found("web", &format!("{container}/Image")), "w:1.5");
    assert_eq!(found("backup", &format!("{container}/Image")), "b:1.5", "what the caller says counts more");
    assert_eq!(found("db", &format!("{container}/Image")), "pg:16");
    assert_eq!(found("db", &format!("{container}/Env")), json!(["FROM=db", "PG=16"]));
    assert_eq!(found("db", &format!("{container}/Mounts/0/Source")), "/srv/db/init");
    assert_eq!(found("backup", &format!("{container}/Mounts/0/Source")), "/srv/db/more/x");
}

#[test]
fn invalid_includes_are_reported() {
    assert!(errors("include: [circle.yml]").contains("includes itself"));
    assert!(
        errors("include: [none.yml]\nservices: {a: {image: a}}")
            .contains("compose.yml:1:11: cannot read \"./none.yml\"")
    );
}

#[test]
fn common_part_may_be_included_twice() {
    let stack = one("include: [common.yml, sub/a.yml]\nservices: {web: {image: w}}");
    assert_eq!(stack.services.len(), 3);
}

#[test]
fn init_that_is_turned_off_reaches_the_container() {
    let init = |line: &str| {
        let stack = one(&format!("services:\n  web:\n    image: nginx\n    {line}\n"));
        stack.services[0].spec.to_json()["TaskTemplate"]["ContainerSpec"]["Init"].as_bool()
    };
    assert_eq!(["init: false", "init: true", ""].map(init), [Some(false), Some(true), None]);
}

#[test]
fn job_schedule_gets_no_note() {
    let job =
        "services: {report: {image: a, deploy: {mode: replicated-job, labels: [swarm.schedule=@daily]}}}";
    let notes = notes(&load(&[("compose.yml", job)]).unwrap());
    assert!(!notes.contains("swarm.schedule"), "{notes}");
}

#[test]
fn errors_quote_no_value_of_a_variable_or_of_the_environment() {
    for (service, secret, expected) in [
        ("environment: {A: 'a${-s3cret}'}", "content: a", "not followed by a variable name"),
        ("init: true", "content: 'a${s3cret'", "no closing brace"),
        ("init: true", "environment: $PW", "variable \"${PW}\" is not set"),
        ("init: true", "file: $PW", "cannot read \"${PW}\""),
        ("init: $PW", "content: a", "invalid value \"${PW}\" for `init`"),
        ("ports: [$PW]", "content: a", "${PW}"),
        ("network_mode: $PW", "content: a", "network mode \"${PW}\""),
        ("user: '${NO:?not $PW}'", "content: a", "variable \"NO\" is not set"),
    ] {
        let found = errors(&format!(
            "services: {{web: {{image: a, secrets: [s], {service}}}}}\nsecrets: {{s: {{{secret}}}}}"
        ));
        assert!(found.contains(expected) && !found.contains("s3cret"), "{found}");
    }
}

#[test]
fn oversized_input_is_rejected_with_its_limit() {
    let aliases = format!("x-a: &a {}\nx-b: [{}]", "x".repeat(500_000), "*a, ".repeat(40));
    for (rest, expected) in [
        (
            "  db: {image: a, secrets: [s]}\nsecrets: {s: {file: endless}}",
            "secret shop_s is too large: it must be less than 512000 bytes",
        ),
        (
            "  db: {image: a, configs: [c]}\nconfigs: {c: {file: endless}}",
            "config shop_c is too large: it must be less than 1024000 bytes",
        ),
        (
            "  db: {image: a, env_file: endless}",
            "cannot read \"endless\": it exceeds the limit of 1048576 bytes",
        ),
        (&aliases, "aliases expand to more than the limit of 16777216 bytes"),
    ] {
        let found = errors(&format!("services:\n  web: {{image: a}}\n{rest}"));
        assert!(found.contains(expected), "{found}");
    }
}
