//! Saves the intact data of damaged packs with a restic before 0.17, which has no command for that.
//!
//! Each blob is written to a file of its own, and those files are backed up once the packs have left the index. restic does not split
//! a blob again, so it gets its old ID, and the old snapshots find it. Blobs that describe directories cannot be stored this way.

use crate::cache::{Scratch, blocking};
use crate::command::Invocation;
use crate::error::ResticError;
use crate::restic::Restic;
use crate::store::summary;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fs::{self, File};

/// Each takes a run of restic. A pack of large files has about 16.
const MAX_BLOBS: usize = 1_000;
/// They wait beside Raft's files.
const MAX_BYTES: u64 = 256 << 20;
const HOST: &str = "swarmd-salvage";

pub struct Salvage {
    scratch: Scratch,
    bytes: u64,
}

#[derive(Deserialize)]
struct Index {
    packs: Vec<Pack>,
}

#[derive(Deserialize)]
struct Pack {
    id: String,
    blobs: Vec<Blob>,
}

#[derive(Deserialize)]
struct Blob {
    id: String,
    #[serde(rename = "type")]
    kind: String,
}

impl Restic {
    pub(crate) async fn salvage(&self, packs: &BTreeSet<String>) -> Result<Salvage, ResticError> {
        let mut salvage = Salvage { scratch: self.cache.scratch().await?, bytes: 0 };
        if packs.is_empty() {
            return Ok(salvage);
        }
        for blob in self.find_data_blobs(packs).await? {
            if salvage.bytes < MAX_BYTES {
                salvage.bytes += self.download_blob(&blob, &salvage.scratch).await?;
            }
        }
        Ok(salvage)
    }

    /// `restic find --pack` would need the pack's header, which is at its end.
    async fn find_data_blobs(&self, packs: &BTreeSet<String>) -> Result<Vec<String>, ResticError> {
        let mut wanted = packs.clone();
        let mut blobs = Vec::new();
        for id in self.list_files("index", &|_| true).await? {
            if wanted.is_empty() {
                break;
            }
            let json =
                self.run(Invocation::background(&["cat", "--no-lock", "index", &id])).await?.output()?;
            let index: Index = serde_json::from_str(&json)
                .map_err(|e| ResticError::Failed(format!("unreadable index: {e}")))?;
            for pack in index.packs {
                if wanted.remove(&pack.id) {
                    blobs.extend(
                        pack.blobs.into_iter().filter(|blob| blob.kind == "data").map(|blob| blob.id),
                    );
                }
            }
            blobs.truncate(MAX_BLOBS);
        }
        Ok(blobs)
    }

    /// Returns its size, or 0 if it is damaged.
    async fn download_blob(&self, blob: &str, scratch: &Scratch) -> Result<u64, ResticError> {
        let path = scratch.path.join(format!("blob-{blob}"));
        let created = path.clone();
        let file = blocking("create a file in its cache", move || File::create(created)).await?;
        let arguments = ["cat", "--no-lock", "blob", blob];
        let finished = self.run(Invocation::background(&arguments).writing_to(&file)).await?;
        match finished.error {
            None => blocking("read a file in its cache", move || Ok(file.metadata()?.len())).await,
            Some(_) if finished.report.damage.is_some() || finished.report.suspects_loss => {
                blocking("delete a file in its cache", move || fs::remove_file(path).map(|()| 0)).await
            }
            Some(error) => Err(error),
        }
    }

    pub(crate) async fn store_salvage(&self, salvage: Salvage) -> Result<(), ResticError> {
        if salvage.bytes == 0 {
            return Ok(());
        }
        let arguments = ["backup", "--json", "--force", "--host", HOST, "."];
        let invocation =
            Invocation::background(&arguments).within(&salvage.scratch.directory).with_patience(None);
        let finished = self.run_locking(invocation).await?;
        if let Ok(stored) = summary(&finished) {
            self.discard(&stored.id).await;
        }
        finished.output().map(drop)
    }
}
