//! Tests the daemon with the rights that its systemd unit leaves it. In one test systemd runs the daemon from the unit. A refused
//! system call may go unnoticed there, so another test watches for calls that the unit forbids.

use anyhow::{Context, Result, ensure};
use std::collections::BTreeSet;
use std::process::Command;
use swarm_health::commands;
use swarm_tests::fix::Fix;
use swarm_tests::sandbox::all_ping;
use swarm_tests::service::Service;
use swarm_tests::{Host, Setup, World, eventually, scenario};

fn read_unit() -> Result<String> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/systemd/swarmd.service");
    std::fs::read_to_string(path).context(path)
}

/// Uses the main functions of the daemons: forms a cluster, runs and attaches sandboxes, and restarts.
fn use_daemons(w: &World) -> Result<()> {
    w.form(&["manager"])?;
    let (h1, h2) = (w.host(1), w.host(2));
    h1.ctl("network create --attachable my_net")?.ok()?;
    let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
    let c = h2.attach("c", "--network my_net")?;
    all_ping(&[&a, &b, &c])?;
    h2.ctl("attach --network my_net --name vm --tap vm")?.ok()?;
    h2.ctl("detach vm")?.ok()?;
    ensure!(a.exec("hostname")?.ok()? == "a", "`exec` did not enter the sandbox");
    // Servers in sandboxes change their user.
    let other = h1.ctl("run --network my_net -- setpriv --reuid 65534 --clear-groups id -u")?.ok()?;
    ensure!(other == "65534", "{other}");
    h1.restart()?;
    eventually("the restarted daemon is a member again", || w.wait_until_ready(2))?;
    all_ping(&[&a, &b, &c])?;
    h1.ctl("rm -f a")?.ok()?;
    h2.ctl("node ls")?.ok().map(drop)
}

/// Returns a property of the service, as systemd shows it.
fn property(host: &Host, name: &str) -> Result<String> {
    host.systemctl(&format!("show --value -p {name} swarmd"))?.ok()
}

/// The service must start once nothing is in its way, after more failed starts in a row than systemd allows by default.
fn check_start_once_the_state_is_free(host: &Host) -> Result<()> {
    host.stop()?;
    let locked = "setsid flock /var/lib/swarmd/swarmd.lock sleep 4711 >/dev/null 2>&1 </dev/null &";
    host.sh(&format!("{locked} until pgrep -fx 'sleep 4711'; do sleep 0.1; done"))?.ok()?;
    for _ in 0..6 {
        host.systemctl("start swarmd")?.fails()?;
    }
    host.sh("pkill -fx 'sleep 4711'")?.ok()?;
    eventually("systemd has started it", || host.ctl("info")?.ok().map(drop))
}

/// Another program on the manager's port must not keep sandboxes from their names, or operators from the daemon.
fn check_manager_once_its_port_is_free(host: &Host) -> Result<()> {
    host.stop()?;
    let taken = Service::begin(&host.space.net(), 2377, "other")?;
    host.systemctl("start swarmd")?.ok()?;
    host.ctl("exec b2 -- hostname")?.ok()?;
    drop(taken);
    eventually("the manager listens", || host.sh("ss -ltnpH 'sport = :2377' | grep swarmd")?.ok().map(drop))
}

/// The unit has its own mount namespace, which ends with the daemon. The cluster's networks must not end with it.
#[test]
fn networks_outlast_the_systemd_service() {
    scenario(Setup::hosts(2).booted().quick_elections(), |w| {
        use_daemons(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let (a, b) = (h1.run("a2", "--network my_net")?, h2.run("b2", "--network my_net")?);
        // The daemon can write only to its own directories, but commands in sandboxes can write wherever the host can.
        let daemon = property(h2, "MainPID")?;
        let writable = |path: &str| h2.sh(&format!("nsenter -t {daemon} -m test -w {path}"));
        writable("/usr")?.fails()?;
        writable("/var/lib/swarmd")?.ok()?;
        h2.ctl("run --network my_net -- test -w /usr")?.ok()?;
        h2.stop()?;
        all_ping(&[&a, &b])?;
        h2.start()?;
        h2.systemctl("kill -s KILL swarmd")?.ok()?;
        eventually("systemd has started it again", || {
            ensure!(property(h2, "NRestarts")? == "1", "systemd has not started the daemon again yet");
            h2.ctl("exec b2 -- hostname")?.ok()
        })?;
        all_ping(&[&a, &b])?;
        check_start_once_the_state_is_free(h2)?;
        check_manager_once_its_port_is_free(h2)?;
        // The daemon can remove names of namespaces that were made before its restart.
        let id = b.id.clone();
        b.remove()?;
        eventually("the namespace of b is gone", || {
            let left = h2.sh("ls /run/swarmd/netns")?.ok()?;
            ensure!(!left.contains(id.get(..12).unwrap_or_default()), "{left}");
            Ok(())
        })
    });
}

/// A redirect needs no task, so the host needs no engine.
#[test]
fn http_proxy_outlasts_the_systemd_service() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let (h1, file) = (w.host(1), w.dir().join("site.yml"));
        let route = "{host: a.test, protocol: http, redirect_to: b.test}";
        std::fs::write(&file, format!("services: {{web: {{image: none, x-ports: [{route}]}}}}"))?;
        h1.ctl(&format!("stack deploy --detach --resolve-image never -c {} site", file.display()))?.ok()?;
        let redirects =
            || h1.sh("curl -sSIm 5 -H 'Host: a.test' http://127.0.0.1/ | grep 'http://b.test/'")?.ok();
        eventually("the proxy redirects", redirects)?;
        let proxy = h1.sh("pgrep -x swarmd-proxy")?.ok()?;
        h1.sh(&format!("grep -qP '^CapEff:\\t0+$' /proc/{proxy}/status"))?.ok()?;
        h1.stop()?;
        redirects()?;
        h1.start()?;
        eventually("the daemon is back", || h1.ctl("route ls")?.ok().map(drop))?;
        ensure!(h1.sh("pgrep -x swarmd-proxy")?.ok()? == proxy, "the proxy was replaced");
        h1.ctl("leave --force")?.ok()?;
        eventually("the proxy has exited", || h1.sh("pgrep -x -r R,S swarmd-proxy")?.fails().map(drop))
    });
}

/// Where systemd does not start the host, `/` is often private.
#[test]
fn doctor_says_if_the_service_does_not_see_new_mounts() {
    scenario(Setup::hosts(1).booted(), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        let doctor = || h1.ctl("doctor --format json");
        eventually("the host is healthy", || doctor()?.ok().map(drop))?;
        h1.sh("mount --make-rprivate / && systemctl restart swarmd")?.ok()?;
        Fix::new("mounts-hidden", commands::share_mounts()).clears_finding(h1, h1)
    });
}

/// Returns the system calls that the unit's `SystemCallFilter=` allows. systemd resolves the groups in it.
fn allowed_system_calls() -> Result<BTreeSet<String>> {
    let unit = read_unit()?;
    let given = unit.lines().find_map(|line| line.strip_prefix("SystemCallFilter=")).context("no filter")?;
    ensure!(!given.starts_with('~'), "the filter says what is forbidden, not what is allowed");
    let mut unresolved: Vec<String> = given.split_whitespace().map(str::to_owned).collect();
    let mut calls = BTreeSet::new();
    while let Some(name) = unresolved.pop() {
        if !name.starts_with('@') {
            calls.insert(name);
            continue;
        }
        let told = Command::new("systemd-analyze").args(["--no-pager", "syscall-filter", &name]).output()?;
        ensure!(told.status.success(), "systemd does not know {name}");
        let lines = String::from_utf8(told.stdout)?;
        unresolved
            .extend(lines.lines().skip(1).map(str::trim).filter(|l| !l.starts_with('#')).map(str::to_owned));
    }
    calls.remove("");
    ensure!(calls.len() > 100, "{} calls are allowed", calls.len());
    Ok(calls)
}

/// strace records only calls that the unit forbids, always or with certain arguments.
#[test]
fn daemon_makes_no_system_call_that_its_unit_forbids() {
    scenario(Setup::hosts(2), |w| {
        let mut not_recorded = allowed_system_calls()?;
        // The unit allows these calls only with certain arguments, so they are recorded too.
        ["setns", "unshare", "mprotect", "pkey_mprotect"]
            .iter()
            .for_each(|name| _ = not_recorded.remove(*name));
        // With `?`, strace ignores a name that it does not know.
        let names: Vec<String> = not_recorded.iter().map(|name| format!("?{name}")).collect();
        let filter = format!("trace=!{}", names.join(","));
        let logs: Vec<String> = w
            .hosts()
            .iter()
            .map(|host| w.dir().join(format!("calls-{}", host.name)).display().to_string())
            .collect();
        for (host, log) in w.hosts().iter().zip(&logs) {
            host.start_under(&[
                "strace",
                "-D",
                "-f",
                "-qqq",
                "--seccomp-bpf",
                "-A",
                "-o",
                log,
                "-e",
                &filter,
            ]);
        }
        use_daemons(w)?;
        for log in logs {
            let text = std::fs::read_to_string(&log)?;
            ensure!(
                text.contains("setns("),
                "strace has not recorded `setns`, which every daemon calls: {text}"
            );
            let is_allowed = |line: &str| {
                let namespace = ["setns(", "unshare("].iter().any(|call| line.contains(call));
                let is_network_namespace =
                    namespace && line.contains("CLONE_NEWNET") && line.matches("CLONE_").count() == 1;
                let mapping = line.contains("mprotect(");
                let is_harmless_mapping =
                    mapping && !(line.contains("PROT_WRITE") && line.contains("PROT_EXEC"));
                // strace also reports the end of an interrupted call, exits and signals.
                let is_no_new_call =
                    line.contains(" resumed>") || line.contains("+++") || line.contains("---");
                is_network_namespace || is_harmless_mapping || is_no_new_call
            };
            let wrong: Vec<&str> = text.lines().filter(|line| !is_allowed(line)).take(20).collect();
            ensure!(wrong.is_empty(), "the unit would forbid this: {wrong:#?}");
        }
        Ok(())
    });
}
