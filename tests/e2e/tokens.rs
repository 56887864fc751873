//! Tests join tokens: rotation, use, expiry and revocation.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::{Host, Setup, eventually, scenario};

const MANAGER: &str = "10.88.0.1:2377";

/// Tries to join with a token that must be refused. Returns the message.
fn join_refused(host: &Host, token: &str) -> Result<String> {
    let said = host.ctl(&format!("join --token {token} {MANAGER}"))?.refused(&[code::REFUSED])?;
    host.ensure_outside()?;
    Ok(said)
}

#[test]
fn old_token_is_refused_after_a_rotation() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form_first(2, &["worker"])?;
        let (h1, h3) = (w.host(1), w.host(3));
        let old = h1.token("worker")?;
        let new = h1.ctl("join-token --rotate -q worker")?.ok()?;
        h3.start()?;
        ensure!(join_refused(h3, &old)?.contains("it was rotated"));
        h3.ctl(&format!("join --token {new} {MANAGER}"))?.ok()?;
        w.wait_until_ready(3)
    });
}

#[test]
fn used_up_expired_and_revoked_tokens_are_refused() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("init")?.ok()?;
        let make = |flags: &str| h1.ctl(&format!("join-token create -q --role worker {flags}"))?.ok();
        let once = make("--uses 1 --ttl 1h --label rack=r7")?;
        let started = Instant::now();
        let brief = make("--ttl 10s")?;
        let revoked = make("")?;
        h2.ctl(&format!("join --token {once} {MANAGER}"))?.ok()?;
        ensure!(h1.ctl("node inspect h2")?.ok()?.contains("r7"), "the token's label is not the node's");
        let ids = h1.ctl("join-token ls -q")?.ok()?;
        h1.ctl(&format!("join-token revoke {}", ids.lines().last().context("no token is listed")?))?.ok()?;
        eventually("the token expires", || {
            ensure!(started.elapsed() > Duration::from_secs(10), "not yet");
            Ok(())
        })?;
        let mut said = vec![join_refused(h3, &once)?, join_refused(h3, &brief)?, join_refused(h3, &revoked)?];
        ensure!(
            said[0].contains("used up") && said[1].contains("expired") && said[2].contains("revoked"),
            "{said:?}"
        );
        said.sort();
        said.dedup();
        ensure!(said.len() == 3);
        let table = h1.ctl("join-token ls")?.ok()?;
        ensure!(
            ["1 of 1", "h2", "Expired", "Revoked", "rack=r7"].iter().all(|fact| table.contains(fact)),
            "{table}"
        );
        // The secret of a token is shown once, when the token is created.
        let secret = once.rsplit('-').next().unwrap_or_default();
        ensure!(!table.contains(secret) && !h1.ctl("join-token ls --format json")?.ok()?.contains(secret));
        ensure!(h1.nodes()?.len() == 2, "a refused node is listed");
        Ok(())
    });
}
