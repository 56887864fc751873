//! Firewalls that keep nodes apart: nftables, ufw and firewalld. The commands let the nodes through, and nobody else.

use super::with_sandboxes;
use anyhow::{Result, ensure};
use ipnet::IpNet;
use std::net::IpAddr;
use swarm_health::commands::{self, FirewallRule};
use swarm_health::commands::{Direction, Traffic};
use swarm_tests::fix::{Fix, ensure_healthy, run_as_operator};
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, World, eventually, scenario};

const VXLAN: Traffic = Traffic::Udp(4789);
const GOSSIP: Traffic = Traffic::UdpAndTcp(7946);

fn addresses(numbers: &[u8]) -> Vec<IpNet> {
    numbers.iter().map(|number| IpNet::from(IpAddr::from([10, 88, 0, *number]))).collect()
}

/// Sends a VXLAN packet from a machine that is no node, and checks that the host drops it. `dropped` is a command on the host that prints
/// how many packets were dropped.
fn ensure_closed_to_others(w: &World, host: &Host, dropped: &str) -> Result<()> {
    let count = || Ok::<_, anyhow::Error>(host.sh(dropped)?.ok()?.trim().parse::<u64>()?);
    let before = count()?;
    w.wire.sh(&format!("bash -c 'echo x >/dev/udp/{}/4789'", host.ip))?.ok()?;
    eventually("an outsider's packet is dropped", || {
        ensure!(count()? > before, "{} lets everybody in", host.name);
        Ok(())
    })
}

/// Loads the chains that nftables' own service would load, with these rules. Earlier ones are replaced.
pub fn load_filter(host: &Host, input: &str, output: &str) -> Result<()> {
    let rules = format!(
        "table inet filter {{ chain input {{ type filter hook input priority filter; {input} }}; \
         chain output {{ type filter hook output priority filter; {output} }}; }}"
    );
    host.sh(&format!("nft 'add table inet filter; delete table inet filter; {rules}'"))?.ok().map(drop)
}

#[test]
fn nftables_rules_let_the_named_nodes_through_only() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let accept = |direction, traffic, numbers: &[u8]| {
            commands::nft_accept(&FirewallRule { direction, traffic, addresses: &addresses(numbers) })
        };
        load_filter(h2, "udp dport 4789 counter drop;", "")?;
        Fix::new("data-path-silent", accept(Direction::In, VXLAN, &[1, 3])).clears_finding(h1, h2)?;
        all_ping(&sandboxes.iter().collect::<Vec<_>>())?;
        ensure_closed_to_others(
            w,
            h2,
            "nft list chain inet filter input | sed -n 's/.*counter packets \\([0-9]*\\).*/\\1/p'",
        )?;

        load_filter(h2, "", "udp dport 4789 drop;")?;
        Fix::new("data-path-dropped", accept(Direction::Out, VXLAN, &[1, 3])).clears_finding(h1, h2)?;

        load_filter(h2, "th dport 7946 drop;", "")?;
        Fix::new("gossip-silent", accept(Direction::In, GOSSIP, &[1, 3])).clears_finding(h1, h2)?;
        load_filter(h2, "", "")?;

        load_filter(h1, "ip saddr 10.88.0.3 tcp dport 2377 drop;", "")?;
        // The manager cannot know why h3 has no session. h3 can.
        Fix::new("no-session", commands::examine()).find(h1)?;
        let told = run_as_operator(h3, &commands::examine())?;
        ensure!(told.stdout.contains("Accept TCP 2377 on h1 from h3"), "{told}");
        Fix::new("manager-port", accept(Direction::In, Traffic::Tcp(2377), &[3])).clears_finding(h3, h1)?;
        eventually("everything is healthy", || ensure_healthy(h1))
    });
}

#[test]
fn iptables_rules_let_the_named_nodes_through_only() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        let accept = |direction, traffic| {
            commands::iptables_accept(&FirewallRule { direction, traffic, addresses: &addresses(&[1, 3]) })
        };
        h2.sh("iptables -A INPUT -p udp --dport 4789 -j DROP")?.ok()?;
        Fix::new("data-path-silent", accept(Direction::In, VXLAN)).clears_finding(h1, h2)?;
        all_ping(&sandboxes.iter().collect::<Vec<_>>())?;
        let dropped = "iptables -xnvL INPUT | awk '/DROP.*dpt:4789/ {print $1}'";
        ensure_closed_to_others(w, h2, dropped)?;
        h2.sh("iptables -A OUTPUT -p udp --dport 4789 -j DROP")?.ok()?;
        Fix::new("data-path-dropped", accept(Direction::Out, VXLAN)).clears_finding(h1, h2)?;
        for port in ["udp --dport", "tcp --dport"] {
            h2.sh(&format!("iptables -A INPUT -p {port} 7946 -j DROP"))?.ok()?;
        }
        Fix::new("gossip-silent", accept(Direction::In, GOSSIP)).clears_finding(h1, h2)
    });
}

/// Lets a host change a directory of /etc without changing the machine's.
pub fn own_directory(host: &Host, name: &str) -> Result<()> {
    let script = format!(
        "mkdir -p /run/own/{name} /run/work/{name} && mount -t overlay overlay \
         -o lowerdir=/etc/{name},upperdir=/run/own/{name},workdir=/run/work/{name} /etc/{name}"
    );
    host.sh(&script)?.ok().map(drop)
}

#[test]
fn ufw_lets_the_named_nodes_through_only() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        own_directory(h2, "ufw")?;
        // The second rule may be what keeps the packets out, so the fix's rule has to come before it.
        h2.sh("ufw --force enable && ufw allow 7946 && ufw deny 4789/udp")?.ok()?;
        Fix::new("data-path-silent", commands::ufw_allow(Direction::In, VXLAN, &addresses(&[1, 3])))
            .clears_finding(h1, h2)?;
        all_ping(&sandboxes.iter().collect::<Vec<_>>())?;
        let dropped = "iptables -xnvL ufw-user-input | awk '/DROP.*dpt:4789/ {print $1}'";
        ensure_closed_to_others(w, h2, dropped)?;
        h2.sh("ufw reload")?.ok()?;
        eventually("the rule outlasts a reload", || ensure_healthy(h1))?;

        h2.sh("ufw deny out 4789/udp")?.ok()?;
        Fix::new("data-path-dropped", commands::ufw_allow(Direction::Out, VXLAN, &addresses(&[1, 3])))
            .clears_finding(h1, h2)?;
        // No finding can be caused for these two, so their commands are only run. ufw lets gossip pass, because both sides send it.
        // ESP is tested only in virtual machines, whose kernel supports it.
        for traffic in [GOSSIP, Traffic::Esp] {
            run_as_operator(h2, &commands::ufw_allow(Direction::In, traffic, &addresses(&[1, 3])))?.ok()?;
        }
        let rules = h2.sh("ufw status")?.ok()?;
        // One rule each for VXLAN in, VXLAN out, gossip and ESP.
        ensure!(rules.matches("10.88.0.1").count() == 4, "{rules}");
        Ok(())
    });
}

pub fn start_firewalld(host: &Host) -> Result<()> {
    own_directory(host, "firewalld")?;
    let start = "mkdir -p /run/dbus && dbus-daemon --system --fork --nopidfile; \
                 (setsid firewalld --nofork --nopid --log-file /run/firewalld.log </dev/null >/dev/null 2>&1 &)";
    host.sh(start)?.ok()?;
    eventually("firewalld runs", || host.sh("firewall-cmd --state")?.ok())?;
    Ok(())
}

#[test]
fn firewalld_lets_the_named_nodes_through_only() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.form(&["worker", "worker"])?;
        let (_outside, sandboxes) = with_sandboxes(w)?;
        let (h1, h2) = (w.host(1), w.host(2));
        start_firewalld(h2)?;
        h2.sh("firewall-cmd --add-port=7946/udp --add-port=7946/tcp")?.ok()?;
        Fix::new("data-path-silent", commands::firewalld_accept(VXLAN, &addresses(&[1, 3])))
            .clears_finding(h1, h2)?;
        all_ping(&sandboxes.iter().collect::<Vec<_>>())?;

        // No finding can be caused for these two, so their commands are only run. firewalld lets gossip pass, because both sides send
        // it. ESP is tested only in virtual machines, whose kernel supports it.
        for traffic in [GOSSIP, Traffic::Esp] {
            run_as_operator(h2, &commands::firewalld_accept(traffic, &addresses(&[1, 3])))?.ok()?;
        }
        h2.sh("firewall-cmd --reload")?.ok()?;
        eventually("the rules outlast a reload", || ensure_healthy(h1))?;
        let rules = h2.sh("firewall-cmd --list-rich-rules")?.ok()?;
        // For each of the two nodes: VXLAN, gossip over UDP and over TCP, and ESP.
        ensure!(rules.lines().count() == 8 && rules.lines().all(|rule| rule.contains("10.88.0.")), "{rules}");
        let ports = h2.sh("firewall-cmd --list-ports")?.ok()?;
        ensure!(ports.is_empty(), "open to everybody: {ports}");
        Ok(())
    });
}
