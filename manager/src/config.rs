//! The settings a manager starts with, and the description of a new cluster.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use swarm_identity::RootCa;
use swarm_model::{
    Availability, ClusterId, ClusterSettings, FEATURE_LEVEL, HostRoutes, LETS_ENCRYPT, Labels,
};
use swarm_raft::{StoreKey, Timing};

/// Reads this host's routes.
pub type ReadRoutes = Arc<dyn Fn() -> HostRoutes + Send + Sync>;

pub struct ManagerConfig {
    /// Raft's directory (`<state-dir>/raft`), created if missing (0700). If it is lost, this manager has to join Raft
    /// again under a new ID.
    pub dir: PathBuf,
    /// The key that encrypts everything in `dir`.
    pub key: StoreKey,
    /// The directory of the audit log (`<state-dir>/audit`). The directory is kept when the node is no longer a
    /// manager.
    pub audit: PathBuf,
    /// The directory of the images' layers and configs (`<state-dir>/images`). It outlives `dir`.
    pub images: PathBuf,
    /// The address and port at which the other managers reach this one.
    pub advertise: SocketAddr,
    /// How often `advertise` has changed. If another manager hears of two addresses of this one, the address with
    /// the higher number is newer.
    pub moves: u64,
    /// After a forced recovery: the addresses of the managers that this one continued without.
    pub former: Vec<SocketAddr>,
    pub timing: Timing,
    pub host_routes: ReadRoutes,
    /// The feature level that this manager announces. The manager stops if the cluster uses a higher one.
    pub features: u32,
    /// A directory that is emptied by a reboot. Shows after a restart whether `dir` was restored from a disk snapshot in the meantime.
    pub run_dir: Option<PathBuf>,
    /// The ACME directory while the cluster's settings name none.
    pub default_acme_directory: String,
}

impl ManagerConfig {
    /// Uses default timing, and no host routes that new subnets must avoid.
    pub fn new(dir: PathBuf, key: StoreKey, advertise: SocketAddr) -> Self {
        Self {
            audit: dir.with_file_name("audit"),
            images: dir.with_file_name("images"),
            dir,
            key,
            advertise,
            moves: 0,
            former: Vec::new(),
            timing: Timing::default(),
            host_routes: Arc::new(HostRoutes::default),
            features: FEATURE_LEVEL,
            run_dir: None,
            default_acme_directory: LETS_ENCRYPT.to_owned(),
        }
    }
}

/// A cluster to create, with this node as its first manager.
pub struct NewCluster {
    pub id: ClusterId,
    /// The CA that signed this node's certificate.
    pub ca: RootCa,
    pub settings: ClusterSettings,
    pub first: FirstNode,
}

pub struct FirstNode {
    pub hostname: String,
    pub availability: Availability,
    pub labels: Labels,
    pub addr: IpAddr,
    pub data_path_addr: IpAddr,
    pub version: String,
}
