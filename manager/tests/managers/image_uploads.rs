//! Uploads of images, and what a deployer learns from them.

use crate::access::user;
use crate::harness::Host;
use serde_json::json;
use std::io::Write;
use std::time::Duration;
use swarm_identity::{Dialler, TRANSFER_WINDOW};
use swarm_images::{compress, sha256};
use swarm_model::ImageRef;
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1::{self, control_client::ControlClient};
use tonic::transport::Channel;
use tonic::{Code, Status};

fn config(layers: &[&str]) -> Vec<u8> {
    let diff_ids: Vec<_> = layers.iter().map(|layer| sha256(layer.as_bytes())).collect();
    json!({ "os": "linux", "architecture": "amd64", "rootfs": { "diff_ids": diff_ids } }).to_string().into()
}

async fn open_upload(channel: Channel, stack: &str) -> Result<Stream, Status> {
    let push = v1::PushImage { stack: stack.into(), name: "web".into(), is_kept: false };
    let open = v1::StreamOpen { operation: Some(Operation::PushImage(push)), ..Default::default() };
    Ok(Stream::open(channel, open).await?.1)
}

/// Sends `data` for the wanted layers, in order, and returns their number.
async fn push(channel: &Channel, stack: &str, layers: &[&str], data: &[&str]) -> Result<usize, Status> {
    let Stream { tx, mut rx } = open_upload(channel.clone(), stack).await?;
    let _ = tx.message(&v1::PushedConfig { json: config(layers) }).await;
    let wanted = loop {
        let wanted: v1::WantedLayers = rx.message().await?.unwrap();
        if !wanted.is_pending {
            break wanted.digests.len();
        }
    };
    assert_eq!(wanted, data.len());
    for layer in data {
        let mut encoder = compress(Vec::new());
        encoder.write_all(layer.as_bytes()).unwrap();
        let _ = tx.data(encoder.finish().unwrap().into()).await;
        let _ = tx.eof().await;
    }
    while rx.data().await?.is_some() {}
    Ok(wanted)
}

async fn admin_and_deployer(host: &Host) -> (Channel, Channel) {
    let addr = host.addr.to_string();
    let deployer = user(&mut host.control().await, "ci", v1::UserRole::Deployer).await;
    let admin = Dialler::new(host.credentials.clone()).to_manager(&addr).await.unwrap();
    (admin, deployer.channel(&addr).await.unwrap())
}

async fn is_stored(channel: &Channel, stack: &str, layers: &[&str]) -> bool {
    let reference = ImageRef::new(Some(stack), "web", sha256(&config(layers))).to_string();
    let request = v1::ReuseImageRequest { reference, ..Default::default() };
    ControlClient::new(channel.clone()).reuse_image(request).await.unwrap().into_inner().is_stored
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_upload_makes_no_record_and_keeps_its_finished_layers() {
    let host = Host::first().await;
    let (_, deployer) = admin_and_deployer(&host).await;
    let layers = ["base", "app", "base"];
    let error = push(&deployer, "shop", &layers, &["base", "other"]).await.unwrap_err();
    assert_eq!(error.code(), Code::InvalidArgument, "{error}");
    assert!(!is_stored(&deployer, "shop", &layers).await);
    assert_eq!(push(&deployer, "shop", &layers, &["app"]).await.unwrap(), 1);
    assert!(is_stored(&deployer, "shop", &layers).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deployer_finds_no_image_or_layer_of_another_stack() {
    let host = Host::first().await;
    let (admin, deployer) = admin_and_deployer(&host).await;
    push(&admin, "bank", &["base"], &["base"]).await.unwrap();
    assert_eq!(push(&admin, "blog", &["base"], &[]).await.unwrap(), 0);
    assert!(!is_stored(&deployer, "bank", &["base"]).await);
    assert_eq!(push(&deployer, "bank", &["base"], &[]).await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(
        push(&deployer, "shop", &["base"], &["guess"]).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let mut control = ControlClient::new(deployer);
    assert!(control.list_images(v1::ListImagesRequest {}).await.unwrap().into_inner().images.is_empty());
    let remove = v1::RemoveImageRequest { image: "bank/web".into(), ..Default::default() };
    assert_eq!(control.remove_image(remove).await.unwrap_err().code(), Code::NotFound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upload_beyond_the_quota_is_rejected() {
    let host = Host::first().await;
    let (admin, deployer) = admin_and_deployer(&host).await;
    let limit = v1::UpdateClusterRequest { image_storage_bytes: Some(8_000), ..Default::default() };
    host.control().await.update_cluster(limit).await.unwrap();
    let layer: String = (0..100_u8).map(|number| sha256(&[number]).hex()).collect();
    let layers = [layer.as_str()];
    assert_eq!(push(&deployer, "shop", &layers, &layers).await.unwrap_err().code(), Code::ResourceExhausted);
    push(&admin, "shop", &layers, &layers).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfers_get_large_windows_until_their_share_is_used_up() {
    let host = Host::first().await;
    let addr = host.addr.to_string();
    let deployer = user(&mut host.control().await, "ci", v1::UserRole::Deployer).await;
    let transfer = async || open_upload(deployer.transfer_channel(&addr).await.unwrap(), "shop").await;
    let mut uploads = Vec::new();
    for _ in 0..6 {
        uploads.push(transfer().await.unwrap());
    }
    // The last upload waits for its turn, so the manager reads none of this.
    let unread = uploads[5].tx.data(vec![0; TRANSFER_WINDOW as usize / 2].into());
    tokio::time::timeout(Duration::from_secs(60), unread).await.unwrap().unwrap();
    assert_eq!(transfer().await.err().map(|status| status.code()), Some(Code::ResourceExhausted));
    open_upload(deployer.channel(&addr).await.unwrap(), "shop").await.unwrap();
}
