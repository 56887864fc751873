//! The deploy and `doctor` say why a site does not work, and it works once the cause is fixed.

use super::{Cluster, Echo, SHOP, WEB};
use anyhow::{Result, ensure};
use ipnet::IpNet;
use swarm_health::commands::{self, Direction, FirewallRule, Traffic};
use swarm_tests::fix::{Fix, ensure_healthy, finding, text};
use swarm_tests::service::Service;
use swarm_tests::world::SECOND_OUTSIDE;
use swarm_tests::{Host, Output, Setup, eventually, scenario};

/// Only the wire's namespace reaches this address, through NAT.
const PUBLIC_ADDRESS: &str = "10.88.0.100";

fn ensure_finding(host: &Host, code: &str, facts: &[&str]) -> Result<()> {
    let what = text(&finding(host, code)?, "What");
    ensure!(facts.iter().all(|fact| what.contains(fact)), "{code} does not name {facts:?}: {what}");
    Ok(())
}

fn ensure_warning(deploy: &Output, facts: &[&str]) -> Result<()> {
    let warns =
        deploy.stderr.contains("does not work") && facts.iter().all(|fact| deploy.stderr.contains(fact));
    ensure!(deploy.code == 0 && warns, "expected a warning that names {facts:?}: {deploy}");
    Ok(())
}

#[test]
fn wrong_dns_is_named_and_orders_succeed_after_the_fix_and_behind_nat() {
    scenario(Setup::hosts(1), |w| {
        let (cluster, h1) = (Cluster::form(w, 1)?, w.host(1));
        cluster.ca.set_addresses(SHOP, &[SECOND_OUTSIDE])?;
        ensure_warning(&cluster.deploy(&WEB.yaml())?, &[SHOP, SECOND_OUTSIDE])?;
        ensure_finding(h1, "site-certificate-order-failed", &[SHOP, SECOND_OUTSIDE])?;
        cluster.ca.set_addresses(SHOP, &[&h1.ip])?;
        cluster.wait_until_served(h1)?;
        eventually("everything is healthy", || ensure_healthy(h1))?;

        cluster.ca.set_addresses("blog.example.test", &[PUBLIC_ADDRESS])?;
        let routes = "shop.example.test:8000/https, blog.example.test:8000/https";
        let both = Echo { routes, ..WEB }.yaml();
        ensure_warning(&cluster.deploy(&both)?, &["certificate renew"])?;
        let rule = format!("type nat hook output priority -100; ip daddr {PUBLIC_ADDRESS} dnat to {}", h1.ip);
        w.wire.sh(&format!("nft 'table ip public {{ chain output {{ {rule}; }}; }}'"))?.ok()?;
        // The leader cannot see this fix, so only a request ends its wait.
        let renew = Fix::new("site-certificate-order-failed", commands::renew_site_certificate());
        Fix { words: &[("HOST", "blog.example.test")], ..renew }.run(h1, h1)?;
        cluster.deploy(&both)?.ok()?;
        ensure!(cluster.ca.issued() == 2, "{}", cluster.ca.log());

        // A deploy that changes nothing asks again too, and waits for the result.
        let wiki = Echo { routes: "wiki.example.test:8000/https", ..WEB }.yaml();
        ensure_warning(&cluster.deploy(&wiki)?, &["wiki.example.test"])?;
        cluster.ca.set_addresses("wiki.example.test", &[PUBLIC_ADDRESS])?;
        cluster.deploy(&wiki)?.ok()?;
        ensure!(cluster.ca.issued() == 3, "{}", cluster.ca.log());
        Ok(())
    });
}

#[test]
fn held_port_and_firewall_are_named() {
    scenario(Setup::hosts(2), |w| {
        let (cluster, h1, h2) = (Cluster::form(w, 2)?, w.host(1), w.host(2));
        let other_program = Service::begin(&h2.space.net(), 443, "other")?;
        ensure_warning(&cluster.deploy(&WEB.yaml())?, &["h2", "443"])?;
        ensure_finding(h1, "route-not-served", &["h2", "443"])?;
        drop(other_program);
        cluster.wait_until_served(h2)?;

        let chain = "chain input { type filter hook input priority filter; tcp dport 443 drop; }";
        h2.sh(&format!("nft 'table inet filter {{ {chain}; }}'"))?.ok()?;
        let everybody: [IpNet; 1] = ["0.0.0.0/0".parse()?];
        let rule =
            FirewallRule { direction: Direction::In, traffic: Traffic::Tcp(443), addresses: &everybody };
        Fix::new("route-port-closed", commands::nft_accept(&rule)).clears_finding(h1, h2)?;
        cluster.site(h2)?.version()?;
        eventually("everything is healthy", || ensure_healthy(h1))
    });
}

mod slow {
    use super::*;
    use crate::code;
    use crate::fixes::firewalls::start_firewalld;
    use swarm_tests::project::Project;

    /// It is on the interface of the first host.
    const SERVER_ADDRESS: &str = "203.0.113.10";

    #[test]
    fn providers_firewall_is_found_from_the_users_computer() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let h1 = w.host(1);
            let laptop = Project::new(w.host(2), w.dir(), "shop")?.connect(h1, "anna --role admin")?;
            let route = format!("ip route add {SERVER_ADDRESS} via {}", h1.ip);
            h1.sh(&format!("ip addr add {SERVER_ADDRESS}/32 dev eth0"))?.ok()?;
            w.wire.sh(&route)?.ok()?;
            laptop.host.sh(&route)?.ok()?;
            cluster.ca.set_addresses(SHOP, &[SERVER_ADDRESS])?;
            let rule =
                format!("type filter hook forward priority 0; ip daddr {SERVER_ADDRESS} tcp dport 443 drop;");
            w.wire.sh(&format!("nft 'table bridge provider {{ chain c {{ {rule} }}; }}'"))?.ok()?;

            let deploy = cluster.write_stack("shop", &WEB.yaml())?;
            let problem = format!("This computer cannot connect to {SHOP} at {SERVER_ADDRESS}:443.");
            let warned = laptop.ctl(&deploy)?;
            ensure!(warned.code == 0 && warned.stderr.matches(&problem).count() == 1, "{warned}");
            let found = laptop.ctl("doctor")?;
            ensure!(found.code == code::FAILED && found.stdout.contains(&problem), "{found}");
            let on_server = Project::new(h1, w.dir(), "inside")?.connect(h1, "otto --role admin")?;
            let unchecked = format!("Not checked: whether {SHOP} can be reached");
            for inside in [h1.ctl("doctor")?, on_server.ctl("doctor")?] {
                ensure!(inside.stderr.contains(&unchecked), "{inside}");
            }

            w.wire.sh("nft delete table bridge provider")?.ok()?;
            let quiet = laptop.ctl(&deploy)?;
            ensure!(quiet.code == 0 && !quiet.stderr.contains("cannot connect"), "{quiet}");
            let healthy = laptop.ctl("doctor")?;
            ensure!(healthy.code == 0 && !healthy.stderr.contains("Not checked"), "{healthy}");
            Ok(())
        });
    }

    #[test]
    fn firewalld_on_the_only_server_is_named() {
        scenario(Setup::hosts(1), |w| {
            let h1 = w.host(1);
            // Before Docker, whose rules it would remove.
            start_firewalld(h1)?;
            let cluster = Cluster::form(w, 1)?;
            h1.sh("firewall-cmd --add-service=http")?.ok()?;
            let deploy = cluster.deploy(&WEB.yaml())?;
            ensure!(deploy.code == 0 && deploy.stderr.contains("a firewall blocks TCP 443"), "{deploy}");
            let open = commands::firewalld_accept(Traffic::Tcp(443), &["0.0.0.0/0".parse()?]);
            Fix::new("route-port-closed", open).clears_finding(h1, h1)?;
            cluster.wait_until_served(h1)
        });
    }

    #[test]
    fn renamed_service_keeps_its_route_until_the_successor_works() {
        scenario(Setup::hosts(1), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            let renamed = WEB.yaml().replace("web:", "app:");
            let crashing = renamed.replace("http-echo, '8000', v1", "busybox, 'false'");
            cluster.deploy(&crashing)?.refused_naming(&[code::FAILED], &["shop_app"])?;
            ensure!(cluster.site(w.host(1))?.version()? == "v1", "the old service must serve");
            cluster.deploy(&renamed.replace("'8000', v1", "'8000', v2"))?.ok()?;
            ensure!(cluster.site(w.host(1))?.version()? == "v2", "the successor must serve");
            Ok(())
        });
    }

    #[test]
    fn version_on_localhost_fails_while_the_old_one_serves() {
        scenario(Setup::hosts(1), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            let on_localhost =
                WEB.yaml().replace("http-echo, '8000', v1", "busybox, httpd, -f, -p, '127.0.0.1:8000'");
            cluster.deploy(&on_localhost)?.refused_naming(&[code::FAILED], &[SHOP, "only on 127.0.0.1"])?;
            ensure!(cluster.listed("route", "ReadyTasks")? == "1", "only the old task must be ready");
            cluster.site(w.host(1))?.version().map(drop)
        });
    }
}
