//! The messages between daemon and standby.
//!
//! A daemon sends `Stage` and `Commit` only to a standby of its own binary. The other requests also go to one of another release, so they
//! and their responses keep their format.

use crate::served::SocketRole;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use swarm_overlay::dns::DirectoryChange;
use swarm_proxy::control::FileId;

/// Where the IPv6 connections to each published port go.
pub(super) type NextHops = BTreeMap<u16, Vec<SocketAddrV4>>;

/// The response is a `Result` with the error as text. Its value is `()` unless the request names one.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Gets an `Option<Description>`, which is `None` before the first commit and during the drain.
    Describe,
    /// The response comes with the descriptors.
    GetSockets(SocketRole),
    /// Gets `HostNames`.
    GetHostNames,
    /// A daemon serves the engine's plugin again, on the listener that comes with this.
    ReplacePlugin,
    /// The standby leaves its sockets to another, and exits when its connections have ended.
    Drain,
    /// Comes with descriptors, which are served from the next commit on.
    Stage(SocketRole),
    /// Gets `Activity`.
    Commit(Update),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) executable: FileId,
    pub(super) sockets: Vec<SocketRole>,
}

/// Takes effect together with the staged sockets.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) closed: Vec<SocketRole>,
    pub(super) names: Vec<DirectoryChange>,
    /// The contents of the host's file, for a standby that may not read it.
    pub(super) resolv_conf: Vec<u8>,
    /// `None` if they have not changed.
    pub(super) next_hops: Option<NextHops>,
}
