//! The host's name servers, read again when `resolv.conf` changes.

use super::upstream::Upstream;
use crate::files::bounded::read_beginning;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_overlay::resolv_conf::{ResolvConf, SearchFirst};

/// The file is checked at most this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Resolvers {
    path: PathBuf,
    /// Used if the file cannot be read.
    pub(super) copy: Mutex<Vec<u8>>,
    cached: Mutex<Option<Cached>>,
}

/// The contents of one version of the file.
pub(super) struct Upstreams {
    pub(super) text: Vec<u8>,
    /// In the order in which they are asked; never empty.
    pub(super) servers: Vec<Upstream>,
    /// See [`ResolvConf::named_servers`].
    pub(super) named: Vec<IpAddr>,
    /// How many rounds are made if no server answers.
    pub(super) attempts: u64,
    /// If set, each query begins with the next server (`options rotate`).
    pub(super) rotates: bool,
    /// The domains that Docker's containers search first, unless they have options of their own.
    pub(super) search_first: Arc<SearchFirst>,
}

struct Cached {
    checked_at: Instant,
    upstreams: Arc<Upstreams>,
    /// The last version that named servers.
    last_named: Option<Arc<Upstreams>>,
}

impl Resolvers {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, copy: Mutex::default(), cached: Mutex::new(None) }
    }

    pub(super) fn upstreams(&self) -> Arc<Upstreams> {
        let mut cached = self.cached.lock();
        if let Some(cached) = cached.as_ref().filter(|c| c.checked_at.elapsed() < CHECK_INTERVAL) {
            return cached.upstreams.clone();
        }
        let text = read_beginning(&self.path).unwrap_or_else(|_| self.copy.lock().clone());
        let upstreams = match &*cached {
            Some(before) if before.upstreams.text == text => before.upstreams.clone(),
            _ => Arc::new(Upstreams::of(text)),
        };
        let last_named = if upstreams.named.is_empty() {
            cached.take().and_then(|before| before.last_named)
        } else {
            Some(upstreams.clone())
        };
        *cached = Some(Cached { checked_at: Instant::now(), upstreams: upstreams.clone(), last_named });
        upstreams
    }

    /// Like [`Self::upstreams`], but keeps the last servers while the file is missing or empty, as a container engine does.
    pub(super) fn last_named(&self) -> Arc<Upstreams> {
        let current = self.upstreams();
        self.cached.lock().as_ref().and_then(|cached| cached.last_named.clone()).unwrap_or(current)
    }
}

impl Upstreams {
    /// If the file names 127.0.0.11, that is another program's server. Queries do not come back to swarmd, which has no server at this address
    /// in its own namespace.
    fn of(text: Vec<u8>) -> Self {
        let conf = ResolvConf::parse(&text);
        let patience = |index| Duration::from_secs(conf.server_timeout_s(index));
        let servers = conf.servers.iter().enumerate();
        let servers = servers.map(|(index, server)| Upstream::new(server.clone(), patience(index)));
        let search_first = Arc::new(conf.search_first_in_docker());
        Self {
            text,
            servers: servers.collect(),
            named: conf.named_servers(),
            attempts: conf.attempts,
            rotates: conf.rotates,
            search_first,
        }
    }
}
