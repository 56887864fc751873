//! Managers copy blobs from each other, and workers get none that their tasks do not need.

use crate::harness::{Host, WorkerHost};
use crate::poll::until;
use std::io::Write;
use std::path::PathBuf;
use swarm_identity::{Credentials, Dialler};
use swarm_proto::v1;
use swarm_proto::v1::blobs_client::BlobsClient;
use tonic::transport::Channel;
use tonic::{Code, Status};

async fn client(caller: &Credentials, host: &Host) -> BlobsClient<Channel> {
    BlobsClient::new(Dialler::new(caller.clone()).to_node(host.addr, host.node()).await.unwrap())
}

/// Writes a blob into the host's directory, and waits until its manager lists it.
async fn plant(host: &Host) -> (v1::Blob, PathBuf) {
    let mut encoder = swarm_images::compress(Vec::new());
    encoder.write_all(b"layer").unwrap();
    let (gzip, digest) = (encoder.finish().unwrap(), swarm_images::sha256(b"layer"));
    let path = PathBuf::from(format!("images/{}-5-{:08x}.gz", digest.hex(), crc32fast::hash(&gzip)));
    std::fs::create_dir_all(host.dir().join("images")).unwrap();
    std::fs::write(host.dir().join("new"), &gzip).unwrap();
    std::fs::rename(host.dir().join("new"), host.dir().join(&path)).unwrap();
    let blob = v1::Blob { digest: digest.to_string(), size: 5, stored_size: gzip.len() as u64 };
    until("the manager has the blob", async || hold(host, host, &blob).await.ok()).await;
    (blob, path)
}

async fn hold(caller: &Host, host: &Host, blob: &v1::Blob) -> Result<(), Status> {
    let request = v1::HoldBlobsRequest { blobs: vec![blob.clone()] };
    let mut progress = client(&caller.credentials, host).await.hold_blobs(request).await?.into_inner();
    while progress.message().await?.is_some() {}
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hold_copies_a_blob_unless_the_only_copy_is_damaged() {
    let first = Host::first().await;
    let second = Host::joined(&first, "n2").await;
    let (blob, path) = plant(&first).await;
    hold(&first, &second, &blob).await.unwrap();
    let (original, copy) = (first.dir().join(&path), second.dir().join(&path));
    assert_eq!(std::fs::read(&copy).unwrap(), std::fs::read(&original).unwrap());

    std::fs::remove_file(&copy).unwrap();
    std::fs::File::options().write(true).open(&original).unwrap().write_all(b"damage").unwrap();
    assert_eq!(hold(&first, &second, &blob).await.unwrap_err().code(), Code::NotFound);
    until("the damaged file is removed", async || (!original.exists()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_without_a_task_gets_no_blob() {
    let host = Host::first().await;
    let (worker, (blob, _)) = (WorkerHost::joined(&host, "w1").await, plant(&host).await);
    let request = v1::FetchBlobRequest { digest: blob.digest };
    let error = client(&worker.credentials, &host).await.fetch_blob(request).await.unwrap_err();
    assert_eq!(error.code(), Code::NotFound);
    assert!(error.message().contains("no task on this node"), "{error}");
}
