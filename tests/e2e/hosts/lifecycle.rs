//! From a download and empty servers to an encrypted HTTPS site, which then loses no request while its hosts change.
//! Every command is interrupted and repeated.

use super::laptop::{self, daemon_pid, ensure_nodes, firewall_rules, interrupt};
use super::release::{publish, run_script};
use crate::code;
use anyhow::{Result, ensure};
use std::fs;
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::docker::{Engine, add_http_echo};
use swarm_tests::http::Site;
use swarm_tests::http_load::Load;
use swarm_tests::pebble::Pebble;
use swarm_tests::project::Project;
use swarm_tests::{Host, Setup, World, eventually, scenario};

const NAME: &str = "shop.example.test";
const DOCKERFILE: &str =
    "FROM scratch\nCOPY busybox http-echo /bin/\nCMD [\"/bin/http-echo\", \"8000\", \"one\"]\n";
const STACK: &str = "services: {web: {build: ., x-ports: ['shop.example.test:8000/https'], \
                     deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}}}";
const IS_MEMBER: &str = "test -e /var/lib/swarmd/node.json";
const HAS_TUNNELS: &str = "swarmctl info | grep -c 'encrypted and verified' | grep -x 3";
/// These servers cannot boot again. So a reboot only ends the logins, empties a part of /run, and restarts Docker and the daemon.
const SYSTEMCTL: &str = r#"#!/bin/sh
[ "$1" = reboot ] || exec /usr/bin/systemctl "$@"
echo >>/var/log/boots
rm -f /run/reboot-required /run/swarmd-host.reboot
pkill -f "^sshd.*@"
systemctl restart docker swarmd"#;
const IS_DRAINED: &str = "swarmctl node ls | grep Drain";

mod alone {
    use super::*;

    #[test]
    fn site_loses_no_request_through_interrupted_host_commands() {
        scenario(Setup::servers(4).never_retried(), |w| {
            let laptop = &laptop::set_up(w)?;
            let first_release = &publish(w, laptop.host, "first")?;
            run_script(laptop, first_release)?;
            let pebble = &Pebble::start(w, Duration::from_secs(86_400))?;
            init(w, laptop)?;
            deploy(w, laptop, pebble)?;
            let load = Load::start(&[site(w, pebble, 2)?, site(w, pebble, 3)?])?;
            use_streams(laptop)?;

            interrupt(laptop, "host add --yes root@h4", w.host(4), "ls /var/cache/swarmd/new/*")?;
            // As a colleague would, who has no packages.
            fs::remove_dir_all(laptop.data_home())?;
            laptop.ctl("host add --yes root@h4")?.ok()?;
            ensure_nodes(laptop, &["h1", "h2", "h3"], &["h4"])?;
            load.ensure_no_loss("host add")?;
            eventually("the new host has its tunnels", || w.host(4).sh(HAS_TUNNELS)?.ok())?;
            let load_on_new_host = Load::start(&[site(w, pebble, 4)?])?;

            remove_first(w, laptop, pebble)?;
            load.ensure_no_loss("host rm")?;
            run_script(laptop, first_release)?;
            upgrade_and_go_back(w, laptop)?;
            load.ensure_no_loss("host upgrade")?;
            reboot(w, laptop)?;
            load.ensure_no_loss("host reboot")?;
            load_on_new_host.ensure_no_loss("host rm, upgrade or reboot")?;
            eventually("doctor finds nothing", || laptop.ctl("doctor")?.ok()).map(drop)
        });
    }
}

fn site(w: &World, pebble: &Pebble, server: usize) -> Result<Site> {
    let address = format!("{}:443", w.host(server).ip).parse()?;
    Ok(Site { net: w.wire.net(), address, name: NAME.into(), root: pebble.root() })
}

fn init(w: &World, laptop: &Project) -> Result<()> {
    let command = "host init --yes --encryption on admin@h1 root@h2 root@h3";
    interrupt(laptop, command, w.host(1), "test -e /var/cache/swarmd/installing-docker")?;
    interrupt(laptop, command, w.host(2), IS_MEMBER)?;
    let output = laptop.ctl(command)?.ok()?;
    ensure!(!output.contains("install") && output.contains(&w.host(3).ip), "{output}");
    ensure_nodes(laptop, &["h1", "h2", "h3"], &[])?;
    let output = laptop.ctl(command)?.ok()?;
    ensure!(output.contains("No host needs a change"), "{output}");
    let contexts = laptop.ctl("context ls --quiet")?.ok()?;
    ensure!(contexts.lines().eq(["default", "cluster"]), "{contexts}");
    Ok(())
}

fn deploy(w: &World, laptop: &Project, pebble: &Pebble) -> Result<()> {
    pebble.configure(laptop.host)?;
    pebble.set_addresses(NAME, &[&w.host(1).ip])?;
    add_http_echo(w.dir())?;
    let _builder = Engine::start_on(laptop.host, w.dir())?;
    fs::copy(w.dir().join("image/bin/http-echo"), laptop.path("http-echo"))?;
    laptop.write("Dockerfile", DOCKERFILE)?;
    laptop.write("compose.yml", STACK)?;
    laptop.ctl("stack deploy shop")?.ok()?;
    let history = laptop.ctl("stack history shop")?.ok()?;
    ensure!(history.contains(" as admin ("), "{history}");
    laptop.ctl("update --edge-constraint node.hostname==h2")?.ok()?;
    laptop
        .ctl("host rm --yes h2")?
        .refused_naming(&[code::FAILED], &["last edge node", "shop_web would lose a replica"])?;
    laptop.ctl("update --edge-constraint=")?.ok()?;
    eventually("all nodes serve the site again", || site(w, pebble, 3)?.version()).map(drop)
}

fn use_streams(laptop: &Project) -> Result<()> {
    let output = laptop.ctl("service exec shop_web /bin/busybox echo inside")?.ok()?;
    ensure!(output.trim() == "inside", "{output}");
    for (command, expected) in
        [("service port-forward shop_web 8100:8000", "version: one"), ("ui --port 8100", "HTTP/1.1")]
    {
        laptop.ctl_during(command, || fetch_and_stop(laptop, expected))?;
    }
    Ok(())
}

fn fetch_and_stop(laptop: &Project, expected: &str) -> Result<()> {
    let fetch = format!("curl -si --noproxy '*' http://127.0.0.1:8100/ | grep '{expected}'");
    eventually("the local port responds", || laptop.host.sh(&fetch)?.ok())?;
    laptop.kill_command()
}

fn remove_first(w: &World, laptop: &Project, pebble: &Pebble) -> Result<()> {
    let first = w.host(1);
    let command = "host rm --yes h1";
    laptop.ctl(command)?.refused_naming(&[code::FAILED], &[NAME, "DNS"])?;
    pebble.set_addresses(NAME, &[&w.host(2).ip, &w.host(3).ip])?;
    ensure!(laptop.ctl("host rm --dry-run h2")?.stderr.contains("delete the DNS record"));
    lose_room_during_drain(w, laptop, command)?;
    interrupt(laptop, command, first, IS_DRAINED)?;
    interrupt(laptop, command, first, &format!("! {IS_MEMBER}"))?;
    laptop.ctl(command)?.ok()?;
    ensure_nodes(laptop, &["h2", "h3", "h4"], &[])?;
    let own = firewall_rules(first)?;
    ensure!(own.lines().skip(1).eq(["ufw allow 22/tcp"]), "{own}");
    let other = firewall_rules(w.host(2))?;
    ensure!(!other.contains(&first.ip) && other.contains(&w.host(4).ip), "{other}");
    ensure!(containers(first)?.trim().is_empty() && !laptop.ctl("context ls")?.ok()?.contains("h1"));
    Ok(())
}

/// Only `h4` has room for the replica of `h1`. The drain waits for its daemon, until the node is paused.
fn lose_room_during_drain(w: &World, laptop: &Project, command: &str) -> Result<()> {
    let first = w.host(1);
    let before = containers(first)?;
    w.host(4).systemctl("stop swarmd")?.ok()?;
    let failed = laptop.ctl_during(command, || pause_fourth_during_drain(first))?;
    ensure!(failed.code == code::FAILED && failed.stderr.contains("still has tasks: shop_web"), "{failed}");
    ensure!(containers(first)? == before, "the replica was stopped: {failed}");
    w.host(4).systemctl("start swarmd")?.ok()?;
    laptop.ctl("node update --availability active h4")?.ok()?;
    eventually("the drain is undone", || ensure_nodes(laptop, &["h1", "h2", "h3"], &["h4"]))
}

fn pause_fourth_during_drain(manager: &Host) -> Result<()> {
    eventually("the drain begins", || manager.sh(IS_DRAINED)?.ok())?;
    manager.sh("swarmctl node update --availability pause h4")?.ok().map(drop)
}

fn containers(server: &Host) -> Result<String> {
    server.sh("docker ps --quiet")?.ok()
}

fn upgrade_and_go_back(w: &World, laptop: &Project) -> Result<()> {
    let of_servers =
        |read: fn(&Host) -> Result<String>| w.hosts()[1..4].iter().map(read).collect::<Result<Vec<_>>>();
    let old_daemons = of_servers(daemon_pid)?;
    let old_containers = of_servers(containers)?;
    let old_builds = of_servers(running_build)?;
    run_script(laptop, &publish(w, laptop.host, "second")?)?;
    interrupt(laptop, "host upgrade --yes", w.host(3), "test -e /var/cache/swarmd/installing-swarmd")?;
    laptop.ctl("host upgrade --yes")?.ok()?;
    let new_daemons = of_servers(daemon_pid)?;
    ensure!(
        old_daemons.iter().zip(&new_daemons).all(|(old, new)| old != new),
        "{old_daemons:?}, {new_daemons:?}"
    );
    laptop.ctl("host upgrade --yes")?.ok()?;
    ensure!(of_servers(daemon_pid)? == new_daemons, "a second upgrade has restarted a daemon");
    ensure!(of_servers(running_build)?.iter().all(|build| !old_builds.contains(build)), "an old build runs");

    let previous = laptop.data_home().join("swarmctl/packages/previous");
    laptop.ctl(&format!("host upgrade --yes --packages {}", previous.display()))?.ok()?;
    ensure!(of_servers(running_build)? == old_builds, "the first build does not run again");
    ensure!(of_servers(containers)? == old_containers, "a container was replaced");
    Ok(())
}

fn reboot(w: &World, laptop: &Project) -> Result<()> {
    laptop.ctl("service update --replicas-max-per-node 0 shop_web")?.ok()?;
    let servers = &w.hosts()[1..4];
    for server in servers {
        server
            .sh(&format!(
                "echo '{SYSTEMCTL}' >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl"
            ))?
            .ok()?;
    }
    let ctl = |command: String| command.replace("swarmctl ", "") + " --yes";
    let command = ctl(commands::reboot_hosts_if_needed());
    for server in &servers[1..] {
        server.sh("touch /run/reboot-required")?.ok()?;
    }
    let notes = laptop.ctl("doctor")?.stderr;
    ensure!(notes.contains("updates on h3 and h4 wait for a reboot"), "{notes}");
    interrupt(laptop, &command, w.host(4), "test -e /var/log/boots")?;
    eventually("doctor names the paused host", || {
        let notes = laptop.ctl("doctor")?.stderr;
        ensure!(notes.contains("a reboot keeps h4 paused"), "{notes}");
        Ok(())
    })?;
    eventually("a repeated command would skip only h3", || {
        let warnings = laptop.ctl("host reboot --dry-run")?.stderr;
        ensure!(warnings.lines().any(|line| line.ends_with("which has rebooted h3")), "{warnings}");
        Ok(())
    })?;
    eventually("the reboot is finished", || laptop.ctl(&ctl(commands::reboot_host("h4")))?.ok())?;
    let plan = laptop.ctl("host reboot --dry-run")?.ok()?;
    ensure!(plan.lines().filter(|line| line.ends_with(" reboot")).count() == 3, "{plan}");
    laptop.ctl(&command)?.ok()?;
    let of_servers =
        |script| servers.iter().map(|server| server.sh(script)?.ok()).collect::<Result<Vec<_>>>();
    let boots = of_servers("cat /var/log/boots 2>/dev/null | wc -l")?;
    ensure!(boots == ["0", "1", "1"], "{boots:?}");
    ensure_nodes(laptop, &["h2", "h3", "h4"], &[])?;
    eventually("each host has its task", || {
        let tasks = of_servers("docker ps -q | wc -l")?;
        ensure!(tasks == ["1"; 3], "{tasks:?}");
        Ok(())
    })
}

fn running_build(server: &Host) -> Result<String> {
    server.sh("sha256sum </proc/$(systemctl show --value --property MainPID swarmd)/exe")?.ok()
}
