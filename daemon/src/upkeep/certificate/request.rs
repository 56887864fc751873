//! Gets a new certificate for this node from any manager that responds.

use crate::node::running::RunningNode;
use std::time::Duration;
use swarm_identity::{DialError, Dialler, NodeIdentity, NodeKey, new_key_and_csr};
use swarm_model::{LineageRelation, ManagerPeer, Role};
use swarm_proto::v1 as pb;
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::recovery_client::RecoveryClient;
use tonic::{Code, Status};

const DEADLINE: Duration = Duration::from_secs(10);

/// A new certificate, which is not in use yet, and the managers at the time of the response.
pub struct RenewedCertificate {
    pub identity: NodeIdentity,
    /// The managers that the response lists.
    pub managers: Vec<ManagerPeer>,
}

impl RenewedCertificate {
    pub fn role(&self) -> Role {
        self.identity.peer().role
    }
}

/// Addresses of all managers except the one on this host, which may not know this host's latest role.
pub fn other_managers(running: &RunningNode) -> Vec<String> {
    let member = running.member();
    let own = member.advertise.to_string();
    // The managers in the last list may be gone, while those through which this host joined may still run. So all known addresses
    // are returned.
    let mut listed = running.managers();
    listed.extend(running.worker.status().managers.iter().map(|manager| manager.addr));
    let mut unique: Vec<String> = Vec::new();
    for addr in listed.iter().map(ToString::to_string).chain(member.seeds()) {
        if addr != own && !unique.contains(&addr) {
            unique.push(addr);
        }
    }
    unique
}

/// Asks the other managers in turn. The certificate is for the role that their records give this node.
///
/// # Errors
/// No manager responded, or this node is no longer a member.
pub async fn renew(running: &RunningNode) -> Result<RenewedCertificate, Status> {
    let (key, csr_der) = new_key_and_csr().map_err(|e| Status::internal(e.to_string()))?;
    let mut last_error = Status::unavailable("no other manager is known");
    for addr in other_managers(running) {
        match tokio::time::timeout(DEADLINE, request_certificate(running, &addr, csr_der.clone())).await {
            Ok(Ok(response)) => return read_response(key, running, response),
            // A manager reads the newest records before it rejects a node, so this response is final.
            Ok(Err(status)) if status.code() == Code::PermissionDenied => return Err(status),
            Ok(Err(status)) => last_error = status,
            Err(_) => last_error = Status::unavailable(format!("{addr} did not respond within {DEADLINE:?}")),
        }
    }
    Err(last_error)
}

/// Renews the certificate without a change of role. On a manager, its own manager issues it.
///
/// `expired`: TLS no longer accepts the certificate, but managers still accept a request that is signed with its key. The node
/// then connects without a client certificate, and sends the old certificate with the request. A manager with an expired
/// certificate issues its new one itself, according to its own copy of the records and without asking the others. Otherwise
/// managers that were all off for a long time could never connect to each other again. This gives a manager no additional power,
/// because it has the CA's key anyway.
pub async fn renew_for_same_role(running: &RunningNode, expired: bool) -> Result<RenewedCertificate, Status> {
    let (key, csr_der) = new_key_and_csr().map_err(|e| Status::internal(e.to_string()))?;
    if let Some(server) = running.manager_server() {
        let renewal = server.manager.renew_own(&csr_der, expired);
        let response = tokio::time::timeout(DEADLINE, renewal).await;
        let timed_out = |_| Status::unavailable(format!("the managers did not respond within {DEADLINE:?}"));
        return read_response(key, running, response.map_err(timed_out)??);
    }
    if !expired {
        return renew(running).await;
    }
    let mut last_error = Status::unavailable("no manager is known");
    for addr in other_managers(running) {
        let request = request_with_expired_certificate(running, &addr, csr_der.clone());
        match tokio::time::timeout(DEADLINE, request).await {
            Ok(Ok(response)) => return read_response(key, running, response),
            Ok(Err(status)) if status.code() == Code::PermissionDenied => return Err(status),
            Ok(Err(status)) => last_error = status,
            Err(_) => last_error = Status::unavailable(format!("{addr} did not respond within {DEADLINE:?}")),
        }
    }
    Err(last_error)
}

/// Asks the manager at `addr` for a certificate, and returns its reason if it rejects the request. `None` if it accepts it, or cannot respond
/// now.
///
/// Only this request makes a manager say why it does not accept the node. A certificate that it issues instead is not needed.
pub async fn refusal_reason(running: &RunningNode, addr: &str) -> Option<String> {
    let (_, csr_der) = new_key_and_csr().ok()?;
    let refused = request_certificate(running, addr, csr_der).await.err()?;
    (refused.code() == Code::PermissionDenied).then(|| refused.message().to_owned())
}

async fn request_with_expired_certificate(
    running: &RunningNode,
    addr: &str,
    csr_der: Vec<u8>,
) -> Result<pb::IssueResponse, Status> {
    let dialler = Dialler::new(running.credentials.clone());
    let channel = dialler.to_manager_without_certificate(addr).await.map_err(to_unavailable)?;
    let (certificate_chain, proof) =
        running.credentials.prove(&csr_der).map_err(|e| Status::internal(e.to_string()))?;
    let request = pb::RenewExpiredRequest { csr_der, certificate_chain, proof };
    Ok(CaClient::new(channel).renew_expired(request).await?.into_inner())
}

/// Reports every failed dial as `Unavailable`, so that the other managers are still asked. A failed TLS handshake does not mean that
/// the node was removed: both sides reject valid certificates if a clock is wrong or the root CA was replaced in the meantime.
fn to_unavailable(error: DialError) -> Status {
    Status::unavailable(error.to_string())
}

async fn request_certificate(
    running: &RunningNode,
    addr: &str,
    csr_der: Vec<u8>,
) -> Result<pb::IssueResponse, Status> {
    let dialler = Dialler::new(running.credentials.clone());
    let channel = dialler.to_manager(addr).await.map_err(to_unavailable)?;
    let own = running.lineage();
    let request = pb::SurveyRequest { epoch: own.epoch.as_u64(), ..pb::SurveyRequest::default() };
    let survey = RecoveryClient::new(channel.clone()).survey(request).await?.into_inner();
    let remote = swarm_proto::lineage(survey.epoch, &survey.past);
    if let Some(reason) = own.refusal(&remote) {
        return Err(Status::aborted(format!("ignoring the response from {addr}: {reason}")));
    }
    // Whether a manager changes to a later epoch is decided elsewhere (`role`), not by a renewal.
    if running.is_manager() && own.relation_to(&remote) == LineageRelation::Later {
        return Err(Status::aborted(format!(
            "{addr} is at the later epoch {remote}, and this manager at {own}"
        )));
    }
    Ok(CaClient::new(channel).renew(pb::RenewRequest { csr_der }).await?.into_inner())
}

fn read_response(
    key: NodeKey,
    running: &RunningNode,
    response: pb::IssueResponse,
) -> Result<RenewedCertificate, Status> {
    let invalid_response = |e: String| Status::internal(format!("invalid response from the manager: {e}"));
    let root = running.credentials.root_ca_pem();
    let identity = NodeIdentity::new(key, &response.certificate_chain, &root)
        .map_err(|e| invalid_response(e.to_string()))?;
    let managers = response.managers.into_iter().map(TryInto::try_into).collect::<Result<_, _>>();
    Ok(RenewedCertificate {
        identity,
        managers: managers.map_err(|e: swarm_proto::ConvertError| invalid_response(e.to_string()))?,
    })
}
