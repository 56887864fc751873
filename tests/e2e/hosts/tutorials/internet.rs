//! Stand-ins for what the tutorials use on the internet: public addresses, Docker Hub and Let's Encrypt.
//! They are set up before the first command, so the pages need no step for them.

use crate::hosts::laptop::SOURCE;
use anyhow::Result;
use serde_json::json;
use std::fs;
use std::process::Command;
use std::time::Duration;
use swarm_tests::docker::Engine;
use swarm_tests::pebble::Pebble;
use swarm_tests::run::run;
use swarm_tests::space::DEFAULT_ACME_DIRECTORY;
use swarm_tests::{Host, World, eventually};

/// The first use downloads Python packages.
const IMAGES_LIMIT: Duration = Duration::from_secs(400);
const MIRROR_PORT: u16 = 5000;

pub struct Image {
    tag: &'static str,
    /// The file of `scripts/tutorial-images.sh`.
    archive: &'static str,
    instructions: &'static [&'static str],
}

pub const BUSYBOX: Image = Image { tag: "busybox:latest", archive: "busybox.tar", instructions: &[] };
pub const PYTHON: Image = Image {
    tag: "python:3.13-slim",
    archive: "python.tar",
    instructions: &["ENV PATH=/usr/local/bin:/usr/bin:/bin"],
};
pub const POSTGRES: Image = Image {
    tag: "postgres:17",
    archive: "postgres.tar",
    instructions: &[
        "USER postgres",
        "VOLUME /var/lib/postgresql/data",
        "STOPSIGNAL SIGINT",
        r#"CMD ["start"]"#,
    ],
};

/// Host N also gets the address 203.0.113.N.
pub fn add_public_addresses(w: &World) -> Result<()> {
    w.wire.sh("ip addr add 203.0.113.253/24 dev br0")?.ok()?;
    for host in w.hosts() {
        host.sh(&format!("ip addr add 203.0.113.{}/24 dev eth0", host.number))?.ok()?;
    }
    Ok(())
}

pub fn import(engine: &Engine, image: &Image, name: &str) -> Result<()> {
    let directory = run(Command::new(format!("{SOURCE}/scripts/tutorial-images.sh")), IMAGES_LIMIT)?.ok()?;
    let mut import = engine.host.space.limited(IMAGES_LIMIT, "docker");
    import.arg("import").args(image.instructions.iter().flat_map(|instruction| ["--change", instruction]));
    import.arg(format!("{directory}/{}", image.archive)).arg(format!("{name}{}", image.tag));
    run(import, IMAGES_LIMIT)?.ok().map(drop)
}

/// Runs a registry on the engine's host. It will be the servers' mirror of Docker Hub, once they have Docker.
pub fn publish(w: &World, engine: &Engine, servers: &[Host], image: &Image) -> Result<()> {
    let config = json!({
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": w.dir().join("registry")}},
        "http": {"addr": format!(":{MIRROR_PORT}")},
    });
    fs::write(w.dir().join("registry.yml"), config.to_string())?;
    let start =
        format!("cd {}; setsid docker-registry serve registry.yml >registry.log 2>&1 &", w.dir().display());
    engine.host.sh(&start)?.ok()?;
    let library = format!("127.0.0.1:{MIRROR_PORT}/library/");
    import(engine, image, &library)?;
    eventually("the registry has the image", || {
        engine.docker(&format!("push {library}{}", image.tag))?.ok()
    })?;
    let mirror = format!("{}:{MIRROR_PORT}", engine.host.ip);
    let settings = json!({"registry-mirrors": [format!("http://{mirror}")], "insecure-registries": [mirror]});
    for server in servers {
        server.sh(&format!("mkdir /etc/docker && echo '{settings}' >/etc/docker/daemon.json"))?.ok()?;
    }
    Ok(())
}

/// Makes pebble the default CA of the server's future daemon.
pub fn replace_public_ca(server: &Host, pebble: &Pebble) -> Result<()> {
    let root = fs::read_to_string(pebble.private_root())?;
    let (variable, _) = DEFAULT_ACME_DIRECTORY;
    let script = format!(
        "set -e
        echo '{root}' >/usr/local/share/ca-certificates/pebble.crt
        update-ca-certificates
        echo 'Environment={variable}={}' >>/etc/systemd/system/swarmd.service.d/tests.conf",
        Pebble::directory_url()
    );
    server.sh(&script)?.ok().map(drop)
}
