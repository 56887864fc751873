//! Loads images from mock managers into a mock engine.

use super::tests::{image, images_with, ok, removals};
use super::*;
use crate::cluster::dial::Dial;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt};
use serde_json::json;
use std::io::Write;
use swarm_engine_mock::{Answer, DEADLINE, MockEngine, whole};
use swarm_images::{compress, sha256};
use swarm_model::{Blob, ClusterImage, Digest, ImageRef, Platform};
use swarm_proto::v1;
use swarm_proto::v1::blobs_server::{Blobs, BlobsServer};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Endpoint, Server};
use tonic::{Request, Response, Status};

const LAYERS: [&str; 2] = ["lower layer", "upper layer"];

fn blob(content: &str) -> Blob {
    Blob { digest: sha256(content.as_bytes()), size: content.len() as u64, stored_size: 0 }
}

fn config() -> String {
    let diff_ids = LAYERS.map(|layer| blob(layer).digest);
    json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": diff_ids}}).to_string()
}

fn reference() -> ImageRef {
    ImageRef::new(None, "web", blob(&config()).digest)
}

#[derive(Clone, Copy, PartialEq)]
enum Manager {
    Healthy,
    LacksLayers,
    HasDamagedLayers,
    Stalls,
    IsUnavailable,
    IsOlder,
}

#[tonic::async_trait]
impl Blobs for Manager {
    type FetchBlobStream = BoxStream<'static, Result<v1::BlobChunk, Status>>;
    type HoldBlobsStream = BoxStream<'static, Result<v1::HoldProgress, Status>>;

    async fn describe_image(
        &self,
        _: Request<v1::DescribeImageRequest>,
    ) -> Result<Response<v1::ClusterImage>, Status> {
        if *self == Self::IsOlder {
            return Err(Status::unimplemented(""));
        }
        let image = ClusterImage {
            reference: reference(),
            stack: None,
            platform: Platform { os: "linux".into(), architecture: "amd64".into() },
            config: blob(&config()),
            layers: LAYERS.map(blob).into(),
            is_kept: false,
            pushed_ms: 0,
            revision: 0,
        };
        Ok(Response::new((&image).into()))
    }

    async fn fetch_blob(
        &self,
        request: Request<v1::FetchBlobRequest>,
    ) -> Result<Response<Self::FetchBlobStream>, Status> {
        let digest: Digest = request.into_inner().digest.parse().unwrap();
        let content = match (LAYERS.into_iter().find(|layer| blob(layer).digest == digest), self) {
            (None, _) => config(),
            (Some(layer), Self::Healthy | Self::Stalls) => layer.to_owned(),
            (Some(layer), Self::HasDamagedLayers) => layer.to_uppercase(),
            (Some(_), Self::LacksLayers) => return Err(Status::not_found("it has no copy")),
            (Some(_), Self::IsUnavailable) => return Err(Status::unavailable("it is stopping")),
            (Some(_), Self::IsOlder) => return Err(Status::unimplemented("")),
        };
        let mut gzip = compress(Vec::new());
        gzip.write_all(content.as_bytes()).unwrap();
        let chunks = [Vec::new(), gzip.finish().unwrap()].map(|data| v1::BlobChunk { data: data.into() });
        let chunks = stream::iter(chunks).map(Ok);
        let stalls = *self == Self::Stalls && content != config();
        Ok(Response::new(if stalls { chunks.chain(stream::pending()).boxed() } else { chunks.boxed() }))
    }

    async fn hold_blobs(
        &self,
        _: Request<v1::HoldBlobsRequest>,
    ) -> Result<Response<Self::HoldBlobsStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_missing_images(
        &self,
        _: Request<v1::ListMissingImagesRequest>,
    ) -> Result<Response<v1::ListMissingImagesResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

struct PlainDial;

impl Dial for PlainDial {
    fn manager<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, Result<Channel, String>> {
        let endpoint = Endpoint::from_shared(format!("http://{addr}")).unwrap();
        Box::pin(async move { endpoint.connect().await.map_err(|e| e.to_string()) })
    }
}

async fn fetch(images: &Images, engine: &MockEngine, managers: &[Manager]) -> Result<(), LoadError> {
    let (mut addresses, mut servers) = (Vec::new(), Vec::new());
    for manager in managers {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        addresses.push(listener.local_addr().unwrap().to_string());
        let router = Server::builder().add_service(BlobsServer::new(*manager));
        let serving = router.serve_with_incoming(TcpIncoming::from(listener));
        servers.push(AbortOnDropHandle::new(tokio::spawn(serving)));
    }
    let mut source = BlobSource::new(Arc::new(PlainDial), addresses);
    // Paused time would also expire while a socket is about to deliver.
    if managers.contains(&Manager::Stalls) {
        source.silence = Duration::from_millis(300);
    }
    images.fetch_from_cluster(&engine.client(DEADLINE).await, &reference(), source, &"").await
}

fn missing() -> Answer {
    whole("404 Not Found", "{}")
}

fn done() -> Answer {
    ok(&json!({}))
}

/// The responses to the removal of a leftover container, the creation, the removal, and the request for the image's ID.
fn proof() -> Vec<Answer> {
    vec![missing(), ok(&json!({ "Id": "check" })), done(), image("new", &[])]
}

fn failed_proof() -> Vec<Answer> {
    vec![missing(), whole("500 Internal Server Error", r#"{"message":"apply layer error"}"#)]
}

/// For each complete archive, which layers it has.
fn loads(engine: &MockEngine) -> Vec<[bool; 2]> {
    let requests = engine.requests.lock();
    let archives = requests.iter().filter(|request| request.starts_with("POST /v1.41/images/load"));
    archives.map(|archive| LAYERS.map(|layer| archive.contains(layer))).collect()
}

#[tokio::test]
async fn missing_or_damaged_layer_comes_from_another_manager() {
    let (images, _directory) = images_with("");
    let engine = MockEngine::start([vec![missing(), missing(), done()], proof()].concat());
    fetch(&images, &engine, &[Manager::LacksLayers, Manager::HasDamagedLayers, Manager::Healthy])
        .await
        .unwrap();
    assert_eq!(loads(&engine), [[true, true]]);
}

#[tokio::test]
async fn damaged_layer_never_completes_an_archive() {
    let (images, _directory) = images_with("");
    let engine = MockEngine::start(vec![missing(), missing(), done()]);
    let error = fetch(&images, &engine, &[Manager::HasDamagedLayers]).await.unwrap_err();
    assert!(error.to_string().contains("its copy is damaged"), "{error}");
    assert!(loads(&engine).is_empty());
}

#[tokio::test]
async fn failure_is_temporary_if_a_manager_may_still_have_the_image() {
    for (managers, is_temporary, reason) in [
        ([Manager::LacksLayers, Manager::Stalls], true, "it sent nothing"),
        ([Manager::IsUnavailable, Manager::LacksLayers], true, "it is stopping"),
        ([Manager::IsOlder, Manager::LacksLayers], false, "it runs an older release"),
        ([Manager::HasDamagedLayers, Manager::LacksLayers], false, "it has no copy"),
    ] {
        let (images, _directory) = images_with("");
        let engine = MockEngine::start(vec![missing(), missing(), done()]);
        let error = fetch(&images, &engine, &managers).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert_eq!(matches!(error, LoadError::Cluster(Undelivered::Temporary(_))), is_temporary, "{error}");
    }
}

#[tokio::test]
async fn image_that_no_manager_had_is_loaded_once_one_has_it() {
    let (images, _directory) = images_with("");
    let engine = MockEngine::start(vec![missing(), missing(), done()]);
    fetch(&images, &engine, &[Manager::LacksLayers]).await.unwrap_err();
    // The engine is asked for the tag, its disk and the config's digest.
    let engine = MockEngine::start([vec![missing(), done(), missing(), done()], proof()].concat());
    fetch(&images, &engine, &[Manager::IsOlder, Manager::Healthy]).await.unwrap();
    assert_eq!(loads(&engine), [[true, true]]);
}

#[tokio::test]
async fn error_in_the_response_stream_fails_the_load() {
    let (images, _directory) = images_with("");
    let rejected = ok(&json!({ "errorDetail": { "message": "max depth exceeded" } }));
    let engine = MockEngine::start(vec![missing(), missing(), rejected, done()]);
    let error = fetch(&images, &engine, &[Manager::Healthy]).await.unwrap_err();
    assert!(error.to_string().ends_with("max depth exceeded"), "{error}");
}

#[tokio::test]
async fn shared_layer_is_omitted_and_sent_if_the_proof_fails() {
    let (images, _directory) = images_with("");
    images.record.change_in_memory(|pulled| {
        pulled.loaded.note_loading("base", vec![blob(LAYERS[0]).digest], false);
        pulled.loaded.note_proof("base", Some("old".into()));
    });
    // The engine is asked for the tag, its disk, the config's digest and the base.
    let first_load = vec![missing(), done(), missing(), image("old", &[]), done()];
    let engine = MockEngine::start([first_load, failed_proof(), vec![done()], proof()].concat());
    fetch(&images, &engine, &[Manager::Healthy]).await.unwrap();
    assert_eq!(loads(&engine), [[false, true], [true, true]]);
}

#[tokio::test]
async fn unproven_tag_is_proven_once_and_needs_no_manager() {
    let (images, directory) = images_with("");
    let engine = MockEngine::start([vec![image("new", &[])], proof()].concat());
    fetch(&images, &engine, &[]).await.unwrap();
    let restarted = Images::load(directory.path().join("pulled-images"));
    fetch(&restarted, &MockEngine::start(vec![image("new", &[])]), &[]).await.unwrap();
}

#[tokio::test]
async fn broken_image_is_loaded_again() {
    let (images, _directory) = images_with("");
    let reload = vec![done(), missing(), done()];
    let engine = MockEngine::start([vec![image("new", &[])], failed_proof(), reload, proof()].concat());
    fetch(&images, &engine, &[Manager::Healthy]).await.unwrap();
    assert_eq!(loads(&engine), [[true, true]]);
}

#[tokio::test]
async fn cleanup_removes_only_the_tag_and_a_leftover_container() {
    let (images, _directory) = images_with("");
    images.record.change_in_memory(|pulled| pulled.loaded.note_proof("own", None));
    let engine = MockEngine::start(vec![done(), image("id", &["own", "user:1"]), done()]);
    assert_eq!(images.clean_up(&engine.client(DEADLINE).await, &"", Urgency::DiskIsFull).await, 1);
    assert!(engine.requests.lock()[1].starts_with("DELETE /v1.41/containers/swarmd-image-check-"));
    assert_eq!(removals(&engine), ["own"]);
}
