//! Sends an image's config and its missing layers over one stream (`PushImage` in images.proto).

use super::export::{Export, LayerFile};
use super::local::LocalImage;
use super::progress::Progress;
use crate::client::Client;
use crate::error::CliError;
use crate::render::words::binary_size;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};
use swarm_images::{Extent, SavedLayer, compress};
use swarm_model::Digest;
use swarm_proto::stream::{CHUNK_BYTES, Operation, Stream, StreamReceiver, StreamSender, broken};
use swarm_proto::v1;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Code, Status};

/// The limit of each wait to send or receive one frame. The upload as a whole has no deadline.
const MAX_IDLE: Duration = Duration::from_secs(120);
const QUEUED_CHUNKS: usize = 4;
/// A smaller image arrives in about the round trips that a new connection takes.
const MIN_TRANSFER_BYTES: u64 = 1 << 20;

pub enum Contents<'c> {
    InDocker(&'c mut LocalImage),
    Packed(&'c Export),
}

impl Contents<'_> {
    /// The result has at least these layers.
    async fn export(&mut self, layers: &[Digest]) -> Result<&Export, CliError> {
        match self {
            Self::InDocker(image) => image.export(layers).await,
            Self::Packed(export) => Ok(export),
        }
    }
}

/// A piece of a layer in gzip.
struct Chunk {
    data: Vec<u8>,
    /// The bytes of the file that were read since the previous chunk.
    read_bytes: u64,
}

pub async fn upload(
    client: &Client,
    request: v1::PushImage,
    contents: &mut Contents<'_>,
    progress: &mut Progress,
) -> Result<(), CliError> {
    let open = v1::StreamOpen { operation: Some(Operation::PushImage(request)), ..Default::default() };
    let export = contents.export(&[]).await?;
    let all = BTreeSet::from_iter(export.config.layers.iter().copied());
    let bytes: Option<u64> =
        all.iter().map(|digest| Some(export.layers.get(digest)?.layer.extent.size)).sum();
    let opened = if bytes.is_some_and(|bytes| bytes < MIN_TRANSFER_BYTES) {
        client.open_stream(open).await
    } else {
        client.open_transfer(open).await
    };
    let (_, Stream { tx, mut rx }) = opened?;
    let config = v1::PushedConfig { json: export.config_json.clone() };
    // If the stream has closed, its receiving half has the reason.
    is_sent(tx.message(&config)).await?;
    let wanted = wanted_layers(&mut rx, progress).await?;
    let wanted = wanted.iter().map(|digest| find_layer(&all, digest)).collect::<Result<Vec<_>, _>>()?;
    let files = read_wanted(contents, &wanted).await?;
    let layers = Vec::from_iter(files.iter().map(|file| file.layer));
    progress.start(&layers, all.len());
    tokio::select! {
        biased;
        result = early_end(&mut rx) => return result.map_err(|status| rejected(status, &layers)),
        result = send_layers(&tx, files, progress) => result?,
    }
    while let Some(copies) =
        unless_idle(rx.message::<v1::PushProgress>()).await.map_err(|status| rejected(status, &layers))?
    {
        progress.note_copies(&copies);
    }
    Ok(())
}

/// A manager stops reading when its room is used up, so only the client knows the whole need.
fn rejected(status: Status, missing: &[SavedLayer]) -> CliError {
    if status.code() != Code::ResourceExhausted || missing.is_empty() {
        return status.into();
    }
    let size = binary_size(missing.iter().map(|layer| layer.extent.size).sum());
    let form = if missing.iter().all(|layer| layer.is_gzip) { "compressed" } else { "before compression" };
    CliError::from(status).with_context(&format!("cannot store {size} of new layers ({form})"))
}

async fn wanted_layers(manager: &mut StreamReceiver, progress: &mut Progress) -> Result<Vec<String>, Status> {
    loop {
        let wanted: v1::WantedLayers = unless_idle(manager.message()).await?.ok_or_else(broken)?;
        if !wanted.is_pending {
            return Ok(wanted.digests);
        }
        progress.show("waiting for the manager");
    }
}

fn find_layer(layers: &BTreeSet<Digest>, digest: &str) -> Result<Digest, Status> {
    let layer = digest.parse::<Digest>().ok().filter(|digest| layers.contains(digest));
    layer.ok_or_else(|| {
        Status::internal(format!("the manager asks for {digest}, which is not a layer of the image"))
    })
}

/// The manager may have given up during a slow read. The next attempt has the layers at hand.
async fn read_wanted(contents: &mut Contents<'_>, wanted: &[Digest]) -> Result<Vec<LayerFile>, CliError> {
    let begun = Instant::now();
    let export = contents.export(wanted).await?;
    if begun.elapsed() > MAX_IDLE {
        return Err(CliError::Unavailable("the upload paused while Docker exported the image".into()));
    }
    let file = |digest| {
        export
            .layers
            .get(digest)
            .cloned()
            .ok_or_else(|| CliError::Failed(format!("cannot read layer {digest}")))
    };
    wanted.iter().map(file).collect()
}

async fn unless_idle<T>(pending: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let stalled =
        |_| Status::deadline_exceeded(format!("the upload made no progress for {} s", MAX_IDLE.as_secs()));
    timeout(MAX_IDLE, pending).await.map_err(stalled)?
}

/// A manager that rejects a layer ends the stream without waiting for the rest.
async fn early_end(manager: &mut StreamReceiver) -> Result<(), Status> {
    while manager.data().await?.is_some() {}
    Ok(())
}

/// Also succeeds if the stream has closed, because its receiving half then has the reason.
async fn send_layers(
    manager: &StreamSender,
    layers: Vec<LayerFile>,
    progress: &mut Progress,
) -> Result<(), Status> {
    for layer in layers {
        let (queue, mut chunks) = mpsc::channel(QUEUED_CHUNKS);
        let reader = tokio::task::spawn_blocking(move || read_layer(layer, &queue));
        while let Some(Chunk { data, read_bytes }) = chunks.recv().await {
            let sent_bytes = data.len() as u64;
            if !is_sent(manager.data(data.into())).await? {
                return Ok(());
            }
            progress.note_chunk(read_bytes, sent_bytes);
        }
        let read = reader.await.unwrap_or_else(|e| Err(e.into()));
        read.map_err(|e| Status::internal(format!("cannot read the image's temporary file: {e}")))?;
        if !is_sent(manager.eof()).await? {
            return Ok(());
        }
    }
    Ok(())
}

async fn is_sent(sending: impl Future<Output = Result<(), Status>>) -> Result<bool, Status> {
    unless_idle(async { Ok(sending.await.is_ok()) }).await
}

/// Blocks. Only the last chunk is smaller than a full frame, because small frames are padded.
fn read_layer(LayerFile { file, layer }: LayerFile, queue: &mpsc::Sender<Chunk>) -> io::Result<()> {
    let send = |data, read_bytes| {
        queue.blocking_send(Chunk { data, read_bytes }).map_err(|_| io::ErrorKind::BrokenPipe)
    };
    let (mut encoder, mut read_bytes) = (compress(Vec::new()), 0);
    let Extent { offset, size } = layer.extent;
    for start in (0..size).step_by(CHUNK_BYTES) {
        let mut block = vec![0; (size - start).min(CHUNK_BYTES as u64) as usize];
        // The reader of an earlier attempt may still use the file, so there is no shared position.
        file.read_exact_at(&mut block, offset + start)?;
        read_bytes += block.len() as u64;
        if layer.is_gzip {
            send(block, std::mem::take(&mut read_bytes))?;
            continue;
        }
        encoder.write_all(&block)?;
        while encoder.get_ref().len() >= CHUNK_BYTES {
            let rest = encoder.get_mut().split_off(CHUNK_BYTES);
            send(std::mem::replace(encoder.get_mut(), rest), std::mem::take(&mut read_bytes))?;
        }
    }
    if !layer.is_gzip {
        send(encoder.finish()?, read_bytes)?;
    }
    Ok(())
}
