//! Admits a node: checks its join token, records the node, issues its certificate.

use super::throttle::{self, Throttle};
use super::token::{MatchedToken, match_token};
use super::{certificate, renew};
use crate::access::Claim;
use crate::rpc::api::{ca_digest, no_cluster};
use crate::rpc::failure::unexpected;
use crate::rpc::{Admitted, ManagerContext, request_id as request_id_of};
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Instant;
use swarm_identity::{JoinToken, Subject, hash_with_request_key, probe, random};
use swarm_model::{Availability, Cluster, Escaped, IssuedToken, RequestId, Role, check_labels};
use swarm_proto::{ConvertError, enum_field_or, optional, v1};
use swarm_state::{AdmitByToken, AdmitNode, Command, Reply};
use tonic::{Code, Status};

pub async fn issue(
    ctx: &Arc<ManagerContext>,
    throttle: &Arc<Mutex<Throttle>>,
    admitted: Admitted<v1::IssueRequest>,
) -> Result<v1::IssueResponse, Status> {
    let Admitted { permit, addr, .. } = admitted;
    let from = addr.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let params = permit.request();
    // Checked against current records: a token that was just rotated through another manager must not be
    // accepted.
    let (cluster, token) =
        throttle::check_with_limit(ctx, throttle, from, || check_token(ctx, &params.token)).await?;
    let request = tie_to_key(&params.request_id, &params.csr_der)?;
    let role = token.role();
    let admit = new_record(params, role, from)?;
    check_claim(ctx, &admit, from, params.is_translated)?;
    if cluster.settings.encryption.phase.has_tunnels() && !params.lacks_wireguard.is_empty() {
        let cause = Escaped(&params.lacks_wireguard);
        return Err(Status::failed_precondition(format!(
            "the cluster is encrypted, but on this host {cause}"
        )));
    }
    // Signed once before the node is recorded, as a check: an invalid request must not leave a node behind.
    let subject = Subject { node: admit.node, role, cluster: cluster.id };
    certificate(&cluster, &subject, &params.csr_der)?;
    if role == Role::Manager {
        dial_back(params.listen_port, admit.addr).await?;
    }
    let (permit, params) = permit.split();
    let permit = permit.map(|()| admission_command(token, admit));
    let (task_ctx, throttle) = (ctx.clone(), throttle.clone());
    // From here on the call continues even if the caller disconnects. Until the token was checked, a disconnect ended
    // the call, so that an unauthenticated client cannot leave work behind.
    ctx.run_to_completion(async move {
        let proposed = task_ctx.proposer.propose(permit, request).await;
        let done = proposed.map_err(Status::from).inspect_err(|status| {
            // The token is used up, expired or revoked. This counts as a failed attempt like any other.
            if status.code() == Code::PermissionDenied {
                throttle.lock().count_failure(from, Instant::now());
            }
        })?;
        // If this request repeats an earlier one, `node` is the one that was recorded then. It may have been changed or
        // removed since, so the certificate is made from the current record, as in a renewal.
        let Reply::Node(node) = done.reply else {
            return Err(unexpected(&done.reply));
        };
        task_ctx.linearizer.applied_here(done.index).await?;
        let issued = renew(&task_ctx, node.id, &params.csr_der)?;
        Ok(v1::IssueResponse { caller_addr: from.to_canonical().to_string(), ..issued })
    })
    .await
}

/// Ties the request ID to the key in the certificate request. Otherwise another caller that sends the same ID would get
/// the remembered response to the first one.
fn tie_to_key(request_id: &str, csr_der: &[u8]) -> Result<RequestId, Status> {
    let given = request_id_of(request_id)?.to_string();
    let tied = hash_with_request_key(&given, csr_der).map_err(|e| Status::invalid_argument(e.to_string()))?;
    Ok(RequestId::from_random(tied))
}

/// Finds the token. There are three errors: it is malformed, of another cluster, or not valid (anymore). For tokens
/// made by `join-token create`, `apply` has three more errors. All of them lead to exit code 5.
fn check_token(ctx: &ManagerContext, token: &str) -> Result<(Cluster, MatchedToken), Status> {
    let cluster = ctx.replica.read(|state| state.cluster().cloned()).ok_or_else(no_cluster)?;
    let token: JoinToken = token.parse().map_err(|e| Status::unauthenticated(format!("{e}")))?;
    let digest = ca_digest(&cluster)?;
    // Copied, so that the comparisons do not hold the lock that every change needs.
    let issued: Vec<IssuedToken> = ctx.replica.read(|state| state.tokens().cloned().collect());
    let token = match_token(&token, &digest, &cluster.join_secrets, issued.iter())
        .map_err(|e| Status::permission_denied(e.to_string()))?;
    Ok((cluster, token))
}

fn admission_command(token: MatchedToken, admit: AdmitNode) -> Command {
    match token {
        MatchedToken::Permanent(_) => Command::AdmitNode(admit),
        MatchedToken::Issued(token, _) => Command::AdmitByToken(AdmitByToken { token, admit }),
    }
}

fn new_record(params: &v1::IssueRequest, role: Role, from: IpAddr) -> Result<AdmitNode, ConvertError> {
    let addr = optional("addr", &params.addr, "an IP address")?.unwrap_or(from).to_canonical();
    let data_path = optional::<IpAddr>("data_path_addr", &params.data_path_addr, "an IP address")?;
    Ok(AdmitNode {
        node: random::new_id(),
        hostname: params.hostname.clone(),
        role,
        availability: enum_field_or("availability", params.availability, Availability::Active)?,
        labels: params.labels.clone(),
        addr,
        data_path_addr: data_path.unwrap_or(addr).to_canonical(),
        version: params.version.clone(),
        features: params.features,
    })
}

fn check_claim(
    ctx: &ManagerContext,
    admit: &AdmitNode,
    from: IpAddr,
    is_translated: bool,
) -> Result<(), Status> {
    check_labels(&admit.labels).map_err(|e| Status::invalid_argument(e.to_string()))?;
    let AdmitNode { node, addr, data_path_addr, .. } = *admit;
    let claim = Claim { node, hostname: &admit.hostname, addr, data_path_addr, is_translated, from };
    let checked = ctx.replica.read(|state| claim.check(None, state.nodes()));
    checked.map_err(Status::failed_precondition)
}

/// Checks that a future manager can be reached. If not, the node is not even recorded, because a manager that nobody
/// reaches could cost the others their quorum. Port 0 means that the joining host cannot listen. `JoinRaft` connects
/// again later, and then also checks the node's certificate.
async fn dial_back(port: u32, addr: IpAddr) -> Result<(), Status> {
    let port = u16::try_from(port)
        .map_err(|_| Status::from(ConvertError::new("listen_port", &port, "a port: 1 to 65535")))?;
    if port == 0 {
        return Err(Status::failed_precondition(
            "this is a manager token, and a manager must listen on a port",
        ));
    }
    probe(&std::net::SocketAddr::new(addr, port).into()).await.map_err(|e| {
        Status::failed_precondition(format!(
            "the advertised address cannot be reached from this manager: {e}; check `--advertise-addr` and that TCP port {port} is open"
        ))
    })
}
