//! Changes to tasks, certificates, daemons and proxies lose no request and end no WebSocket.

use super::{Cluster, Echo, SHOP, WEB};
use anyhow::{Result, ensure};
use swarm_tests::host::binary;
use swarm_tests::http::Site;
use swarm_tests::http_load::Load;
use swarm_tests::{Host, Setup, eventually, scenario};

/// The WebSockets connect to this service, whose task is never replaced.
const CHAT: Echo<'static> =
    Echo { name: "chat", routes: "{host: shop.example.test, path: /chat, target: 8000}", ..WEB };

#[test]
fn rollouts_and_a_renewal_lose_no_request() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let cluster = Cluster::form(w, 2)?;
        let deploy = |web: Echo<'_>| cluster.deploy(&(web.yaml() + &CHAT.yaml()))?.ok();
        deploy(Echo { replicas: 2, ..WEB })?;
        let sites = cluster.sites()?;
        let (load, mut chat) = (Load::start(&sites)?, sites[1].open_websocket("/chat")?);

        let moved = Echo { port: 9000, routes: "shop.example.test:9000/https", ..WEB };
        for (event, web) in [
            ("a rolling update", Echo { version: "v2", replicas: 2, ..WEB }),
            ("a new target port", Echo { version: "v3", replicas: 2, ..moved }),
            ("scaling down", Echo { version: "v3", ..moved }),
            ("stop-first with one replica", Echo { version: "v4", order: "stop-first", ..moved }),
        ] {
            deploy(web)?;
            load.ensure_no_loss(event)?;
            chat.echoes()?;
            for site in &sites {
                ensure!(site.version()? == web.version, "an old task responds after {event}");
            }
        }

        let old = sites[0].certificate()?;
        cluster.ctl(&format!("certificate renew {SHOP}"))?.ok()?;
        for site in &sites {
            eventually("the new certificate is served", || {
                ensure!(site.certificate()? != old, "{} serves the old one", site.address);
                Ok(())
            })?;
        }
        ensure!(cluster.ca.issued() == 2, "{}", cluster.ca.log());
        load.ensure_no_loss("a renewal")?;
        chat.echoes()
    });
}

#[test]
fn restarts_and_an_upgrade_of_the_daemon_lose_no_request() {
    scenario(Setup::hosts(2).never_retried(), |w| {
        let cluster = Cluster::form(w, 2)?;
        cluster.deploy(&(Echo { replicas: 2, ..WEB }.yaml() + &CHAT.yaml()))?.ok()?;
        let (sites, h2) = (cluster.sites()?, w.host(2));
        let load = Load::start(&sites)?;
        for (host, site) in w.hosts().iter().zip(&sites) {
            check_restarts(host, site, &load)?;
        }
        check_upgrade(&cluster, h2, &load)?;
        drop(load);

        h2.kill_proxies()?;
        cluster.wait_until_served(h2)
    });
}

fn check_restarts(host: &Host, site: &Site, load: &Load) -> Result<()> {
    let (proxies, mut chat) = (host.proxies()?, site.open_websocket("/chat")?);
    for signal in ["SIGTERM", "SIGKILL"] {
        match signal {
            "SIGTERM" => host.stop()?,
            _ => host.kill()?,
        }
        load.ensure_no_loss(&format!("{signal} on {}", host.name))?;
        site.version()?;
        host.start()?;
        load.ensure_no_loss(&format!("the start after {signal} on {}", host.name))?;
        chat.echoes()?;
    }
    ensure!(host.proxies()? == proxies, "a restart replaced the proxy");
    Ok(())
}

/// A copy of the binary is another file, so the daemon takes it for another version.
fn check_upgrade(cluster: &Cluster<'_>, host: &Host, load: &Load) -> Result<()> {
    let copy = cluster.world.dir().join("swarmd");
    host.sh(&format!("cp {} {}", binary("swarmd")?, copy.display()))?.ok()?;
    let (old, mut chat) = (host.proxies()?, cluster.site(host)?.open_websocket("/chat")?);
    host.stop()?;
    host.start_program(&copy.to_string_lossy())?;
    eventually("a new proxy runs beside the old one", || {
        ensure!(host.proxies()?.len() == 2, "{:?}", host.proxies()?);
        Ok(())
    })?;
    load.ensure_no_loss("an upgrade")?;
    chat.echoes()?;
    drop(chat);
    eventually("the old proxy exits after its last connection", || {
        let proxies = host.proxies()?;
        ensure!(proxies.len() == 1 && proxies != old, "{proxies:?}");
        Ok(())
    })?;
    load.ensure_no_loss("the exit of the old proxy")
}
