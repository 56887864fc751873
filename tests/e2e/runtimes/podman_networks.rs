//! Tests names in Podman containers that are on Podman's own networks and on the cluster's.

use anyhow::{Result, ensure};
use swarm_tests::dns::{DnsAnswer, Upstream};
use swarm_tests::podman::{Podman, uses_netavark};
use swarm_tests::world::{OUTSIDE, SECOND_OUTSIDE};
use swarm_tests::{Setup, eventually, scenario};

/// Waits until every server in the container's `resolv.conf` resolves each name to its address, so that neither the order of the servers
/// nor the resolver's strategy matters. `None`: the name does not exist.
fn every_server_resolves(podman: &Podman<'_>, container: &str, names: &[(&str, Option<&str>)]) -> Result<()> {
    let conf = podman.call_ok(&format!("exec {container} cat /etc/resolv.conf"))?;
    let servers: Vec<&str> = conf.lines().filter_map(|line| line.strip_prefix("nameserver ")).collect();
    ensure!(!servers.is_empty(), "{conf}");
    for server in servers {
        for (name, address) in names {
            let expected = address.map_or("NXDOMAIN".to_owned(), |address| format!("Address: {address}"));
            eventually(&format!("{container} gets {expected} for {name} from {server}"), || {
                let said = podman.call(&format!("exec {container} nslookup -type=a {name}. {server}"))?;
                ensure!(said.stdout.contains(&expected), "{said}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

#[test]
fn podman_container_resolves_names_of_its_own_and_of_cluster_networks() {
    if !uses_netavark() {
        return println!("not tested: without PODMAN_DIR, Podman uses CNI and has no name server");
    }
    scenario(Setup::hosts(1).never_retried(), |w| {
        w.form(&[])?;
        let h1 = w.host(1);
        // The host's server has a machine for every name.
        let company =
            Upstream::start(&w.wire.net(), OUTSIDE, |_| DnsAnswer::Address([10, 88, 0, 99].into()))?;
        let _chosen =
            Upstream::start(&w.wire.net(), SECOND_OUTSIDE, |_| DnsAnswer::Address([10, 88, 0, 98].into()))?;
        h1.sh("echo search corp.example >>/etc/resolv.conf")?.ok()?;
        h1.ctl("network create --attachable --subnet 10.7.0.0/24 my_net")?.ok()?;
        h1.ctl("network create --attachable --internal --subnet 10.8.0.0/24 inner")?.ok()?;
        h1.run("web", "--network my_net --ip 10.7.0.50")?;
        h1.run("vault", "--network inner --ip 10.8.0.50")?;
        let podman = h1.podman()?;
        podman.add_cluster_network("my_net")?;
        podman.add_cluster_network("inner")?;
        podman.call_ok("network create --subnet 10.99.0.0/24 --subnet fd99::/64 own")?;
        podman.call_ok("network create --internal --subnet 10.98.0.0/24 closed")?;
        let (web, db) = (("web", Some("10.7.0.50")), ("db", Some("10.99.0.50")));

        // The peer starts later, so the daemon has to notice it.
        podman.run(
            "app",
            &format!("--uidmap 0:100000:65536 --network own --network my_net --dns {SECOND_OUTSIDE}"),
        )?;
        podman.run("db", "--network own:ip=10.99.0.50 --network closed:ip=10.98.0.50")?;
        every_server_resolves(&podman, "app", &[web, db, ("example.com", Some("10.88.0.98"))])?;
        h1.kill()?;
        every_server_resolves(&podman, "app", &[web, db, ("example.com", Some("10.88.0.98"))])?;
        h1.start()?;
        every_server_resolves(&podman, "app", &[web])?;

        podman.run("job", "--network inner")?;
        podman.call_ok("network connect closed job")?;
        let internal = [("vault", Some("10.8.0.50")), ("db", Some("10.98.0.50")), ("example.com", None)];
        every_server_resolves(&podman, "job", &internal)?;
        // The search list lacks Podman's domain, and has the company's.
        podman.call_ok("exec job ping -c 1 -W 2 db")?;
        // The daemon's health check asks for the root, which is the empty name.
        let asked = company.asked();
        ensure!(asked.iter().all(String::is_empty), "names have left the host: {asked:?}");
        podman.call_ok("network connect my_net job")?;
        every_server_resolves(&podman, "job", &[("example.com", Some("10.88.0.99"))])?;
        podman.call_ok("network disconnect closed job")?;
        every_server_resolves(&podman, "job", &[("db.swarmd.internal", None)])?;
        podman.call_ok("network connect own job")?;
        every_server_resolves(&podman, "job", &[db, ("example.com", Some("10.88.0.99"))])?;
        h1.set_resolvers(&[SECOND_OUTSIDE])?;
        every_server_resolves(&podman, "job", &[db, ("example.com", Some("10.88.0.98"))])?;
        podman.remove("app db job")
    });
}
