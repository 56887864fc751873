//! Makes sure that an image of the cluster is on this host, and that the engine can create containers from it.

use super::cleanup::{NeededImages, Urgency};
use super::source::BlobSource;
use super::transfer::{LoadError, transfer};
use super::{Check, Images, inspect};
use swarm_engine::client::DockerClient;
use swarm_engine::transport::DockerError;
use swarm_images::sha256;
use swarm_model::{ClusterImage, Digest, ImageRef};
use tokio::sync::OwnedMutexGuard;

/// The name of the container that proves an image. It depends only on the tag, so the node finds the container again after a crash.
pub(super) fn proof_container(tag: &str) -> String {
    format!("swarmd-image-check-{:.16}", sha256(tag.as_bytes()).hex())
}

impl Images {
    /// Asks no manager if the engine has the image. Dropping the future cancels the transfer.
    pub(crate) async fn fetch_from_cluster(
        &self,
        docker: &DockerClient,
        reference: &ImageRef,
        mut source: BlobSource,
        tasks: &impl NeededImages,
    ) -> Result<(), LoadError> {
        let tag = reference.local_tag();
        let _image = self.lock_of(&tag).lock_owned().await;
        if self.is_usable(docker, &tag).await? {
            return Ok(());
        }
        let _permit = self.loads.acquire().await;
        let image = source.describe(reference).await?;
        self.make_room(docker, tasks).await;
        let result = self.load_and_prove(docker, &mut source, &image).await;
        let is_out_of_space = matches!(&result, Err(LoadError::Engine(e)) if e.is_out_of_space());
        if is_out_of_space && self.clean_up(docker, tasks, Urgency::DiskIsFull).await > 0 {
            return self.load_and_prove(docker, &mut source, &image).await;
        }
        result
    }

    /// Proves an image whose load was interrupted, or whose record was lost.
    async fn is_usable(&self, docker: &DockerClient, tag: &str) -> Result<bool, DockerError> {
        let Some(local) = inspect(docker, tag).await? else { return Ok(false) };
        if let Some(is_same) =
            self.record.read(|pulled| pulled.loaded.proven_id(tag).map(|id| id == local.id))
        {
            return Ok(is_same);
        }
        self.record.change(|pulled| pulled.loaded.note_proof(tag, None)).await;
        match self.prove(docker, tag).await {
            Err(e) if is_rejection(&e) => Ok(false),
            proven => proven.map(|()| true),
        }
    }

    async fn load_and_prove(
        &self,
        docker: &DockerClient,
        source: &mut BlobSource,
        image: &ClusterImage,
    ) -> Result<(), LoadError> {
        let tag = image.reference.local_tag();
        let layers: Vec<Digest> = image.layers.iter().map(|layer| layer.digest).collect();
        // In the classic image store, the config's digest is the image's ID.
        let same = inspect(docker, &image.reference.config().to_string()).await?;
        let is_claimed = same.is_some_and(|local| local.tags.is_empty() && local.digests.is_empty());
        self.record.change(|pulled| pulled.loaded.note_loading(&tag, layers.clone(), is_claimed)).await;
        let (mut omitted, _layer) = self.wait_for_shared_layers(docker, &layers).await?;
        loop {
            let result = match transfer(docker, source, image, omitted).await {
                Ok(()) => self.prove(docker, &tag).await.map_err(LoadError::Engine),
                failed => failed,
            };
            match result {
                Err(LoadError::Engine(e)) if omitted > 0 && is_rejection(&e) && !e.is_out_of_space() => {
                    tracing::info!("loading image \"{tag}\" again with all its layers: {}", e.reason());
                    omitted = 0;
                }
                result => return result,
            }
        }
    }

    /// Returns how many of the lowest layers the engine has, and locks the next one. An image that lacks the same layer waits for this
    /// load, and then omits the layer.
    async fn wait_for_shared_layers(
        &self,
        docker: &DockerClient,
        layers: &[Digest],
    ) -> Result<(usize, Option<OwnedMutexGuard<Option<Check>>>), DockerError> {
        loop {
            let present = self.count_present(docker, layers).await?;
            let Some(missing) = layers.get(present) else { return Ok((present, None)) };
            let lock = self.lock_of(&missing.to_string()).lock_owned().await;
            if self.record.read(|pulled| pulled.loaded.best_base(layers)).map_or(0, |(_, count)| count)
                == present
            {
                return Ok((present, Some(lock)));
            }
        }
    }

    async fn count_present(&self, docker: &DockerClient, layers: &[Digest]) -> Result<usize, DockerError> {
        while let Some((base, count)) = self.record.read(|pulled| pulled.loaded.best_base(layers)) {
            if inspect(docker, &base).await?.is_some() {
                return Ok(count);
            }
            // A user has removed it.
            self.record.change_in_memory(|pulled| pulled.loaded.note_proof(&base, None));
        }
        Ok(0)
    }

    async fn prove(&self, docker: &DockerClient, tag: &str) -> Result<(), DockerError> {
        docker.try_image(tag, &proof_container(tag)).await?;
        let id = inspect(docker, tag).await?.map(|local| local.id);
        self.record.change(|pulled| pulled.loaded.note_proof(tag, id)).await;
        Ok(())
    }
}

/// True if the engine has found fault with the image.
fn is_rejection(error: &DockerError) -> bool {
    matches!(error, DockerError::Refused { .. }) && !error.is_container_race()
}
