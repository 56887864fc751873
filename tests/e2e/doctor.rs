//! Tests `swarmctl doctor` as a whole: healthy clusters, dead hosts, a lost quorum, and a worker without managers.

use crate::code;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::time::Duration;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{Host, Output, Setup, World, eventually, scenario, view};

/// Time for the examination of four hosts, with some room for a busy machine.
const QUICK: Duration = Duration::from_secs(4);

fn doctor(host: &Host) -> Result<(Output, Vec<Value>)> {
    let output = host.ctl("doctor --format json")?;
    let findings = view::lines(&output.stdout).with_context(|| output.to_string())?;
    ensure!(output.code == i32::from(!findings.is_empty()), "the exit code does not match: {output}");
    Ok((output, findings))
}

fn ensure_silent(host: &Host) -> Result<Output> {
    let (output, findings) = doctor(host)?;
    ensure!(findings.is_empty() && output.stdout.is_empty(), "{output}");
    ensure!(output.stderr.contains("No problems found"), "{output}");
    Ok(output)
}

/// Waits until there is exactly one finding, with this code, and returns it.
fn only_finding(host: &Host, code: &str) -> Result<Value> {
    eventually(code, || {
        let (output, mut findings) = doctor(host)?;
        ensure!(findings.len() == 1, "expected only {code}: {output}");
        let found = findings.remove(0);
        ensure!(view::text(&found, "Code").as_deref() == Some(code), "{output}");
        Ok(found)
    })
}

fn text_of(finding: &Value, key: &str) -> String {
    view::text(finding, key).unwrap_or_default()
}

/// A network with a sandbox on each host.
fn with_sandboxes(w: &World) -> Result<()> {
    w.host(1).ctl("network create --attachable web")?.ok()?;
    for host in w.hosts() {
        host.run(&format!("on-{}", host.name), "--network web")?;
    }
    Ok(())
}

#[test]
fn healthy_host_is_silent_from_its_first_second() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        ensure_silent(w.host(1))?;
        with_sandboxes(w)?;
        ensure_silent(w.host(1)).map(drop)
    });
}

#[test]
fn healthy_cluster_is_silent_and_examined_quickly() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "manager", "worker"])?;
        with_sandboxes(w)?;
        for host in &w.hosts()[..2] {
            let output = ensure_silent(host)?;
            ensure!(output.stderr.contains("4 nodes") && output.took < QUICK, "{output}");
        }
        // A restart is no problem, and neither is a node that leaves.
        w.host(4).restart()?;
        ensure_silent(w.host(1))?;
        w.host(4).ctl("leave")?.ok()?;
        let remaining = ensure_silent(w.host(1))?;
        ensure!(remaining.stderr.contains("3 nodes") && remaining.took < QUICK, "{remaining}");
        Ok(())
    });
}

#[test]
fn dead_host_is_one_finding_until_it_is_back() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        with_sandboxes(w)?;
        w.host(3).kill()?;
        let found = only_finding(w.host(1), "node-down")?;
        ensure!(text_of(&found, "Node") == "h3" && text_of(&found, "Severity") == "broken", "{found}");
        ensure!(text_of(&found, "Cure").contains("systemctl restart swarmd"), "{found}");
        eventually("other commands name it too", || {
            let listed = w.host(1).ctl("node ls")?;
            ensure!(listed.stderr.contains("problems on h3"), "{listed}");
            let shown = w.host(2).ctl("info")?.ok()?;
            ensure!(shown.contains("h3 is not responding"), "{shown}");
            Ok(())
        })?;
        let other = w.host(1).ctl("doctor h2 --format json")?;
        ensure!(other.code == 0 && other.stdout.is_empty(), "{other}");
        w.host(3).start()?;
        eventually("the cluster is healthy again", || ensure_silent(w.host(1))).map(drop)
    });
}

/// Findings are delayed so that a short restart causes none. `doctor` must name a dead host without that delay.
#[test]
fn host_that_died_a_moment_ago_is_named_at_once() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["worker", "worker"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        for _ in 0..3 {
            h3.sh("ip link set eth0 down")?.ok()?;
            eventually("h3 is down", || {
                let nodes = h1.nodes()?;
                ensure!(nodes.iter().any(|node| node.hostname == "h3" && node.status == "Down"), "{nodes:?}");
                Ok(())
            })?;
            let (output, findings) = doctor(h1)?;
            ensure!(findings.iter().any(|found| text_of(found, "Code") == "node-down"), "{output}");
            h3.sh(&format!("ip link set eth0 up && ip route replace default via {OUTSIDE}"))?.ok()?;
            let healthy = eventually("the cluster is healthy again", || ensure_silent(h1))?;
            ensure!(healthy.stderr.contains("3 nodes"), "a node was left out: {healthy}");
        }
        Ok(())
    });
}

#[test]
fn lost_quorum_is_one_finding() {
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        [2, 3].into_iter().try_for_each(|number| w.host(number).kill())?;
        let found = only_finding(w.host(1), "quorum-lost")?;
        let what = text_of(&found, "What");
        ensure!(what.contains("h2") && what.contains("h3"), "{found}");
        // The worker's session ends a moment after the quorum was lost.
        eventually("doctor says that the worker cannot be examined", || {
            let output = w.host(1).ctl("doctor")?;
            ensure!(output.code == code::FAILED && output.stderr.contains("h4"), "{output}");
            Ok(())
        })
    });
}

#[test]
fn worker_alone_examines_itself() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let worker = w.host(2);
        let output = ensure_silent(worker)?;
        ensure!(
            output.stderr.contains("only this host") && output.stderr.contains("10.88.0.1:2377"),
            "{output}"
        );
        worker.ctl("doctor h1")?.refused_naming(&[code::UNAVAILABLE], &["not a manager"])?;
        w.host(1).kill()?;
        let found = only_finding(worker, "no-session")?;
        ensure!(text_of(&found, "What").contains("10.88.0.1:2377"), "{found}");
        w.host(1).start()?;
        eventually("the worker has its manager again", || ensure_silent(worker)).map(drop)
    });
}

/// The texts in which a secret could appear: as it is, in hexadecimal, and as Rust prints bytes.
fn forms_of(secret: &[u8]) -> Vec<String> {
    let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
    let list: Vec<String> = secret.iter().take(16).map(ToString::to_string).collect();
    String::from_utf8(secret.to_vec()).into_iter().chain([hex, list.join(",")]).collect()
}

/// The contents of the key files in a directory and below it. Of a PEM file: the first line of the private key.
fn keys_below(directory: &Path) -> Result<Vec<Vec<u8>>> {
    let mut keys = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            keys.extend(keys_below(&path)?);
        } else if path.extension().is_some_and(|extension| extension == "key") {
            let key = fs::read(&path)?;
            let text = String::from_utf8_lossy(&key);
            let of_pem = text.lines().skip_while(|line| !line.ends_with("PRIVATE KEY-----")).nth(1);
            keys.push(of_pem.map_or_else(|| key.clone(), |line| line.as_bytes().to_vec()));
        }
    }
    Ok(keys)
}

#[test]
fn report_has_all_nodes_and_no_secret() {
    const PASSWORD: &str = "a-canary-of-a-password";
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("network create --attachable web")?.ok()?;
        h2.ctl(&format!("run -d --name on-h2 --network web -- sh -c sleep${{IFS}}1000;:${{IFS}}{PASSWORD}"))?
            .ok()?;
        let mut secrets: Vec<Vec<u8>> = vec![PASSWORD.into()];
        let unlock_key = h1.ctl("update --autolock=true")?.ok()?;
        secrets.extend(unlock_key.split_whitespace().filter(|word| word.contains("SWMKEY-")).map(Into::into));
        ensure!(secrets.len() == 2, "no unlock key in {unlock_key:?}");
        for role in ["worker", "manager"] {
            secrets.push(h1.token(role)?.rsplit('-').next().context("a token has parts")?.into());
        }
        let user = h1.state_dir().join("user.key");
        h1.ctl(&format!("user create anna --role viewer -o {}", user.display()))?.ok()?;
        for host in w.hosts() {
            secrets.extend(keys_below(&host.state_dir())?);
        }
        let path = h1.state_dir().join("report.tar");
        let said = h1.ctl(&format!("doctor --bundle {}", path.display()))?.ok()?;
        ensure!(said.contains("report of 3 nodes"), "{said}");
        let report = String::from_utf8_lossy(&fs::read(&path)?).into_owned();
        for expected in ["findings.json", "h3-", "on-h2", "vxlan", "session", "networks.json"] {
            ensure!(report.contains(expected), "the report lacks {expected:?}");
        }
        let packed: String = report.split_whitespace().collect();
        for secret in &secrets {
            ensure!(secret.len() >= 16, "{secret:?} is too short to look for");
            let found =
                forms_of(secret).into_iter().find(|form| report.contains(form) || packed.contains(form));
            ensure!(found.is_none(), "the report contains {found:?}");
        }
        h1.ctl(&format!("doctor --bundle {}", path.display()))?
            .refused_naming(&[code::FAILED], &["--force"])
            .map(drop)
    });
}

#[test]
fn host_outside_of_any_cluster_cannot_be_examined() {
    scenario(Setup::hosts(1), |w| {
        w.host(1).start()?;
        w.host(1).ctl("doctor")?.refused_naming(&[code::UNAVAILABLE], &["not part of a swarm"]).map(drop)
    });
}
