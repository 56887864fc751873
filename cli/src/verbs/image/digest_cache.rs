//! Remembers the config digests of exported images by their IDs, for engines that do not report them. Both are hashes of the content, so an
//! entry never becomes wrong. Without the cache a deploy is only slower, so errors are ignored.

use std::fs;
use std::path::PathBuf;
use swarm_model::Digest;

const MAX_ENTRIES: usize = 256;

pub fn config_digest(id: Digest) -> Option<Digest> {
    entries()?.into_iter().find_map(|(known, config)| (known == id).then_some(config))
}

pub fn remember(id: Digest, config: Digest) -> Option<()> {
    let mut entries = entries().unwrap_or_default();
    entries.insert(0, (id, config));
    entries.truncate(MAX_ENTRIES);
    let path = path()?;
    fs::create_dir_all(path.parent()?).ok()?;
    swarm_os::write_atomically(&path, &serde_json::to_vec(&entries).ok()?, 0o600).ok()
}

/// Newest first.
fn entries() -> Option<Vec<(Digest, Digest)>> {
    serde_json::from_slice(&fs::read(path()?).ok()?).ok()
}

fn path() -> Option<PathBuf> {
    let configured = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    Some(
        configured
            .or_else(|| Some(std::env::home_dir()?.join(".cache")))?
            .join("swarmctl/image-digests.json"),
    )
}
