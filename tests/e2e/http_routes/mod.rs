//! Tests HTTP routes and their certificates, with pebble as the CA and `http-echo` as the task.

mod certificates;
mod edge_nodes;
mod encryption;
mod faults;
mod logins;
mod main_path;
mod notifications;
mod open_requests;
mod request_log;
mod traffic;
mod updates;
mod views;

use crate::services::wait_for_engines;
use anyhow::{Context, Result, bail, ensure};
use std::time::Duration;
use swarm_tests::docker::{Engine, IMAGE, add_http_echo};
use swarm_tests::http::Site;
use swarm_tests::metrics::METRICS;
use swarm_tests::pebble::Pebble;
use swarm_tests::run::run;
use swarm_tests::{Host, Output, World, eventually, view};

const SHOP: &str = "shop.example.test";
const SHOP_ROUTE: &str = "shop.example.test:8000/https";
/// A deploy whose task listens on localhost fails only after a minute.
const DEPLOY_LIMIT: Duration = Duration::from_secs(120);
const NINETY_DAYS: Duration = Duration::from_secs(90 * 24 * 3600);

/// A cluster whose CA is pebble. [`SHOP`] resolves to all of its hosts.
struct Cluster<'w> {
    world: &'w World,
    ca: Pebble<'w>,
    engines: Vec<Engine<'w>>,
}

impl<'w> Cluster<'w> {
    /// The first host is the only manager. The first `engines` hosts run tasks.
    fn form(world: &'w World, engines: usize) -> Result<Self> {
        Self::form_with(world, engines, "worker", NINETY_DAYS)
    }

    /// The hosts after the first join with `role`. Certificates have this lifetime.
    fn form_with(world: &'w World, engines: usize, role: &str, lifetime: Duration) -> Result<Self> {
        let (hosts, h1) = (world.hosts(), world.host(1));
        let ca = Pebble::start(world, lifetime)?;
        ca.set_addresses(SHOP, &hosts.iter().map(|host| host.ip.as_str()).collect::<Vec<_>>())?;
        add_http_echo(world.dir())?;
        let engines = hosts[..engines].iter().map(|host| Engine::start_on(host, world.dir()));
        let engines: Vec<Engine<'w>> = engines.collect::<Result<_>>()?;
        hosts.iter().try_for_each(|host| host.start_with(&["--metrics-addr", METRICS]))?;
        h1.ctl("init")?.ok()?;
        for host in &hosts[1..] {
            host.ctl(&format!("join --token {} {}:2377", h1.token(role)?, h1.ip))?.ok()?;
        }
        world.wait_until_ready(hosts.len())?;
        wait_for_engines(h1, engines.len())?;
        eventually("all nodes support routes", || ca.configure(h1))?;
        Ok(Self { world, ca, engines })
    }

    fn ctl(&self, words: &str) -> Result<Output> {
        self.world.host(1).ctl(words)
    }

    /// Writes a stack file that continues with `text` after `services:`. Returns the command that deploys it.
    fn write_stack(&self, stack: &str, text: &str) -> Result<String> {
        let file = self.world.dir().join(format!("{stack}.yml"));
        std::fs::write(&file, format!("services:\n{text}"))?;
        Ok(format!("stack deploy --prune --resolve-image never -c {} {stack}", file.display()))
    }

    /// Deploys the stack `shop` and waits for the result.
    fn deploy(&self, text: &str) -> Result<Output> {
        let words = self.write_stack("shop", text)?;
        let words: Vec<&str> = words.split_whitespace().collect();
        run(self.world.host(1).ctl_command(&words)?, DEPLOY_LIMIT)
    }

    /// [`SHOP`] at this host, from outside of the cluster.
    fn site(&self, host: &Host) -> Result<Site> {
        self.ca.site(SHOP, host)
    }

    fn sites(&self) -> Result<Vec<Site>> {
        self.world.hosts().iter().map(|host| self.site(host)).collect()
    }

    fn wait_until_served(&self, host: &Host) -> Result<()> {
        eventually(&format!("{} serves the site", host.name), || self.site(host)?.version()).map(drop)
    }

    /// Waits until the host has no proxy, and refuses connections to both ports.
    fn wait_until_closed(&self, host: &Host) -> Result<()> {
        eventually(&format!("{} has no proxy", host.name), || {
            let (proxies, listeners) =
                (host.proxies()?, host.sh("ss -Hltn '( sport = :80 or sport = :443 )'")?.ok()?);
            ensure!(proxies.is_empty() && listeners.is_empty(), "{proxies:?} {listeners}");
            Ok(())
        })
    }

    /// A column of the only row of `route ls` or `certificate ls`.
    fn listed(&self, noun: &str, key: &str) -> Result<String> {
        let rows = view::lines(&self.ctl(&format!("{noun} ls --format json"))?.ok()?)?;
        let [row] = rows.as_slice() else { bail!("expected one {noun}: {rows:?}") };
        view::text(row, key).with_context(|| format!("no {key} in {row}"))
    }
}

/// A service of `http-echo` in a stack file.
#[derive(Clone, Copy)]
struct Echo<'a> {
    name: &'a str,
    version: &'a str,
    port: u16,
    /// The entries of `x-ports`.
    routes: &'a str,
    replicas: usize,
    order: &'a str,
}

const WEB: Echo<'static> =
    Echo { name: "web", version: "v1", port: 8000, routes: SHOP_ROUTE, replicas: 1, order: "start-first" };

impl Echo<'_> {
    /// The caller can append further keys of the service.
    fn yaml(self) -> String {
        let Self { name, version, port, routes, replicas, order } = self;
        format!(
            "  {name}:
    image: {IMAGE}
    command: [http-echo, '{port}', {version}]
    x-ports: [{routes}]
    stop_grace_period: 5s
    deploy: {{replicas: {replicas}, update_config: {{order: {order}, monitor: 1s}}}}
"
        )
    }
}
