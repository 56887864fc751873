//! Tests `image push`, `ls` and `rm` with a fake `docker`. Also has the fake daemon's responses about images.

use crate::daemon::{Daemon, Outcome, finish};
use crate::data;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use swarm_images::{ImageConfig, Inflater, sha256};
use swarm_model::{Digest, IMAGES_LEVEL, ImageRef};
use swarm_proto::stream::{CHUNK_BYTES, Frame, Stream};
use swarm_proto::v1;
use tonic::Status;

/// Only `save --platform=linux/amd64` finds the second platform of an image.
const DOCKER: &str = r#"#!/bin/sh
echo "$*" >> calls
case "$1 $2" in
"image inspect") cat inspect.json ;;
"save --") cat image.tar ;;
"save --platform=linux/amd64") cat amd64.tar ;;
*) exit 1 ;;
esac
"#;

#[derive(Default)]
pub struct Store {
    images: BTreeSet<String>,
    layers: BTreeSet<Digest>,
    /// The number of data frames of each received layer.
    frames: Vec<usize>,
    /// Ends the next upload after its first layer.
    failure: Option<Status>,
}

impl Store {
    pub fn add(&mut self, reference: String) {
        self.images.insert(reference);
    }

    pub fn has(&self, reference: &str) -> bool {
        self.images.contains(reference)
    }
}

pub fn listed() -> v1::ListImagesResponse {
    let image = |name, services: &[&str]| v1::ListedImage {
        reference: ImageRef::new(Some("shop"), name, Digest([0xab; 32])).to_string(),
        stack: "shop".into(),
        size: 3 << 20,
        services: services.iter().map(ToString::to_string).collect(),
        copies: 2,
        ..Default::default()
    };
    let images = vec![image("job", &[]), image("web", &["shop_web"])];
    v1::ListImagesResponse {
        images,
        managers: 3,
        silent_managers: 1,
        used_bytes: 1 << 20,
        limit_bytes: 20 << 30,
    }
}

pub async fn serve_push(daemon: Daemon, mut stream: Stream, request: v1::PushImage) {
    let result = receive(&daemon, &mut stream, request).await;
    stream.finish(result.map(|()| v1::StreamEnd::default())).await;
}

async fn receive(daemon: &Daemon, stream: &mut Stream, request: v1::PushImage) -> Result<(), Status> {
    stream.tx.send(Frame::Opened(v1::StreamOpened::default())).await?;
    let config = ImageConfig::parse(&stream.rx.message::<v1::PushedConfig>().await?.unwrap().json).unwrap();
    let mut wanted = config.layers;
    wanted.retain(|digest| !daemon.images.lock().unwrap().layers.contains(digest));
    let digests = wanted.iter().map(ToString::to_string).collect();
    stream.tx.message(&v1::WantedLayers { digests: Vec::new(), is_pending: true }).await?;
    stream.tx.message(&v1::WantedLayers { digests, is_pending: false }).await?;
    for digest in wanted {
        let (mut inflater, mut frames) = (Inflater::new(digest, u64::MAX, std::io::sink()), 0);
        while let Some(data) = stream.rx.data().await? {
            inflater.push(&data).unwrap();
            frames += 1;
        }
        inflater.finish().unwrap();
        let mut store = daemon.images.lock().unwrap();
        store.layers.insert(digest);
        store.frames.push(frames);
        store.failure.take().map_or(Ok(()), Err)?;
    }
    let stack = Some(request.stack.as_str()).filter(|stack| !stack.is_empty());
    daemon
        .images
        .lock()
        .unwrap()
        .images
        .insert(ImageRef::new(stack, &request.name, config.digest).to_string());
    Ok(())
}

/// Writes an archive whose second layer does not compress, and fills two and a half frames.
fn save(daemon: &Daemon, file: &str, architecture: &str, members: &str) -> Digest {
    let hashes = (0..CHUNK_BYTES * 5 / 64).flat_map(|number| sha256(&number.to_be_bytes()).0);
    let (base, large) = (b"base".to_vec(), hashes.collect::<Vec<u8>>());
    let rootfs = json!({"diff_ids": [sha256(&base), sha256(&large)]});
    let config = json!({"os": "linux", "architecture": architecture, "rootfs": rootfs}).to_string();
    let manifest = json!([{"Config": "config", "Layers": ["base", "large"]}]).to_string();
    let write = |name: &str, bytes: &[u8]| fs::write(daemon.dir.path().join(name), bytes).unwrap();
    write("base", &base);
    write("large", &large);
    write("config", config.as_bytes());
    write("manifest.json", manifest.as_bytes());
    write(
        "inspect.json",
        json!({"Id": "sha256:3fa2", "Os": "linux", "Architecture": architecture}).to_string().as_bytes(),
    );
    let mut tar = std::process::Command::new("tar");
    tar.args(["-cf", file, "config", "manifest.json"]).args(members.split(' '));
    assert!(tar.current_dir(daemon.dir.path()).status().unwrap().success());
    sha256(config.as_bytes())
}

pub fn prepare_cluster(cluster: &mut data::Cluster) {
    cluster.cluster.cluster.as_mut().unwrap().feature_level = IMAGES_LEVEL;
    for node in &mut cluster.nodes {
        node.features = IMAGES_LEVEL;
        node.engine =
            Some(v1::Engine { os: "linux".into(), architecture: "x86_64".into(), ..Default::default() });
    }
}

fn manager() -> Daemon {
    let daemon = Daemon::manager();
    daemon.change(prepare_cluster, None);
    let docker = daemon.dir.path().join("docker");
    fs::write(&docker, DOCKER).unwrap();
    fs::set_permissions(docker, fs::Permissions::from_mode(0o755)).unwrap();
    fs::create_dir(daemon.dir.path().join("spool")).unwrap();
    daemon
}

async fn push(daemon: &Daemon, args: &str) -> Outcome {
    let mut command = daemon.command(&format!("image push {args}"));
    let directory = daemon.dir.path();
    command
        .env("PATH", format!("{}:/usr/bin:/bin", directory.display()))
        .env("TMPDIR", directory.join("spool"));
    finish(command).await
}

#[tokio::test]
async fn push_sends_full_frames_once_and_prints_the_reference() {
    let daemon = manager();
    let config = save(&daemon, "image.tar", "amd64", "base large");
    let first = push(&daemon, "--stack shop team/web").await;
    assert_eq!(first.out, format!("cluster.invalid/shop/web@{config}\n"), "{first:?}");
    assert!(first.err.contains("sent 2 of 2 layers"), "{first:?}");
    let calls = fs::read_to_string(daemon.dir.path().join("calls")).unwrap();
    assert_eq!(calls.lines().skip(1).collect::<Vec<_>>(), ["save -- sha256:3fa2"]);
    assert!(push(&daemon, "--stack shop team/web").await.err.contains("already has"));
    assert!(push(&daemon, "--name other 3fa2").await.err.contains("sent 0 of 2 layers"));
    assert_eq!(daemon.images.lock().unwrap().frames, [1, 3]);
    assert_eq!(fs::read_dir(daemon.dir.path().join("spool")).unwrap().count(), 0);
}

#[tokio::test]
async fn interrupted_push_continues_with_the_missing_layers() {
    let daemon = manager();
    save(&daemon, "image.tar", "amd64", "base large");
    daemon.images.lock().unwrap().failure = Some(Status::unavailable("the leader has changed"));
    let pushed = push(&daemon, "web").await;
    assert!(pushed.code == 0 && pushed.err.contains("the leader has changed; retrying"), "{pushed:?}");
    assert_eq!(daemon.images.lock().unwrap().frames, [1, 3]);
}

#[tokio::test]
async fn rejected_push_shows_the_reason_and_is_not_repeated() {
    let daemon = manager();
    save(&daemon, "image.tar", "amd64", "base large");
    daemon.images.lock().unwrap().failure = Some(Status::resource_exhausted("the disk is full"));
    let pushed = push(&daemon, "web").await;
    assert!(
        pushed.code == 1 && pushed.err.ends_with("of new layers (before compression): the disk is full\n"),
        "{pushed:?}"
    );
}

#[tokio::test]
async fn push_takes_the_platform_of_the_nodes_or_uploads_nothing() {
    let daemon = manager();
    save(&daemon, "image.tar", "arm64", "base large");
    let rejected = push(&daemon, "web").await;
    assert!(rejected.code != 0 && rejected.err.contains("arm64"), "{rejected:?}");
    assert!(daemon.images.lock().unwrap().frames.is_empty());
    let config = save(&daemon, "amd64.tar", "amd64", "base large");
    save(&daemon, "image.tar", "arm64", "base large");
    assert_eq!(push(&daemon, "web").await.out, format!("cluster.invalid/web@{config}\n"));
}

#[tokio::test]
async fn local_failures_of_push_name_the_image_or_the_fix() {
    let daemon = manager();
    save(&daemon, "image.tar", "amd64", "base");
    assert!(push(&daemon, "web:1").await.err.contains("\"web:1\": its archive lacks the layer"));
    assert!(push(&daemon, "3fa2").await.err.contains("--name"));
    fs::remove_dir(daemon.dir.path().join("spool")).unwrap();
    assert!(push(&daemon, "web").await.err.contains("TMPDIR"));
    let mut without_docker = daemon.command("image push web");
    without_docker.env("PATH", "/nonexistent");
    assert!(finish(without_docker).await.err.contains("install Docker"));
}

#[tokio::test]
async fn ls_shows_short_references_copies_and_usage() {
    let daemon = manager();
    let table = daemon.run("image ls --filter service=shop_web").await;
    let rows: Vec<Vec<&str>> =
        table.out.lines().map(|line| line.split_whitespace().take(4).collect()).collect();
    assert_eq!(rows[1..], [["shop/web@abababababab", "3MiB", "shop_web", "2/3"]]);
    assert!(table.err.contains("1MiB of 20GiB") && table.err.contains("1 of 3 managers"), "{table:?}");
    let json = daemon.run("image ls --format json --filter name=web").await.out;
    let row: Value = serde_json::from_str(&json).unwrap();
    let removed = daemon.run(&format!("image rm {}", row["Reference"].as_str().unwrap())).await;
    assert_eq!(removed.out, "Removed image shop/web@abababababab.\n");
}

#[tokio::test]
async fn short_reference_in_a_stack_file_is_expanded_or_rejected() {
    let daemon = manager();
    let file = daemon.dir.path().join("compose.yml");
    fs::write(&file, "services: {app: {image: shop/web@cd}}").unwrap();
    let unknown = daemon.run("stack deploy -d site").await;
    assert!(unknown.code == 3 && unknown.err.contains("image ls -q"), "{unknown:?}");
    fs::write(&file, "services: {app: {image: shop/web@abab}}").unwrap();
    let known = daemon.run("stack deploy -d site").await;
    assert!(daemon.asked().concat().contains("cluster.invalid/shop/web@sha256:abab"), "{known:?}");
}

#[tokio::test]
async fn image_commands_and_settings_need_an_upgraded_cluster() {
    let old = Daemon::manager();
    for line in [
        "image ls",
        "image rm web",
        "image push web",
        "update --image-storage 1g",
        "update --image-retention 1d",
    ] {
        assert!(old.run(line).await.err.contains("requires feature level"), "{line}");
    }
    let daemon = manager();
    assert_eq!(daemon.run("update --image-storage 20").await.code, 2);
    assert!(daemon.run("update --image-storage 0").await.err.contains("already use 1MiB"));
    assert_eq!(daemon.run("update --image-storage 1m --image-retention 1m").await.code, 0);
    let request = daemon.asked().pop().unwrap();
    assert!(
        request.contains("image_storage_bytes: Some(1048576), image_retention_ms: Some(60000)"),
        "{request}"
    );
}
