//! Compares `swarmctl stack deploy` from source with `docker buildx build`, `docker push` and `docker service update`.
//!
//! Each cluster has three hosts. One client builds for both with its own engine, and reaches their managers over TCP. All of it
//! runs once for each of Docker's image stores.

mod base;

use crate::changed_line;
use crate::client::Client;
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
use std::time::Duration;
use swarm_os::now_ms;
use swarm_tests::docker::{Engine, ImageStore};
use swarm_tests::meter::Meter;
use swarm_tests::project::Project;
use swarm_tests::space::Space;
use swarm_tests::{Setup, World};

/// Only this group needs these programs.
pub const PROGRAMS: &[&str] = &["docker-buildx", "docker-registry", "pebble"];

const ROUNDS: usize = 7;
/// The first upload of a base and the first push from the classic store are not measured.
const UNMEASURED_ROUNDS: usize = 2;
const SMALL_MB: u64 = 4;
const LARGE_MB: u64 = 400;
/// BusyBox and the changed layer.
const OTHER_MB: u64 = 3;
const LAYER_BYTES: u64 = 1_000_000;
const PORT: u16 = 8080;
/// A node can drop packets while it replaces its task. A long wait for one would delay the next request, and add to the time.
const REQUEST_LIMIT: Duration = Duration::from_millis(50);
const AFTER_FROM: &str = r#"COPY www /www
CMD ["/busybox", "sh", "-c", "trap 'exit 0' TERM; /busybox httpd -f -h /www & wait"]
"#;

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for store in [ImageStore::Classic, ImageStore::Containerd] {
        let world = World::new(&Setup::named(&["h1", "h2", "h3", "d1", "d2", "d3", "client"]))?;
        interrupt::register_world(&world);
        let measured = compare(&world, store);
        interrupt::unregister_world(&world);
        rows.extend(measured?);
    }
    Ok(rows)
}

fn compare(world: &World, store: ImageStore) -> Result<Vec<Row>> {
    let start = |host| Engine::start_with_store(host, world.dir(), store);
    let engines = world.hosts().iter().map(start).collect::<Result<Vec<_>>>()?;
    let (builder, nodes) = engines.split_last().context("no engines")?;
    let (our_nodes, their_nodes) = nodes.split_at(HOSTS);
    world.form_first(HOSTS, &["worker", "worker"])?;
    let peer = RegistrySwarm::form(their_nodes, builder, world.dir())?;
    let user = format!("ci --role deployer --stack site --allow-port {PORT}");
    let project = Project::new(builder.host, world.dir(), "site")?.connect(world.host(1), &user)?;
    write_source(&project, &peer.image("first"))?;
    let ours = Cluster::new(world, &project, our_nodes)?;
    let theirs = Cluster::new(world, &project, their_nodes)?;
    let sides = Sides { ours, theirs, peer: &peer, manager: Client::of(world.host(1))? };

    let store_name = format!("{store:?}").to_lowercase();
    let bases = Project::new(builder.host, world.dir(), "base")?;
    let mut rows = Vec::new();
    for size_mb in [SMALL_MB, LARGE_MB] {
        base::build(&bases, &format!("base:{size_mb}"), (size_mb - OTHER_MB) * 1_000_000)?;
        project.write("Dockerfile", &format!("FROM base:{size_mb}\n{AFTER_FROM}"))?;
        if size_mb == SMALL_MB {
            peer.create(&project, "first", "-c theirs.yml site")?;
        }
        let (our, their) = sides.measure(&project, size_mb)?;
        rows.extend(phase_rows(&format!("{size_mb} MB image, {store_name} store"), &our, &their));
        if size_mb == LARGE_MB && matches!(store, ImageStore::Classic) {
            rows.extend(total_rows(&our, &their));
            rows.extend(changed_line::rows(world, builder.host, &peer)?);
        }
    }
    Ok(rows)
}

struct Sides<'w> {
    ours: Cluster<'w>,
    theirs: Cluster<'w>,
    peer: &'w RegistrySwarm,
    manager: Client,
}

impl Sides<'_> {
    /// Returns our costs and theirs.
    fn measure(&self, project: &Project<'_>, size_mb: u64) -> Result<(Costs, Costs)> {
        let mut our = Costs::default();
        let mut their = Costs::default();
        in_turn(
            UNMEASURED_ROUNDS + ROUNDS,
            |round| self.deploy(project, &format!("ours-{size_mb}-{round}")).map(|cost| our.add(round, cost)),
            |round| {
                self.update(project, &format!("theirs-{size_mb}-{round}")).map(|cost| their.add(round, cost))
            },
        )?;
        Ok((our, their))
    }

    fn deploy(&self, project: &Project<'_>, version: &str) -> Result<Cost> {
        let manager = &self.manager;
        self.ours.measure(version, || {
            project.ctl("stack deploy -c ours.yml site")?.ok()?;
            manager.last_pushed_ms()
        })
    }

    fn update(&self, project: &Project<'_>, version: &str) -> Result<Cost> {
        let peer = self.peer;
        self.theirs.measure(version, || {
            peer.push(project, version)?;
            let pushed_ms = now_ms();
            peer.roll_out(project, version, "site_web").map(|()| pushed_ms)
        })
    }
}

fn write_source(project: &Project<'_>, their_image: &str) -> Result<()> {
    fs::create_dir(project.path("www"))?;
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

fn phase_rows(case: &str, our: &Costs, their: &Costs) -> [Row; 2] {
    let upload = Row::time(&format!("Changed 1 MB layer, {case}: built and uploaded"), &our.upload);
    let nodes =
        Row::time(&format!("Changed 1 MB layer, {case}: from the upload until 3 nodes run it"), &our.nodes);
    [
        upload.beside_time(&format!("{}, build and push", docker_name()), &our.upload, &their.upload),
        nodes.beside_time(&format!("{} with a registry", docker_name()), &our.nodes, &their.nodes),
    ]
}

fn total_rows(our: &Costs, their: &Costs) -> [Row; 2] {
    let peer = format!("{} with a registry", docker_name());
    let time = Row::time("Changed 1 MB layer: from the build until 3 nodes run it", &our.total);
    let sent = Row::new("Changed 1 MB layer: bytes that the client sends", our.sent_kb.range("KB"));
    [
        time.beside_time(&peer, &our.total, &their.total),
        sent.beside(&peer, their.sent_kb.range("KB"), our.sent_kb.median() / their.sent_kb.median()),
    ]
}

/// The times are those of the wall clock, with which the manager stamps an upload.
#[derive(Clone, Copy)]
struct Cost {
    begun_ms: u64,
    uploaded_ms: u64,
    served_ms: u64,
    sent_bytes: u64,
}

#[derive(Default)]
struct Costs {
    upload: Sample,
    nodes: Sample,
    total: Sample,
    sent_kb: Sample,
}

impl Costs {
    fn add(&mut self, round: usize, cost: Cost) {
        if round < UNMEASURED_ROUNDS {
            return;
        }
        self.upload.push((cost.uploaded_ms - cost.begun_ms) as f64);
        self.nodes.push((cost.served_ms - cost.uploaded_ms) as f64);
        self.total.push((cost.served_ms - cost.begun_ms) as f64);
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

    /// Changes the last layer and calls `deploy`, which returns the time at which its upload ended. Bytes count until `deploy` returns.
    fn measure(&self, version: &str, deploy: impl FnOnce() -> Result<u64> + Send) -> Result<Cost> {
        self.project.write_random("www/data", LAYER_BYTES)?;
        self.project.write("www/version", version)?;
        let (observer, addresses) = (self.world.wire.net(), self.addresses.clone());
        let sent_before = self.meter.bytes()?;
        let begun_ms = now_ms();
        let (uploaded_ms, served_ms) = thread::scope(|scope| -> Result<(u64, u64)> {
            let deployed = scope.spawn(deploy);
            let served = Space::in_net(&observer, || wait_until_served(addresses, version));
            let served_ms = now_ms();
            let uploaded_ms = deployed.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            served.map(|()| (uploaded_ms, served_ms))
        })?;
        Ok(Cost { begun_ms, uploaded_ms, served_ms, sent_bytes: self.meter.bytes()? - sent_before })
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
