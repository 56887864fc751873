//! Tests that services which share files, or find each other through the Docker socket, get one node.

use super::backend_waits::{after, create};
use super::*;
use serde_json::{Value, json};

/// A service with one replica, in the stack that its name begins with. Mounts are written as in Compose.
pub(super) fn service(name: &str, mounts: &[&str]) -> StoredSpec {
    service_with(name, mounts, &[])
}

pub(super) fn service_with(name: &str, mounts: &[&str], changes: &[(&str, Value)]) -> StoredSpec {
    let own = [
        ("/Name", json!(name)),
        ("/Labels", json!({ STACK_LABEL: name.split('_').next() })),
        ("/Mode/Replicated/Replicas", json!(1)),
        ("/EndpointSpec", json!({})),
        ("/TaskTemplate/ContainerSpec/Mounts", mounts.iter().copied().map(mount).collect()),
    ];
    side_by_side::site(name.rsplit('_').next().unwrap(), &[&own, changes].concat())
}

/// A volume's subpath follows its name.
fn mount(text: &str) -> Value {
    let parts = Vec::from_iter(text.split(':'));
    let mut mount =
        json!({ "Type": "bind", "Source": parts[0], "Target": parts[1], "ReadOnly": parts.len() > 2 });
    if !text.starts_with('/') {
        let (name, subpath) = parts[0].split_once('/').unwrap_or((parts[0], ""));
        mount["Type"] = json!("volume");
        mount["Source"] = json!(name);
        mount["VolumeOptions"] = json!({ "Subpath": subpath });
    }
    mount
}

pub(super) fn on(host: &str, spec: StoredSpec) -> StoredSpec {
    constrained(spec, &format!("node.hostname=={host}"))
}

pub(super) const SOCKET: &str = "/var/run/docker.sock:/var/run/docker.sock:ro";

pub(super) fn uploads(name: &str) -> StoredSpec {
    service(name, &["/mnt/uploads:/uploads"])
}

pub(super) fn proxy(mounts: &[&str]) -> StoredSpec {
    let port = json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] });
    service_with("shop_web", mounts, &[("/EndpointSpec", port)])
}

pub(super) fn reserving(gibibytes: u64, spec: StoredSpec) -> StoredSpec {
    StoredSpec { reserved: Resources { nano_cpus: 0, memory_bytes: gibibytes << 30 }, ..spec }
}

impl Cluster {
    /// The running tasks of these services report files in `/uploads`.
    pub(super) fn write_uploads(&mut self, services: &[u64]) {
        let local_binds = vec![LocalBind { target: "/uploads".into(), fingerprint: None }];
        let data = DataStatus { local_binds, ..DataStatus::default() };
        for task in Vec::from_iter(services.iter().flat_map(|n| self.live(*n))) {
            self.report_status(task.id, |status| TaskStatus { data: data.clone(), ..status });
        }
    }

    /// The services get the numbers from 1.
    pub(super) fn with_services(specs: impl IntoIterator<Item = StoredSpec>) -> Self {
        let mut cluster = Self::new();
        for (n, spec) in (1..).zip(specs) {
            cluster.create(n, spec);
            cluster.settle();
        }
        cluster
    }

    pub(super) fn mount_share(&mut self, nodes: &[u64], path: &str) {
        for n in nodes.iter().copied() {
            let mut engine = self.state.node(&id(n)).unwrap().engine.clone();
            engine.as_mut().unwrap().shares.insert(path.into());
            self.ask(Command::NoteEngine(NoteEngine { node: id(n), session: id(n), engine }));
        }
    }

    pub(super) fn link_warning(&self, spec: &StoredSpec) -> String {
        link_warnings(&self.state, &[spec], None).concat()
    }
}

#[test]
fn only_storage_that_one_writes_and_the_socket_link_two_services() {
    let arguments = |word: &str| [("/TaskTemplate/ContainerSpec/Args", json!([word]))];
    let database = |name| service(name, &["/srv/db:/var/lib/mysql"]);
    let global = [("/Mode", json!({ "Global": {} }))];
    for (first, second, is_linked) in [
        (uploads("shop_web"), uploads("shop_worker"), true),
        (uploads("shop_web"), service("tools_backup", &["/mnt/:/all:ro"]), true),
        (service("shop_web", &["/mnt:/all:ro"]), service("shop_worker", &["/mnt/a/b:/b"]), true),
        (uploads("shop_web"), service("shop_worker", &["/mnt/uploads2:/uploads"]), false),
        (service("shop_web", &["/srv:/srv:ro"]), service("shop_worker", &["/srv:/srv:ro"]), false),
        (service("shop_web", &["/etc/localtime:/t"]), service("shop_db", &["/etc/localtime:/t"]), false),
        (uploads("shop_web"), service("shop_agent", &["/:/host:ro"]), false),
        (service("shop_web", &["/mnt/a:/var/log/a"]), service("shop_api", &["/mnt/a:/logs"]), false),
        (service("shop_web", &["/mnt/a:/var/log/a"]), service("shop_ban", &["/mnt/a:/logs:ro"]), true),
        (on("h0", service_with("shop_agent", &["/mnt:/mnt"], &global)), uploads("shop_web"), false),
        (database("shop_one"), database("shop_two"), false),
        (uploads("shop_web"), uploads("staging_web"), false),
        (service("shop_web", &[]), service("shop_proxy", &[SOCKET]), true),
        (service("shop_proxy", &[SOCKET]), service("shop_web", &[]), true),
        (service("edge_proxy", &[SOCKET]), service("shop_web", &[]), false),
        (service("shop_proxy", &[SOCKET]), database("shop_db"), false),
        (service("shop_cron", &[SOCKET]), database("shop_db"), true),
        (
            service_with("shop_proxy", &[SOCKET], &arguments("--providers.swarm")),
            service("shop_web", &[]),
            false,
        ),
    ] {
        let case = format!("{} and {}", first.template, second.template);
        let cluster = Cluster::with_services([first, second]);
        assert_eq!(cluster.hosts(1) == cluster.hosts(2), is_linked, "{case}");
    }
}

#[test]
fn directory_on_a_share_of_several_nodes_links_nothing() {
    for (nodes, hosts) in [(&[0][..], "h0 h0"), (&[0, 1], "h0 h1")] {
        let mut cluster = Cluster::new();
        cluster.mount_share(nodes, "/mnt");
        cluster
            .create(1, StoredSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..uploads("shop_web") });
        cluster.create(2, uploads("shop_worker"));
        cluster.settle();
        assert_eq!(cluster.hosts(1), hosts);
    }
}

#[test]
fn first_service_of_a_release_takes_the_node_that_the_last_one_needs() {
    let mut cluster = Cluster::new();
    cluster.create(
        9,
        StoredSpec { reserved: Resources { nano_cpus: 0, memory_bytes: 7 << 30 }, ..on("h2", replicated(1)) },
    );
    cluster.settle();
    let mut backup =
        constrained(service("shop_backup", &["db:/db:ro", "files:/files:ro"]), "node.labels.zone==b");
    backup.placement.constraints.push("node.hostname!=h3".parse().unwrap());
    backup.reserved.memory_bytes = 2 << 30;
    cluster.create(8, on("h4", spec("busy", ServiceMode::Replicated { replicas: 3 })));
    cluster.settle();
    cluster.commit(vec![
        create(1, service("shop_db", &["db:/data"])),
        after("shop_db", Until::Finished, create(2, service("shop_web", &["files:/data"]))),
        after("shop_web", Until::Finished, create(3, backup)),
    ]);
    cluster.settle();
    assert_eq!([1, 2, 3].map(|n| cluster.hosts(n)), ["h4", "h4", "h4"]);
}

#[test]
fn group_leaves_a_drained_or_lost_node_together() {
    let mut cluster = Cluster::with_services([uploads("shop_web"), uploads("shop_worker")]);
    cluster.set_availability(0, Availability::Drain);
    cluster.settle();
    assert_eq!([1, 2].map(|n| cluster.hosts(n)), ["h1", "h1"]);
    cluster.lose(1);
    cluster.settle();
    assert_eq!([1, 2].map(|n| cluster.hosts(n)), ["h2", "h2"]);
}

#[test]
fn task_that_fails_stays_with_its_group_and_is_not_rebalanced() {
    let mut cluster = Cluster::with_services([uploads("shop_web")]);
    cluster.broken = "worker";
    cluster.create(2, uploads("shop_worker"));
    cluster.settle();
    assert!(cluster.state.tasks().all(|task| task.node == id(0)));
    assert_eq!(rebalance(&cluster.state, &cluster.service(1), cluster.now_ms), Err(Unmovable::Linked));
}

#[test]
fn new_task_waits_while_the_node_of_its_group_is_paused_or_full() {
    let mut cluster = Cluster::with_services([uploads("shop_web"), reserving(7, on("h0", replicated(1)))]);
    cluster.create(3, reserving(2, uploads("shop_cron")));
    cluster.set_availability(0, Availability::Pause);
    cluster.create(4, uploads("shop_worker"));
    cluster.settle();
    assert_eq!(cluster.hosts(4), "");
    cluster.set_availability(0, Availability::Active);
    cluster.settle();
    assert_eq!([3, 4].map(|n| cluster.hosts(n)), ["", "h0"]);
}

#[test]
fn update_follows_a_new_link_but_leaves_no_files_behind() {
    let mut cluster = Cluster::with_services([
        uploads("shop_web"),
        service("shop_worker", &[]),
        on("h2", uploads("shop_cron")),
    ]);
    cluster.write_uploads(&[1, 3]);
    cluster.update(2, |spec| *spec = uploads("shop_worker"));
    cluster.update(3, |spec| {
        *spec =
            service_with("shop_cron", &["/mnt/uploads:/uploads"], &[("/TaskTemplate/ForceUpdate", json!(1))])
    });
    cluster.settle();
    assert_eq!([2, 3].map(|n| cluster.hosts(n)), ["h0", "h2"]);
}

#[test]
fn deploy_is_told_why_a_group_cannot_have_one_node() {
    let cluster = Cluster::with_services([
        service("shop_db", &["db:/data"]),
        service("shop_web", &["files:/data"]),
        on("h2", uploads("shop_cron")),
    ]);
    let large = Resources { nano_cpus: 0, memory_bytes: 9 << 30 };
    for (spec, words) in [
        (service("shop_backup", &["db:/db:ro", "files:/files:ro"]), "swarmctl volume move"),
        (on("h3", service("shop_backup", &["db:/db:ro"])), "`swarmctl volume move db h3`"),
        (on("h3", uploads("shop_worker")), "no node satisfies the constraints of all"),
        (StoredSpec { reserved: large, ..uploads("shop_worker") }, "reserve together"),
        (service("shop_proxy", &[SOCKET]), "swarm.socket=read"),
        (service("edge_proxy", &[SOCKET]), "sees only the containers of its own node"),
    ] {
        let warning = cluster.link_warning(&spec);
        assert!(warning.contains(words), "{warning}");
    }
    assert_eq!(cluster.link_warning(&uploads("shop_worker")), "");
    let of_deployer =
        link_warnings(&cluster.state, &[&on("h3", service("blog_web", &["db:/db"]))], Some("blog")).concat();
    assert!(of_deployer.contains("blog_web") && !of_deployer.contains("shop"), "{of_deployer}");
}

#[test]
fn replicas_share_the_volume_of_a_project_directory() {
    let replicated = |has_project_volumes| StoredSpec {
        mode: ServiceMode::Replicated { replicas: 2 },
        has_project_volumes,
        ..service("shop_web", &["uploads:/uploads"])
    };
    let hosts = [true, false].map(|is_directory| Cluster::with_services([replicated(is_directory)]).hosts(1));
    assert_eq!(hosts, ["h0 h0", "h0 h1"]);
    let mut limited = replicated(true);
    limited.placement.most_on_node = Some(1);
    let cluster = Cluster::with_services([limited.clone()]);
    assert_eq!(cluster.hosts(1), "h0");
    assert!(cluster.link_warning(&limited).contains("max_replicas_per_node"));
}

#[test]
fn deploy_is_told_that_a_link_keeps_replicas_together() {
    let cluster = Cluster::with_services([uploads("shop_worker")]);
    let web = StoredSpec { mode: ServiceMode::Replicated { replicas: 2 }, ..uploads("shop_web") };
    assert!(cluster.link_warning(&web).contains("from being spread"));
}
