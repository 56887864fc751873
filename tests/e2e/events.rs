//! Tests `swarmctl events` and the metrics.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::fs::{self, File};
use std::process::Child;
use std::time::Duration;
use swarm_tests::metrics::{METRICS, read_metric};
use swarm_tests::{Host, Setup, World, eventually, poll::within, scenario};

/// A node is Down only after its grace period, and a problem that a node reports is recorded at most every ten seconds.
const EVENT_TIMEOUT: Duration = Duration::from_secs(60);

/// A `swarmctl events` in the background, and what it has printed.
pub struct Watch {
    child: Child,
    file: std::path::PathBuf,
}

impl Watch {
    /// Creates networks until the watch prints one, so that the watch misses nothing that happens afterwards.
    pub fn start(w: &World, host: &Host, flags: &str) -> Result<Self> {
        let file = w.dir().join(format!("events-of-{}", host.name));
        let words: Vec<&str> = ["events"].into_iter().chain(flags.split_whitespace()).collect();
        let child = host.ctl_command(&words)?.stdout(File::create(&file)?).spawn()?;
        let watch = Self { child, file };
        let mut number = 0;
        eventually("the watch has begun", || {
            number += 1;
            w.host(1).ctl(&format!("network create probe{number}"))?.ok()?;
            ensure!(watch.text()?.contains("probe"), "nothing was printed");
            Ok(())
        })?;
        Ok(watch)
    }

    pub fn text(&self) -> Result<String> {
        Ok(fs::read_to_string(&self.file)?)
    }

    /// Waits for a line that contains all of these parts.
    pub fn waits_for(&self, parts: &[&str]) -> Result<()> {
        let told = within(EVENT_TIMEOUT, &format!("{parts:?} is printed"), || {
            let text = self.text()?;
            let found = text.lines().any(|line| parts.iter().all(|part| line.contains(part)));
            ensure!(found, "no line has {parts:?}:\n{text}");
            Ok(())
        });
        told.map(drop)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn ensure_metric(host: &Host, line: &str) -> Result<()> {
    let name = line.split(['{', ' ']).next().unwrap_or_default();
    let lines = read_metric(host, name)?;
    ensure!(lines.iter().any(|found| found == line), "{} has {lines:?}, not {line}", host.name);
    Ok(())
}

fn form(w: &World) -> Result<()> {
    w.hosts().iter().try_for_each(|host| host.start_with(&["--metrics-addr", METRICS]))?;
    let h1 = w.host(1);
    h1.ctl("init")?.ok()?;
    for (host, role) in w.hosts().iter().skip(1).zip(["manager", "worker"]) {
        host.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token(role)?))?.ok()?;
    }
    w.wait_until_ready(w.hosts().len())
}

#[test]
fn every_manager_reports_the_events_of_the_cluster() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        form(w)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h3.ctl("events")?.refused_naming(&[code::UNAVAILABLE], &["not a manager"])?;
        let all = Watch::start(w, h2, "")?;
        let few = Watch::start(w, h1, "--format json -f type=network")?;
        h1.ctl("network create --attachable --subnet 10.77.0.0/24 my_net")?.ok()?;
        all.waits_for(&[" network create ", "name=my_net", "subnets=10.77.0.0/24"])?;
        let web = h3.run("web", "--network my_net")?;
        all.waits_for(&[" endpoint create ", "name=web", "network=my_net", "node=h3", "addresses=10.77.0."])?;
        web.remove()?;
        all.waits_for(&[" endpoint remove ", "name=web", "network=my_net", "node=h3", "addresses=10.77.0."])?;
        h1.ctl("network rm my_net")?.ok()?;
        all.waits_for(&[" network remove ", "name=my_net"])?;
        h1.ctl("node update --availability drain --label-add rack=a h3")?.ok()?;
        all.waits_for(&[" node update ", "name=h3", "availability.new=drain", "labels.new=rack=a"])?;
        h3.kill()?;
        all.waits_for(&[" node update ", "name=h3", "state.old=unknown", "state.new=down"])?;
        ensure_metric(h2, "swarmd_nodes{state=\"down\"} 1")?;
        h1.ctl("node rm h3")?.ok()?;
        all.waits_for(&[" node remove ", "name=h3"])?;
        few.waits_for(&["\"Type\":\"network\"", "\"Action\":\"remove\"", "my_net"])?;
        let few = few.text()?;
        ensure!(few.lines().all(|line| line.contains("\"Type\":\"network\"")), "{few}");
        let past = h2.ctl("events --since 1h --until 0s -f name=my_net --format {{.Action}}")?.ok()?;
        ensure!(past == "create\nremove", "{past}");
        survive_restart(w, &all)
    });
}

/// The value of a metric with these labels.
/// The watch on h2 shows each event once, and the history reaches back beyond the last snapshot.
fn survive_restart(w: &World, watch: &Watch) -> Result<()> {
    let [h1, h2] = [1, 2].map(|number| w.host(number));
    h1.ctl("update --snapshot-interval 100")?.ok()?;
    for number in 0..110 {
        h1.ctl(&format!("node update --label-add n={number} h1"))?.ok()?;
    }
    h2.restart()?;
    eventually("the cluster accepts changes", || h1.ctl("network create after_restart")?.ok())?;
    watch.waits_for(&[" network create ", "after_restart"])?;
    let text = watch.text()?;
    ensure!(text.lines().filter(|line| line.contains(" node remove ")).count() == 1, "{text}");
    let past = h2.ctl("events --since 1h --until 0s -f name=my_net --format {{.Action}}")?;
    ensure!(past.stdout == "create\nremove\n" && past.stderr.is_empty(), "{past}");
    Ok(())
}

fn value_of(host: &Host, name: &str, labels: &str) -> Result<f64> {
    let start = format!("{name}{{{labels}}} ");
    let lines = read_metric(host, name)?;
    let value = lines.iter().find_map(|line| line.strip_prefix(&start));
    Ok(value.with_context(|| format!("{} has {lines:?}, not {start}", host.name))?.parse()?)
}

#[test]
fn traffic_and_round_trips_are_among_the_metrics() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        form(w)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h2.run("a", "--network my_net")?, h3.run("b", "--network my_net")?);
        let to = b.ip()?.to_string();
        eventually("the sandboxes reach each other", || a.pings(&to))?;
        // The counters begin at the first reading.
        let network = r#"network="my_net",scope="swarm""#;
        for host in [h2, h3] {
            ensure_metric(host, &format!("swarmd_network_endpoints{{{network}}} 1"))?;
        }
        a.sh(&format!("ping -n -q -c 20 -i 0.01 -s 1000 {to}"))?.ok()?;
        for (host, metric) in
            [(h2, "swarmd_endpoint"), (h3, "swarmd_endpoint"), (h2, "swarmd_vxlan"), (h3, "swarmd_vxlan")]
        {
            for direction in ["received", "sent"] {
                let labels = format!("{network},direction=\"{direction}\"");
                let packets = value_of(host, &format!("{metric}_packets_total"), &labels)?;
                let bytes = value_of(host, &format!("{metric}_bytes_total"), &labels)?;
                // ARP, IPv6 and swarmd's own checks add a few packets.
                ensure!(
                    (20.0..100.0).contains(&packets),
                    "{} {metric} {direction}: {packets} packets",
                    host.name
                );
                ensure!(
                    (20_000.0..40_000.0).contains(&bytes),
                    "{} {metric} {direction}: {bytes} bytes",
                    host.name
                );
            }
        }
        eventually("each other node has a round trip", || {
            for node in ["h2", "h3"] {
                let seconds = value_of(h1, "swarmd_round_trip_seconds", &format!("node=\"{node}\""))?;
                ensure!(seconds > 0.0 && seconds < 1.0, "{node}: {seconds} s");
            }
            Ok(())
        })?;
        // The total stays when an endpoint ends.
        let c = h2.run("c", "--network my_net")?;
        a.remove()?;
        let labels = format!("{network},direction=\"sent\"");
        ensure!(value_of(h2, "swarmd_endpoint_packets_total", &labels)? >= 20.0, "the total has fallen");
        c.remove()
    });
}

#[test]
fn failed_renewal_is_in_events_metrics_and_info() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        form(w)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        ensure_metric(h3, "swarmd_certificate_renewal_failing 0")?;
        ensure_metric(h3, "swarmd_membership{state=\"worker\"} 1")?;
        ensure_metric(h1, "swarmd_nodes{state=\"ready\"} 3")?;
        ensure!(read_metric(h3, "swarmd_raft_term")?.is_empty(), "a worker shows a Raft term");
        let watch = Watch::start(w, h2, "")?;
        let files = h3.state_dir().join("certificates").display().to_string();
        h3.sh(&format!("mount --bind {files} {files} && mount -o remount,ro,bind {files}"))?.ok()?;
        h1.ctl("ca --rotate -d")?.ok()?;
        watch.waits_for(&[" node trouble ", "name=h3", "certificate cannot be renewed"])?;
        ensure_metric(h3, "swarmd_certificate_renewal_failing 1")?;
        let failed = read_metric(h3, "swarmd_certificate_renewal_failures_total")?;
        ensure!(failed.iter().all(|line| !line.ends_with(" 0")), "{failed:?}");
        ensure!(
            h3.ctl("info")?.ok()?.contains("cannot be renewed"),
            "`info` does not show that the certificate cannot be renewed"
        );
        let shown = h1.ctl("node inspect --pretty h3")?.ok()?;
        ensure!(shown.contains("certificate cannot be renewed"), "{shown}");
        h3.sh(&format!("umount {files}"))?.ok()?;
        watch.waits_for(&[" node trouble-over ", "name=h3"])?;
        ensure_metric(h3, "swarmd_certificate_renewal_failing 0")?;
        eventually("the certificate was renewed", || {
            let renewed = read_metric(h3, "swarmd_certificate_renewals_total")?;
            ensure!(renewed.iter().all(|line| !line.ends_with(" 0")), "{renewed:?}");
            Ok(())
        })
    });
}
