//! What the deployer of `shop` may do next to the stack `shop_a`, whose names have the same prefix.

mod cluster;
mod history;
mod images;
mod read_socket;
mod routes;

use crate::StackScope;
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;
use cluster::*;
use serde_json::{Value, json};
use swarm_model::{Driver, Grants, IpamConfig, Purpose, STACK_LABEL, SecretOrConfigKind, Vni};
use swarm_state::{Command, CreateNetwork, Refusal, ServiceChange};

fn with_bind_mount() -> Value {
    container("Mounts", json!([{ "Type": "bind", "Source": "/srv", "Target": "/srv" }]))
}

fn on_network(name: &str, aliases: &[&str]) -> Value {
    json!({ "TaskTemplate": { "Networks": [{ "Target": name, "Aliases": aliases }] } })
}

fn with_port(published: u16, mode: &str) -> Value {
    json!({ "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": published, "PublishMode": mode }] } })
}

fn violations() -> Vec<(Value, &'static str)> {
    let driver = json!({ "DriverConfig": { "Options": { "o": "bind", "device": "/srv" } } });
    vec![
        (with_bind_mount(), "a bind mount"),
        (
            container("mounts", json!([{ "type": "BIND", "source": "/srv", "target": "/srv" }])),
            "a bind mount",
        ),
        (
            container("Mounts", json!([{ "Type": "volume", "Target": "/srv", "VolumeOptions": driver }])),
            "a volume driver",
        ),
        (json!({ "Labels": { "swarm.pre-start": r#"[{}, {"privileged": true}]"# } }), "privileged mode"),
        (container("CapabilityAdd", json!(["SYS_ADMIN"])), "capability"),
        (container("Sysctls", json!({ "kernel.shmmax": "1" })), "sysctl"),
        (container("Privileges", json!({ "Seccomp": { "Mode": "unconfined" } })), "security profile"),
        (json!({ "TaskTemplate": { "LogDriver": { "Name": "syslog" } } }), "log driver"),
        (container("PidMode", json!("host")), "unknown field"),
        (json!({ "EndpointSpec": { "Future": 1 } }), "unknown field"),
        (json!({ "Labels": { "swarm.socket": "read" } }), "label \"swarm.socket\""),
        (container("Labels", json!({ "swarm.publish": "443:80" })), "label \"swarm.publish\""),
        (container("Labels", json!({ STACK_LABEL: "shop_a" })), "must belong to its stack"),
        (on_network("host", &[]), "host network"),
        (on_network("bridge", &[]), "default bridge"),
        (json!({ "TaskTemplate": { "Networks": [] } }), "default bridge"),
        (on_network("shop_a_back", &[]), "--allow-network"),
        (
            json!({ "TaskTemplate": { "Networks": [] }, "Networks": [{ "Target": "shop_a_back" }] }),
            "--allow-network",
        ),
        (on_network("proxy", &["shop_x.example.com"]), "on a shared network"),
        (on_network("proxy", &["auth"]), "on a shared network"),
        (container("Hostname", json!("shop_{{`a`}}_web")), "on a shared network"),
        (container("hostname", json!("web-{{.Task.Slot}}")), "\"web-{{.Task.Slot}}\" on a shared network"),
        (container("Hostname", json!("{{.Task.ID}}.example.com")), "on a shared network"),
        (with_secret("shop_a_key"), "not in your stack"),
        (with_port(443, "ingress"), "--allow-port 443"),
        (with_port(8082, "host"), "--allow-port 8082"),
        (with_port(0, "ingress"), "--allow-port 30000-32767"),
        (with_port(0, "host"), "choose a host port"),
        (with_volume("shop", "backups"), "--allow-volume"),
        (with_volume("shop", "shop_a_data1"), "--allow-volume"),
        (with_volume("shop", "shop_a_data{{.Task.Slot}}"), "--allow-volume"),
        (with_volume("shop", "shop_{{.Service.Labels.name}}"), "volume name"),
        (with_volume("shop_a", "shop_a_new"), "must belong to its stack"),
        (
            container("Mounts", json!([{ "Type": "volume", "Source": "shop_x", "Target": "/x" }])),
            "--allow-volume",
        ),
    ]
}

#[test]
fn violation_is_rejected_on_create_update_and_rollback() {
    for (changes, reason) in violations() {
        let mut cluster = TestCluster::new();
        cluster.assert_denied(create(&service("shop", "new", &changes)), reason);
        cluster.assert_denied(cluster.update_web(&changes), reason);
        cluster.admin(cluster.update_web(&changes));
        cluster.mark_web_stable();
        cluster.admin(cluster.update_web(&json!({})));
        cluster.assert_denied(change("shop_web", ServiceChange::Back), reason);
    }
}

#[test]
fn deployer_takes_over_a_stack_from_before_the_upgrade() {
    let mut cluster = TestCluster::new();
    for changes in [
        with_secret("shop_key"),
        with_port(8081, "ingress"),
        json!({ "Labels": { "swarm.pre-start": r#"[{"image": "busybox"}]"#, "swarm.canary": "1" } }),
        with_volume("shop", "{{.Service.Name}}-{{ .Task.Slot }}"),
        with_volume("shop", "media"),
        on_network("shop_back", &["db.example.com"]),
        on_network("none", &[]),
        container("Hostname", json!("shop_web-{{.Task.Slot}}")),
        container("Hostname", json!("{{ .Service.Name }}-{{.Node.Hostname}}")),
        container("Hostname", json!("{{.Task.ID}}")),
        on_network("proxy", &["web", "shop_www"]),
    ] {
        assert_eq!(cluster.deployer(cluster.update_web(&changes)), Ok(()), "{changes}");
    }
    for command in [
        change("shop_web", ServiceChange::Back),
        update_secret("shop", "shop_key", "second"),
        Command::RemoveService { service: id("shop_web") },
        Command::RemoveFile { file: id("shop_key") },
        Command::RemoveNetwork { network: id("shop_back") },
    ] {
        cluster.deployer(command).unwrap();
    }
}

#[test]
fn neither_prefix_nor_label_gives_access_to_another_stack() {
    let mut cluster = TestCluster::new();
    cluster.admin(update_secret("shop", "shop_a_key", "relabeled"));
    for (command, reason) in [
        (change("shop_a_web", ServiceChange::Back), "not in your stack"),
        (Command::RemoveService { service: id("shop_a_web") }, "not in your stack"),
        (update_secret("shop", "shop_a_key", "guess"), "not in your stack"),
        (Command::RemoveFile { file: id("shop_a_key") }, "not in your stack"),
        (Command::RemoveNetwork { network: id("proxy") }, "not in your stack"),
        (create(&service("shop", "a_web", &json!({}))), "not available"),
        (create(&service("shop", "shop_a_web", &json!({}))), "not available"),
        (create(&service("shop_a", "new", &json!({}))), "must belong to its stack"),
        (create_secret("shop", "wiki_key"), "must begin with"),
        (Command::PruneNetworks, "ask an admin"),
    ] {
        cluster.assert_denied(command, reason);
    }
}

#[test]
fn new_secret_data_does_not_replace_a_one_off_container() {
    let mut cluster = TestCluster::new();
    let origin = swarm_model::OneOff {
        service_name: cluster.web().spec.name.clone(),
        service: cluster.web().id,
        manager: id("h1"),
    };
    let mut job = with_secret("shop_key");
    job["Labels"][swarm_model::ONE_OFF_LABEL] = origin.to_string().into();
    cluster.admin(create(&service("shop", "run", &job)));
    let version = |cluster: &TestCluster| cluster.state.service(&id("shop_run")).unwrap().version;
    let before = version(&cluster);
    cluster.deployer(update_secret("shop", "shop_key", "second")).unwrap();
    assert_eq!(version(&cluster), before);
}

#[test]
fn deployer_creates_only_plain_overlay_networks() {
    let mut cluster = TestCluster::new();
    let changes: [fn(&mut CreateNetwork); 5] = [
        |new| new.is_ingress = true,
        |new| new.spec.driver = Driver::Macvlan,
        |new| new.spec.vni = Vni::new(7),
        |new| new.spec.options = [("parent".into(), "eth0".into())].into(),
        |new| new.spec.ipam.push(IpamConfig { subnet: "192.0.2.0/24".parse().ok(), ..IpamConfig::default() }),
    ];
    for change in changes {
        let mut new = network("shop", "shop_new");
        change(&mut new);
        cluster.assert_denied(Command::CreateNetwork(new), "may not");
    }
    cluster.deployer(Command::CreateNetwork(network("shop", "shop_new"))).unwrap();
}

#[test]
fn service_with_rights_from_an_admin_is_read_only() {
    let mut cluster = TestCluster::new();
    let exec = |cluster: &TestCluster, scope: StackScope| {
        scope.check_exec(&cluster.state, &id("shop_web"), cluster.web().version).is_ok()
    };
    let without_exec = Grants { exec: false, ..cluster.scope().grants().unwrap().clone() };
    assert!(
        exec(&cluster, cluster.scope())
            && !exec(&cluster, StackScope::Deployer(id("ci"), without_exec.into()))
    );
    let mut privileged = with_secret("shop_key");
    privileged["TaskTemplate"]["ContainerSpec"]["Privileged"] = true.into();
    cluster.admin(cluster.update_web(&privileged));
    assert!(!exec(&cluster, cluster.scope()));
    for command in [
        cluster.update_web(&json!({})),
        update_secret("shop", "shop_key", "second"),
        Command::RemoveService { service: id("shop_web") },
    ] {
        cluster.assert_denied(command, "require an admin");
    }
    // A deploy sends unchanged secrets to compare them.
    cluster.deployer(update_secret("shop", "shop_key", "first")).unwrap();
    cluster.mark_web_stable();
    cluster.admin(cluster.update_web(&json!({})));
    let with_rollback = json!({ "UpdateConfig": { "FailureAction": "rollback" } });
    cluster.assert_denied(cluster.update_web(&with_rollback), "could roll back");
    cluster.mark_web_stable();
    cluster.deployer(cluster.update_web(&with_rollback)).unwrap();
}

#[test]
fn default_rollback_cannot_restore_rights_from_an_admin() {
    let mut cluster = TestCluster::new();
    cluster.admin(Command::SetFeatureLevel { level: swarm_model::SAFE_DEFAULTS_LEVEL, leader_records: None });
    cluster.admin(cluster.update_web(&with_bind_mount()));
    cluster.mark_web_stable();
    cluster.admin(cluster.update_web(&json!({})));
    cluster.assert_denied(cluster.update_web(&with_secret("shop_key")), "could roll back");
    cluster.mark_web_stable();
    cluster.deployer(cluster.update_web(&with_secret("shop_key"))).unwrap();
}

#[test]
fn retry_of_a_paused_rollout_cannot_restore_rights_from_an_admin() {
    let mut cluster = TestCluster::new();
    let with_rollback = json!({ "UpdateConfig": { "FailureAction": "rollback" } });
    for changes in [&with_rollback, &with_bind_mount()] {
        cluster.admin(cluster.update_web(changes));
        cluster.mark_web_stable();
    }
    cluster.admin(change("shop_web", ServiceChange::Back));
    cluster.admin(Command::JudgeVersion(swarm_state::JudgeVersion {
        service: cluster.web().id,
        version: cluster.web().version,
        verdict: swarm_state::Verdict::Pause("a task failed".into()),
        cause: None,
        if_revision: None,
    }));
    cluster.mark_web_stable();
    cluster.assert_denied(cluster.update_web(&with_rollback), "could roll back");
}

#[test]
fn change_between_check_and_apply_voids_the_check() {
    let mut cluster = TestCluster::new();
    let check = |cluster: &TestCluster| {
        cluster.scope().admit(&cluster.state, update_secret("shop", "shop_key", "second")).unwrap()
    };
    let (request, checked) = (Some(id("request")), check(&cluster));
    cluster.admin(cluster.update_web(&with_secret("shop_key")));
    assert_eq!(cluster.apply(request, checked), Err(Refusal::CheckOutdated));
    assert_eq!(cluster.apply(request, check(&cluster)), Ok(()));
    let checked = check(&cluster);
    cluster.admin(Command::RemoveUser { user: id("ci") });
    assert!(matches!(cluster.apply(None, checked), Err(Refusal::NotPermitted(_))));
}

#[test]
fn errors_reveal_nothing_of_other_stacks() {
    let mut cluster = TestCluster::new();
    let (scope, empty) = (cluster.scope(), swarm_state::State::default());
    for reference in ["shop_a_web", "shop_a_key", "shop_a_back", "shop0a", "s"] {
        let errors = [&cluster.state, &empty].map(|state| {
            [
                scope.service(state, reference, Purpose::Show).unwrap_err(),
                scope.network(state, reference, Purpose::Change).unwrap_err(),
                scope.file(state, SecretOrConfigKind::Secret, reference, Purpose::Show).unwrap_err(),
            ]
        });
        assert_eq!(errors[0], errors[1]);
    }
    for (name, changes) in [
        ("a", with_port(8080, "ingress")),
        ("b", with_secret("shop_key")),
        ("c", on_network("shop_back", &[])),
    ] {
        cluster.admin(create(&service("hidden", name, &changes)));
    }
    for command in [
        cluster.update_web(&with_port(8080, "ingress")),
        update_secret("shop", "shop_key", "second"),
        Command::RemoveFile { file: id("shop_key") },
        Command::RemoveNetwork { network: id("shop_back") },
    ] {
        let error = cluster.deployer(command).unwrap_err().to_string();
        assert!(!error.contains("hidden"), "{error}");
    }
}

#[test]
fn host_port_of_another_stack_is_rejected_without_its_name() {
    let mut cluster = TestCluster::new();
    cluster.admin(Command::SetFeatureLevel { level: swarm_model::TENANT_LEVEL, leader_records: None });
    cluster.admin(create(&service("hidden", "a", &with_port(8080, "host"))));
    for mode in ["ingress", "host"] {
        let error = cluster.deployer(cluster.update_web(&with_port(8080, mode))).unwrap_err();
        assert_eq!(error.to_string(), "port 8080/tcp is in use");
    }
}

#[test]
fn nodes_check_the_volumes_of_a_deployers_container_even_after_an_admins_update() {
    let mut cluster = TestCluster::new();
    let mut changes = with_volume("shop", "shop_data1");
    cluster.deployer(cluster.update_web(&changes)).unwrap();
    assert!(cluster.web().spec.checked_volumes.is_empty(), "the container is still the admin's");
    changes["TaskTemplate"]["ContainerSpec"]["Image"] = "app:2".into();
    cluster.deployer(cluster.update_web(&changes)).unwrap();
    changes["TaskTemplate"]["ForceUpdate"] = 1.into();
    cluster.admin(cluster.update_web(&changes));
    assert_eq!(cluster.web().spec.checked_volumes, ["shop_data1"]);
    cluster.deployer(cluster.update_web(&with_volume("shop", "media"))).unwrap();
    assert!(cluster.web().spec.checked_volumes.is_empty());
}

#[test]
fn admins_deploy_does_not_use_names_that_a_deployer_took_first() {
    let mut cluster = TestCluster::new();
    cluster.deployer(create_secret("shop", "shop_b_key")).unwrap();
    cluster.deployer(Command::CreateNetwork(network("shop", "shop_b_back"))).unwrap();
    cluster.deployer(create(&service("shop", "wiki_web", &with_volume("shop", "shop_b_data")))).unwrap();
    for command in [
        update_secret("shop_b", "shop_b_key", "password"),
        create(&service("shop_b", "web", &with_secret("shop_b_key"))),
        create(&service("shop_b", "web", &on_network("shop_b_back", &[]))),
        create(&service("shop_b", "web", &with_volume("shop_b", "shop_b_data"))),
        create(&service("wiki", "web", &json!({}))),
    ] {
        let error = StackScope::Cluster.admit(&cluster.state, command).unwrap_err().to_string();
        assert!(error.contains("belongs to stack \"shop\""), "{error}");
    }
}

#[test]
fn admins_mount_does_not_give_a_recorded_volume_to_the_deployer() {
    let mut cluster = TestCluster::new();
    for (name, owner) in [("shop_a_old", Some("shop_a")), ("shop_unowned", None)] {
        let import =
            swarm_state::NoteImport { name: name.into(), node: id("h1"), stack: owner.map(Into::into) };
        cluster.admin(Command::NoteImport(import));
        cluster.admin(cluster.update_web(&with_volume("shop", name)));
        cluster.assert_denied(create(&service("shop", "new", &with_volume("shop", name))), "--allow-volume");
    }
}

#[test]
fn mount_in_a_deployers_stack_does_not_block_the_volumes_owner() {
    let mut cluster = TestCluster::new();
    let import =
        swarm_state::NoteImport { name: "wiki_data".into(), node: id("h1"), stack: Some("wiki".into()) };
    cluster.admin(Command::NoteImport(import));
    cluster.admin(cluster.update_web(&with_volume("shop", "wiki_data")));
    let deploy = create(&service("wiki", "db", &with_volume("wiki", "wiki_data")));
    assert!(StackScope::Cluster.admit(&cluster.state, deploy).is_ok());
}

#[test]
fn respelled_placeholder_is_still_checked_by_nodes() {
    let mut cluster = TestCluster::new();
    for source in ["{{.Service.Name}}", "{{ .Service.Name }}", "shop_web"] {
        cluster.deployer(cluster.update_web(&with_volume("shop", source))).unwrap();
        assert_eq!(cluster.web().spec.checked_volumes, [source]);
    }
}

#[test]
fn own_volume_does_not_excuse_a_template_that_also_matches_a_foreign_one() {
    let mut cluster = TestCluster::new();
    cluster.deployer(cluster.update_web(&with_volume("shop", "shop_a_data2"))).unwrap();
    cluster.assert_denied(
        cluster.update_web(&with_volume("shop", "shop_a_data{{.Task.Slot}}")),
        "--allow-volume",
    );
}

#[test]
fn alias_cannot_be_a_name_of_another_stack() {
    let mut cluster = TestCluster::new();
    cluster.admin(create(&service("edge", "site", &on_network("proxy", &["shop_www"]))));
    for alias in ["SHOP_a_web", "shop_www"] {
        let changes = on_network("proxy", &[alias]);
        cluster.assert_denied(create(&service("shop", "new", &changes)), "not available");
        cluster.assert_denied(cluster.update_web(&changes), "not available");
    }
}

#[test]
fn short_name_cannot_be_a_full_name_on_another_network() {
    let mut cluster = TestCluster::new();
    cluster.admin(create(&service("wiki", "db", &on_network("shop_a_back", &["db"]))));
    cluster.assert_denied(create(&service("shop", "wiki_db", &json!({}))), "not available");
    cluster.deployer(create(&service("shop", "wiki_db", &on_network("shop_back", &["wiki_db"])))).unwrap();
}

#[test]
fn short_name_cannot_shadow_the_hostname_of_another_service() {
    let mut cluster = TestCluster::new();
    cluster.admin(create(&service("edge", "smtp", &container("Hostname", json!("mail")))));
    cluster.assert_denied(create(&service("shop", "mail", &json!({}))), "not available");
    cluster.deployer(create(&service("shop", "smtp", &json!({})))).unwrap();
}
