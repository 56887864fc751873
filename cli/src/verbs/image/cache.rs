//! Remembers facts about images and layers by the hashes of their content, so an entry never becomes wrong.
//!
//! Without the cache a deploy is only slower, so errors are ignored.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fs;
use std::marker::PhantomData;
use std::path::PathBuf;
use swarm_images::Lookups;
use swarm_model::Digest;

const MAX_ENTRIES: usize = 256;

pub struct Cache<T> {
    /// `None` for a user without a home directory.
    path: Option<PathBuf>,
    entry: PhantomData<T>,
}

/// The config digests of images by their IDs, for engines that do not report them.
pub fn config_digests() -> Cache<Digest> {
    Cache::of_user("image-digests.json")
}

/// Caches the path lookups of the CPU check. Each layer of a checked image gets an entry, even an empty one.
pub fn layer_lookups() -> Cache<Lookups> {
    Cache::of_user("layer-lookups.json")
}

impl<T: Serialize + DeserializeOwned> Cache<T> {
    fn of_user(name: &str) -> Self {
        let configured =
            std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let directory = configured.or_else(|| Some(std::env::home_dir()?.join(".cache")));
        Self { path: directory.map(|directory| directory.join("swarmctl").join(name)), entry: PhantomData }
    }

    pub fn read(&self) -> BTreeMap<Digest, T> {
        self.entries().into_iter().flatten().collect()
    }

    pub fn remember(&self, new: BTreeMap<Digest, T>) -> Option<()> {
        let mut older = self.entries().unwrap_or_default();
        older.retain(|(digest, _)| !new.contains_key(digest));
        let entries = Vec::from_iter(new.into_iter().chain(older).take(MAX_ENTRIES));
        let path = self.path.as_ref()?;
        fs::create_dir_all(path.parent()?).ok()?;
        swarm_os::write_atomically(path, &serde_json::to_vec(&entries).ok()?, 0o600).ok()
    }

    /// Newest first.
    fn entries(&self) -> Option<Vec<(Digest, T)>> {
        serde_json::from_slice(&fs::read(self.path.as_ref()?).ok()?).ok()
    }
}

#[cfg(test)]
#[test]
fn missing_damaged_or_full_cache_takes_a_new_entry() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("new/digests.json");
    let cache = Cache { path: Some(path.clone()), entry: PhantomData };
    let [id, config, other] = [1, 2, 3].map(|byte| Digest([byte; 32]));
    cache.remember([(id, config)].into()).unwrap();
    for content in [b"[[".to_vec(), serde_json::to_vec(&vec![(other, other); MAX_ENTRIES]).unwrap()] {
        fs::write(&path, content).unwrap();
        assert_eq!(cache.read().get(&id), None);
        cache.remember([(id, config)].into()).unwrap();
        assert_eq!(cache.read().get(&id), Some(&config));
    }
    assert_eq!(cache.entries().unwrap().len(), MAX_ENTRIES);
}
