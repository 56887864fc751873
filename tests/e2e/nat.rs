//! Tests a node behind a gateway that translates its address one to one, as cloud providers do.

use crate::code;
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_health::commands;
use swarm_tests::fix::Fix;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, create_network, scenario, view, within};

const INNER: &str = "192.168.77.2";
const OUTER: &str = "10.88.0.102";

/// Puts `host` behind `gateway`. The two share a wire with the others, but these have no route to the inner network.
fn put_behind(gateway: &Host, host: &Host) -> Result<()> {
    gateway
        .sh(&format!(
            "set -e
            for scope in all eth0; do echo 0 >/proc/sys/net/ipv4/conf/$scope/send_redirects; done
            echo 1 >/proc/sys/net/ipv4/ip_forward
            ip addr add 192.168.77.1/24 dev eth0
            ip addr add {OUTER}/24 dev eth0
            nft -f - <<END
            table ip nat {{
              chain inwards {{ type nat hook prerouting priority -100; ip daddr {OUTER} dnat to {INNER}; }}
              chain outwards {{ type nat hook postrouting priority 100; ip saddr {INNER} snat to {OUTER}; }}
            }}
END"
        ))?
        .ok()?;
    host.sh(&format!(
        "ip addr flush dev eth0 && ip addr add {INNER}/24 dev eth0 && ip route replace default via 192.168.77.1"
    ))?
    .ok()
    .map(drop)
}

#[test]
fn containers_are_reached_through_a_nat_gateway() {
    scenario(Setup::hosts(3), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        put_behind(w.host(3), h2)?;
        h2.start()?;
        let token = h1.token("worker")?;
        let joined = h2.ctl(&format!("join --token {token} 10.88.0.1"))?;
        let fix = format!("--data-path-advertise-addr {OUTER}");
        ensure!(joined.code == 0 && joined.stderr.contains(&fix), "join does not name the cure: {joined}");
        w.wait_until_ready(2)?;
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        within(Duration::from_secs(60), "doctor blames the gateway alone", || {
            let said = h1.ctl("doctor")?.stdout;
            ensure!(said.contains(&fix) && !said.contains("Accept UDP"), "{said}");
            Ok(())
        })?;
        let command = commands::rejoin_behind_nat(OUTER.parse()?);
        Fix { words: &[("MANAGER", "10.88.0.1")], ..Fix::new("data-path-translated", command) }
            .run(h1, h2)?;
        within(Duration::from_secs(40), "the containers reach each other", || all_ping(&[&a, &b]))?;
        let info = h2.info()?;
        let shown =
            ["node_addr", "data_path_addr", "data_path_advertise_addr"].map(|key| view::text(&info, key));
        ensure!(shown == [OUTER, INNER, OUTER].map(|ip| Some(ip.to_owned())), "{shown:?}");
        h1.ctl("network create --opt encrypted secret")?.ok()?;
        h2.ctl("run --network secret -- true")?
            .refused_naming(&[code::RUN_FAILED], &["secret", "NAT gateway"])?;
        within(Duration::from_secs(60), "doctor finds nothing", || {
            let said = h1.ctl("doctor")?;
            ensure!(said.code == 0, "{}", said.stdout);
            Ok(())
        })
        .map(drop)
    });
}
