//! Edge nodes are lost, reboot, stop being selected, leave, and are removed.

use super::{Cluster, Echo, WEB};
use anyhow::{Result, ensure};
use std::time::{Duration, Instant};
use swarm_tests::http::Site;
use swarm_tests::poll::{DEFAULT_LIMIT, as_soon_as};
use swarm_tests::{Setup, scenario};

/// The other nodes serve this soon after a host is lost.
const FAILOVER_LIMIT: Duration = Duration::from_secs(3);
/// So many requests in a row would reach the lost task, if a proxy still used it.
const REQUESTS_IN_A_ROW: u32 = 6;

#[test]
fn site_survives_a_reboot_a_constraint_a_lost_host_and_leave() {
    scenario(Setup::hosts(3), |w| {
        let cluster = deploy_on_two_of_three(Cluster::form(w, 2)?)?;
        let h3 = w.host(3);
        h3.kill()?;
        h3.kill_proxies()?;
        h3.clear_run_dir()?;
        h3.start()?;
        cluster.wait_until_served(h3)?;

        cluster.ctl("update --edge-constraint node.hostname!=h3")?.ok()?;
        cluster.wait_until_closed(h3)?;
        cluster.site(w.host(2))?.version()?;
        w.host(1).ctl_args(&["update", "--edge-constraint", ""])?.ok()?;
        cluster.wait_until_served(h3)?;

        lose_host(&cluster, DEFAULT_LIMIT)?;
        h3.ctl("leave")?.ok()?;
        cluster.wait_until_closed(h3)?;
        ensure!(cluster.ca.issued() == 1, "{}", cluster.ca.log());
        Ok(())
    });
}

#[test]
fn others_serve_within_three_seconds_after_a_host_is_lost() {
    scenario(Setup::hosts(3), |w| lose_host(&deploy_on_two_of_three(Cluster::form(w, 2)?)?, FAILOVER_LIMIT));
}

fn deploy_on_two_of_three(cluster: Cluster<'_>) -> Result<Cluster<'_>> {
    cluster.deploy(&Echo { replicas: 2, ..WEB }.yaml())?.ok()?;
    for engine in &cluster.engines {
        ensure!(!engine.docker("ps -q")?.ok()?.is_empty(), "{} has no task", engine.host.name);
    }
    Ok(cluster)
}

/// Disconnects h2, which has one of the two tasks.
fn lose_host(cluster: &Cluster<'_>, limit: Duration) -> Result<()> {
    let w = cluster.world;
    let others = [cluster.site(w.host(1))?, cluster.site(w.host(3))?];
    // The proxies now have open connections to both tasks.
    ensure_all_serve(&others, DEFAULT_LIMIT)?;
    w.host(2).sh("ip link set eth0 down")?.ok()?;
    let lost = Instant::now();
    let served_after = as_soon_as(limit, "the other nodes serve", || {
        let attempted_after = lost.elapsed();
        ensure_all_serve(&others, limit / REQUESTS_IN_A_ROW / 2).map(|()| attempted_after)
    })?;
    ensure!(served_after <= limit, "the other nodes served after {served_after:?}");
    Ok(())
}

fn ensure_all_serve(sites: &[Site], limit: Duration) -> Result<()> {
    for site in sites {
        let mut connection = site.connect_within(limit)?;
        (0..REQUESTS_IN_A_ROW).try_for_each(|_| connection.post()?.ensure_status(200))?;
    }
    Ok(())
}

mod slow {
    use super::*;
    use crate::disks::{fill_disk, free_disk, mount_small_disk};
    use crate::http_routes::NINETY_DAYS;
    use swarm_tests::{World, wait_until_writable};

    #[test]
    fn only_server_serves_after_a_reboot_with_a_full_disk() {
        scenario(Setup::hosts(1), reboot_with_full_disks);
    }

    #[test]
    fn three_managers_serve_after_a_reboot_with_full_disks() {
        scenario(Setup::hosts(3), reboot_with_full_disks);
    }

    fn reboot_with_full_disks(w: &World) -> Result<()> {
        w.hosts().iter().try_for_each(mount_small_disk)?;
        let cluster = Cluster::form_with(w, 1, "manager", NINETY_DAYS)?;
        // The task cannot start without its secret, which a reboot removes from the node.
        std::fs::write(w.dir().join("password"), "secret")?;
        let secret = "    secrets: [password]\nsecrets: {password: {file: ./password}}\n";
        cluster.deploy(&(WEB.yaml() + secret))?.ok()?;
        w.hosts().iter().try_for_each(|host| cluster.wait_until_served(host))?;

        cluster.engines[0].stop()?;
        for host in w.hosts() {
            host.kill()?;
            host.kill_proxies()?;
            host.clear_run_dir()?;
            fill_disk(host)?;
        }
        w.hosts().iter().try_for_each(|host| host.start())?;
        cluster.engines[0].start(&[])?;
        w.hosts().iter().try_for_each(|host| cluster.wait_until_served(host))?;
        ensure!(cluster.ctl("network create early")?.code != 0, "a full disk accepted a new network");

        w.hosts().iter().try_for_each(free_disk)?;
        wait_until_writable("there is space again", w.host(1), "late").map(drop)
    }

    #[test]
    fn removed_node_closes_the_ports_of_its_routes() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            cluster.deploy(&WEB.yaml())?.ok()?;
            cluster.wait_until_served(w.host(2))?;
            cluster.ctl("node rm --force h2")?.ok()?;
            cluster.wait_until_closed(w.host(2))?;
            cluster.site(w.host(1))?.version().map(drop)
        });
    }
}
