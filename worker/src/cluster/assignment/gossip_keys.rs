//! Keeps the keys of gossip in the runtime directory, which is in memory. So no disk has them, and a daemon that
//! restarts can take part in gossip before a manager answers. A locked manager needs that until it is unlocked. After a
//! restart of the host the keys are gone.

use prost::Message;
use std::io;
use std::path::PathBuf;
use swarm_model::GossipKey;
use swarm_proto::v1;

pub(crate) struct SavedGossipKeys {
    path: PathBuf,
    written: Vec<GossipKey>,
}

impl SavedGossipKeys {
    /// Reads the keys; there are none if the file cannot be read.
    pub(super) fn load(path: PathBuf) -> Self {
        let written = std::fs::read(&path).ok().and_then(|bytes| decode(&bytes)).unwrap_or_default();
        Self { path, written }
    }

    pub(super) fn keys(&self) -> Vec<GossipKey> {
        self.written.clone()
    }

    /// Writes the keys if they have changed.
    pub(super) fn save(&mut self, keys: &[GossipKey]) -> io::Result<()> {
        if self.written != keys {
            swarm_os::write_atomically(&self.path, &encode(keys), 0o600)?;
            self.written = keys.to_vec();
        }
        Ok(())
    }
}

fn encode(keys: &[GossipKey]) -> Vec<u8> {
    let gossip_keys = keys.iter().map(Into::into).collect();
    v1::DriverDefaults { gossip_keys, ..v1::DriverDefaults::default() }.encode_to_vec()
}

fn decode(bytes: &[u8]) -> Option<Vec<GossipKey>> {
    let keys = v1::DriverDefaults::decode(bytes).ok()?.gossip_keys;
    keys.into_iter().map(|key| key.try_into().ok()).collect()
}
