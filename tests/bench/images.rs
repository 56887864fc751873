//! Compares `swarmctl stack deploy` from source with `docker buildx build`, `docker push` and `docker service update`.
//!
//! Each cluster has three hosts. One client builds for both with its own engine, and reaches their managers over TCP.

use crate::changed_line;
use crate::interrupt;
use crate::peers::docker_name;
use crate::peers::registry_swarm::RegistrySwarm;
use crate::report::Row;
use crate::rig::{HOSTS, Rig};
use crate::services::wait_for;
use crate::stats::{Sample, in_turn};
use anyhow::{Context, Result};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};
use swarm_tests::docker::Engine;
use swarm_tests::meter::Meter;
use swarm_tests::project::Project;
use swarm_tests::space::Space;
use swarm_tests::{Setup, World};

/// Only this group needs these programs.
pub const PROGRAMS: &[&str] = &["docker-buildx", "docker-registry", "pebble"];

const ROUNDS: usize = 7;
const BASE_BYTES: u64 = 50_000_000;
const LAYER_BYTES: u64 = 1_000_000;
const PORT: u16 = 8080;
/// A node can drop packets while it replaces its task. A long wait for one would delay the next request, and add to the time.
const REQUEST_LIMIT: Duration = Duration::from_millis(50);
const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /
COPY base /
COPY www /www
CMD ["/busybox", "sh", "-c", "trap 'exit 0' TERM; /busybox httpd -f -h /www & wait"]
"#;

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let world = World::new(&Setup::named(&["h1", "h2", "h3", "d1", "d2", "d3", "client"]))?;
    interrupt::register_world(&world);
    let rows = compare(&world);
    interrupt::unregister_world(&world);
    rows
}

fn compare(world: &World) -> Result<Vec<Row>> {
    let start = |host| Engine::start_on(host, world.dir());
    let engines = world.hosts().iter().map(start).collect::<Result<Vec<_>>>()?;
    let (builder, nodes) = engines.split_last().context("no engines")?;
    let (our_nodes, their_nodes) = nodes.split_at(HOSTS);
    world.form_first(HOSTS, &["worker", "worker"])?;
    let peer = RegistrySwarm::form(their_nodes, builder, world.dir())?;
    let user = format!("ci --role deployer --stack site --allow-port {PORT}");
    let project = Project::new(builder.host, world.dir(), "site")?.connect(world.host(1), &user)?;
    write_source(&project, &peer.image("base"))?;
    let (ours, theirs) =
        (Cluster::new(world, &project, our_nodes)?, Cluster::new(world, &project, their_nodes)?);

    let deploy = || project.ctl("stack deploy -c ours.yml site")?.ok().map(drop);
    ours.measure("base", deploy)?;
    theirs.measure("base", || peer.create(&project, "base", "-c theirs.yml site"))?;
    let (mut our, mut their) = (Costs::default(), Costs::default());
    in_turn(
        ROUNDS,
        |round| ours.measure(&format!("ours-{round}"), deploy).map(|cost| our.add(cost)),
        |round| {
            let version = format!("theirs-{round}");
            let update = || peer.update(&project, &version, "site_web");
            theirs.measure(&version, update).map(|cost| their.add(cost))
        },
    )?;
    let mut rows = table(&our, &their);
    rows.extend(changed_line::rows(world, builder.host, &peer)?);
    Ok(rows)
}

fn write_source(project: &Project<'_>, their_image: &str) -> Result<()> {
    fs::create_dir(project.path("www"))?;
    project.write("Dockerfile", DOCKERFILE)?;
    project.write_random("base", BASE_BYTES)?;
    project.write("ours.yml", &stack("build: ."))?;
    project.write("theirs.yml", &stack(&format!("image: {their_image}")))
}

/// The port is in `host` mode, because Docker's routing mesh needs IPVS, and so that each node responds for its own task.
fn stack(source: &str) -> String {
    format!(
        "version: '3.8'
services:
  web:
    {source}
    ports: [{{target: 80, published: {PORT}, mode: host}}]
    deploy: {{mode: global, update_config: {{parallelism: 0}}}}
"
    )
}

fn table(our: &Costs, their: &Costs) -> Vec<Row> {
    let peer = format!("{} with a registry", docker_name());
    let time = Row::new("Changed 1 MB layer: from the build until 3 nodes run it", our.time.range("ms"));
    let sent = Row::new("Changed 1 MB layer: bytes that the client sends", our.sent_kb.range("KB"));
    let (our_kb, their_kb) = (our.sent_kb.median(), their.sent_kb.median());
    vec![
        time.beside_time(&peer, &our.time, &their.time),
        sent.beside(&peer, their.sent_kb.range("KB"), our_kb / their_kb),
    ]
}

#[derive(Clone, Copy)]
struct Cost {
    time: Duration,
    sent_bytes: u64,
}

#[derive(Default)]
struct Costs {
    time: Sample,
    sent_kb: Sample,
}

impl Costs {
    fn add(&mut self, cost: Cost) {
        self.time.push_time(cost.time);
        self.sent_kb.push(cost.sent_bytes as f64 / 1e3);
    }
}

/// One side of the comparison, as the client and the observer see it.
struct Cluster<'w> {
    world: &'w World,
    project: &'w Project<'w>,
    addresses: Vec<&'w str>,
    /// Counts the bytes from the client to the manager, which is the only node that the client contacts.
    meter: Meter,
}

impl<'w> Cluster<'w> {
    /// The first node is the manager.
    fn new(world: &'w World, project: &'w Project<'w>, nodes: &[Engine<'w>]) -> Result<Self> {
        let meter = Meter::new(world, project.host, nodes.first().context("no nodes")?.host)?;
        let addresses = nodes.iter().map(|node| node.host.ip.as_str()).collect();
        Ok(Self { world, project, addresses, meter })
    }

    /// Changes the last layer and calls `deploy`. The time ends when all nodes serve the version. Bytes count until `deploy` returns.
    fn measure(&self, version: &str, deploy: impl FnOnce() -> Result<()> + Send) -> Result<Cost> {
        self.project.write_random("www/data", LAYER_BYTES)?;
        self.project.write("www/version", version)?;
        let (observer, addresses) = (self.world.wire.net(), self.addresses.clone());
        let sent_before = self.meter.bytes()?;
        let begun = Instant::now();
        let time = thread::scope(|scope| -> Result<Duration> {
            let deployed = scope.spawn(deploy);
            let served = Space::in_net(&observer, || wait_until_served(addresses, version));
            let time = begun.elapsed();
            deployed.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            served.map(|()| time)
        })?;
        Ok(Cost { time, sent_bytes: self.meter.bytes()? - sent_before })
    }
}

fn wait_until_served(mut pending: Vec<&str>, version: &str) -> Result<()> {
    wait_for("all nodes serve the new version", || {
        pending.retain(|ip| !served_version(ip).is_ok_and(|served| served == version));
        Ok(pending.is_empty())
    })
}

fn served_version(ip: &str) -> Result<String> {
    let mut stream = TcpStream::connect_timeout(&SocketAddr::new(ip.parse()?, PORT), REQUEST_LIMIT)?;
    stream.set_read_timeout(Some(REQUEST_LIMIT))?;
    stream.write_all(b"GET /version HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response.split_once("\r\n\r\n").context("no HTTP response")?.1.to_owned())
}
