//! Remembers the config digests of exported images by their IDs, for engines that do not report them. Both are hashes of the content, so an
//! entry never becomes wrong. Without the cache a deploy is only slower, so errors are ignored.

use std::fs;
use std::path::PathBuf;
use swarm_model::Digest;

const MAX_ENTRIES: usize = 256;

pub struct DigestCache {
    path: PathBuf,
}

impl DigestCache {
    pub fn of_user() -> Option<Self> {
        let configured =
            std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let directory = configured.or_else(|| Some(std::env::home_dir()?.join(".cache")))?;
        Some(Self { path: directory.join("swarmctl/image-digests.json") })
    }

    pub fn config_digest(&self, id: Digest) -> Option<Digest> {
        self.entries()?.into_iter().find_map(|(known, config)| (known == id).then_some(config))
    }

    pub fn remember(&self, id: Digest, config: Digest) -> Option<()> {
        let mut entries = self.entries().unwrap_or_default();
        entries.insert(0, (id, config));
        entries.truncate(MAX_ENTRIES);
        fs::create_dir_all(self.path.parent()?).ok()?;
        swarm_os::write_atomically(&self.path, &serde_json::to_vec(&entries).ok()?, 0o600).ok()
    }

    /// Newest first.
    fn entries(&self) -> Option<Vec<(Digest, Digest)>> {
        serde_json::from_slice(&fs::read(&self.path).ok()?).ok()
    }
}

#[cfg(test)]
#[test]
fn missing_damaged_or_full_cache_takes_a_new_entry() {
    let directory = tempfile::tempdir().unwrap();
    let cache = DigestCache { path: directory.path().join("new/digests.json") };
    let [id, config, other] = [1, 2, 3].map(|byte| Digest([byte; 32]));
    cache.remember(id, config).unwrap();
    for content in [b"[[".to_vec(), serde_json::to_vec(&vec![(other, other); MAX_ENTRIES]).unwrap()] {
        fs::write(&cache.path, content).unwrap();
        assert_eq!(cache.config_digest(id), None);
        cache.remember(id, config).unwrap();
        assert_eq!(cache.config_digest(id), Some(config));
    }
    assert_eq!(cache.entries().unwrap().len(), MAX_ENTRIES);
}
