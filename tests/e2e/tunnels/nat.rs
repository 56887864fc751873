//! Workers behind NAT gateways. The last host is the gateway for all of them.

use super::{join, reach_each_other, sandboxes, switch, wait_for_tunnels};
use crate::code;
use anyhow::{Result, ensure};
use std::net::SocketAddr;
use swarm_tests::fix::{ensure_healthy, only_finding, text};
use swarm_tests::service::{Service, tally};
use swarm_tests::{Host, Setup, World, eventually, scenario};

/// The LANs 1 and 2 get random ports. LAN 3 has one host, which is translated one to one.
const GATEWAY: &str = "set -e
    sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0
    for lan in 1 2 3; do ip addr add 192.168.$lan.1/24 dev eth0; ip addr add 10.88.0.10$lan/24 dev eth0; done
    nft 'table ip nat {
      chain inward { type nat hook prerouting priority -100; ip daddr 10.88.0.103 dnat to 192.168.3.2; }
      chain between { type filter hook forward priority 0; ct original ip daddr 192.168.0.0/16 drop; }
      chain outward { type nat hook postrouting priority 100
        ip saddr 192.168.1.0/24 snat to 10.88.0.101 fully-random
        ip saddr 192.168.2.0/24 snat to 10.88.0.102 fully-random
        ip saddr 192.168.3.2 snat to 10.88.0.103
      }
    }'";

fn join_from_lan(w: &World, host: &Host, lan: u8, flags: &str) -> Result<()> {
    let address = format!("192.168.{lan}.{}/24", host.number);
    host.sh(&format!("ip addr flush dev eth0 && ip addr add {address} dev eth0 && ip route replace default via 192.168.{lan}.1"))?.ok()?;
    host.start()?;
    let joined = join(w.host(1), host, flags)?;
    ensure!(joined.code == 0 && joined.stderr.is_empty(), "{joined}");
    Ok(())
}

/// Waits until the port that is published on this host leads to exactly these hosts.
fn wait_for_targets(host: &Host, ip: &str, expected: &[&str]) -> Result<()> {
    let port = SocketAddr::new(ip.parse()?, 8080);
    eventually("connections are balanced", || {
        let served = tally(&host.space.net(), port, 40)?;
        ensure!(served.keys().eq(expected), "{served:?}");
        Ok(())
    })
}

mod slow {
    use super::*;

    #[test]
    fn workers_behind_nat_join_without_flags_and_skip_each_other() {
        scenario(Setup::hosts(5), |w| {
            let h1 = w.host(1);
            w.host(5).sh(GATEWAY)?.ok()?;
            h1.start()?;
            h1.ctl("init --encryption on")?.ok()?;
            h1.ctl("network create --attachable web")?.ok()?;
            let mut servers = Vec::new();
            for (host, lan) in w.hosts()[1..].iter().zip([1, 1, 2]) {
                join_from_lan(w, host, lan, "")?;
                let sandbox =
                    host.run(&format!("web{}", host.number), "--network web --alias web -p 8080:80")?;
                servers.push((Service::begin(&sandbox.net(), 80, &host.name)?, sandbox));
            }
            wait_for_tunnels(w.host(2), 2)?;
            let apart = text(&only_finding(h1, "tunnel-apart")?, "What");
            ensure!(["h2", "h3", "h4"].iter().all(|name| apart.contains(name)), "{apart}");
            h1.restart()?;
            w.wait_until_ready(4)?;
            switch(h1, "off")?.refused_naming(&[code::FAILED], &["stays on", "behind NAT"])?;
            wait_for_targets(h1, &h1.ip, &["h2", "h3", "h4"])?;
            wait_for_targets(w.host(2), "192.168.1.2", &["h2", "h3"])
        });
    }

    #[test]
    fn node_with_an_advertised_endpoint_switches_both_ways() {
        scenario(Setup::hosts(3), |w| {
            w.host(3).sh(GATEWAY)?.ok()?;
            w.form_first(1, &[])?;
            join_from_lan(w, w.host(2), 3, "--data-path-advertise-addr 10.88.0.103")?;
            let all = sandboxes(&w.hosts()[..2])?;
            for setting in ["on", "off", "on"] {
                switch(w.host(1), setting)?.ok()?;
                reach_each_other(&all)?;
                eventually("doctor finds nothing", || ensure_healthy(w.host(1)))?;
            }
            // IPsec does not work behind NAT, so this network depends on the tunnels.
            w.host(1).ctl("network create --attachable --opt encrypted secret")?.ok()?;
            let secret = [w.host(1).run("a", "--network secret")?, w.host(2).run("b", "--network secret")?];
            reach_each_other(&secret)?;
            switch(w.host(1), "off")?.refused_naming(&[code::FAILED], &["h2", "need IPsec"])?;
            reach_each_other(&secret)
        });
    }
}
