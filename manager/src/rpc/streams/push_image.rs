//! Serves the operation `PushImage`, whose protocol `images.proto` describes.

use super::upload::Upload;
use super::volumes::unless_idle;
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::blobs::replicate;
use crate::rpc::image_records::{check_images_level, record_image};
use futures::stream::{BoxStream, StreamExt};
use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use swarm_deployer::StackScope;
use swarm_images::{ImageConfig, compress};
use swarm_model::{Blob, ClusterImage, Digest, ImageRef, is_dns_label};
use swarm_proto::stream::{Bytes, Stream, StreamReceiver, StreamSender, broken};
use swarm_proto::v1;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tonic::{Code, Status};

const REPORT_EVERY: Duration = Duration::from_secs(2);
/// The record waits for several elections, because the upload was expensive.
const RECORD_ATTEMPTS: usize = 5;

pub(super) fn audit_text(v1::PushImage { stack, name, .. }: &v1::PushImage) -> String {
    if stack.is_empty() { format!("push image {name}") } else { format!("push image {stack}/{name}") }
}

pub(super) async fn serve(
    ctx: &Arc<ManagerContext>,
    permit: &Authorized<()>,
    request: v1::PushImage,
    client: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    check_stack(permit.scope(), &request.stack)?;
    let upload = reporting(&client.tx, pending, Upload::begin(ctx, permit.scope())).await?;
    let stored = store_image(ctx, permit, &upload, &request, client).await;
    match &stored {
        Ok(()) => upload.finish(),
        Err(error) if error.code() == Code::ResourceExhausted => upload.reject(),
        Err(_) => {}
    }
    stored.map(|()| v1::StreamEnd::default())
}

fn pending() -> v1::WantedLayers {
    v1::WantedLayers { digests: Vec::new(), is_pending: true }
}

async fn store_image(
    ctx: &Arc<ManagerContext>,
    permit: &Authorized<()>,
    upload: &Upload<'_>,
    request: &v1::PushImage,
    client: &mut Stream,
) -> Result<(), Status> {
    ctx.linearizer.barrier().await?;
    ctx.replica.read(check_images_level)?;
    let (config, compressed) = receive_config(&mut client.rx).await?;
    let blobs = receive_blobs(upload, &config, compressed, client).await?;
    let stack = Some(request.stack.as_str()).filter(|stack| !stack.is_empty());
    let blob = |digest: &Digest| blobs.get(digest).copied().ok_or_else(broken);
    let image = ClusterImage {
        reference: ImageRef::new(stack, &request.name, config.digest),
        stack: stack.map(Arc::from),
        platform: config.platform,
        config: blob(&config.digest)?,
        layers: config.layers.iter().map(blob).collect::<Result<_, _>>()?,
        is_kept: request.is_kept,
        pushed_ms: 0,
        revision: 0,
    };
    let blobs: Vec<Blob> = blobs.into_values().collect();
    let (progress, latest) = watch::channel(v1::PushProgress::default());
    let store = async {
        replicate(ctx, &blobs, |copies| _ = progress.send_replace(copies)).await?;
        record_image(ctx, permit.clone().map(|()| image), upload.id, RECORD_ATTEMPTS).await
    };
    reporting(&client.tx, || *latest.borrow(), store).await?;
    Ok(())
}

/// Returns all blobs of the image, once this manager has them.
async fn receive_blobs(
    upload: &Upload<'_>,
    config: &ImageConfig,
    compressed_config: Bytes,
    Stream { tx, rx }: &mut Stream,
) -> Result<BTreeMap<Digest, Blob>, Status> {
    let digests = [&[config.digest][..], &config.layers].concat();
    let mut blobs = reporting(tx, pending, upload.find_all(&digests)).await;
    if !blobs.contains_key(&config.digest) {
        let blob =
            upload.receive(config.digest, futures::stream::iter([Ok(compressed_config)]).boxed()).await?;
        blobs.extend([(blob.digest, blob)]);
    }
    let wanted = missing(&config.layers, &blobs);
    let digests = wanted.iter().map(Digest::to_string).collect();
    unless_idle(tx.message(&v1::WantedLayers { digests, is_pending: false })).await?;
    for digest in wanted {
        // A client that hears nothing sends pings, which time out behind its data on a slow link.
        let blob = reporting(tx, v1::PushProgress::default, upload.receive(digest, chunks(rx))).await?;
        blobs.insert(digest, blob);
    }
    Ok(blobs)
}

fn check_stack(scope: &StackScope, stack: &str) -> Result<(), Status> {
    match scope.stack() {
        Some(own) if own != stack => Err(Status::permission_denied(format!(
            "a deployer may push images only to its own stack, {own:?}"
        ))),
        _ if stack.is_empty() || is_dns_label(stack) => Ok(()),
        _ => Err(Status::invalid_argument(format!(
            "invalid stack name \"{stack:.80}\"; use 1 to 63 letters, digits, '-' or '_'"
        ))),
    }
}

/// Also returns the config in gzip.
async fn receive_config(client: &mut StreamReceiver) -> Result<(ImageConfig, Bytes), Status> {
    let pushed: v1::PushedConfig = unless_idle(client.message()).await?.ok_or_else(broken)?;
    spawn_blocking(move || read_config(&pushed.json)).await.map_err(|e| Status::internal(e.to_string()))?
}

fn read_config(json: &[u8]) -> Result<(ImageConfig, Bytes), Status> {
    let config =
        ImageConfig::parse(json).map_err(|e| Status::invalid_argument(format!("invalid image: {e}")))?;
    let mut encoder = compress(Vec::new());
    encoder.write_all(json)?;
    Ok((config, encoder.finish()?.into()))
}

/// Lists each layer once, lowest first.
fn missing(layers: &[Digest], present: &BTreeMap<Digest, Blob>) -> Vec<Digest> {
    let mut missing = Vec::new();
    for digest in layers {
        if !present.contains_key(digest) && !missing.contains(digest) {
            missing.push(*digest);
        }
    }
    missing
}

/// Returns the client's data up to the next `eof`.
fn chunks(client: &mut StreamReceiver) -> BoxStream<'_, Result<Bytes, Status>> {
    futures::stream::try_unfold(client, next_chunk).boxed()
}

async fn next_chunk(client: &mut StreamReceiver) -> Result<Option<(Bytes, &mut StreamReceiver)>, Status> {
    let chunk = unless_idle(client.data()).await?;
    Ok(chunk.map(|chunk| (chunk, client)))
}

/// Sends a message at intervals until `work` is done, so that the client does not take the manager for stalled.
async fn reporting<M: prost::Message, T>(
    client: &StreamSender,
    message: impl Fn() -> M,
    work: impl Future<Output = T>,
) -> T {
    let report = async {
        loop {
            sleep(REPORT_EVERY).await;
            // The relay ends the operation if the client has gone.
            let _ = client.message(&message()).await;
        }
    };
    tokio::select! { result = work => result, never = report => never }
}
