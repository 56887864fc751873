//! One attempt to join: asks each manager in turn for a certificate, then starts the worker, and for the role manager also the
//! manager.

use crate::daemon::Daemon;
use crate::host;
use crate::node::cancellation::JoinCancellation;
use crate::node::launcher::Start;
use crate::node::running::RunningNode;
use crate::state_dir::join_json::PendingJoin;
use crate::state_dir::node_json::Membership;
use crate::upkeep::certificate::clock_warning;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{
    Credentials, DialError, DialErrorKind, Dialler, JoinToken, NodeIdentity, NodeKey, admission, bind_port,
};
use swarm_model::{ManagerPeer, Role};
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::{enum_field, parse, v1 as pb};
use tonic::{Code, Status};

const ISSUE_DEADLINE: Duration = Duration::from_secs(10);
const TIME_DEADLINE: Duration = Duration::from_secs(5);
const LEAVE_DEADLINE: Duration = Duration::from_secs(3);

/// The new member, and warnings about its clock and its address if they are wrong.
pub struct Joined {
    pub running: Arc<RunningNode>,
    pub skew_warning: Option<String>,
    pub nat_warning: Option<String>,
}

/// # Errors
/// If `is_final` is false for the error, another attempt may succeed.
pub async fn attempt(
    daemon: &Arc<Daemon>,
    pending: &PendingJoin,
    cancellation: &JoinCancellation,
) -> Result<Joined, Status> {
    let token: JoinToken = pending.token.parse().map_err(|e| Status::unauthenticated(format!("{e}")))?;
    let key = pending.key().map_err(|e| Status::internal(e.to_string()))?;
    let csr = key.csr().map_err(|e| Status::internal(e.to_string()))?;
    let issued = request_certificate(daemon, pending, &token, csr, cancellation).await?;
    let skew_warning = ahead_ms(issued.now_ms).and_then(clock_warning);
    let has_tunnels =
        issued.settings.as_ref().is_some_and(|settings| settings.encryption_or_default().phase.has_tunnels());
    let nat_warning = translation_warning(pending, &issued.caller_addr).filter(|_| !has_tunnels);
    let (start, managers) = store_identity(daemon, pending, &token, key, &issued)?;
    let credentials = start.credentials.clone();
    let joined = if cancellation.is_cancelled() {
        Err(Status::cancelled("the join was cancelled"))
    } else {
        daemon.launcher.join(start, &managers, cancellation).await
    };
    match joined {
        Ok(running) => Ok(Joined { running, skew_warning, nat_warning }),
        Err(error) => {
            if super::is_final(&error) || cancellation.is_cancelled() {
                undo_admission(&credentials, &managers).await;
            }
            Err(error)
        }
    }
}

async fn request_certificate(
    daemon: &Daemon,
    pending: &PendingJoin,
    token: &JoinToken,
    csr: Vec<u8>,
    cancellation: &JoinCancellation,
) -> Result<pb::IssueResponse, Status> {
    // The port is held open during the request, because managers connect to a new manager's port before they admit it.
    let listener = bind_port(pending.listen).await;
    let is_port_in_use = listener.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse);
    let swarm_mode_conflict = if is_port_in_use { daemon.launcher.swarm_mode_conflict().await } else { None };
    // A failed bind is no error yet: a worker needs no port.
    let listen_port = if listener.is_ok() { pending.advertise.port() } else { 0 };
    let request = issue_request(daemon, pending, csr, listen_port);
    let issued = cancellation.run_step(ask_managers(&pending.remotes, token, &request)).await;
    // Managers reject a new manager that cannot listen. The error then also says why it cannot.
    if let (Err(rejection), Err(bind_error)) = (&issued, &listener)
        && rejection.code() == Code::FailedPrecondition
    {
        return Err(match swarm_mode_conflict {
            Some(conflict) => Status::failed_precondition(conflict),
            None => cannot_listen(pending, bind_error, rejection),
        });
    }
    issued
}

fn cannot_listen(pending: &PendingJoin, why: &std::io::Error, refused: &Status) -> Status {
    let what = match why.kind() {
        ErrorKind::AddrInUse => "is in use by another process".to_owned(),
        _ => format!("cannot be used ({why})"),
    };
    Status::failed_precondition(format!(
        "{}: address {} {what}; choose another with `--listen-addr`",
        refused.message(),
        pending.listen
    ))
}

/// Asks the managers in turn, until one issues a certificate or gives a rejection that another attempt would not change. If none
/// does, the error contains the failures of all.
async fn ask_managers(
    remotes: &[String],
    token: &JoinToken,
    request: &pb::IssueRequest,
) -> Result<pb::IssueResponse, Status> {
    let (mut failures, mut first_untrusted) = (Vec::new(), None);
    for remote in remotes {
        match ask(remote, token, request.clone()).await {
            Ok(issued) => return Ok(issued),
            Err(AskError::Untrusted(status)) => {
                failures.push(status.message().to_owned());
                first_untrusted.get_or_insert(status);
            }
            Err(AskError::Failed(status)) if super::is_final(&status) => return Err(status),
            Err(AskError::Failed(status)) => failures.push(status.message().to_owned()),
        }
    }
    match first_untrusted {
        // With a single address the error is returned as it is and can end the join. With several, another may respond later.
        Some(status) if remotes.len() == 1 => Err(status),
        _ => Err(Status::unavailable(super::summarize(&failures))),
    }
}

/// `listen_port`: the port at which managers reach this host before they admit it; 0 if it cannot be bound.
fn issue_request(
    daemon: &Daemon,
    pending: &PendingJoin,
    csr_der: Vec<u8>,
    listen_port: u16,
) -> pb::IssueRequest {
    pb::IssueRequest {
        token: pending.token.clone(),
        csr_der,
        hostname: daemon.config.hostname.clone(),
        addr: pending.advertise.ip().to_string(),
        data_path_addr: pending.advertised_data_path.unwrap_or(pending.data_path).to_string(),
        is_translated: pending.advertised_data_path.is_some(),
        availability: pb::Availability::from(pending.availability).into(),
        labels: pending.labels.clone().into_iter().collect(),
        version: env!("CARGO_PKG_VERSION").into(),
        features: daemon.config.features,
        request_id: pending.request.to_string(),
        listen_port: listen_port.into(),
        lacks_wireguard: swarm_worker::check_wireguard()
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default(),
    }
}

/// Why a request to one address gave no certificate.
enum AskError {
    /// The server at this address has no valid certificate of a manager of this cluster. Another address may still be right.
    Untrusted(Status),
    Failed(Status),
}

impl From<Status> for AskError {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

async fn ask(
    remote: &str,
    token: &JoinToken,
    request: pb::IssueRequest,
) -> Result<pb::IssueResponse, AskError> {
    let channel = match admission::channel(remote, &token.digest()).await {
        Ok(channel) => channel,
        Err(error @ (DialError::NotYetValid { .. } | DialError::Expired { .. })) => {
            return Err(AskError::Untrusted(with_clock_skew(remote, token, &error).await));
        }
        Err(e) => {
            return Err(match e.kind() {
                // This also happens if another program uses the port. A manager may use it later, so the error counts as "no
                // manager responded".
                DialErrorKind::Unreachable => AskError::Failed(Status::unavailable(e.to_string())),
                DialErrorKind::Untrusted => AskError::Untrusted(e.to_status()),
                DialErrorKind::Usage | DialErrorKind::Refused => AskError::Failed(e.to_status()),
            });
        }
    };
    let mut client = CaClient::new(channel);
    match tokio::time::timeout(ISSUE_DEADLINE, client.issue(request)).await {
        Ok(response) => Ok(response.map(tonic::Response::into_inner)?),
        Err(_) => {
            let message = format!("{remote} did not respond within {} s", ISSUE_DEADLINE.as_secs());
            Err(Status::unavailable(message).into())
        }
    }
}

/// Adds the difference between the two clocks to an error about a certificate that is expired or not valid yet. The certificate alone
/// shows only a lower bound, so the manager is asked for its time.
async fn with_clock_skew(remote: &str, token: &JoinToken, error: &DialError) -> Status {
    let measured = async {
        let channel = admission::channel_ignoring_validity(remote, &token.digest()).await.ok()?;
        let response = CaClient::new(channel).get_root_ca(pb::GetRootCaRequest {}).await.ok()?;
        clock_warning(ahead_ms(response.into_inner().now_ms)?)
    };
    match tokio::time::timeout(TIME_DEADLINE, measured).await {
        Ok(Some(skew)) => Status::permission_denied(format!("{error}; measured: {skew}")),
        Ok(None) | Err(_) => error.to_status(),
    }
}

/// How far this host's clock is ahead of the manager's. `None` if the manager did not report its time.
fn ahead_ms(manager_ms: u64) -> Option<i64> {
    let (own, manager) = (i64::try_from(swarm_os::now_ms()).ok()?, i64::try_from(manager_ms).ok()?);
    (manager != 0).then(|| own.saturating_sub(manager))
}

/// Warns if a NAT gateway translates this host's address and the operator has said nothing about the data path. The other hosts would
/// send VXLAN packets to an address that only this side of the gateway knows. `seen`: the source address of this host's request, as the
/// manager has seen it.
fn translation_warning(pending: &PendingJoin, seen: &str) -> Option<String> {
    let external = seen.parse::<IpAddr>().ok()?.to_canonical();
    let has_nat_flag =
        pending.typed_addresses.as_ref().is_some_and(|typed| !typed.advertised_data_path.is_empty());
    let own = pending.data_path;
    if has_nat_flag || host::has(external) {
        return None;
    }
    Some(format!(
        "the manager sees this host at {external}, so a NAT gateway translates its address {own}, and containers here \
         can reach only hosts that can send to {own}. If the gateway forwards UDP and TCP for {external} to this host, \
         run `swarmctl rejoin --data-path-advertise-addr {external} {}`. Otherwise, run `swarmctl update --encryption on` on a manager",
        pending.remotes.first().map_or("MANAGER", String::as_str)
    ))
}

fn is_name(remote: &str) -> bool {
    remote.parse::<SocketAddr>().is_err()
}

/// Checks the manager's response and stores the certificate. `node.json` is not written yet.
fn store_identity(
    daemon: &Daemon,
    pending: &PendingJoin,
    token: &JoinToken,
    key: NodeKey,
    issued: &pb::IssueResponse,
) -> Result<(Start, Vec<ManagerPeer>), Status> {
    let invalid_response = |e: String| Status::internal(format!("invalid response from the manager: {e}"));
    let identity = NodeIdentity::issued(key, &issued.certificate_chain, &token.digest())
        .map_err(|e| invalid_response(e.to_string()))?;
    let peer = identity.peer().clone();
    let role: Role = enum_field("role", issued.role)?;
    let matches_certificate = parse("node", &issued.node, "an id") == Ok(peer.node) && role == peer.role;
    if !matches_certificate {
        return Err(invalid_response("its node ID or role does not match its certificate".into()));
    }
    let managers: Vec<ManagerPeer> =
        issued.managers.iter().cloned().map(TryInto::try_into).collect::<Result<_, _>>()?;
    let settings = issued.settings.clone().unwrap_or_default();
    let member = Membership {
        node: peer.node,
        cluster: peer.cluster,
        role,
        advertise: pending.advertise,
        listen: pending.listen,
        data_path: pending.data_path,
        advertised_data_path: pending.advertised_data_path,
        managers: managers.iter().map(|m| m.addr).collect(),
        listed_ms: Default::default(),
        listed: managers.iter().map(|m| m.node).collect(),
        names: pending.remotes.iter().filter(|remote| is_name(remote)).cloned().collect(),
        typed_addresses: pending.typed_addresses.clone(),
        history: Default::default(),
        moves: 0,
        former: Vec::new(),
    };
    daemon.state.mark_unfinished().map_err(|e| Status::internal(e.to_string()))?;
    daemon.state.set_identity(&identity).map_err(|e| Status::internal(e.to_string()))?;
    let credentials = Credentials::new(identity).map_err(|e| Status::internal(e.to_string()))?;
    let port = u16::try_from(settings.data_path_port).unwrap_or(Start::UNKNOWN_PORT);
    Ok((Start { member, credentials, data_path_port: port }, managers))
}

/// Tells the cluster to remove this node, which was admitted but will not join. Otherwise the node would stay listed.
async fn undo_admission(credentials: &Credentials, managers: &[ManagerPeer]) {
    let dialler = Dialler::new(credentials.clone());
    for manager in managers {
        let leave = async {
            let channel = dialler.to_manager(&manager.addr.to_string()).await.ok()?;
            DispatcherClient::new(channel).leave(pb::LeaveClusterRequest::default()).await.ok()
        };
        if let Ok(Some(_)) = tokio::time::timeout(LEAVE_DEADLINE, leave).await {
            return;
        }
    }
    tracing::warn!("cannot notify any manager that the join was aborted");
}
