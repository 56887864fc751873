//! Tests nodes whose addresses change, one at a time or all at once.

use crate::code;
use anyhow::{Context, Result, ensure};
use std::time::Duration;
use swarm_tests::sandbox::all_ping;
use swarm_tests::world::OUTSIDE;
use swarm_tests::{
    Host, Setup, World, create_network, eventually, scenario, view, wait_until_writable, within,
};

/// A node's ids and addresses, as one of the managers shows them.
#[derive(Debug, PartialEq, Eq)]
struct NodeIdentity {
    id: String,
    raft_id: Option<i64>,
    /// The node address, the data-path address and, for a manager, its Raft address.
    addresses: Vec<String>,
}

fn inspect_node(asked: &Host, name: &str) -> Result<NodeIdentity> {
    let node = view::object(&asked.ctl(&format!("node inspect --format json {name}"))?.ok()?)?;
    let (status, manager) = (view::find(&node, "status"), view::find(&node, "manager_status"));
    let of = |part: Option<&serde_json::Value>, key: &str| part.and_then(|value| view::text(value, key));
    let addresses = [of(status, "addr"), of(status, "data_path_addr"), of(manager, "addr")];
    Ok(NodeIdentity {
        id: view::text(&node, "id").context("no id")?,
        raft_id: manager.and_then(|value| view::number(value, "raft_id")),
        addresses: addresses.into_iter().flatten().collect(),
    })
}

/// Replaces the address of eth0, as a new DHCP lease would.
fn change_address(host: &Host, last: u8) -> Result<String> {
    let ip = format!("10.88.0.{last}");
    host.sh(&format!(
        "ip addr flush dev eth0 && ip addr add {ip}/24 dev eth0 && ip route replace default via {OUTSIDE}"
    ))?
    .ok()?;
    Ok(ip)
}

/// Waits until `asked` reaches the node at `ip` and shows it with the same ids as `before`.
fn wait_until_found_at(asked: &Host, name: &str, ip: &str, before: &NodeIdentity) -> Result<()> {
    eventually(&format!("{name} is found at {ip}"), || {
        let now = inspect_node(asked, name)?;
        ensure!(
            (&now.id, now.raft_id) == (&before.id, before.raft_id),
            "the ids changed: {now:?}, before {before:?}"
        );
        let wanted = before.addresses.len();
        let there = now.addresses.iter().filter(|addr| addr.split(':').next() == Some(ip)).count();
        ensure!(there == wanted, "{now:?}");
        let row = asked.nodes()?.into_iter().find(|n| n.hostname == name).context("not listed")?;
        ensure!(row.status == "Ready" && row.manager != "Unreachable", "{row:?}");
        let addresses = asked.ctl_args(&["node", "ls", "--format", "{{.Hostname}} {{.Addr}}"])?.ok()?;
        ensure!(addresses.contains(&format!("{name} {ip}")), "{addresses}");
        Ok(())
    })
}

#[test]
fn unreachable_manager_cannot_join() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.start()?;
        let token = h1.token("manager")?;
        h2.ctl(&format!("join --token {token} --advertise-addr 10.88.0.99 10.88.0.1:2377"))?
            .refused_naming(&[code::FAILED], &["10.88.0.99", "--advertise-addr"])?;
        h2.ensure_outside()?;
        ensure!(h1.nodes()?.len() == 1, "a node whose join was refused is listed");
        ensure!(
            view::number(&h1.info()?, "managers") == Some(1),
            "a node whose join was refused is a member of Raft"
        );
        create_network(h1, "still_decides")?;
        h2.ctl(&format!("join --token {token} 10.88.0.1:2377"))?.ok()?;
        w.wait_until_ready(2)
    });
}

#[test]
fn manager_is_found_at_its_new_address() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        create_network(h1, "my_net")?;
        let (a, b, c) = (
            h1.run("a", "--network my_net")?,
            h2.run("b", "--network my_net")?,
            h3.run("c", "--network my_net")?,
        );
        all_ping(&[&a, &b, &c])?;
        let (leader, follower) = (inspect_node(h2, "h1")?, inspect_node(h1, "h3")?);
        // A follower's address changes while its daemon runs.
        let ip = change_address(h3, 103)?;
        wait_until_found_at(h1, "h3", &ip, &follower)?;
        wait_until_writable("h3 accepts writes", h3, "by_h3")?;
        ensure!(
            h3.ctl("join-token worker")?.ok()?.contains(&format!("{ip}:2377")),
            "the join line names the old address"
        );
        all_ping(&[&a, &b, &c])?;
        // The follower's address changes while its daemon is stopped.
        h3.stop()?;
        let ip = change_address(h3, 113)?;
        h3.start()?;
        wait_until_found_at(h1, "h3", &ip, &follower)?;
        all_ping(&[&a, &b, &c])?;
        // The leader's address changes.
        let ip = change_address(h1, 101)?;
        wait_until_found_at(h2, "h1", &ip, &leader)?;
        wait_until_writable("h1 accepts writes", h1, "by_h1")?;
        all_ping(&[&a, &b, &c])?;
        // By now the replicated records hold the new addresses, so the managers find each other after a restart.
        for host in [h2, h3, h1] {
            host.restart()?;
        }
        wait_until_writable("the managers accept writes", h2, "after")?;
        w.wait_until_ready(3)
    });
}

#[test]
fn worker_is_found_at_its_new_address() {
    scenario(Setup::hosts(2), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        let before = inspect_node(h1, "h2")?;
        let ip = change_address(h2, 102)?;
        wait_until_found_at(h1, "h2", &ip, &before)?;
        all_ping(&[&a, &b])?;
        h2.kill()?;
        let ip = change_address(h2, 112)?;
        h2.start()?;
        wait_until_found_at(h1, "h2", &ip, &before)?;
        all_ping(&[&a, &b])
    });
}

fn restart_all_with_new_addresses(w: &World) -> Result<Vec<String>> {
    w.hosts().iter().try_for_each(Host::kill)?;
    let number = |host: &Host| u8::try_from(host.number).unwrap_or_default() + 100;
    let addresses = w.hosts().iter().map(|host| change_address(host, number(host))).collect();
    w.hosts().iter().try_for_each(Host::start)?;
    addresses
}

/// The quorum is lost for a moment and comes back without an operator.
#[test]
fn two_of_three_managers_change_address_at_once() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.form(&["manager", "manager"])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        let (h2_before, h3_before) = (inspect_node(h1, "h2")?, inspect_node(h1, "h3")?);
        let (h2_ip, h3_ip) = (change_address(h2, 102)?, change_address(h3, 103)?);
        wait_until_found_at(h1, "h2", &h2_ip, &h2_before)?;
        wait_until_found_at(h1, "h3", &h3_ip, &h3_before)?;
        h1.stop()?;
        wait_until_writable("the two have found each other", h2, "by_two")
    });
}

#[test]
fn all_addresses_change_at_once() {
    scenario(Setup::hosts(4).quick_elections(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h4.run("b", "--network my_net")?);
        let before: Vec<NodeIdentity> =
            ["h1", "h2", "h3", "h4"].iter().map(|n| inspect_node(h1, n)).collect::<Result<_>>()?;
        let addresses = restart_all_with_new_addresses(w)?;
        h1.ctl("network create lost")?.refused(&[code::UNAVAILABLE])?;
        h2.ctl("rejoin 10.88.0.77:2377")?
            .refused_naming(&[code::UNAVAILABLE], &["10.88.0.77", "nothing was changed"])?;
        // One `rejoin` on each node is enough. h1 needs none, because h2 connects to h1 and sends the new address of h2.
        let said = h2.ctl("rejoin 10.88.0.77:2377 10.88.0.101")?.ok()?;
        ensure!(said.contains("Manager h1") && said.contains("10.88.0.102:2377"), "{said}");
        wait_until_writable("two of three decide", h1, "two_of_three")?;
        h3.ctl("rejoin 10.88.0.102")?.ok()?;
        h4.ctl("rejoin 10.88.0.103")?.ok()?;
        for ((host, ip), before) in w.hosts().iter().zip(&addresses).zip(&before) {
            wait_until_found_at(h1, &host.name, ip, before)?;
        }
        all_ping(&[&a, &b])?;
        // The nodes keep the new addresses on disk, so a restart needs no further `rejoin`.
        w.hosts().iter().try_for_each(Host::kill)?;
        w.hosts().iter().try_for_each(Host::start)?;
        w.wait_until_ready(4)?;
        wait_until_writable("the managers accept writes", h3, "after")
    });
}

#[test]
fn rejoin_to_another_cluster_is_refused() {
    scenario(Setup::hosts(3).never_retried(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h1.ctl("init")?.ok()?;
        h2.ctl("init")?.ok()?;
        h1.ctl("rejoin 10.88.0.2")?
            .refused_naming(&[code::REFUSED], &["another cluster", "nothing was changed"])?;
        h1.ctl("rejoin 10.88.0.1")?.refused_naming(&code::BAD_INPUT, &["this node itself"])?;
        h1.ctl("rejoin 10.88.0.1:x")?.refused(&code::BAD_INPUT)?;
        h3.ctl("rejoin 10.88.0.1")?.refused_naming(&[code::FAILED], &["not part of a swarm", "join"])?;
        create_network(h1, "still")?;
        ensure!(h1.nodes()?.len() == 1 && h2.nodes()?.len() == 1);
        Ok(())
    });
}

/// A new cluster is forced on h1, which also gets a new address. The other two managers do not find h1 at its old address, so
/// they form the old cluster's quorum again, until `rejoin` moves them to h1.
#[test]
fn rejoin_moves_nodes_to_the_recovered_cluster() {
    scenario(Setup::hosts(4).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4) = (w.host(1), w.host(2), w.host(3), w.host(4));
        w.hosts().iter().try_for_each(Host::kill)?;
        change_address(h1, 101)?;
        h1.start()?;
        h1.ctl("init --force-new-cluster")?.ok()?;
        create_network(h1, "my_net")?;
        [h2, h3, h4].into_iter().try_for_each(Host::start)?;
        wait_until_writable("the former cluster has its quorum again", h2, "of_the_past")?;
        // The recovered cluster does not return to an earlier epoch.
        h1.ctl("rejoin 10.88.0.2")?
            .refused_naming(&[code::REFUSED], &["earlier epoch", "nothing was changed"])?;
        for host in [h4, h2, h3] {
            host.ctl("rejoin 10.88.0.101")?.ok()?;
        }
        within(Duration::from_secs(40), "all are workers of the recovered cluster", || {
            for host in [h2, h3, h4] {
                ensure!(view::text(&host.info()?, "role").as_deref() == Some("worker"), "{}", host.name);
            }
            w.wait_until_ready(4)
        })?;
        h2.run("a", "--network my_net").map(drop)
    });
}

/// The managers are lost permanently, and their cluster is restored on a host that was not a member of it.
#[test]
fn rejoin_moves_nodes_to_a_restored_cluster() {
    scenario(Setup::hosts(5).never_retried(), |w| {
        w.form_first(4, &["manager", "manager", "worker"])?;
        let (h1, h2, h3, h4, h5) = (w.host(1), w.host(2), w.host(3), w.host(4), w.host(5));
        create_network(h1, "my_net")?;
        let a = h4.run("a", "--network my_net")?;
        let before = inspect_node(h1, "h4")?;
        let (secret, file) = (w.dir().join("passphrase"), w.dir().join("swarm.backup"));
        std::fs::write(&secret, "correct horse battery\n")?;
        let files = format!("--passphrase-file {} {}", secret.display(), file.display());
        h1.ctl(&format!("backup {files}"))?.ok()?;
        [h1, h2, h3].into_iter().try_for_each(Host::kill)?;
        h5.start()?;
        h5.ctl(&format!("restore {files}"))?.ok()?;
        // h4 is a worker that never stopped, h3 a former manager that no longer finds the other managers.
        h4.ctl("rejoin 10.88.0.5")?.ok()?;
        wait_until_found_at(h5, "h4", "10.88.0.4", &before)?;
        h3.start()?;
        h3.ctl("rejoin 10.88.0.5")?.ok()?;
        eventually("the former manager is a worker there", || {
            ensure!(view::text(&h3.info()?, "role").as_deref() == Some("worker"));
            let row = h5.nodes()?.into_iter().find(|n| n.hostname == "h3").context("not listed")?;
            ensure!(row.status == "Ready" && row.manager.is_empty(), "{row:?}");
            Ok(())
        })?;
        let b = h3.run("b", "--network my_net")?;
        all_ping(&[&a, &b])
    });
}

/// An address given with `--advertise-addr` stays until an operator gives another one.
#[test]
fn rejoin_replaces_the_advertised_address() {
    scenario(Setup::hosts(2).quick_elections(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("init --advertise-addr 10.88.0.1")?.ok()?;
        h2.ctl(&format!("join --token {} --advertise-addr 10.88.0.2 10.88.0.1", h1.token("manager")?))?
            .ok()?;
        w.wait_until_ready(2)?;
        let before = inspect_node(h1, "h2")?;
        h2.ctl("rejoin --advertise-addr 10.88.0.99 10.88.0.1")?
            .refused_naming(&[code::FAILED], &["10.88.0.99", "--advertise-addr", "nothing was changed"])?;
        ensure!(view::text(&h2.info()?, "node_addr").as_deref() == Some("10.88.0.2"));
        let ip = change_address(h2, 102)?;
        h2.ctl(&format!("rejoin --advertise-addr {ip} 10.88.0.1"))?.ok()?;
        wait_until_found_at(h1, "h2", &ip, &before)?;
        wait_until_writable("h2 accepts writes", h2, "by_h2")
    });
}

/// The messages must name the missing address and the command that helps, not an election that finds no leader.
#[test]
fn manager_without_its_advertised_address_suggests_rejoin() {
    scenario(Setup::hosts(3).quick_elections(), |w| {
        w.hosts().iter().try_for_each(Host::start)?;
        let (h1, h2) = (w.host(1), w.host(2));
        h1.ctl("init --advertise-addr 10.88.0.1")?.ok()?;
        for host in [h2, w.host(3)] {
            host.ctl(&format!("join --token {} 10.88.0.1", h1.token("manager")?))?.ok()?;
        }
        w.wait_until_ready(3)?;
        let before = inspect_node(h2, "h1")?;
        let ip = change_address(h1, 101)?;
        for host in [h1, h2] {
            within(Duration::from_secs(40), "the command that helps is named", || {
                for shows in ["info", "node ls"] {
                    let said = host.ctl(shows)?;
                    let said = format!("{}{}", said.stdout, said.stderr);
                    ensure!(said.contains("h1 runs") && said.contains("rejoin --advertise-addr"), "{said}");
                }
                Ok(())
            })?;
        }
        wait_until_writable("the others decide", h2, "meanwhile")?;
        // If h1 already knows the new leader, it forwards the write, which then succeeds. Its connections from the address that is gone end
        // after some seconds; a write on one of them is not confirmed, although it may have been made.
        eventually("h1 writes, or names the command that helps", || {
            let change = h1.ctl("network create from_h1")?;
            if change.code != 0 && !change.stderr.contains("exists") {
                change.refused_naming(&[code::UNAVAILABLE], &["rejoin --advertise-addr"])?;
            }
            Ok(())
        })?;
        h1.ctl(&format!("rejoin --advertise-addr {ip} 10.88.0.2"))?.ok()?;
        wait_until_found_at(h2, "h1", &ip, &before)
    });
}

/// Managers accept a worker's address without connecting to it, so an address that cannot work is refused by its value.
#[test]
fn worker_with_an_unusable_address_is_refused() {
    scenario(Setup::hosts(2), |w| {
        w.form_first(1, &[])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.start()?;
        let token = h1.token("worker")?;
        h2.ctl(&format!("join --token {token} --advertise-addr 127.0.0.1 10.88.0.1"))?
            .refused_naming(&code::BAD_INPUT, &["loopback"])?;
        h2.ensure_outside()?;
        h2.ctl(&format!("join --token {token} 10.88.0.1"))?.ok()?;
        w.wait_until_ready(2)?;
        create_network(h1, "my_net")?;
        let (a, b) = (h1.run("a", "--network my_net")?, h2.run("b", "--network my_net")?);
        for slip in ["127.0.0.1", "0.0.0.0", "224.0.0.1", "255.255.255.255", "10.88.0.99"] {
            h2.ctl(&format!("rejoin --advertise-addr {slip} 10.88.0.1"))?
                .refused_naming(&code::BAD_INPUT, &["--advertise-addr", slip, "nothing was changed"])?;
        }
        ensure!(view::text(&h2.info()?, "node_addr").as_deref() == Some("10.88.0.2"));
        all_ping(&[&a, &b])
    });
}

#[test]
fn rejoin_of_a_removed_node_is_refused() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        w.form(&["worker"])?;
        let (h1, h2) = (w.host(1), w.host(2));
        h2.ctl("rejoin 10.88.0.1")?.ok()?;
        h1.ctl("node rm self")?.refused_naming(&[code::FAILED], &["is a manager", "node demote"])?;
        h1.ctl("node rm --force h2")?.ok()?;
        eventually("the manager has removed it", || {
            h2.ctl("rejoin 10.88.0.1")?
                .refused_naming(
                    &[code::REFUSED],
                    &["is not a member", "leave --force", "nothing was changed"],
                )
                .map(drop)
        })
    });
}

/// Makes this host resolve `name` to `ip`, with an /etc/hosts that no other host sees.
fn set_hosts_entry(host: &Host, name: &str, ip: &str) -> Result<()> {
    host.sh(&format!(
        "grep -q /etc/hosts /proc/mounts || {{ cp /etc/hosts /run/hosts && mount --bind /run/hosts /etc/hosts; }}\n\
         sed '/{name}/d' /etc/hosts >/run/hosts.new && cat /run/hosts.new >/etc/hosts && echo {ip} {name} >>/etc/hosts"
    ))?
    .ok()
    .map(drop)
}

#[test]
fn worker_finds_its_only_manager_by_host_name() {
    scenario(Setup::hosts(3), |w| {
        w.form_first(1, &[])?;
        let (h1, h2, h3) = (w.host(1), w.host(2), w.host(3));
        h3.start()?;
        h3.ctl("init")?.ok()?;
        set_hosts_entry(h2, "manager.example", "10.88.0.1")?;
        h2.start()?;
        // Nobody answers at the first address, and the second belongs to another cluster.
        let token = h1.token("worker")?;
        h2.ctl(&format!("join --token {token} 10.88.0.77:2377 10.88.0.3 manager.example"))?.ok()?;
        w.wait_until_ready(2)?;
        create_network(h1, "my_net")?;
        let before = inspect_node(h1, "h2")?;
        change_address(h1, 101)?;
        set_hosts_entry(h2, "manager.example", "10.88.0.101")?;
        within(Duration::from_secs(40), "the worker is back without a command", || {
            h2.run("a", "--network my_net").map(drop)
        })?;
        wait_until_found_at(h1, "h2", "10.88.0.2", &before)
    });
}
