//! Tests how a node pulls and removes images, with a registry that responds slowly.

use crate::services::{all_run, container_of, form, swarm};
use anyhow::{Result, ensure};
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::Scope;
use std::time::Duration;
use swarm_tests::docker::{Engine, image};
use swarm_tests::poll::{DEFAULT_LIMIT, pause};
use swarm_tests::run::run;
use swarm_tests::space::Space;
use swarm_tests::{Setup, eventually, scenario, within};

const REGISTRY: &str = "127.0.0.1:5000";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
/// The delay of each response about a manifest.
const LATENCY: Duration = Duration::from_millis(600);
const ACCEPT_PAUSE: Duration = Duration::from_millis(10);
const CLEANUP_LIMIT: Duration = Duration::from_secs(120);
/// How long to look for the result of a cleanup before the engine is restarted again.
const ONE_CLEANUP: Duration = Duration::from_secs(3);

struct Registry {
    layer: Vec<u8>,
    /// The digest and the contents, by path.
    files: Mutex<BTreeMap<String, (String, Vec<u8>)>>,
    is_closed: AtomicBool,
}

impl Registry {
    /// Points the tag `1` of a repository to an image of busybox whose variable `VERSION` has this value.
    fn push(&self, repository: &str, version: &str) -> Result<()> {
        let blob = |kind: &str, bytes: &[u8]| -> Result<_> {
            let digest = self.add(&format!("/v2/{repository}/blobs"), bytes)?;
            let kind = format!("application/vnd.oci.image.{kind}");
            Ok(json!({ "mediaType": kind, "size": bytes.len(), "digest": digest }))
        };
        let layer = blob("layer.v1.tar", &self.layer)?;
        let config = json!({
            "os": "linux", "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
            "config": { "Env": [format!("VERSION={version}"), "PATH=/bin"] },
            "rootfs": { "type": "layers", "diff_ids": [layer["digest"]] }
        });
        let config = blob("config.v1+json", config.to_string().as_bytes())?;
        let manifest =
            json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
        let manifest = manifest.to_string().into_bytes();
        let digest = self.add(&format!("/v2/{repository}/manifests"), &manifest)?;
        self.files.lock().insert(format!("/v2/{repository}/manifests/1"), (digest, manifest));
        Ok(())
    }

    /// Returns the digest.
    fn add(&self, directory: &str, bytes: &[u8]) -> Result<String> {
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(bytes)?;
        let mut command = Command::new("sha256sum");
        command.arg(file.path());
        let sum: String = run(command, DEFAULT_LIMIT)?.ok()?.chars().take(64).collect();
        let digest = format!("sha256:{sum}");
        self.files.lock().insert(format!("{directory}/{digest}"), (digest.clone(), bytes.to_vec()));
        Ok(digest)
    }

    fn serve<'s>(&'s self, listener: &TcpListener, scope: &'s Scope<'s, '_>) {
        while !self.is_closed.load(SeqCst) {
            match listener.accept() {
                Ok((stream, _)) => drop(scope.spawn(move || self.respond(stream))),
                Err(_) => pause(ACCEPT_PAUSE),
            }
        }
    }

    /// The engine tries TLS first, and falls back to plain HTTP after the 404.
    fn respond(&self, mut stream: TcpStream) -> std::io::Result<()> {
        stream.set_read_timeout(Some(DEFAULT_LIMIT))?;
        let mut buffer = [0; 8192];
        let length = stream.read(&mut buffer)?;
        let request = String::from_utf8_lossy(&buffer[..length]);
        let path = request.split(' ').nth(1).unwrap_or_default();
        if path.contains("/manifests/") {
            pause(LATENCY);
        }
        let file = self.files.lock().get(path).cloned();
        let status = if file.is_some() || path == "/v2/" { "200 OK" } else { "404 Not Found" };
        let (digest, body) = file.unwrap_or_default();
        let head = format!(
            "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Type: {MANIFEST}\r\nDocker-Content-Digest: {digest}\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes())?;
        if request.starts_with("HEAD") { Ok(()) } else { stream.write_all(&body) }
    }
}

#[test]
fn forced_update_pulls_from_a_slow_registry_and_cleanup_keeps_what_a_user_pulled() {
    scenario(Setup::hosts(1), |w| {
        let engines = form(w, 1)?;
        let listener = Space::in_net(&w.host(1).space.net(), || Ok(TcpListener::bind(REGISTRY)?))?;
        listener.set_nonblocking(true)?;
        // The padding makes it a new layer. Docker 26 with the containerd store does not list an image whose layer it did not download.
        let layer = [std::fs::read(image(w.dir())?)?, vec![0; 512]].concat();
        let registry = Registry { layer, files: Mutex::default(), is_closed: AtomicBool::new(false) };
        let (registry, listener) = (&registry, &listener);
        std::thread::scope(|scope| {
            scope.spawn(move || registry.serve(listener, scope));
            let result = use_images(&engines[0], registry);
            registry.is_closed.store(true, SeqCst);
            result
        })?;
        check_cleanup(&engines[0])
    });
}

fn use_images(engine: &Engine<'_>, registry: &Registry) -> Result<()> {
    let host = engine.host;
    for repository in ["web", "shared", "data"] {
        registry.push(repository, repository)?;
    }
    let create = "docker service create -d --no-resolve-image --stop-grace-period 0s";
    let mount = format!("--mount type=image,src={REGISTRY}/data:1,dst=/data");
    let mount = if engine.major_version()? >= 28 { mount.as_str() } else { "" };
    swarm(host, &format!("{create} --name web {REGISTRY}/web:1 sleep 10000"))?.ok()?;
    swarm(host, &format!("{create} --name shared {mount} {REGISTRY}/shared:1 sleep 10000"))?.ok()?;
    all_run(host, "shared", 1)?;
    engine.docker(&format!("pull {REGISTRY}/shared:1"))?.ok()?;

    let first = container_of(host, "web", "")?;
    registry.push("web", "new")?;
    swarm(host, "docker service update -d --force web")?.ok()?;
    let second = container_of(host, "web", &first)?;
    let version = engine.docker_args(&["exec", &second, "sh", "-c", "echo $VERSION"])?.ok()?;
    ensure!(version == "new", "{version}");

    registry.files.lock().clear();
    let update = host.ctl("service update --force web")?;
    ensure!(update.stderr.contains("started with the node's copy"), "{}", update.stderr);
    update.ok().map(drop)
}

fn check_cleanup(engine: &Engine<'_>) -> Result<()> {
    swarm(engine.host, "docker service rm web shared")?.ok()?;
    eventually("no container is left", || {
        let left = engine.docker("ps -aq")?.ok()?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })?;
    let only_users_images_are_left = || {
        let listed = engine.docker("images -a --format {{.Repository}}")?.ok()?;
        let mut repositories: Vec<&str> = listed.lines().collect();
        repositories.sort_unstable();
        ensure!(repositories == ["127.0.0.1:5000/shared", "busybox"], "{repositories:?}");
        Ok(())
    };
    // A node also cleans up when its engine has started, which saves the test twenty minutes.
    let restart_and_look = || {
        engine.stop()?;
        engine.start(&[])?;
        within(ONE_CLEANUP, "the node removes its images", only_users_images_are_left)
    };
    within(CLEANUP_LIMIT, "two cleanups have run", restart_and_look).map(drop)
}
