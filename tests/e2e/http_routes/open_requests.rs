//! A task gets its stop signal only after its open requests have finished.

use super::{Cluster, Echo, WEB};
use anyhow::{Result, ensure};
use std::time::Duration;
use swarm_tests::http::Connection;
use swarm_tests::poll::{as_soon_as, pause};
use swarm_tests::{Host, Setup, eventually, scenario};

/// Ends before a node would stop its task without the leader.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// `service ps` cannot show that the task of a removed service waits.
const LONGER_THAN_HAND_OVER: Duration = Duration::from_secs(3);

/// Its container does not survive the stop signal.
fn abrupt(web: Echo<'_>) -> String {
    web.yaml() + "    stop_signal: SIGKILL\n"
}

fn begin_update(cluster: &Cluster<'_>, web: Echo<'_>) -> Result<()> {
    let deploy = cluster.write_stack("shop", &abrupt(web))?;
    cluster.ctl(&format!("{deploy} --detach"))?.ok()?;
    eventually("the old task waits", || ensure_waiting(cluster, true))
}

fn ensure_waiting(cluster: &Cluster<'_>, is_waiting: bool) -> Result<()> {
    let tasks = cluster.ctl("service ps --format json shop_web")?.ok()?;
    ensure!(tasks.contains("waiting for open requests") == is_waiting, "{tasks}");
    Ok(())
}

fn begin_post(cluster: &Cluster<'_>, edge: &Host) -> Result<Connection> {
    let mut connection = cluster.site(edge)?.connect()?;
    connection.begin_post()?;
    Ok(connection)
}

fn finish_post(mut connection: Connection, version: &str) -> Result<()> {
    let response = connection.finish_post()?;
    ensure!(response.version()? == version, "expected {version}: {response:?}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn updates_and_a_removal_wait_for_open_requests_on_another_node() {
        scenario(Setup::hosts(2), |w| {
            let cluster = Cluster::form(w, 1)?;
            let edge = w.host(2);
            cluster.deploy(&abrupt(WEB))?.ok()?;

            for (old, version, order) in [("v1", "v2", "start-first"), ("v2", "v3", "stop-first")] {
                let _endless = cluster.site(edge)?.open_websocket("/")?;
                let open = begin_post(&cluster, edge)?;
                begin_update(&cluster, Echo { version, order, ..WEB })?;
                let later = begin_post(&cluster, edge)?;
                // A page does not wait for the slow request, not even on another node.
                let serving = if order == "stop-first" { old } else { version };
                let page = cluster.site(w.host(1))?.connect()?.get("/", "")?;
                ensure!(page.version()? == serving, "expected {serving}: {page:?}");
                finish_post(open, old)?;
                as_soon_as(STOP_LIMIT, "the old task stops", || ensure_waiting(&cluster, false))?;
                finish_post(later, version)?;
                cluster.ctl("stack wait shop")?.ok()?;
            }

            // Without routes, the proxy drains.
            let open = begin_post(&cluster, edge)?;
            cluster.site(edge)?.version()?;
            cluster.ctl("service rm shop_web")?.ok()?;
            pause(LONGER_THAN_HAND_OVER);
            finish_post(open, "v3")?;
            as_soon_as(STOP_LIMIT, "the last task stops", || {
                ensure!(cluster.engines[0].docker("ps -q")?.ok()?.is_empty(), "a container runs");
                Ok(())
            })
        });
    }
}
