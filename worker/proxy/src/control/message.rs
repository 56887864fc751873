//! The messages between daemon and proxy.
//!
//! A daemon also talks to the proxy of another release. Fields are sent with their names, so a receiver skips unknown ones, and a new
//! field needs a default. An unknown request gets [`Response::Failed`].

use crate::ResponseCount;
use crate::request_log::{LogPage, LogQuery, RecentResults};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::fd::OwnedFd;
use swarm_http::{RequestHistory, RouteTable};
use swarm_model::{KeyText, ServiceId, SiteName};

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Without `certificates`, the proxy keeps those that it has.
    Configure {
        table: RouteTable,
        certificates: Option<BTreeMap<SiteName, KeyText>>,
    },
    /// Replaces `Configure` if a route has a login, so that a proxy which would skip that field rejects the request.
    ConfigureWithLogins {
        table: RouteTable,
        certificates: Option<BTreeMap<SiteName, KeyText>>,
    },
    /// Comes with the listeners. A proxy accepts this once.
    Start(ProxySetup),
    GetListeners,
    CountResponses,
    ReadLog(LogQuery),
    ReadHistories(BTreeMap<String, ServiceId>),
    GetRecentResults,
    Ping,
    ListBusyTasks {
        readable: BTreeSet<Ipv4Addr>,
    },
    /// The proxy closes its listeners, and exits when its connections have ended.
    Drain,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    Configured {
        unusable: Vec<(SiteName, String)>,
    },
    /// Comes with the listeners. `None` before the start and during the drain.
    Listeners(Option<ProxySetup>),
    Counts(Vec<ResponseCount>),
    Log(LogPage),
    Histories(BTreeMap<String, RequestHistory>),
    RecentResults(BTreeMap<String, RecentResults>),
    BusyTasks(BTreeSet<SocketAddrV4>),
    Failed(String),
}

/// The properties that are fixed for the life of a proxy. Changing one takes another proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxySetup {
    pub executable: FileId,
    /// The router's network namespace.
    pub namespace: FileId,
    pub http_port: u16,
    pub https_port: u16,
}

/// The kernel does not reuse these numbers while the proxy uses the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileId {
    pub device: u64,
    pub inode: u64,
}

/// The listening sockets in the host's network namespace. They are nonblocking.
#[derive(Debug)]
pub struct Listeners {
    pub http: TcpListener,
    pub https: TcpListener,
}

impl Listeners {
    pub(super) fn from_descriptors(descriptors: Vec<OwnedFd>) -> io::Result<Self> {
        let [http, https] = <[OwnedFd; 2]>::try_from(descriptors)
            .map_err(|passed| io::Error::other(format!("expected 2 listeners, got {}", passed.len())))?;
        Ok(Self { http: http.into(), https: https.into() })
    }

    pub(super) fn to_descriptors(&self) -> io::Result<Vec<OwnedFd>> {
        Ok(vec![self.http.try_clone()?.into(), self.https.try_clone()?.into()])
    }
}
