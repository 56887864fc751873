//! The printed form of `info`: this node, and the cluster as it sees it. The JSON names are those of `docker info` under `Swarm`.

use super::backup::BackupState;
use super::finding::{FindingObject, add_findings};
use super::pretty::Lines;
use super::route::HttpSettingsView;
use super::time::{Period, Time};
use super::words::{self, capital};
use super::{Object, View};
use serde::Serialize;
use swarm_model::{Encryption, rfc3339, some_of};
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct InfoObject {
    /// inactive, pending, active, error or locked.
    local_node_state: String,
    #[serde(rename = "NodeID")]
    node_id: String,
    hostname: String,
    version: String,
    role: String,
    availability: String,
    node_addr: String,
    listen_addr: String,
    data_path_addr: String,
    /// Where other nodes reach the data path, if that is not `data_path_addr`.
    data_path_advertise_addr: String,
    data_path_port: u32,
    /// `on`, or `off` with the reason. Only the releases that had a fast path report it.
    fast_path: String,
    /// An update of the host takes effect only after a reboot.
    needs_reboot: bool,
    /// This node is a manager.
    control_available: bool,
    #[serde(rename = "ClusterID")]
    cluster_id: String,
    remote_managers: Vec<RemoteManager>,
    /// The manager with which this node has a session; empty if there is no session.
    session_manager: String,
    /// Why there is no session; empty while there is one.
    session_error: String,
    revision: u64,
    sandboxes: u32,
    /// Kernel objects restored since the daemon started, because something else had changed them.
    repairs: u64,
    state_dir: String,
    /// While pending: why the last attempt to join failed.
    error: String,
    /// Why the kernel differs from the desired state; empty if it does not.
    reconcile_error: String,
    /// Problems of this node, such as a certificate that is not renewed or a wrong clock.
    warnings: Vec<String>,
    certificate_expires_at: Time,
    /// Ids of the nodes that this node's gossip suspects.
    gossip_suspects: Vec<String>,
    /// Ids of the nodes that this node's gossip has declared dead.
    gossip_down: Vec<String>,
    /// Gossip packets that were dropped: from unknown senders, forged or repeated.
    gossip_dropped: u64,
    /// A Docker engine is connected, whose containers can use the cluster's networks.
    docker: bool,
    /// The tunnel to each node, or else IPsec with each node that shares an encrypted network with this one.
    encryption: Vec<PeerEncryption>,
    /// The cluster's data, if this node is a manager and the manager responded.
    cluster: Option<ClusterView>,
    /// Why `cluster` is missing, if this node is a manager.
    cluster_error: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct PeerEncryption {
    #[serde(rename = "NodeID")]
    node_id: String,
    hostname: String,
    /// verified, moving, pending or refused.
    state: String,
    reason: String,
    /// The key generation.
    generation: u64,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RemoteManager {
    #[serde(rename = "NodeID")]
    node_id: String,
    addr: String,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RoundTripView {
    #[serde(rename = "NodeID")]
    node_id: String,
    hostname: String,
    microseconds: u64,
}

impl From<v1::ManagerRoundTrip> for RoundTripView {
    fn from(trip: v1::ManagerRoundTrip) -> Self {
        Self { node_id: trip.node, hostname: trip.hostname, microseconds: trip.time_us }
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ClusterView {
    #[serde(rename = "ID")]
    id: String,
    created_at: Time,
    nodes: u32,
    networks: u32,
    endpoints: u32,
    managers: u32,
    reachable_managers: u32,
    /// How many more managers may fail without losing the quorum.
    survives: u32,
    /// From this manager to the others that respond.
    round_trips: Vec<RoundTripView>,
    /// The usual time without a leader after the leader's host fails; empty if no other manager can take over.
    failover: Period,
    /// The leader's node id; empty if there is none.
    leader: String,
    /// Warnings about failures that the managers would not survive, and what to do about them.
    warnings: Vec<String>,
    /// The findings of the whole cluster, the worst first. These are what the manager already knows; `info` runs no checks.
    findings: Vec<FindingObject>,
    raft_term: u64,
    raft_applied: u64,
    default_addr_pool: Vec<String>,
    subnet_size: u32,
    data_path_port: u32,
    encryption: EncryptionView,
    cert_expiry: Period,
    dispatcher_heartbeat: Period,
    reschedule_after: Period,
    snapshot_interval: u64,
    max_snapshots: u32,
    /// Stopped tasks that are retained for each slot; negative for all. `None` if the manager's release does not report it.
    task_history_limit: Option<i64>,
    /// Time between two renewals of the secrets of encrypted networks and gossip; empty if the manager's release does not report it.
    key_rotation: Period,
    /// In bytes. This field and the next are `None` if the manager's release stores no images.
    image_storage: Option<u64>,
    image_retention: Option<Period>,
    /// No task is started or replaced.
    scheduling_paused: bool,
    /// Empty if there is none.
    backup_repository: String,
    backup_ping: bool,
    /// A webhook is told of problems.
    notify: bool,
    /// An outside monitor is called while nothing is broken.
    ping: bool,
    state_backup: BackupState,
    /// The managers' files are locked.
    autolock: bool,
    /// How long an expired certificate can still be renewed; empty if the manager's release does not report it.
    cert_grace: Period,
    root_rotation_in_progress: bool,
    root_rotation: Option<RotationView>,
    /// `None` if the manager's release has no HTTP routes.
    #[serde(rename = "HTTP")]
    http: Option<HttpSettingsView>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct EncryptionView {
    /// on, off or switching.
    state: &'static str,
    port: u16,
    /// The rest of its line.
    #[serde(skip)]
    details: String,
}

impl EncryptionView {
    fn new(Encryption { phase, port, .. }: Encryption, switch: &v1::EncryptionSwitch) -> Self {
        // A deployer gets no switch.
        let is_switching = switch.is_running || (phase.has_tunnels() && !phase.is_on());
        let mut details = Vec::from_iter(phase.has_tunnels().then(|| format!("WireGuard on UDP {port}")));
        details
            .extend(switch.is_running.then(|| words::encryption_progress(phase, switch.turns_on).to_owned()));
        details.extend(
            (!switch.awaited.is_empty()).then(|| format!("waiting for {}", some_of(&switch.awaited))),
        );
        let details = if details.is_empty() { String::new() } else { format!(" ({})", details.join(", ")) };
        Self {
            state: if is_switching { "switching" } else { words::on_or_off(phase.is_on()) },
            port,
            details,
        }
    }
}

/// The progress of a root CA rotation.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct RotationView {
    started_at: String,
    nodes: u32,
    renewed: u32,
    /// Nodes that are connected and have no certificate of the new root yet.
    waiting: Vec<String>,
    /// Nodes that are not connected.
    away: Vec<String>,
    /// The progress as a sentence.
    #[serde(skip)]
    sentence: String,
}

impl InfoObject {
    /// The response of a remote manager. It contains only the cluster's data, so the fields about a node stay empty.
    pub fn of_cluster(cluster: v1::GetClusterResponse) -> Self {
        let cluster = cluster_view(cluster);
        Self { cluster_id: cluster.id.clone(), cluster: Some(cluster), ..Self::default() }
    }

    /// `cluster` is the manager's response; `None` if this host is not a manager.
    pub fn new(info: v1::InfoResponse, cluster: Option<Result<v1::GetClusterResponse, String>>) -> Self {
        let is_member = !info.node.is_empty();
        let only_for_member = |word: &str| if is_member { word.to_owned() } else { String::new() };
        let (cluster, cluster_error) = match cluster {
            Some(Ok(response)) => (Some(cluster_view(response)), String::new()),
            Some(Err(error)) => (None, error),
            None => (None, String::new()),
        };
        Self {
            local_node_state: words::membership(info.state).to_owned(),
            role: only_for_member(words::role(info.role)),
            availability: match info.availability {
                0 => String::new(),
                known => only_for_member(words::availability(known)),
            },
            control_available: is_manager(info.state, info.role),
            node_id: info.node,
            hostname: info.hostname,
            version: info.version,
            node_addr: info.node_addr,
            listen_addr: info.listen_addr,
            data_path_addr: info.data_path_addr,
            data_path_advertise_addr: info.data_path_advertise_addr,
            data_path_port: info.data_path_port,
            fast_path: info.fast_path,
            needs_reboot: info.needs_reboot,
            cluster_id: info.cluster,
            remote_managers: info
                .managers
                .into_iter()
                .map(|m| RemoteManager { node_id: m.node, addr: m.addr })
                .collect(),
            session_manager: info.session_manager,
            session_error: info.session_error,
            revision: info.revision,
            sandboxes: info.sandboxes,
            repairs: info.repairs,
            state_dir: info.state_dir,
            error: info.join_error,
            reconcile_error: info.last_error,
            warnings: info.warnings,
            certificate_expires_at: Time(info.cert_until_ms),
            gossip_suspects: info.gossip_suspects,
            gossip_down: info.gossip_down,
            gossip_dropped: info.gossip_dropped,
            docker: info.docker,
            encryption: info.tunnels.into_iter().map(peer_encryption).collect(),
            cluster,
            cluster_error,
        }
    }
}

fn peer_encryption(tunnel: v1::Tunnel) -> PeerEncryption {
    let v1::Tunnel { node, hostname, state, reason, generation } = tunnel;
    PeerEncryption { node_id: node, hostname, state, reason, generation }
}

/// Whether the node is an active manager.
pub fn is_manager(state: i32, role: i32) -> bool {
    state == i32::from(v1::MembershipState::Active) && role == i32::from(v1::Role::Manager)
}

fn cluster_view(response: v1::GetClusterResponse) -> ClusterView {
    let cluster = response.cluster.unwrap_or_default();
    let settings = cluster.settings.unwrap_or_default();
    let quorum = response.quorum.unwrap_or_default();
    ClusterView {
        id: cluster.id,
        encryption: EncryptionView::new(
            settings.encryption_or_default(),
            &response.encryption_switch.unwrap_or_default(),
        ),
        created_at: Time(cluster.created_ms),
        nodes: response.nodes,
        networks: response.networks,
        endpoints: response.endpoints,
        managers: quorum.managers,
        reachable_managers: quorum.reachable,
        survives: quorum.survives,
        round_trips: quorum.round_trips.into_iter().map(Into::into).collect(),
        failover: Period(Some(quorum.failover_ms).filter(|ms| *ms > 0)),
        leader: quorum.leader,
        warnings: response.warnings,
        findings: FindingObject::all(response.findings),
        raft_term: quorum.term,
        raft_applied: quorum.applied,
        default_addr_pool: settings.default_addr_pools,
        subnet_size: settings.subnet_prefix,
        data_path_port: settings.data_path_port,
        cert_expiry: Period(Some(settings.cert_expiry_ms)),
        dispatcher_heartbeat: Period(Some(settings.heartbeat_ms)),
        reschedule_after: Period(Some(settings.reschedule_after_ms)),
        snapshot_interval: settings.snapshot_interval,
        max_snapshots: settings.max_snapshots,
        task_history_limit: settings.task_history,
        key_rotation: Period(settings.key_rotation_ms),
        image_storage: settings.images.map(|images| images.storage_bytes),
        image_retention: settings.images.map(|images| Period(Some(images.retention_ms))),
        scheduling_paused: settings.is_scheduling_paused,
        backup_repository: response
            .backups
            .as_ref()
            .map(|backups| backups.location.clone())
            .unwrap_or_default(),
        backup_ping: response.backups.as_ref().is_some_and(|backups| backups.has_ping),
        notify: response.notifications.is_some_and(|set| set.has_webhook),
        ping: response.notifications.is_some_and(|set| set.has_monitor),
        state_backup: BackupState::new(
            response.backups.as_ref().and_then(|backups| backups.state.as_ref()),
            swarm_os::now_ms(),
        ),
        autolock: settings.autolock,
        cert_grace: Period(settings.cert_grace_ms),
        root_rotation_in_progress: response.rotation.is_some(),
        root_rotation: response.rotation.map(rotation_view),
        http: settings.http.map(HttpSettingsView::new),
    }
}

fn rotation_view(rotation: v1::RootRotation) -> RotationView {
    RotationView {
        sentence: words::rotation_progress(&rotation),
        started_at: rfc3339(rotation.started_ms),
        nodes: rotation.nodes,
        renewed: rotation.renewed,
        waiting: rotation.waiting,
        away: rotation.away,
    }
}

impl View for InfoObject {
    fn example() -> Self {
        let root_rotation = Some(RotationView::default());
        let findings = vec![FindingObject::default()];
        let http = Some(HttpSettingsView::default());
        let cluster = Some(ClusterView { root_rotation, findings, http, ..ClusterView::default() });
        Self { cluster, encryption: vec![PeerEncryption::default()], ..Self::default() }
    }
}

impl Object for InfoObject {
    fn id(&self) -> &str {
        &self.node_id
    }

    fn pretty(&self) -> String {
        let mut lines = Lines::default();
        self.node_lines(&mut lines);
        if let Some(cluster) = &self.cluster {
            cluster.lines(&mut lines);
        }
        if !self.cluster_error.is_empty() {
            lines.put("Cluster", format!("not known: {}", self.cluster_error));
        }
        lines.put("Version", &self.version).put("State directory", &self.state_dir);
        lines.finish()
    }
}

impl InfoObject {
    fn node_lines(&self, lines: &mut Lines) {
        lines.put("Swarm", &self.local_node_state).put("Error", &self.error);
        lines.put("Hostname", &self.hostname);
        if self.node_id.is_empty() {
            lines.put("Cluster ID", &self.cluster_id);
            return;
        }
        lines.put("Node ID", &self.node_id).put("Cluster ID", &self.cluster_id);
        lines.put("Role", capital(&self.role)).put("Availability", capital(&self.availability));
        lines.put("Node address", &self.node_addr).put("Listen address", &self.listen_addr);
        lines.put("Data path address", &self.data_path_addr).put("Data path port", self.data_path_port);
        lines.put("Advertised data path address", &self.data_path_advertise_addr);
        lines.put("Fast path", &self.fast_path);
        let managers: Vec<_> = self.remote_managers.iter().map(|manager| manager.addr.as_str()).collect();
        lines.put("Manager addresses", managers.join(", "));
        let session = match self.session_manager.as_str() {
            "" if self.local_node_state == "locked" => "none until it is unlocked".to_owned(),
            "" if self.session_error.is_empty() => "none (no manager is reachable)".to_owned(),
            "" => format!("none: {}", self.session_error),
            manager => format!("with manager {manager}, at revision {}", self.revision),
        };
        lines.put("Session", session);
        lines.put("Sandboxes", self.sandboxes).put("Repairs", self.repairs);
        lines.put(
            "Docker",
            if self.docker {
                "its containers can be on the cluster's networks"
            } else {
                "no engine is connected"
            },
        );
        lines.put("Certificate expiry", self.certificate_expires_at.in_full());
        lines
            .put("Suspect peers", self.gossip_suspects.join(", "))
            .put("Down peers", self.gossip_down.join(", "));
        for peer in &self.encryption {
            let name = if peer.hostname.is_empty() { &peer.node_id } else { &peer.hostname };
            lines.put("Encryption", format!("{name}: {}", words::encryption(&peer.state, &peer.reason)));
        }
        lines.put("Reconcile error", &self.reconcile_error);
        for warning in &self.warnings {
            lines.put("Warning", warning);
        }
    }
}

impl ClusterView {
    fn lines(&self, lines: &mut Lines) {
        lines.heading("Cluster");
        let leader = if self.leader.is_empty() { "none" } else { &self.leader };
        lines.indented(1, "Managers", format!("{} ({} reachable)", self.managers, self.reachable_managers));
        lines.indented(1, "Survives", self.tolerated_losses());
        for warning in &self.warnings {
            lines.indented(1, "Warning", warning);
        }
        add_findings(lines, 1, &self.findings);
        lines.indented(1, "Leader", leader);
        let applied = match self.raft_applied {
            0 => "applied index not known yet".to_owned(),
            applied => format!("applied {applied}"),
        };
        lines.indented(1, "Raft", format!("term {}, {applied}", self.raft_term));
        self.latency_lines(lines);
        lines.indented(1, "Nodes", self.nodes).indented(1, "Networks", self.networks);
        lines.indented(1, "Endpoints", self.endpoints).indented(1, "Created", self.created_at.in_full());
        let pools = self.default_addr_pool.join(", ");
        lines.indented(1, "Address pools", format!("{pools} in subnets of /{}", self.subnet_size));
        let grace = match self.cert_grace.words().as_str() {
            "" => String::new(),
            grace => format!(", renewable for {grace} after that"),
        };
        lines.indented(1, "Certificates", format!("valid for {}{grace}", self.cert_expiry.words()));
        if let Some(rotation) = &self.root_rotation {
            lines.indented(1, "Root rotation", &rotation.sentence);
        }
        if self.scheduling_paused {
            lines.indented(1, "Scheduling", "paused");
        }
        lines.indented(1, "Encryption", format!("{}{}", self.encryption.state, self.encryption.details));
        if !self.backup_repository.is_empty() {
            lines.indented(1, "Backup repository", &self.backup_repository).indented(
                1,
                "State backup",
                &self.state_backup.text,
            );
            lines.indented(1, "Backup ping", words::on_or_off(self.backup_ping));
        }
        lines.indented(1, "Notify", words::on_or_off(self.notify));
        lines.indented(1, "Ping", words::on_or_off(self.ping));
        lines.indented(1, "Autolock", words::on_or_off(self.autolock));
        lines.indented(1, "Heartbeat", self.dispatcher_heartbeat.words());
        if self.reschedule_after.0 != Some(0) {
            lines.indented(1, "Reschedule after", self.reschedule_after.words());
        }
        if self.key_rotation.0.is_some() {
            lines.indented(1, "Key rotation", format!("every {}", self.key_rotation.words()));
        }
        let kept = match self.max_snapshots {
            0 => String::new(),
            kept => format!(", {kept} retained"),
        };
        lines.indented(1, "Snapshots", format!("every {} entries{kept}", self.snapshot_interval));
        if let Some(limit) = self.task_history_limit {
            let limit = if limit < 0 { "unlimited".to_owned() } else { format!("{limit} per slot") };
            lines.indented(1, "Task history", limit);
        }
        if let (Some(storage), Some(retention)) = (self.image_storage, &self.image_retention) {
            lines.indented(1, "Image storage", words::binary_size(storage));
            lines.indented(1, "Image retention", retention.words());
        }
        if let Some(http) = &self.http {
            http.lines(lines);
        }
    }

    fn latency_lines(&self, lines: &mut Lines) {
        let describe =
            |trip: &RoundTripView| format!("{} {} ms", trip.hostname, trip.microseconds.div_ceil(1_000));
        let trips: Vec<String> = self.round_trips.iter().map(describe).collect();
        if !trips.is_empty() {
            lines.indented(1, "Round trips", trips.join(", "));
        }
        if let Some(ms) = self.failover.0 {
            let seconds = std::time::Duration::from_millis(ms).as_secs_f64();
            lines.indented(1, "Failover", format!("about {seconds:.1} s if the leader's host fails"));
        }
    }

    fn tolerated_losses(&self) -> String {
        let majority = swarm_model::majority(self.managers);
        if self.reachable_managers < majority {
            return "quorum is lost; no changes are possible until a majority of managers is back".to_owned();
        }
        match self.survives {
            0 => "the loss of no manager".to_owned(),
            1 => "the loss of 1 more manager".to_owned(),
            n => format!("the loss of {n} more managers"),
        }
    }
}
