//! Compares the output of many commands with the transcripts in `tests/golden`.
//!
//! `UPDATE_GOLDEN=1 make test-one PACKAGE=swarmctl` regenerates the transcripts. Review the diff before you commit it.

use crate::daemon::{Daemon, Outcome, finish, swarmctl, words};
use crate::{data, service_data};
use std::path::PathBuf;

async fn transcript(daemon: &Daemon, lines: &[&str]) -> String {
    let mut text = String::new();
    for line in lines {
        let Outcome { code, out, err } = daemon.run(line).await;
        text += &format!("$ swarmctl {line}\n");
        text.extend(without_days(&out).split_inclusive('\n').map(without_new_keys));
        text.extend(err.lines().map(|line| format!("! {line}\n")));
        if code != 0 {
            text += &format!("[exit {code}]\n");
        }
        text.push('\n');
    }
    text
}

/// The mock's dates are fixed, so their distance from today grows, and with it the width of their columns.
fn without_days(out: &str) -> String {
    let words: Vec<&str> = out.split_inclusive([' ', '\n']).collect();
    let is_days = |number: &str, unit: &str| {
        number.trim().parse::<u32>().is_ok() && ["days", "years"].contains(&unit.trim())
    };
    let mut text = String::new();
    let mut rest = words.as_slice();
    while let Some((first, after)) = rest.split_first() {
        rest = match rest {
            [number, unit, last, after @ ..] if is_days(number, unit) && last.trim() == "ago" => {
                text += &last.replace("ago", "(relative time)");
                after
            }
            ["in ", number, unit, after @ ..] if is_days(number, unit) => {
                text += &unit.replace(unit.trim(), "(relative time)");
                after
            }
            _ => {
                text += first;
                after
            }
        };
    }
    let is_table = out.starts_with("ID  ");
    while is_table && text != out && text.contains("    ") {
        text = text.replace("    ", "   ");
    }
    text
}

/// Replaces newly generated keys, which differ in each run.
#[expect(clippy::string_slice, reason = "the text is ASCII")]
fn without_new_keys(line: &str) -> String {
    match line.find("SWMKEY-1-") {
        Some(at) if !line.contains(data::UNLOCK_KEY) => format!("{}SWMKEY-1-(new)\n", &line[..at]),
        _ => line.to_owned(),
    }
}

fn compare(name: &str, seen: &str) {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(format!("{name}.txt"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, seen).unwrap();
    }
    let kept = std::fs::read_to_string(&path).unwrap_or_default();
    if let Some((nth, (kept, seen))) = kept.lines().zip(seen.lines()).enumerate().find(|(_, (a, b))| a != b) {
        panic!("{name}.txt:{}:\n  kept: {kept}\n  seen: {seen}", nth + 1);
    }
    assert_eq!(kept.len(), seen.len(), "{name}.txt ends differently");
}

#[tokio::test]
async fn swarm() {
    let mut text = transcript(
        &Daemon::manager(),
        &[
            "init",
            "init --advertise-addr 198.51.100.1",
            "init --data-path-port 80",
            "init --cert-expiry 1s",
            "init --dispatcher-heartbeat 0s",
            "init --default-addr-pool-mask-length 31",
            "join --token worker 192.0.2.1:99999",
            "rejoin :",
            "join --token worker 192.0.2.1:2377",
            "join --token manager 192.0.2.1:2377",
            "join --token slow 192.0.2.9:2377",
            "join-token worker",
            "join-token --rotate manager",
            "join-token -q worker",
            "swarm join-token -q worker",
            "init --autolock",
            "update",
            "update --autolock=maybe",
            "update --autolock=true",
            "update --autolock=false",
            "unlock-key",
            "unlock-key -q",
            "unlock-key --rotate",
            "unlock --key-file /dev/null",
            "update --cert-expiry 48h --cert-grace 7d --key-rotation 6h",
            "update --cert-expiry 59m",
            // The mock ignores this setting, like an older manager.
            "update --scheduling pause",
            "update --scheduling resume",
            "update --scheduling off",
            "update --dispatcher-heartbeat 0s",
            "ca",
            "ca --rotate",
            "ca --rotate -q --cert-expiry 1h",
            "ca --rotate -d",
            "ca --rotate --cert-expiry 1s",
            "ca --cert-expiry 1h",
            "ca --rotate --ca-cert /nonexistent/root.pem",
            "ca --rotate --ca-cert /nonexistent/root.pem --ca-key /nonexistent/root.key",
            "join-token create --role worker --ttl 1h --uses 2 --label rack=a",
            "join-token create --role manager -q",
            "join-token create --role worker --uses 0",
            "join-token create --role worker --ttl 0s",
            "join-token ls",
            "join-token ls --format json",
            "join-token revoke 6token0000000000000000001 nope",
            "join-token",
            "user ls",
            "user rm anna nope",
            "user create --role operator --output /nonexistent/anna anna",
            "-H tcp://192.0.2.1 node ls",
            "leave",
            "leave --force",
            "rejoin 192.0.2.2:2377",
            "rejoin --advertise-addr eth0 192.0.2.2:2377",
            "info",
            "info --format json",
            "info -f '{{.LocalNodeState}} {{.NodeID}} {{.Cluster.Survives}}'",
        ],
    )
    .await;
    text += "# on a worker\n";
    text += &transcript(&Daemon::worker(), &["info", "join-token worker"]).await;
    text += "# on a locked manager\n";
    text += &transcript(&Daemon::locked(), &["info", "unlock --key-file /dev/null"]).await;
    text += "# outside\n";
    text += &transcript(&Daemon::outside(), &["info", "node ls", "leave", "leave --force"]).await;
    compare("swarm", &text);
}

#[tokio::test]
async fn node() {
    let lines = [
        "node ls",
        "node ls -q",
        "node ls --format json",
        "node ls --format '{{.ID}}\\t{{.Hostname}}\\t{{.Self}}\\t{{.ManagerStatus}}'",
        "node ls --format 'table {{.Hostname}}\\t{{.ManagerStatus}}'",
        "node ls -f role=worker",
        "node ls -f label=rack=a -f name=n1 -q",
        "node ls -f rack=a",
        "node ls -f role=nope",
        "node ls --format '{{.Name}}'",
        "node inspect self",
        "node inspect n10 --format json",
        "node inspect n1 n10 -f '{{.Description.Hostname}} {{.Spec.Role}} {{.ManagerStatus.Leader}}'",
        "node inspect n1 --pretty",
        "node inspect n10 --format table",
        "node inspect -q n2 nope n10",
        "node promote n10 nope",
        "node promote n1",
        "node demote n1 n10",
        "node update --availability drain --label-add rack=b --label-rm old n1",
        "node update n1",
        "node update --availability drain --dry-run n1",
        "node update --availability pause --wait n1",
        "node ps n1",
        "node ps -q",
        "node rm n10 nope",
        "node rm self",
    ];
    let mut text = transcript(&Daemon::manager(), &lines).await;
    text += "# on a worker\n";
    text += &transcript(&Daemon::worker(), &["node ps", "node ps n1"]).await;
    compare("node", &text);
}

#[tokio::test]
async fn events() {
    let lines = [
        "events",
        "events --format json",
        "events --format '{{.Type}} {{.Action}} {{.Name}} {{.Attributes.network}}'",
        "events --format 'table {{.Type}}'",
        "events -f type=endpoint -f node=n10",
        "events -f type=volume",
        "events -f label=a",
        "events --since 10m --until 1h",
        "events --since 2026-01-02",
    ];
    let mut text = transcript(&Daemon::manager(), &lines).await;
    text += "# on a worker\n";
    text += &transcript(&Daemon::worker(), &["events"]).await;
    compare("events", &text);
}

#[tokio::test]
async fn network() {
    let lines = [
        "network ls",
        "network ls -q",
        "network ls --no-trunc",
        "network ls --format json",
        "network ls --format '{{.Name}}: {{.Driver}}/{{.Scope}} {{json .Labels}}'",
        "network ls -f driver=overlay",
        "network inspect my_net",
        "network inspect -v my_net --format json",
        "network inspect my_net --format table",
        "network inspect my_net -f '{{.Id}} {{.VNI}} {{.Labels.team}} {{.Labels.other}} {{json .IPAM.Config}}'",
        "network inspect bridge nope",
        "network inspect -f '{{.Name}}' 9bridge 9host00000000000000000000",
        "network inspect 9",
        "network create --subnet 10.0.1.0/24 my_net",
        "network create --subnet 10.0.1.7/24 my_net",
        "network update --subnet-add 10.0.2.0/24 my_net",
        "network update my_net",
        "policy ls",
        "policy ls --format json",
        "policy test shop_web shop_db:5432",
        "policy test shop_web shop_db:53/udp",
        "policy test shop_web shop_db",
        "network rm my_net nope other",
        "network rm -f nope",
        "network prune -f",
        "network prune",
        "network connect my_net web",
        "network disconnect my_net web",
    ];
    let mut text = transcript(&Daemon::manager(), &lines).await;
    text += "# on a worker\n";
    text += &transcript(&Daemon::worker(), &["network ls", "network inspect bridge -q", "network create a"])
        .await;
    compare("network", &text);
}

#[tokio::test]
async fn volume() {
    let lines = [
        "volume ls",
        "volume ls -q",
        "volume ls --filter status=unused",
        "volume inspect shop_data nope",
        "volume inspect --pretty shop_data",
        "volume ls --format json",
        "volume ls --format '{{.Name}} {{.NodeID}}'",
        "volume adopt n2",
        "volume adopt n2 --from ''",
        "volume forget shop_data --node n2",
        "volume forget shop_data --node ''",
        "volume forget nope",
        "volume forget busy",
        "volume prune",
        "volume move shop_data",
        "volume move --cancel shop_data n2",
        "volume import shop_data /no/such.tar",
    ];
    compare("volume", &transcript(&Daemon::manager(), &lines).await);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "uses sandbox commands")]
async fn sandbox() {
    let lines = [
        "ps",
        "ps -a",
        "ps -q",
        "ps --no-trunc",
        "ps --format json",
        "ps --format '{{.Name}} {{.Networks}} {{.Addresses}}'",
        "rm -f web nope",
        "detach blue",
        "attach --network my_net --name blue --netns /proc/self/ns/net",
        "attach --network my_net --name blue --netns /nowhere",
        "attach --network my_net --name blue --netns /proc/self/ns/uts",
    ];
    compare("sandbox", &transcript(&Daemon::manager(), &lines).await);
}

fn manager_with_services() -> Daemon {
    let daemon = Daemon::manager();
    let add_engines = |cluster: &mut data::Cluster| {
        cluster.nodes.iter_mut().for_each(|node| node.engine = Some(Default::default()))
    };
    daemon.change(add_engines, None);
    daemon.change(service_data::add_services, None);
    daemon
}

#[tokio::test]
async fn service() {
    let lines = [
        "service ls",
        "service ls -q",
        "service ls --no-trunc -f mode=replicated-job",
        "service ps --no-trunc shop_db",
        "service create -d --name db -p 5432:5432 --network my_net postgres:17",
        "service create --secret nope postgres:17",
        "service create --isolation process postgres:17",
        "service ls --format json",
        "service ls --filter stack=shop --filter name=shop_w",
        "service ls --filter mode=daemon",
        "service inspect shop_web nope",
        "service inspect --pretty shop_db",
        "service inspect -f '{{.Spec.TaskTemplate.ContainerSpec.Image}}' shop_web shop_db",
        "service ps --filter state=failed shop_web report",
        "service ps --filter node=nope shop_web",
        "service ps shop_web report",
        "service ps nope",
        "service stats",
        "service stats shop_web --format json",
        "service stats nope",
        "service scale shop_web=2 shop_db=1",
        "service scale -d shop_web=3",
        "service scale shop_web=many",
        "service scale shop_web=1 shop_web=2",
        "service scale report=1",
        "service scale shop_web=4 shop_db=99",
        "service update shop_web",
        "service update --image shop/web:1.5 -e STAGE=live shop_web",
        "service update -d --image private.example/web:1 shop_web",
        "service update -d --image private.example/web:1 --no-resolve-image shop_web",
        "service update --env-rm A=1 shop_web",
        "service update -d --publish-add 8080:80 --label-rm nope shop_web",
        "service update --rollback --replicas 2 shop_web",
        "service rollback -d shop_web",
        "service rm shop_web nope",
    ];
    let mut text = transcript(&manager_with_services(), &lines).await;
    text += "# on a worker\n";
    text += &transcript(&Daemon::worker(), &["service ls"]).await;
    compare("service", &text);
}

#[tokio::test]
async fn stack() {
    let daemon = manager_with_services();
    for (name, text) in [
        ("compose.yml", service_data::STACK_FILE),
        ("key", "secret"),
        (
            "new.yml",
            "services:\n  api: {image: private.example/api, secrets: [key]}\nsecrets: {key: {file: ./key}}\n",
        ),
        ("port.yml", "services:\n  api:\n    image: api\n    ports: ['2377:80']\n"),
        ("public.yml", "services:\n  db:\n    image: postgres:17\n    ports: ['5432:5432']\n"),
        ("unset.yml", "services:\n  db: {image: 'postgres:${PG_TAG:-16}'}\n"),
        ("Dockerfile", "FROM scratch\n"),
        ("external.yml", "services:\n  api: {build: ., secrets: [key]}\nsecrets: {key: {external: true}}\n"),
        ("typo.yml", "services:\n  api:\n    image: api\n    replicas: 2\n"),
        ("mode.yml", "services:\n  db:\n    deploy: {mode: global}\nnetworks: {n: {name: gone}}\n"),
    ] {
        std::fs::write(daemon.dir.path().join(name), text).unwrap();
    }
    let lines = [
        "stack ls",
        "stack services shop",
        "stack services nope",
        "stack deploy --dry-run -c public.yml shop",
        "stack deploy -c external.yml shop",
        "stack deploy -c unset.yml shop",
        "stack deploy --dry-run --allow-unset PG_TAG -c unset.yml shop",
        "stack ps shop",
        "stack ps nope",
        "stack config -c port.yml shop",
        "stack config -c typo.yml",
        "stack deploy --dry-run shop",
        "stack deploy --dry-run --resolve-image changed shop",
        "stack deploy -d --resolve-image never shop",
        "stack deploy --dry-run -c new.yml shop",
        "stack deploy -d --prune --resolve-image never -c new.yml blog",
        "stack deploy -c port.yml shop",
        "stack deploy -c compose.yml -c mode.yml shop",
        "stack deploy -c missing.yml shop",
        "stack deploy Shop",
        "stack rm blog nope",
    ];
    compare("stack", &transcript(&daemon, &lines).await);
}

#[tokio::test]
async fn version_of_the_client_is_printed_even_without_a_daemon() {
    let daemon = Daemon::manager();
    daemon.set_info(|info| info.version = "0.1.2".into());
    let both = daemon.run("version -f '{{.Client.Version}} {{.Server.Version}}'").await;
    assert_eq!((both.code, both.out), (0, format!("{} 0.1.2\n", env!("CARGO_PKG_VERSION"))));
    let alone = daemon.run("-H unix:///nonexistent.sock version").await;
    assert!(
        alone.code == 4 && alone.out.starts_with("Client:") && !alone.out.contains("Server"),
        "{alone:?}"
    );
}

#[tokio::test]
async fn help() {
    let verbs = [
        "",
        "init",
        "join",
        "join-token",
        "join-token create",
        "user",
        "user create",
        "leave",
        "rejoin",
        "backup",
        "restore",
        "info",
        "events",
        "node",
        "node ls",
        "node inspect",
        "node ps",
        "network",
        "network create",
        "network ls",
        "network inspect",
        "network rm",
        "network prune",
        "network connect",
        "network disconnect",
        "network cni-config",
        "sandbox",
        "sandbox run",
        "sandbox attach",
        "sandbox detach",
        "sandbox ps",
        "sandbox rm",
        "sandbox exec",
        "service",
        "service create",
        "service update",
        "stack",
        "stack deploy",
    ];
    let mut text = String::new();
    for verb in verbs {
        let mut command = swarmctl();
        command.args(words(verb)).arg("--help");
        let Outcome { code, out, err } = finish(command).await;
        assert_eq!((code, err.as_str()), (0, ""), "{verb} --help");
        text += &format!("$ swarmctl {verb} --help\n{out}\n");
    }
    compare("help", &text);
}
