//! Sets up the soak's cluster and the operator's laptop, and reads what `swarmctl` shows there.

use super::server::Server;
use super::source::install_application;
use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;
use swarm_tests::backups::Repository;
use swarm_tests::docker::Engine;
use swarm_tests::fix::run_as_operator;
use swarm_tests::host::binary;
use swarm_tests::http::Site;
use swarm_tests::pebble::Pebble;
use swarm_tests::project::Project;
use swarm_tests::regions::RegionLink;
use swarm_tests::webhook::Webhook;
use swarm_tests::{World, eventually, view};

const MANAGERS: usize = 3;
pub const SERVERS: usize = 4;
pub const LAPTOP: usize = SERVERS + 1;
const USER: &str = "operator";
pub const SITE: &str = "shop.example.test";
/// The published port of the second service.
pub const PORT: u16 = 8080;
/// The cluster renews the site's certificate by itself during a long run.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(30 * 60);
/// With these, what a cluster does within days happens within minutes.
const SETTINGS: &str =
    "--snapshot-interval 200 --task-history-limit 1 --image-retention 2m --key-rotation 3m";

pub struct Cluster<'w> {
    pub world: &'w World,
    pub servers: Vec<Server<'w>>,
    /// The site at each server.
    pub sites: Vec<Site>,
    /// Two checkouts of the project, for two commands at once.
    pub terminals: [Project<'w>; 2],
    /// The terminal of the checks.
    pub observer: Project<'w>,
    pub webhook: Webhook,
    _builder: Engine<'w>,
}

impl<'w> Cluster<'w> {
    pub fn form(world: &'w World) -> Result<Self> {
        let hosts = &world.hosts()[..SERVERS];
        let first = world.host(1);
        let ca = Pebble::start(world, CERTIFICATE_LIFETIME)?;
        ca.set_addresses(SITE, &Vec::from_iter(hosts.iter().map(|host| host.ip.as_str())))?;
        let programs = [copy_daemon(world, "a")?, copy_daemon(world, "b")?];
        let link = Arc::new(RegionLink::new(world, &[])?);
        let servers =
            hosts.iter().map(|host| Server::start(world, Arc::clone(&link), host, programs.clone()));
        let servers = servers.collect::<Result<_>>()?;
        first.ctl("init --encryption on")?.ok()?;
        for host in &hosts[1..] {
            let role = if host.number <= MANAGERS { "manager" } else { "worker" };
            host.ctl(&format!("join --token {} {}", first.token(role)?, first.ip))?.ok()?;
        }
        world.wait_until_ready(SERVERS)?;
        eventually("all nodes support routes", || ca.configure(first))?;
        first.ctl(&format!("update {SETTINGS}"))?.ok()?;
        Repository::directory(world)?.configure(first)?;
        create_user(world)?;
        let webhook = Webhook::start(world)?;
        first.ctl(&format!("update --notify {}", webhook.url))?.ok()?;
        Ok(Self {
            webhook,
            world,
            servers,
            sites: hosts.iter().map(|host| ca.site(SITE, host)).collect::<Result<_>>()?,
            terminals: [terminal(world, "left")?, terminal(world, "right")?],
            observer: terminal(world, "observer")?,
            _builder: Engine::start_on(world.host(LAPTOP), world.dir())?,
        })
    }

    /// The rows of a list. Fails if they may be out of date.
    pub fn list<T: DeserializeOwned>(&self, command: &str) -> Result<Vec<T>> {
        let output = self.observer.ctl(&format!("{command} --format json"))?;
        ensure!(!output.stderr.contains("out of date"), "{output}");
        output.ok()?.lines().map(|line| serde_json::from_str(line).context(line.to_owned())).collect()
    }

    fn nodes(&self) -> Result<Vec<view::NodeRow>> {
        view::nodes(&self.observer.ctl("node ls")?.ok()?)
    }

    pub fn ensure_nodes_ready(&self) -> Result<()> {
        for node in self.nodes()? {
            ensure!(node.status == "Ready" && !node.manager.starts_with("Unreachable"), "{node:?}");
        }
        Ok(())
    }

    pub fn leader(&self) -> Result<usize> {
        let leader = self.nodes()?.into_iter().find(|node| node.manager == "Leader");
        number(&leader.context("no leader")?.hostname)
    }

    /// The number of the server with the database's volume.
    pub fn database(&self) -> Result<usize> {
        let listed = self.volumes()?;
        let node = listed.lines().find_map(|line| line.strip_prefix("shop_data/in use/"));
        number(node.with_context(|| format!("the database's volume is not in use: {listed}"))?)
    }

    pub fn ensure_volume_at_rest(&self) -> Result<()> {
        let listed = self.volumes()?;
        ensure!(!listed.contains("/moving/") && !listed.contains("/restoring/"), "{listed}");
        Ok(())
    }

    /// Deletes the volumes that restores have kept. Outdated copies stay, so that a task could start on one by mistake.
    pub fn remove_former_data(&self) -> Result<()> {
        for name in self.volumes()?.split(['/', '\n']).filter(|word| word.starts_with("shop_data-before-")) {
            self.observer.ctl(&format!("volume rm {name}"))?.ok()?;
        }
        Ok(())
    }

    /// One `NAME/STATUS/NODE` per line.
    fn volumes(&self) -> Result<String> {
        self.observer.ctl("volume ls --format {{.Name}}/{{.Status}}/{{.Node}}")?.ok()
    }

    /// The numbers in a table of the database, as the application reads them.
    pub fn table(&self, name: &str) -> Result<Vec<u64>> {
        let response = self.sites[0].connect()?.get(&format!("/table/{name}"), "")?;
        response.ensure_status(200)?;
        response.body.lines().map(|line| Ok(line.parse()?)).collect()
    }
}

fn number(hostname: &str) -> Result<usize> {
    hostname.trim_start_matches('h').parse().with_context(|| format!("unknown host {hostname:?}"))
}

/// A daemon takes another file for another version.
fn copy_daemon(world: &World, version: &str) -> Result<String> {
    let copy = format!("{}/{version}/swarmd", world.dir().display());
    world.wire.sh(&format!("install -D {} {copy}", binary("swarmd")?))?.ok()?;
    Ok(copy)
}

fn terminal<'w>(world: &'w World, name: &str) -> Result<Project<'w>> {
    let project = Project::new(world.host(LAPTOP), world.dir(), name)?;
    install_application(&project)?;
    Ok(project.with_identity(&world.hosts()[..MANAGERS], &world.dir().join(USER)))
}

/// Also replaces the user, as is necessary after a rotation of the root CA.
pub fn create_user(world: &World) -> Result<()> {
    let file = world.dir().join(USER).display().to_string();
    let script =
        format!("rm -f {file}; swarmctl user rm {USER}; swarmctl user create {USER} --role admin -o {file}");
    run_as_operator(world.host(1), &script)?.ok().map(drop)
}
