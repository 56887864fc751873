//! Reads blobs from the containerd image store. The engine's builder serves them read-only, with containerd's `Content` service.

use super::api::EngineApi;
use super::{Descriptor, MAX_MANIFEST_BYTES, Manifest, unless_silent};
use crate::verbs::image::docker::{InspectedImage, LocalDocker};
use crate::verbs::image::export::{Export, LayerFile, Layers, unlinked_file};
use http::uri::PathAndQuery;
use hyper::body::Bytes;
use std::collections::BTreeMap;
use std::io::{self, Cursor, Write};
use std::sync::Arc;
use swarm_model::{Digest, MAX_IMAGE_CONFIG_BYTES};
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

const READ: &str = "/containerd.services.content.v1.Content/Read";

#[derive(prost::Message)]
struct ReadContentRequest {
    #[prost(string, tag = "1")]
    digest: String,
}

#[derive(prost::Message)]
struct ReadContentResponse {
    #[prost(bytes = "bytes", tag = "2")]
    data: Bytes,
}

pub struct ContentStore {
    client: Grpc<Channel>,
    /// By the layers' uncompressed digests.
    blobs: BTreeMap<Digest, Digest>,
    _connection: EngineApi,
}

impl ContentStore {
    pub async fn open(docker: &LocalDocker, image: &InspectedImage) -> io::Result<(Self, Export)> {
        let mut api = EngineApi::connect(docker).await?;
        let client = Grpc::new(api.builder_channel().await?);
        let mut store = Self { client, blobs: BTreeMap::new(), _connection: api };
        let manifest = store.find_manifest(image).await?;
        let config = manifest.config.as_ref().ok_or(io::ErrorKind::InvalidData)?.digest;
        let export = Export::of_config(store.read(config, MAX_IMAGE_CONFIG_BYTES).await?)?;
        if export.config.layers != image.layers() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        store.blobs = manifest.blobs(&export);
        Ok((store, export))
    }

    pub async fn read_layers(&mut self, layers: &[Digest]) -> io::Result<Layers> {
        let mut files = Layers::new();
        for &layer in layers {
            let blob = *self.blobs.get(&layer).ok_or(io::ErrorKind::NotFound)?;
            let mut file = unlinked_file()?;
            self.copy(blob, &mut file).await?;
            files.insert(layer, LayerFile::whole(Arc::new(file), layer)?);
        }
        Ok(files)
    }

    /// The image's ID is the digest of a manifest, or of an index. An index can list several variants of a CPU, of which the engine has one.
    async fn find_manifest(&mut self, image: &InspectedImage) -> io::Result<Manifest> {
        let root = self.read_manifest(image.digest()?).await?;
        if root.config.is_some() {
            return Ok(root);
        }
        let is_for_cpu = |entry: &&Descriptor| {
            entry.platform.as_ref().is_some_and(|listed| listed.architecture == image.architecture)
        };
        for entry in root.manifests.iter().filter(is_for_cpu) {
            if let Ok(manifest) = self.read_manifest(entry.digest).await {
                return Ok(manifest);
            }
        }
        Err(io::ErrorKind::NotFound.into())
    }

    async fn read_manifest(&mut self, blob: Digest) -> io::Result<Manifest> {
        Ok(serde_json::from_slice(&self.read(blob, MAX_MANIFEST_BYTES).await?)?)
    }

    async fn read(&mut self, blob: Digest, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; max_bytes];
        let mut filled = Cursor::new(bytes.as_mut_slice());
        self.copy(blob, &mut filled).await?;
        let length = filled.position();
        bytes.truncate(length as usize);
        Ok(bytes)
    }

    async fn copy(&mut self, blob: Digest, output: &mut impl Write) -> io::Result<()> {
        unless_silent(self.client.ready()).await?;
        let request = Request::new(ReadContentRequest { digest: blob.to_string() });
        let call =
            self.client.server_streaming(request, PathAndQuery::from_static(READ), ProstCodec::default());
        let mut chunks: Streaming<ReadContentResponse> = unless_silent(call).await?.into_inner();
        while let Some(chunk) = unless_silent(chunks.message()).await? {
            output.write_all(&chunk.data)?;
        }
        Ok(())
    }
}
