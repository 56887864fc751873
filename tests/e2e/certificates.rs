//! Tests certificates that expire and a root CA that is replaced.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::fs;
use std::time::Duration;
use swarm_health::commands;
use swarm_identity::{RootCa, random};
use swarm_tests::fix::Fix;
use swarm_tests::stream::Stream;
use swarm_tests::{Host, Setup, World, eventually, poll::within, scenario, shim, view, wait_until_writable};

const MINUTE: i64 = 60;
/// A daemon checks only from time to time whether its certificate must be renewed.
const RENEWED_WITHIN: Duration = Duration::from_secs(40);

fn root_certificate(host: &Host) -> Result<String> {
    host.ctl("ca")?.ok()
}

fn read_certificate_file(host: &Host, file: &str) -> Result<String> {
    Ok(fs::read_to_string(host.state_dir().join("certificates").join(file))?)
}

/// Checks that the host trusts this root and no other.
fn ensure_trusts_only(host: &Host, root: &str) -> Result<()> {
    ensure!(
        read_certificate_file(host, "swarm-root-ca.crt")?.trim() == root.trim(),
        "{} trusts other roots",
        host.name
    );
    Ok(())
}

fn session_count(host: &Host) -> usize {
    host.log().lines().filter(|line| line.contains("with manager")).count()
}

fn certificate_expiry(host: &Host) -> Result<String> {
    view::text(&host.info()?, "certificate_expires_at").context("info names no end of the certificate")
}

#[test]
fn root_ca_rotation_interrupts_no_connection() {
    scenario(Setup::hosts(4).never_retried(), |w| {
        w.form_first(3, &["manager", "worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h2.run("a", "--network my_net")?, h3.run("b", "--network my_net")?);
        let stream = Stream::start("a to b", a.net(), b.net(), b.ip()?)?;
        let (old, token) = (root_certificate(h1)?, h1.token("worker")?);
        let all = [h1, h2, h3];
        let certificates: Vec<String> =
            all.iter().map(|host| read_certificate_file(host, "swarm-node.crt")).collect::<Result<_>>()?;
        let before: Vec<usize> = all.iter().map(|host| session_count(host)).collect();
        let new = h1.ctl("ca --rotate")?.ok()?;
        ensure!(new.contains("BEGIN CERTIFICATE") && new != old, "{new}");
        for (host, certificate) in all.iter().zip(&certificates) {
            ensure!(
                read_certificate_file(host, "swarm-node.crt")? != *certificate,
                "{} kept its certificate",
                host.name
            );
            eventually("only the new root is trusted", || ensure_trusts_only(host, &new))?;
        }
        let after: Vec<usize> = all.iter().map(|host| session_count(host)).collect();
        ensure!(before == after, "a session was opened again: {before:?}, then {after:?}");
        stream.end()?;
        ensure!(h1.token("worker")? != token, "the token names the old root");
        let h4 = w.host(4);
        h4.start()?;
        h4.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.refused(&[code::REFUSED])?;
        h4.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        // All nodes reconnect after a restart, too.
        all.iter().try_for_each(|host| host.restart())?;
        w.wait_until_ready(4)?;
        wait_until_writable("the managers accept writes", h2, "after")
    });
}

#[test]
fn overlapping_rotations_end_with_the_last_root() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["manager", "worker"])?;
        let h1 = w.host(1);
        let old = root_certificate(h1)?;
        for _ in 0..3 {
            h1.ctl("ca --rotate -d")?.ok()?;
        }
        let last = h1.ctl("ca --rotate -q")?.ok()?;
        ensure!(last != old);
        w.hosts().iter().try_for_each(|host| {
            eventually("only the last root is trusted", || ensure_trusts_only(host, &last))
        })?;
        w.wait_until_ready(3)
    });
}

#[test]
fn rotation_waits_for_nodes_that_are_down() {
    scenario(Setup::hosts(4), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h3, h4) = (w.host(1), w.host(3), w.host(4));
        let old = root_certificate(h1)?;
        h3.kill()?;
        h4.kill()?;
        eventually("h3 and h4 are down", || {
            let down = h1.nodes()?.into_iter().filter(|node| node.status == "Down").count();
            ensure!(down == 2, "{down} nodes are Down");
            Ok(())
        })?;
        let said = h1.ctl("ca --rotate")?.refused_naming(&[code::UNAVAILABLE], &["h3", "h4", "node rm"])?;
        println!("{said}");
        ensure!(
            root_certificate(h1)? == old,
            "the old root was replaced although two nodes do not trust the new one"
        );
        let missing = "in progress: 2 of 4 nodes, missing: h3 (not connected), h4 (not connected)";
        ensure!(h1.ctl("info")?.ok()?.contains(missing));
        ensure!(h1.ctl("ca")?.stderr.contains(missing), "`ca` does not show it");
        let tls = h1.ctl("node ls --format {{.Hostname}}:{{.TLSStatus}}")?.ok()?;
        ensure!(tls.contains("h2:Ready") && tls.contains("h3:Needs Rotation"), "{tls}");
        h3.start()?;
        h4.start()?;
        let (_, took) = within(Duration::from_secs(40), "the rotation ends", || {
            let now = root_certificate(h1)?;
            ensure!(now != old, "the old root is still in use");
            w.hosts().iter().try_for_each(|host| ensure_trusts_only(host, &now))
        })?;
        println!("ended {took:?} after they came back");
        w.wait_until_ready(4)
    });
}

#[test]
fn rotation_reports_the_tokens_and_users_it_invalidates() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        let (file, elsewhere) = ("/run/anna.identity", "/run/anna");
        h1.ctl(&format!("user create anna --role admin -o {file}"))?.ok()?;
        // The user works on another host.
        let pem = h1.sh(&format!("cat {file}"))?.ok()?;
        h2.sh(&format!("umask 077 && cat >{elsewhere} <<'END'\n{pem}\nEND"))?.ok()?;
        let asks = || h2.ctl(&format!("-H tcp://10.88.0.1:2377 --identity {elsewhere} node ls"));
        asks()?.ok()?;
        h1.ctl("join-token create --role worker -q")?.ok()?;
        for rotation in 1..=2 {
            // The first rotation invalidates the identity that has started it.
            let remote = format!("-H tcp://10.88.0.1:2377 --identity {elsewhere} ca --rotate");
            let rotated = if rotation == 1 { h2.ctl(&remote)? } else { h1.ctl("ca --rotate")? };
            ensure!(rotated.clone().ok()?.contains("BEGIN CERTIFICATE"), "{rotated}");
            for fact in ["no longer work: 1;", "from now on: 1;", "swarmctl join-token"] {
                ensure!(rotated.stderr.contains(fact), "{rotated}");
            }
            ensure!(!rotated.stderr.contains("in progress"), "progress without a terminal: {rotated}");
            ensure!(h1.ctl("join-token ls")?.ok()?.contains("Old root"));
            ensure!(h1.ctl("user ls")?.ok()?.contains("Old root"));
            asks()?.refused_naming(
                &[code::REFUSED],
                &["replaced since the identity was issued", "user create"],
            )?;
            println!("after rotation {rotation}: old tokens and users are refused");
        }
        // The user can be created again under the same name, with the identity in the same file.
        h1.ctl("user rm anna")?.ok()?;
        let again = format!("user create anna --role admin -o {file}");
        h1.ctl(&again)?.refused_naming(&[code::FAILED], &["--force"])?;
        h1.ctl(&format!("{again} --force"))?.ok()?;
        let piped = h1.ctl("user create otto --role viewer -o -")?.ok()?;
        ensure!(piped.starts_with("-----BEGIN") && piped.contains("PRIVATE KEY"), "{piped}");
        ensure!(h1.ctl("user ls")?.ok()?.matches("Valid").count() == 2);
        Ok(())
    });
}

#[test]
fn rotation_without_quorum_names_the_missing_managers() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        w.host(2).kill()?;
        w.host(3).kill()?;
        w.host(1).ctl("ca --rotate")?.refused_naming(&[code::UNAVAILABLE], &["h2", "h3"]).map(drop)
    });
}

#[test]
fn unusable_external_roots_are_refused() {
    scenario(Setup::hosts(1).never_retried(), |w| {
        let h1 = w.host(1);
        h1.start()?;
        h1.ctl("init")?.ok()?;
        let before = root_certificate(h1)?;
        let (cert, key) = (w.dir().join("root.pem"), w.dir().join("root.key"));
        let rotate = |cert_text: &str, key_text: &str| {
            fs::write(&cert, cert_text)?;
            fs::write(&key, key_text)?;
            h1.ctl(&format!("ca --rotate --ca-cert {} --ca-key {}", cert.display(), key.display()))
        };
        let node = read_certificate_file(h1, "swarm-node.crt")?;
        let own_key = read_certificate_file(h1, "swarm-node.key")?;
        for (cert_text, key_text, said) in [
            ("no certificate", own_key.as_str(), "PEM"),
            (node.as_str(), own_key.as_str(), "certificates"),
            (before.as_str(), own_key.as_str(), "does not belong"),
        ] {
            rotate(cert_text, key_text)?.refused_naming(&[code::FAILED], &[said])?;
        }
        ensure!(root_certificate(h1)? == before);
        Ok(())
    });
}

/// Many tools that issue certificates write a certificate and its key into one file.
#[test]
fn key_in_the_root_certificate_file_is_not_distributed() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let both = w.dir().join("both.pem");
        let ca = RootCa::generate(random::new_id(), swarm_os::now_ms())?;
        fs::write(&both, format!("{}{}", *ca.key_pem()?, ca.cert_pem()))?;
        let file = both.display();
        let shown = h1.ctl(&format!("ca --rotate --ca-cert {file} --ca-key {file}"))?.ok()?;
        h3.start()?;
        h3.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        ensure!(shown.contains("BEGIN CERTIFICATE") && !shown.contains("PRIVATE KEY"), "{shown}");
        for host in [h1, h2, h3] {
            eventually("the new root is trusted", || ensure_trusts_only(host, &shown))?;
            let chain = read_certificate_file(host, "swarm-node.crt")?;
            ensure!(!chain.contains("PRIVATE KEY"), "{} has the root's key", host.name);
        }
        Ok(())
    });
}

#[test]
fn certificates_are_renewed_at_50_to_80_percent_of_validity() {
    scenario(Setup::hosts(3), |w| {
        let clocks = shim::load_everywhere(w)?;
        w.hosts().iter().try_for_each(Host::start)?;
        let h1 = w.host(1);
        h1.ctl("init --cert-expiry 1h")?.ok()?;
        for (number, role) in [(2, "manager"), (3, "worker")] {
            w.host(number).ctl(&format!("join --token {} 10.88.0.1:2377", h1.token(role)?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        let first: Vec<String> = w.hosts().iter().map(certificate_expiry).collect::<Result<_>>()?;
        clocks.iter().try_for_each(|clock| clock.wrong_clock(28 * MINUTE))?;
        // A node that renews too early does so while this change is made and the nodes become ready.
        h1.ctl("update --cert-expiry 2h")?.ok()?;
        w.wait_until_ready(3)?;
        ensure!(
            w.hosts().iter().map(certificate_expiry).collect::<Result<Vec<_>>>()? == first,
            "a certificate was renewed too early"
        );
        clocks.iter().try_for_each(|clock| clock.wrong_clock(49 * MINUTE))?;
        for (host, first) in w.hosts().iter().zip(&first) {
            within(RENEWED_WITHIN, "the certificate is renewed", || {
                ensure!(certificate_expiry(host)? > *first, "{} still has its first certificate", host.name);
                Ok(())
            })?;
        }
        w.wait_until_ready(3)
    });
}

/// Forms a cluster with certificates valid for one hour and a grace period of 24 hours, stops it, and starts it again with clocks
/// `seconds` ahead.
fn restart_later(w: &World, seconds: i64) -> Result<()> {
    let clocks = shim::load_everywhere(w)?;
    w.hosts().iter().try_for_each(Host::start)?;
    let h1 = w.host(1);
    h1.ctl("init --cert-expiry 1h")?.ok()?;
    h1.ctl("update --cert-grace 24h")?.ok()?;
    w.host(2).ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
    w.wait_until_ready(2)?;
    w.hosts().iter().try_for_each(Host::kill)?;
    clocks.iter().try_for_each(|clock| clock.wrong_clock(seconds))?;
    w.hosts().iter().try_for_each(Host::start)
}

#[test]
fn worker_with_an_expired_certificate_renews_it_by_its_key() {
    scenario(Setup::hosts(2), |w| {
        restart_later(w, 20 * 60 * MINUTE)?;
        w.wait_until_ready(2)
    });
}

#[test]
fn worker_is_told_to_join_again_after_the_grace_period() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        restart_later(w, 27 * 60 * MINUTE)?;
        within(RENEWED_WITHIN, "the worker is told to join again", || {
            let info = w.host(2).info()?;
            ensure!(info.to_string().contains("join again"), "{info}");
            Ok(())
        })?;
        let (h1, h2) = (w.host(1), w.host(2));
        let old =
            h1.nodes()?.into_iter().find(|node| node.hostname == h2.name).context("h2 is not listed")?;
        let leave = Fix::new("certificate-too-old", commands::leave_cluster());
        // The manager learns of it when the worker asks again, and the pauses between its requests grow to a minute.
        within(2 * RENEWED_WITHIN, "the manager knows why h2 is missing", || leave.find(h1))?;
        let found = swarm_tests::fix::findings(h1)?;
        ensure!(found.iter().all(|one| one["Code"] != "node-down"), "{found:#?}");
        leave.run(h1, h2)?;
        h2.ctl(&format!("join --token {} 10.88.0.1:2377", h1.token("worker")?))?.ok()?;
        Fix::new("certificate-too-old", commands::remove_node(&old.id)).clears_finding(h1, h1)
    });
}
