//! Compares the whole network state of hosts before their first network and after their last one, and after `leave`.

use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::{Host, Setup, World, eventually, scenario, within};

/// The commands that print the state, in several parts.
const PARTS: [&str; 10] = [
    "nft list ruleset",
    "ip -o link show | sed 's/^[0-9]*: //'",
    "ip -o address show scope global | sed 's/^[0-9]*: //'",
    "ip -4 route show table all",
    // The kernel adds link-local and multicast routes by itself once an interface has a carrier.
    "ip -6 route show table all | grep -v 'fe80:\\|^multicast'",
    "ip rule; ip -6 rule; ip neighbour show nud permanent",
    "ip xfrm policy; ip xfrm state",
    "tc qdisc show | sort",
    "ls /run/netns /run/swarmd/netns 2>/dev/null",
    // `leave` keeps forwarding, and with it the kernel changes how redirects are handled.
    "sysctl -a 2>/dev/null | grep '^net.\\(core\\|ipv4\\|ipv6\\)' | grep -v 'forward\\|accept_redirects'",
];

type HostState = Vec<String>;

fn state(host: &Host) -> Result<HostState> {
    PARTS.iter().map(|part| host.sh(&format!("{part}; true"))?.ok()).collect()
}

/// Checks that a host is as before, and says what differs.
fn is_as_before(host: &Host, before: &HostState) -> Result<()> {
    for (part, (before, now)) in PARTS.iter().zip(before.iter().zip(state(host)?)) {
        let only_in = |one: &str, other: &str| {
            let lines = one.lines().filter(|line| !other.lines().any(|same| same == *line));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        let (gone, new) = (only_in(before, &now), only_in(&now, before));
        ensure!(gone.is_empty() && new.is_empty(), "{}: `{part}`: new: {new:#?}, gone: {gone:#?}", host.name);
    }
    Ok(())
}

/// Uses everything that swarmd adds to a host, and ends it again: on the first host by commands, and on the second while its daemon is
/// stopped.
fn use_networks(w: &World) -> Result<()> {
    let (h1, h2) = (w.host(1), w.host(2));
    let networks = ["plain", "balanced", "inner", "six"];
    for (name, flags) in networks.iter().zip(["", "--vip", "--internal", "--ipv6"]) {
        h1.ctl(&format!("network create --attachable {flags} {name}"))?.ok()?;
    }
    for host in w.hosts() {
        host.ctl("network create -d bridge here")?.ok()?;
    }
    let all = "--network plain --network balanced --network inner --network six --network here";
    let ports = "--alias web -p 8080:80 -p 53:53/udp -p 0.0.0.0:8443:443";
    let (a, b) = (h1.run("a", &format!("{all} {ports}"))?, h2.run("b", &format!("{all} {ports}"))?);
    let (c, d) = (h1.attach("c", "--network balanced")?, h2.attach("d", "--network balanced")?);
    all_ping(&[&c, &d])?;
    let pid = h2.sandbox_pid("b")?;
    h2.kill()?;
    h2.sh(&format!("kill -9 {pid} && ip netns del d"))?.ok()?;
    a.remove()?;
    c.remove()?;
    h1.sh("ip netns del c")?.ok()?;
    h2.start()?;
    drop((b, d));
    for name in networks {
        within(Duration::from_secs(30), "the network can be removed", || {
            h1.ctl(&format!("network rm {name}"))?.ok()
        })?;
    }
    for host in w.hosts() {
        host.ctl("network rm here")?.ok()?;
    }
    Ok(())
}

#[test]
fn host_looks_as_before_after_its_last_network_and_leave() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let fresh = w.hosts().iter().map(state).collect::<Result<Vec<_>>>()?;
        w.form(&["worker"])?;
        let mut members = Vec::new();
        for host in w.hosts() {
            members.push(eventually("the gateway is set up", || {
                let state = state(host)?;
                let has = |text: &str| state.iter().any(|part| part.contains(text));
                ensure!(has("swarm_gwbridge") && has("masquerade") && has("ct timeout"));
                Ok(state)
            })?);
        }
        use_networks(w)?;
        for (host, before) in w.hosts().iter().zip(&members) {
            within(Duration::from_secs(40), "nothing is left of the networks", || {
                is_as_before(host, before)
            })?;
        }
        w.host(2).ctl("leave")?.ok()?;
        w.host(1).ctl("leave --force")?.ok()?;
        for (host, before) in w.hosts().iter().zip(&fresh) {
            eventually("nothing is left of the cluster", || is_as_before(host, before))?;
        }
        Ok(())
    });
}

/// All sandboxes get new rules when an endpoint appears behind the virtual address, which takes a while. They are detached meanwhile.
#[test]
fn detached_namespaces_keep_no_rules() {
    const NAMESPACES: usize = 24;
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let host = w.host(1);
        host.ctl("network create --attachable --vip my_net")?.ok()?;
        let _first = host.run("first", "--network my_net --alias web")?;
        let names: Vec<String> = (1..=NAMESPACES).map(|number| format!("ns{number}")).collect();
        let rules = |name: &str| host.sh(&format!("ip netns exec {name} nft list tables"))?.ok();
        for name in &names {
            host.attach(name, "--network my_net")?;
        }
        for name in &names {
            eventually("the virtual address is redirected", || {
                ensure!(rules(name)?.contains("swarmd-mesh"));
                Ok(())
            })?;
        }
        std::thread::scope(|scope| {
            let second = scope.spawn(|| host.run("second", "--network my_net --alias web").map(drop));
            eventually("the first rules change", || {
                let all = "for n in /run/netns/*; do nsenter --net=$n nft list table ip swarmd-mesh; done";
                ensure!(host.sh(all)?.ok()?.contains("numgen"));
                Ok(())
            })?;
            let detach = |name| scope.spawn(move || host.ctl(&format!("detach {name}"))?.ok().map(drop));
            let all: Vec<_> = names.iter().map(detach).chain([second]).collect();
            all.into_iter().try_for_each(|one| one.join().map_err(|_| anyhow::anyhow!("panicked"))?)
        })?;
        for name in &names {
            eventually("no rules are left", || {
                let left = rules(name)?;
                ensure!(left.is_empty(), "{name}: {left}");
                Ok(())
            })?;
        }
        Ok(())
    });
}

#[test]
fn namespace_that_was_made_again_is_attached_at_once() {
    scenario(Setup::hosts(1), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        h1.ctl("network create my_net")?.ok()?;
        for _ in 0..3 {
            h1.sh("ip netns del blue 2>/dev/null; ip netns add blue")?.ok()?;
            h1.ctl("attach --network my_net --name blue --netns /run/netns/blue")?.ok()?;
        }
        h1.sh("ip netns exec blue ip -br addr show eth0 | grep -q UP && ip netns del blue")?.ok().map(drop)
    });
}
