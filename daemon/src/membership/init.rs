//! `init`: makes this host the first manager of a new cluster.
//!
//! All flags are checked before anything is written. If a later step fails, everything written is removed.

use crate::daemon::Daemon;
use crate::host;
use crate::host::address::{self, AddressFlags, ChosenAddresses};
use crate::node::launcher::{NO_STATE_BYTES, Start};
use crate::node::running::RunningNode;
use crate::state_dir::node_json::Membership;
use crate::upkeep::{become_member, lock::wait_until_sealed};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use swarm_identity::{Credentials, NodeIdentity, RootCa, Subject, Validity, new_key_and_csr, random};
use swarm_manager::{FirstNode, NewCluster};
use swarm_model::{
    Availability, ClusterId, ClusterSettings, Encryption, EncryptionPhase, NodeId, Role, SERVICES_LEVEL,
    TUNNELS_LEVEL, check_labels, is_public,
};
use swarm_proto::v1::control_server::Control;
use swarm_proto::{enum_field_or, v1 as pb};
use tonic::{Request, Status};

/// # Errors
/// This host is already a member, a flag is invalid, the port is taken, or the disk is full or fails.
pub async fn init(daemon: &Arc<Daemon>, request: pb::InitRequest) -> Result<pb::InitResponse, Status> {
    if request.force_new_cluster {
        return super::recover::force_new_cluster(daemon, &request.advertise_addr).await;
    }
    let guard = daemon.lock_membership().await;
    daemon.must_be_outside()?;
    let invalid = |e: String| Status::invalid_argument(e);
    let chosen = address::choose(address_flags(&request), &host::addresses())?;
    check_level(&request, daemon.config.features)?;
    let settings = settings(&request)?;
    settings.check_requested().map_err(|e| invalid(e.to_string()))?;
    check_labels(&request.labels.clone().into_iter().collect()).map_err(|e| invalid(e.to_string()))?;
    check_encryption(settings.encryption, daemon.config.features).await?;

    daemon.state.remove_images();
    daemon.launcher.check_disk_space(NO_STATE_BYTES)?;
    let pool_warnings = warn_of_routed_pools(&settings);
    let started = start_first_manager(daemon, &request, &chosen, settings).await;
    match started {
        Ok(running) => {
            become_member(daemon, running);
            drop(guard);
            let mut warnings: Vec<String> = chosen.warning(&host::addresses()).into_iter().collect();
            warnings.extend(pool_warnings);
            warnings.extend(clear_text_warning(&request, &chosen));
            warnings.extend(daemon.launcher.swarm_mode_conflict().await.map(str::to_owned));
            let unlock_key = if request.autolock { enable_autolock(daemon).await? } else { String::new() };
            Ok(pb::InitResponse { warnings, unlock_key, ..init_response(daemon, chosen.advertise).await? })
        }
        Err(status) => {
            if let Err(error) = daemon.state.forget() {
                tracing::error!(%error, "cannot remove the files of the failed init");
            }
            Err(status)
        }
    }
}

fn address_flags(request: &pb::InitRequest) -> AddressFlags<'_> {
    AddressFlags {
        advertise: &request.advertise_addr,
        listen: &request.listen_addr,
        data_path: &request.data_path_addr,
        advertised_data_path: &request.data_path_advertise_addr,
    }
}

async fn check_encryption(encryption: Encryption, features: u32) -> Result<(), Status> {
    if !encryption.is_default() && features < TUNNELS_LEVEL {
        return Err(Status::failed_precondition(format!(
            "encryption requires feature level {TUNNELS_LEVEL}, but swarmd runs with `--feature-level {features}`"
        )));
    }
    if !encryption.phase.is_on() {
        return Ok(());
    }
    let check = move || {
        swarm_worker::check_wireguard().and_then(|()| swarm_worker::check_tunnel_port(encryption.port))
    };
    let checked = tokio::task::spawn_blocking(check).await.map_err(|e| Status::internal(e.to_string()))?;
    checked.map_err(|cause| Status::failed_precondition(format!("cannot turn on encryption: {cause}")))
}

fn clear_text_warning(request: &pb::InitRequest, chosen: &ChosenAddresses) -> Option<String> {
    let addr =
        Some(chosen.outer_data_path()).filter(|addr| is_public(*addr) && request.encrypts.is_none())?;
    Some(format!(
        "{addr} is a public address, and traffic between nodes will be clear text; to encrypt it, run `swarmctl update --encryption on`"
    ))
}

/// Warns of each address pool that the operator chose and that one of this host's routes covers completely. Subnets are taken
/// from it anyway.
fn warn_of_routed_pools(settings: &ClusterSettings) -> Vec<String> {
    let routes = host::routes();
    if settings.has_default_pools() {
        return Vec::new();
    }
    let covered = |pool: &IpNet| routes.destinations.iter().any(|route| route.contains(pool));
    let pools = settings.default_addr_pools.iter().copied().map(IpNet::V4).filter(covered);
    routes.warnings(pools).collect()
}

/// Locks the files of a new manager and returns the unlock key, for a client that does not send a separate request for that.
/// If the response with the key is lost, `swarmctl unlock-key` shows the key while this manager runs.
async fn enable_autolock(daemon: &Daemon) -> Result<String, Status> {
    let request = pb::SetLockRequest { lock: pb::Lock::On.into(), ..Default::default() };
    let response = daemon.control()?.set_lock(Request::new(request)).await?;
    wait_until_sealed(daemon).await?;
    Ok(response.into_inner().key)
}

async fn start_first_manager(
    daemon: &Arc<Daemon>,
    request: &pb::InitRequest,
    chosen: &ChosenAddresses,
    settings: ClusterSettings,
) -> Result<Arc<RunningNode>, Status> {
    let (cluster, node) = (random::new_id(), random::new_id());
    let (ca, identity) =
        new_ca_and_identity(cluster, node, settings.cert_expiry_ms).map_err(Status::internal)?;
    let internal = |e: String| Status::internal(e);
    let member = Membership {
        node,
        cluster,
        role: Role::Manager,
        advertise: chosen.advertise,
        listen: chosen.listen,
        data_path: chosen.data_path,
        advertised_data_path: chosen.advertised_data_path,
        managers: vec![chosen.advertise],
        listed_ms: Default::default(),
        listed: Default::default(),
        names: Vec::new(),
        typed_addresses: Some(address_flags(request).to_stored()),
        history: Default::default(),
        moves: 0,
        former: Vec::new(),
    };
    let first = FirstNode {
        hostname: daemon.config.hostname.clone(),
        availability: enum_field_or("availability", request.availability, Availability::Active)?,
        labels: request.labels.clone().into_iter().collect(),
        addr: chosen.advertise.ip(),
        data_path_addr: chosen.outer_data_path(),
        version: env!("CARGO_PKG_VERSION").into(),
    };
    let data_path_port = settings.data_path_port;
    daemon.state.mark_unfinished().map_err(|e| internal(e.to_string()))?;
    let stored = daemon.state.set_identity(&identity);
    stored.map_err(|e| internal(e.to_string()))?;
    let credentials = Credentials::new(identity).map_err(|e| internal(e.to_string()))?;
    let start = Start { member, credentials, data_path_port };
    daemon.launcher.bootstrap(start, NewCluster { id: cluster, ca, settings, first }).await
}

fn new_ca_and_identity(
    cluster: ClusterId,
    node: NodeId,
    expiry_ms: u64,
) -> Result<(RootCa, NodeIdentity), String> {
    let now_ms = swarm_os::now_ms();
    let ca = RootCa::generate(cluster, now_ms).map_err(|e| e.to_string())?;
    let (key, csr) = new_key_and_csr().map_err(|e| e.to_string())?;
    let subject = Subject { node, role: Role::Manager, cluster };
    let chain = ca.sign(&csr, &subject, Validity::starting(now_ms, expiry_ms)).map_err(|e| e.to_string())?;
    let identity = NodeIdentity::new(key, &chain, ca.cert_pem()).map_err(|e| e.to_string())?;
    Ok((ca, identity))
}

/// Managers below `SERVICES_LEVEL` would drop these settings from their records, and would then make other decisions than this manager.
fn check_level(request: &pb::InitRequest, features: u32) -> Result<(), Status> {
    let is_set = request.task_history.is_some()
        || request.log_entries_kept.is_some()
        || request.force_rotate.is_some();
    if !is_set || features >= SERVICES_LEVEL {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "the settings for task history, log entries for slow followers and forced CA rotation require feature level \
         {SERVICES_LEVEL}, but swarmd runs with `--feature-level {features}`; omit them, or start swarmd without that flag"
    )))
}

fn settings(request: &pb::InitRequest) -> Result<ClusterSettings, Status> {
    let pools = match request.default_addr_pools.as_slice() {
        [] => vec![ClusterSettings::DEFAULT_POOL.to_owned()],
        given => given.to_vec(),
    };
    let parse_pool = |text: &String| {
        text.parse::<Ipv4Net>().map_err(|_| {
            Status::invalid_argument(format!(
                "default address pool {text:?} is not an IPv4 CIDR as in 10.0.0.0/8"
            ))
        })
    };
    // In the request, 0 means "not set".
    let or_default = |given: u64, default: u64| if given == 0 { default } else { given };
    let prefix = or_default(request.subnet_prefix.into(), ClusterSettings::DEFAULT_SUBNET_PREFIX.into());
    let port = or_default(request.data_path_port.into(), ClusterSettings::DEFAULT_DATA_PATH_PORT.into());
    let data_path_port = u16::try_from(port).map_err(|_| {
        Status::invalid_argument(format!("data path port {port} is not in valid range: 1024 to 49151"))
    })?;
    let pools = pools.iter().map(parse_pool).collect::<Result<_, _>>()?;
    Ok(ClusterSettings {
        // `ClusterSettings::check_requested` rejects a length that is too large.
        subnet_prefix: u8::try_from(prefix).unwrap_or(u8::MAX),
        data_path_port,
        cert_expiry_ms: or_default(request.cert_expiry_ms, ClusterSettings::DEFAULT_CERT_EXPIRY_MS),
        heartbeat_ms: or_default(request.heartbeat_ms, ClusterSettings::DEFAULT_HEARTBEAT_MS),
        snapshot_interval: or_default(request.snapshot_interval, ClusterSettings::DEFAULT_SNAPSHOT_INTERVAL),
        max_snapshots: request.max_snapshots,
        task_history: request.task_history.unwrap_or(ClusterSettings::DEFAULT_TASK_HISTORY),
        log_entries_kept: request.log_entries_kept,
        force_rotate: request.force_rotate.unwrap_or_default(),
        is_scheduling_paused: false,
        encryption: Encryption {
            phase: if request.encrypts == Some(true) {
                EncryptionPhase::Require
            } else {
                EncryptionPhase::Off
            },
            port: match request.encryption_port {
                0 => Encryption::DEFAULT_PORT,
                port => swarm_proto::encryption_port(port)?,
            },
            step: 0,
        },
        ..ClusterSettings::with_defaults(pools, unique_local(random::bytes()))
    })
}

/// A /48 of fd00::/8 with a random global ID (RFC 4193 §3.2).
fn unique_local(random: [u8; 5]) -> Ipv6Net {
    let [a, b, c, d, e] = random;
    let word = |high, low| u16::from_be_bytes([high, low]);
    let address = Ipv6Addr::new(word(0xfd, a), word(b, c), word(d, e), 0, 0, 0, 0, 0);
    Ipv6Net::new(address, 48).unwrap_or_default()
}

pub async fn init_response(daemon: &Daemon, advertise: SocketAddr) -> Result<pb::InitResponse, Status> {
    let running = daemon.running()?;
    let request = pb::GetJoinTokenRequest { role: pb::Role::Worker.into() };
    let token = daemon.control()?.get_join_token(Request::new(request)).await?.into_inner().token;
    Ok(pb::InitResponse {
        node: running.member().node.to_string(),
        join_token_worker: token,
        advertise_addr: advertise.to_string(),
        warnings: Vec::new(),
        unlock_key: String::new(),
    })
}
