//! The swarm as Docker shows it, and what its requests mean for the cluster.
//!
//! Docker tunes Raft with settings that swarmd does not have, such as `ElectionTick`. They are shown with Docker's defaults, and other values
//! are ignored. Settings that would change what users see, such as labels, are rejected instead.

use crate::authority::authority_of;
use crate::body::set;
use crate::error::ApiError;
use crate::nodes::parse_availability;
use crate::timestamp;
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use swarm_model::ClusterSettings;
use swarm_proto::v1 as pb;

const NS_PER_MS: u64 = 1_000_000;
/// Docker's default, shown while the setting is not set.
const DEFAULT_LOG_ENTRIES: u64 = 500;
/// Numbers up to this one are exact in every client's JSON.
const MAX_EXACT_INTEGER: u64 = (1 << 53) - 1;

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct InitSwarm {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    data_path_port: u32,
    default_addr_pool: Option<Vec<String>>,
    subnet_size: u32,
    force_new_cluster: bool,
    auto_lock_managers: bool,
    availability: String,
    spec: Option<Spec>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JoinSwarm {
    listen_addr: String,
    advertise_addr: String,
    data_path_addr: String,
    remote_addrs: Option<Vec<String>>,
    join_token: String,
    availability: String,
}

/// The settings of `Swarm.Spec` that the cluster has too. A missing one stays as it is.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Spec {
    #[serde(rename = "Name")]
    name: Option<String>,
    #[serde(rename = "Labels")]
    labels: Option<BTreeMap<String, String>>,
    #[serde(rename = "Orchestration")]
    orchestration: Option<Orchestration>,
    #[serde(rename = "Raft")]
    raft: Option<Raft>,
    #[serde(rename = "Dispatcher")]
    dispatcher: Option<Dispatcher>,
    #[serde(rename = "CAConfig")]
    ca: Option<CaConfig>,
    #[serde(rename = "EncryptionConfig")]
    encryption: Option<Encryption>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Orchestration {
    task_history_retention_limit: Option<i64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Raft {
    snapshot_interval: Option<u64>,
    keep_old_snapshots: Option<u32>,
    log_entries_for_slow_followers: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Dispatcher {
    heartbeat_period: Option<u64>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct CaConfig {
    #[serde(rename = "NodeCertExpiry")]
    node_cert_expiry: Option<u64>,
    #[serde(rename = "ForceRotate")]
    force_rotate: u64,
    #[serde(rename = "SigningCACert")]
    signing_cert: String,
    #[serde(rename = "SigningCAKey")]
    signing_key: String,
    #[serde(rename = "ExternalCAs")]
    external: Option<Vec<Value>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Encryption {
    auto_lock_managers: Option<bool>,
}

impl InitSwarm {
    pub fn into_request(self) -> Result<pb::InitRequest, ApiError> {
        let spec = self.spec.unwrap_or_default();
        spec.reject_unsupported()?;
        let (raft, ca) = (spec.raft.unwrap_or_default(), spec.ca.unwrap_or_default());
        let autolock =
            spec.encryption.and_then(|encryption| encryption.auto_lock_managers).unwrap_or_default();
        let heartbeat_ns = spec.dispatcher.unwrap_or_default().heartbeat_period;
        Ok(pb::InitRequest {
            advertise_addr: self.advertise_addr,
            listen_addr: self.listen_addr,
            data_path_addr: self.data_path_addr,
            data_path_port: self.data_path_port,
            default_addr_pools: self.default_addr_pool.unwrap_or_default(),
            subnet_prefix: self.subnet_size,
            availability: parse_availability(&self.availability)?.into(),
            cert_expiry_ms: ca.node_cert_expiry.unwrap_or_default() / NS_PER_MS,
            heartbeat_ms: heartbeat_ns.unwrap_or_default() / NS_PER_MS,
            snapshot_interval: raft.snapshot_interval.unwrap_or_default(),
            max_snapshots: raft.keep_old_snapshots.unwrap_or_default(),
            labels: BTreeMap::new(),
            force_new_cluster: self.force_new_cluster,
            autolock: autolock || self.auto_lock_managers,
            // Docker has no field for it.
            data_path_advertise_addr: String::new(),
            encrypts: None,
            encryption_port: 0,
            task_history: spec
                .orchestration
                .and_then(|orchestration| orchestration.task_history_retention_limit),
            // As in Docker, 0 means "not set".
            log_entries_kept: raft.log_entries_for_slow_followers.filter(|given| *given != 0),
            force_rotate: Some(ca.force_rotate).filter(|given| *given != 0),
        })
    }
}

impl JoinSwarm {
    pub fn into_request(self) -> Result<pb::JoinRequest, ApiError> {
        Ok(pb::JoinRequest {
            token: self.join_token,
            remote_addrs: self.remote_addrs.unwrap_or_default(),
            advertise_addr: self.advertise_addr,
            listen_addr: self.listen_addr,
            data_path_addr: self.data_path_addr,
            availability: parse_availability(&self.availability)?.into(),
            labels: BTreeMap::new(),
            data_path_advertise_addr: String::new(),
        })
    }
}

/// The changes that an update asks of the cluster.
#[derive(Debug, Default, PartialEq)]
pub struct Changes {
    pub settings: Option<pb::UpdateClusterRequest>,
    pub root: Option<pb::RotateRootRequest>,
    pub autolock: Option<bool>,
}

impl Spec {
    /// Compares with the present settings, because clients send back everything that they have read.
    pub fn changes(self, current: &pb::ClusterSettings) -> Result<Changes, ApiError> {
        self.reject_unsupported()?;
        let (raft, ca) = (self.raft.unwrap_or_default(), self.ca.unwrap_or_default());
        let history = self.orchestration.unwrap_or_default().task_history_retention_limit;
        let heartbeat = self.dispatcher.unwrap_or_default().heartbeat_period;
        // As in Docker, 0 means "not set".
        let if_changed =
            |given: Option<u64>, current: u64| given.filter(|given| *given != 0 && *given != current);
        let settings = pb::UpdateClusterRequest {
            cert_expiry_ms: if_changed(ca.node_cert_expiry.map(|ns| ns / NS_PER_MS), current.cert_expiry_ms),
            heartbeat_ms: if_changed(heartbeat.map(|ns| ns / NS_PER_MS), current.heartbeat_ms),
            snapshot_interval: if_changed(raft.snapshot_interval, current.snapshot_interval),
            max_snapshots: raft.keep_old_snapshots.filter(|given| *given != current.max_snapshots),
            task_history: history.filter(|given| *given != task_history(current)),
            log_entries_kept: if_changed(raft.log_entries_for_slow_followers, log_entries(current)),
            ..Default::default()
        };
        // `ForceRotate` is a counter, which a client increments to ask for a new root CA.
        let force_rotate = Some(ca.force_rotate).filter(|given| *given > current.force_rotate());
        let rotates = force_rotate.is_some() || !ca.signing_cert.is_empty();
        let root = pb::RotateRootRequest {
            ca_cert: ca.signing_cert,
            ca_key: ca.signing_key,
            force_rotate,
            ..Default::default()
        };
        let autolock = self.encryption.unwrap_or_default().auto_lock_managers;
        Ok(Changes {
            settings: (settings != pb::UpdateClusterRequest::default()).then_some(settings),
            root: rotates.then_some(root),
            autolock: autolock.filter(|wanted| *wanted != current.autolock),
        })
    }

    fn reject_unsupported(&self) -> Result<(), ApiError> {
        let external = self.ca.as_ref().and_then(|ca| ca.external.as_ref());
        let reason = if external.is_some_and(|list| !list.is_empty()) {
            "external certificate authorities are not supported"
        } else if self.name.as_ref().is_some_and(|name| !matches!(name.as_str(), "" | "default")) {
            "a swarm cannot be renamed; its name is always \"default\""
        } else if self.labels.as_ref().is_some_and(|labels| !labels.is_empty()) {
            "swarm labels are not supported; set labels on nodes instead"
        } else {
            return Ok(());
        };
        Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, reason))
    }
}

fn task_history(settings: &pb::ClusterSettings) -> i64 {
    settings.task_history.unwrap_or(ClusterSettings::DEFAULT_TASK_HISTORY)
}

fn log_entries(settings: &pb::ClusterSettings) -> u64 {
    settings.log_entries_kept.unwrap_or(DEFAULT_LOG_ENTRIES)
}

/// The certificate authority as clients compare it with that of each node.
pub fn tls_info(root_certificate: &str) -> Value {
    let (subject, key) = authority_of(root_certificate).unwrap_or_default();
    json!({ "TrustRoot": root_certificate, "CertIssuerSubject": subject, "CertIssuerPublicKey": key })
}

/// The swarm object without its join tokens. `tokens` only affect its version, so that rotating a token changes the version.
pub fn swarm(response: &pb::GetClusterResponse, tokens: &[String]) -> Value {
    let cluster = response.cluster.clone().unwrap_or_default();
    let settings = cluster.settings.unwrap_or_default();
    let mut shown = json!({
        "ID": cluster.id,
        "CreatedAt": timestamp::show(cluster.created_ms),
        "UpdatedAt": timestamp::show(cluster.created_ms),
        "Spec": {
            "Name": "default",
            "Labels": {},
            "Orchestration": { "TaskHistoryRetentionLimit": task_history(&settings) },
            "Raft": {
                "SnapshotInterval": settings.snapshot_interval,
                "KeepOldSnapshots": settings.max_snapshots,
                "LogEntriesForSlowFollowers": log_entries(&settings),
                "ElectionTick": 10,
                "HeartbeatTick": 1,
            },
            "Dispatcher": { "HeartbeatPeriod": settings.heartbeat_ms * NS_PER_MS },
            "CAConfig": {
                "NodeCertExpiry": settings.cert_expiry_ms * NS_PER_MS,
                "ForceRotate": settings.force_rotate(),
            },
            "TaskDefaults": {},
            "EncryptionConfig": { "AutoLockManagers": settings.autolock },
        },
        "TLSInfo": tls_info(&cluster.root_ca_cert),
        "RootRotationInProgress": response.rotation.is_some(),
        "DefaultAddrPool": settings.default_addr_pools,
        "SubnetSize": settings.subnet_prefix,
        "DataPathPort": settings.data_path_port,
    });
    let index = version(&shown, tokens);
    set(&mut shown, "Version", json!({ "Index": index }));
    shown
}

/// Derives the version from the content, because the cluster does not count the changes of its settings.
fn version(shown: &Value, tokens: &[String]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (shown.to_string(), tokens).hash(&mut hasher);
    hasher.finish() & MAX_EXACT_INTEGER
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body::parse;

    fn cluster() -> pb::GetClusterResponse {
        let settings = pb::ClusterSettings {
            default_addr_pools: vec!["10.0.0.0/8".into()],
            subnet_prefix: 24,
            data_path_port: 4789,
            cert_expiry_ms: 7_776_000_000,
            heartbeat_ms: 1_500,
            snapshot_interval: 10_000,
            ..Default::default()
        };
        let cluster = pb::Cluster { id: "c".into(), settings: Some(settings), ..Default::default() };
        pb::GetClusterResponse { cluster: Some(cluster), ..Default::default() }
    }

    fn settings() -> pb::ClusterSettings {
        cluster().cluster.unwrap().settings.unwrap()
    }

    /// The requests of `docker swarm init --advertise-addr 10.88.0.1` and `docker swarm join`, by the client 28.2.
    #[test]
    fn requests_of_dockers_client_are_read() {
        let body = br#"{"ListenAddr":"0.0.0.0:2377","AdvertiseAddr":"10.88.0.1","DataPathAddr":"","DataPathPort":0,
            "DefaultAddrPool":null,"SubnetSize":0,"ForceNewCluster":false,"AutoLockManagers":false,"Availability":"active",
            "Spec":{"Labels":null,"Orchestration":{},"Raft":{"ElectionTick":0,"HeartbeatTick":0},"Dispatcher":{},
            "CAConfig":{},"TaskDefaults":{},"EncryptionConfig":{"AutoLockManagers":false}}}"#;
        let asked = parse::<InitSwarm>(body).unwrap().into_request().unwrap();
        assert_eq!(
            (asked.listen_addr.as_str(), asked.advertise_addr.as_str()),
            ("0.0.0.0:2377", "10.88.0.1")
        );
        assert!(
            !asked.autolock && asked.cert_expiry_ms == 0 && asked.availability() == pb::Availability::Active
        );
        // docker-py sends `null` for texts, too.
        let body = br#"{"RemoteAddrs":["10.88.0.1:2377"],"JoinToken":"SWMTKN-1-a","AdvertiseAddr":null}"#;
        let asked = parse::<JoinSwarm>(body).unwrap().into_request().unwrap();
        assert_eq!((asked.remote_addrs, asked.token.as_str()), (vec!["10.88.0.1:2377".into()], "SWMTKN-1-a"));
    }

    #[test]
    fn specification_that_was_read_changes_nothing() {
        let shown = swarm(&cluster(), &[]);
        let spec: Spec = serde_json::from_value(shown["Spec"].clone()).unwrap();
        assert_eq!(spec.changes(&settings()), Ok(Changes::default()));
    }

    #[test]
    fn changed_settings_are_found() {
        let mut spec = swarm(&cluster(), &[])["Spec"].clone();
        spec["Raft"]["SnapshotInterval"] = 5000.into();
        spec["CAConfig"]["NodeCertExpiry"] = (3_600_000 * NS_PER_MS).into();
        spec["EncryptionConfig"]["AutoLockManagers"] = true.into();
        let changes = serde_json::from_value::<Spec>(spec).unwrap().changes(&settings()).unwrap();
        let asked = changes.settings.unwrap();
        assert_eq!((asked.snapshot_interval, asked.cert_expiry_ms), (Some(5000), Some(3_600_000)));
        assert_eq!((asked.heartbeat_ms, asked.max_snapshots), (None, None));
        assert_eq!((asked.task_history, asked.log_entries_kept), (None, None));
        assert_eq!((changes.autolock, changes.root), (Some(true), None));
    }

    #[test]
    fn history_and_log_entries_are_set_and_shown() {
        let spec =
            br#"{"Orchestration":{"TaskHistoryRetentionLimit":0},"Raft":{"LogEntriesForSlowFollowers":1200},
            "CAConfig":{"ForceRotate":7}}"#;
        let asked = parse::<Spec>(spec).unwrap().changes(&settings()).unwrap().settings.unwrap();
        assert_eq!((asked.task_history, asked.log_entries_kept), (Some(0), Some(1200)));
        let body = [br#"{"Spec":"#, &spec[..], b"}"].concat();
        let asked = parse::<InitSwarm>(&body).unwrap().into_request().unwrap();
        let mut answer = cluster();
        let stored = answer.cluster.as_mut().unwrap().settings.as_mut().unwrap();
        (stored.task_history, stored.log_entries_kept, stored.force_rotate) =
            (asked.task_history, asked.log_entries_kept, asked.force_rotate);
        let shown = swarm(&answer, &[])["Spec"].clone();
        assert_eq!(shown["Orchestration"]["TaskHistoryRetentionLimit"], 0);
        assert_eq!(shown["Raft"]["LogEntriesForSlowFollowers"], 1200);
        assert_eq!(shown["CAConfig"]["ForceRotate"], 7);
    }

    #[test]
    fn only_a_higher_number_replaces_the_root() {
        let now = pb::ClusterSettings { force_rotate: Some(3), ..settings() };
        let root = |number: u64| {
            let spec = json!({ "CAConfig": { "ForceRotate": number } }).to_string();
            parse::<Spec>(spec.as_bytes()).unwrap().changes(&now).unwrap().root
        };
        assert_eq!([0, 2, 3].map(root), [const { None }; 3]);
        assert_eq!(root(4), Some(pb::RotateRootRequest { force_rotate: Some(4), ..Default::default() }));
    }

    #[test]
    fn settings_that_would_be_lost_are_rejected() {
        for spec in [r#"{"Name":"other"}"#, r#"{"Labels":{"a":"b"}}"#, r#"{"CAConfig":{"ExternalCAs":[{}]}}"#]
        {
            let refused = parse::<Spec>(spec.as_bytes()).unwrap().changes(&settings()).unwrap_err();
            assert_eq!(refused.status, 501, "{spec}");
        }
    }

    #[test]
    fn version_differs_after_each_change() {
        let index =
            |answer: &pb::GetClusterResponse, token: &str| swarm(answer, &[token.into()])["Version"].clone();
        let mut changed = cluster();
        changed.cluster.as_mut().unwrap().settings.as_mut().unwrap().autolock = true;
        assert_eq!(index(&cluster(), "a"), index(&cluster(), "a"));
        assert_ne!(index(&cluster(), "a"), index(&cluster(), "b"));
        assert_ne!(index(&cluster(), "a"), index(&changed, "a"));
    }
}
