//! Measures the README's example: a line changes, and three replicas are replaced with the default settings.

use crate::peers::docker_name;
use crate::peers::registry_swarm::RegistrySwarm;
use crate::report::Row;
use crate::rig::HOSTS;
use crate::stats::{Sample, in_turn};
use anyhow::{Result, ensure};
use std::fs;
use std::time::{Duration, Instant};
use swarm_tests::docker::add_http_echo;
use swarm_tests::http_load::Load;
use swarm_tests::pebble::Pebble;
use swarm_tests::project::Project;
use swarm_tests::{Host, World};

const ROUNDS: usize = 5;
const SITE: &str = "shop.example.test";
const DOCKERFILE: &str = r#"FROM scratch
COPY busybox http-echo /
COPY page /
CMD ["/busybox", "sh", "-c", "exec /http-echo 8000 $(/busybox cat /page)"]
"#;

/// The shell ignores SIGTERM, because it is the container's first process.
const STUBBORN: &str = "command: [/busybox, sh, -c, '/http-echo 8000 $$(/busybox cat /page) & wait'], \
    healthcheck: {test: [CMD, /busybox, wget, -qO-, 'http://127.0.0.1:8000'], interval: 30s}";

/// Fails if swarmd loses a request.
pub fn rows(world: &World, client: &Host, peer: &RegistrySwarm) -> Result<[Row; 2]> {
    let ca = Pebble::start(world, Duration::from_secs(24 * 3_600))?;
    ca.set_addresses(SITE, &[&world.host(1).ip])?;
    ca.configure(world.host(1))?;
    let project = Project::new(client, world.dir(), "shop")?.connect(world.host(1), "admin --role admin")?;
    write_source(world, &project, &peer.image("shop"))?;
    let deploy = |_: &str| project.ctl("stack deploy shop")?.ok().map(drop);
    let update = |version: &str| peer.update(&project, version, "shop_web");
    deploy("")?;
    peer.create(&project, "shop", "-c theirs.yml shop")?;

    let sites = world.hosts()[..HOSTS].iter().map(|host| ca.site(SITE, host)).collect::<Result<Vec<_>>>()?;
    let load = Load::start(&sites)?;
    let mut ours = Sample::default();
    let mut theirs = Sample::default();
    in_turn(
        ROUNDS,
        |round| measure(&project, &format!("our-line-{round}"), &mut ours, deploy),
        |round| measure(&project, &format!("their-line-{round}"), &mut theirs, update),
    )?;
    ensure!(sites[0].version()? == format!("our-line-{}", ROUNDS - 1), "an old version is served");
    let mut stubborn = Sample::default();
    let deploy_stubborn = |_: &str| project.ctl("stack deploy -c stubborn.yml shop")?.ok().map(drop);
    deploy_stubborn("")?;
    (0..ROUNDS).try_for_each(|round| {
        measure(&project, &format!("stubborn-{round}"), &mut stubborn, deploy_stubborn)
    })?;
    load.ensure_no_loss("a deploy")?;
    let plain = Row::time("Changed line: from the build until the deploy of 3 replicas returns", &ours);
    let with_check =
        Row::time("Changed line, with `interval: 30s` and a server that ignores SIGTERM", &stubborn);
    Ok([
        plain.beside_time(&format!("{} with a registry", docker_name()), &ours, &theirs),
        with_check.beside_time("swarmd without either", &stubborn, &ours),
    ])
}

fn write_source(world: &World, project: &Project<'_>, their_image: &str) -> Result<()> {
    let stack = |keys: String| format!("services:\n  web: {{{keys}, deploy: {{replicas: 3}}}}\n");
    add_http_echo(world.dir())?;
    fs::copy(world.dir().join("image/bin/http-echo"), project.path("http-echo"))?;
    project.write("Dockerfile", DOCKERFILE)?;
    project.write("compose.yml", &stack(format!("build: ., x-ports: ['{SITE}:8000/https']")))?;
    project.write("stubborn.yml", &stack(format!("build: ., x-ports: ['{SITE}:8000/https'], {STUBBORN}")))?;
    project.write("theirs.yml", &stack(format!("image: '{their_image}'")))
}

fn measure(
    project: &Project<'_>,
    version: &str,
    times: &mut Sample,
    deploy: impl Fn(&str) -> Result<()>,
) -> Result<()> {
    project.write("page", version)?;
    let begun = Instant::now();
    deploy(version)?;
    times.push_time(begun.elapsed());
    Ok(())
}
