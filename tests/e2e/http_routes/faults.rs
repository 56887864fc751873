//! The deploy and `doctor` say why a site does not work, and it works once the cause is fixed.

use super::{Cluster, Echo, SHOP, WEB};
use crate::code;
use anyhow::{Result, ensure};
use ipnet::IpNet;
use swarm_health::commands::{self, Direction, FirewallRule, Traffic};
use swarm_tests::fix::{Fix, ensure_healthy, finding, text};
use swarm_tests::service::Service;
use swarm_tests::world::SECOND_OUTSIDE;
use swarm_tests::{Host, Setup, eventually, scenario};

/// Only the wire's namespace reaches this address, through NAT.
const PUBLIC_ADDRESS: &str = "10.88.0.100";

fn ensure_finding(host: &Host, code: &str, facts: &[&str]) -> Result<()> {
    let what = text(&finding(host, code)?, "What");
    ensure!(facts.iter().all(|fact| what.contains(fact)), "{code} does not name {facts:?}: {what}");
    Ok(())
}

#[test]
fn wrong_dns_is_named_and_orders_succeed_after_the_fix_and_behind_nat() {
    scenario(Setup::hosts(1), |w| {
        let (cluster, h1) = (Cluster::form(w, 1)?, w.host(1));
        cluster.ca.set_addresses(SHOP, &[SECOND_OUTSIDE])?;
        cluster.deploy(&WEB.yaml())?.refused_naming(&[code::FAILED], &[SHOP, SECOND_OUTSIDE])?;
        ensure_finding(h1, "site-certificate-order-failed", &[SHOP, SECOND_OUTSIDE])?;
        cluster.ca.set_addresses(SHOP, &[&h1.ip])?;
        cluster.wait_until_served(h1)?;
        eventually("everything is healthy", || ensure_healthy(h1))?;

        cluster.ca.set_addresses("blog.example.test", &[PUBLIC_ADDRESS])?;
        let routes = "shop.example.test:8000/https, blog.example.test:8000/https";
        let both = Echo { routes, ..WEB }.yaml();
        cluster.deploy(&both)?.refused_naming(&[code::FAILED], &["certificate renew"])?;
        let rule = format!("type nat hook output priority -100; ip daddr {PUBLIC_ADDRESS} dnat to {}", h1.ip);
        w.wire.sh(&format!("nft 'table ip public {{ chain output {{ {rule}; }}; }}'"))?.ok()?;
        // The leader cannot see this fix, so only a request ends its wait.
        let renew = Fix::new("site-certificate-order-failed", commands::renew_site_certificate());
        Fix { words: &[("HOST", "blog.example.test")], ..renew }.run(h1, h1)?;
        cluster.deploy(&both)?.ok()?;
        ensure!(cluster.ca.issued() == 2, "{}", cluster.ca.log());
        Ok(())
    });
}

#[test]
fn held_port_firewall_and_wrong_target_port_are_named() {
    scenario(Setup::hosts(2), |w| {
        let (cluster, h1, h2) = (Cluster::form(w, 2)?, w.host(1), w.host(2));
        let other_program = Service::begin(&h2.space.net(), 443, "other")?;
        cluster.deploy(&WEB.yaml())?.refused_naming(&[code::FAILED], &["h2", "443"])?;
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

        let wrong = Echo { routes: "shop.example.test:8001/https", ..WEB };
        cluster.deploy(&wrong.yaml())?.refused_naming(&[code::FAILED], &["shop_web.1", "8001"])?;
        ensure_finding(h1, "route-target-refused", &["shop_web.1", "8001"])?;
        cluster.deploy(&WEB.yaml())?.ok()?;
        eventually("everything is healthy", || ensure_healthy(h1))
    });
}
