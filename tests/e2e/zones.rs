//! Tests managers in zones: warnings that the loss of one would cost the quorum, and the promotion that prevents it.

use anyhow::{Context, Result, ensure};
use swarm_tests::{Host, Setup, World, eventually, scenario, view, wait_until_writable};

/// Forms a cluster of the managers h1 and h2 in zone a and h3 in zone b, and the workers h4 in zone b and h5 in zone c.
fn form(w: &World) -> Result<()> {
    w.hosts().iter().try_for_each(Host::start)?;
    let h1 = w.host(1);
    h1.ctl("init --label zone=a")?.ok()?;
    for (host, role, zone) in
        [(2, "manager", "a"), (3, "manager", "b"), (4, "worker", "b"), (5, "worker", "c")]
    {
        let token = h1.token(role)?;
        w.host(host).ctl(&format!("join --token {token} --label zone={zone} {}:2377", h1.ip))?.ok()?;
    }
    w.wait_until_ready(5)
}

fn warnings(host: &Host) -> Result<String> {
    let listed = host.ctl("node ls")?;
    ensure!(listed.code == 0, "{listed}");
    Ok(listed.stderr)
}

/// Checks that `info` contains this text, both in its normal output and in its JSON.
fn info_contains(host: &Host, fact: &str) -> Result<()> {
    let shown = host.ctl("info")?.ok()?;
    ensure!(shown.contains(fact), "{fact} is missing in {shown}");
    ensure!(view::texts(&host.info()?).iter().any(|text| text.contains(fact)));
    Ok(())
}

#[test]
fn zone_whose_loss_would_cost_the_quorum_is_reported() {
    scenario(Setup::hosts(5).quick_elections(), |w| {
        form(w)?;
        let (h1, h3) = (w.host(1), w.host(3));
        let fact = "losing zone a (2 of 3 managers) would break the quorum";
        let said = warnings(h1)?;
        ensure!(said.contains(fact), "{said}");
        info_contains(h1, fact)?;
        ensure!(
            h1.ctl("node ls -q")?.stderr.is_empty(),
            "`node ls -q` must print no warning, because it is for scripts"
        );
        ensure!(warnings(h3)? == said, "a follower shows other warnings than the leader");
        let named = said.split('`').find_map(|part| part.strip_prefix("swarmctl "));
        let command = named.context("no command is named")?;
        ensure!(command == "node promote h4 h5" && said.contains("zones b, c"), "{said}");
        h1.ctl(command)?.ok()?;
        eventually("there is no warning", || {
            let said = warnings(h1)?;
            ensure!(said.is_empty(), "{said}");
            ensure!(view::number(&h1.info()?, "survives") == Some(2));
            Ok(())
        })?;
        // Now the zone is lost, and the managers in other zones keep working.
        h1.kill()?;
        w.host(2).kill()?;
        wait_until_writable("the others decide", h3, "my_net")?;
        eventually("the missing managers are named", || {
            let said = warnings(h3)?;
            ensure!(said.contains("2 of 5 managers do not respond (h1, h2)"), "{said}");
            ensure!(said.contains("no further manager can be lost"), "{said}");
            info_contains(h3, "no further manager can be lost")
        })
    });
}

#[test]
fn cluster_of_two_managers_is_advised_to_promote_a_third() {
    scenario(Setup::hosts(3), |w| {
        w.form(&["manager", "worker"])?;
        let said = warnings(w.host(1))?;
        ensure!(said.contains("2 managers") && said.contains("`swarmctl node promote h3`"), "{said}");
        w.host(1).ctl("node promote h3")?.ok()?;
        eventually("three are enough", || {
            let said = warnings(w.host(1))?;
            ensure!(said.is_empty(), "{said}");
            Ok(())
        })?;
        w.host(3).kill()?;
        eventually("the missing manager is named", || {
            let said = warnings(w.host(1))?;
            ensure!(said.contains("1 of 3 managers does not respond (h3)"), "{said}");
            Ok(())
        })
    });
}
