//! A webhook hears of an outage and of its end, and a monitor is called while nothing is broken.

use super::{Cluster, NINETY_DAYS, SHOP, WEB};
use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::fix::Fix;
use swarm_tests::webhook::Webhook;
use swarm_tests::{Setup, World, eventually, scenario, within};

fn events(webhook: &Webhook) -> Vec<String> {
    webhook.posts().into_iter().map(|post| post.event).collect()
}

#[test]
fn only_a_url_that_works_is_stored_and_nothing_shows_it() {
    scenario(Setup::hosts(1), |w| {
        let h1 = w.host(1);
        w.form(&[])?;
        let webhook = Webhook::start(w)?;
        let set = format!("update --notify {0} --ping {0}", webhook.url);
        webhook.set_failing(true);
        let refused = h1.ctl(&set)?;
        ensure!(refused.code == code::FAILED && refused.stderr.contains("status 503"), "{refused}");
        ensure!(h1.info()?["Cluster"]["Notify"] == false);
        webhook.set_failing(false);
        h1.ctl(&set)?.ok()?;
        ensure!(events(&webhook) == ["test"] && h1.info()?["Cluster"]["Notify"] == true);
        let audit = eventually("the audit log has the change", || {
            h1.sh(&format!("grep -rh 'set the webhook' {}", h1.state_dir().display()))?.ok()
        })?;
        for shown in [refused.stderr, audit, h1.info()?.to_string(), h1.log()] {
            ensure!(!shown.contains("s3cret"), "{shown}");
        }
        h1.sh(&format!("! grep -r s3cret {}", h1.state_dir().display()))?.ok().map(drop)
    });
}

mod slow {
    use super::*;
    use crate::fixes::firewalls::own_directory;
    use swarm_health::commands::{Direction, Traffic};
    use swarm_tests::fix::ensure_healthy;

    #[test]
    fn outage_is_told_once_despite_a_dead_webhook_and_a_new_leader() {
        scenario(Setup::hosts(3), |w| {
            let cluster = Cluster::form_with(w, 1, "manager", NINETY_DAYS)?;
            let webhook = Webhook::start(w)?;
            cluster.ctl(&format!("update --notify {0} --ping {0}", webhook.url))?.ok()?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            webhook.set_failing(true);
            cluster.ctl("node update --availability drain h1")?;
            let fix = Fix::new("notify-failed", commands::set_webhook());
            within(Duration::from_secs(150), "the dead webhook is a problem", || fix.find(w.host(1)))?;
            let listed = cluster.ctl("stack ls")?.ok()?;
            ensure!(listed.contains(&format!("down: {SHOP}")), "{listed}");
            ensure!(cluster.ctl("doctor")?.stdout.starts_with(&format!("Broken: {SHOP} is down. ")));

            restart_leader(w)?;
            let pings = webhook.pings();
            webhook.set_failing(false);
            let told = webhook.await_message(&format!("{SHOP} is down.\n"))?;
            ensure!(told.message.contains("Impact: ") && told.message.contains("Fix: "), "{told:?}");
            ensure!(webhook.pings() == pings, "the monitor was called during the outage");
            cluster.ctl("node update --availability active h1")?.ok()?;
            webhook.await_message(&format!("Resolved: {SHOP} is up again"))?;
            ensure!(events(&webhook) == ["test", "problem", "resolved"], "{:#?}", webhook.posts());
            eventually("the monitor is called again", || {
                (webhook.pings() > pings).then_some(()).context("no ping")
            })
        });
    }

    #[test]
    fn firewall_that_closes_the_only_server_is_told() {
        scenario(Setup::hosts(1), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h1 = w.host(1);
            let webhook = Webhook::start(w)?;
            cluster.ctl(&format!("update --notify {0} --ping {0}", webhook.url))?.ok()?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            own_directory(h1, "ufw")?;
            h1.sh("ufw --force enable")?.ok()?;
            let told = webhook.await_message(&format!("{SHOP} is down.\n"))?;
            ensure!(told.message.contains("blocks connections to TCP 80 and 443"), "{told:?}");
            let pings = webhook.pings();
            ensure!(cluster.site(h1)?.version().is_err(), "the site is not down");

            let everybody = ["0.0.0.0/0".parse()?];
            let open = |port| commands::ufw_allow(Direction::In, Traffic::Tcp(port), &everybody);
            Fix::new("route-port-closed", open(80)).run(h1, h1)?;
            ensure!(cluster.ctl("doctor")?.stdout.starts_with(&format!("Broken: {SHOP} is down. ")));
            ensure!(webhook.pings() == pings, "the monitor was called during the outage");
            Fix::new("route-port-closed", open(443)).clears_finding(h1, h1)?;
            cluster.wait_until_served(h1)?;
            webhook.await_message(&format!("Resolved: {SHOP} is up again"))?;
            ensure!(events(&webhook) == ["test", "problem", "resolved"], "{:#?}", webhook.posts());

            // A firewall that admits only an office, and the check.
            h1.sh("ufw --force reset && ufw allow from 192.0.2.7 && ufw allow from 198.51.100.192/26")?
                .ok()?;
            h1.sh("ufw --force enable")?.ok()?;
            ensure_healthy(h1)
        });
    }

    #[test]
    fn lost_quorum_is_told_and_a_dead_monitor_is_a_problem() {
        scenario(Setup::hosts(3), |w| {
            w.form(&["manager", "manager"])?;
            let [h1, h2, h3] = [1, 2, 3].map(|number| w.host(number));
            let [webhook, monitor] = [Webhook::start(w)?, Webhook::start(w)?];
            h1.ctl(&format!("update --notify {} --ping {}", webhook.url, monitor.url))?.ok()?;
            monitor.set_failing(true);
            let fix =
                Fix { words: &[("URL", &webhook.url)], ..Fix::new("ping-failed", commands::set_monitor()) };
            within(Duration::from_secs(150), "the dead monitor is a problem", || fix.find(h1))?;
            fix.clears_finding(h1, h1)?;

            h1.kill()?;
            h2.kill()?;
            webhook.await_message("h3 cannot reach a majority of the managers")?;
            h1.start()?;
            h2.start()?;
            webhook.await_message("Resolved, and no longer true: The managers have no quorum")?;
            ensure!(events(&webhook) == ["test", "problem", "resolved"], "{:#?}", webhook.posts());
            h3.ctl("update --notify none --ping none")?.ok().map(drop)
        });
    }
}

fn restart_leader(w: &World) -> Result<()> {
    let leader = w.host(1).nodes()?.into_iter().find(|node| node.manager == "Leader");
    let leader =
        w.hosts().iter().filter(|host| leader.as_ref().is_some_and(|node| node.hostname == host.name));
    for host in leader {
        host.restart()?;
    }
    w.wait_until_ready(3)
}
