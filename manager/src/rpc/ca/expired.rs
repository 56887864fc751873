//! Renews expired certificates within the grace period.
//!
//! TLS rejects an expired certificate, but the node can still prove that it has the certificate's key. So it connects
//! without a certificate, sends the expired one with its request, and signs the request with the old key.

use super::throttle::{self, Throttle};
use crate::rpc::api::no_cluster;
use crate::rpc::{Admitted, ManagerContext};
use parking_lot::Mutex;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Instant;
use swarm_health::{NodeRef, certificate_too_old};
use swarm_identity::{Peer, verify_renewal_proof};
use swarm_model::{Cluster, ClusterId, NodeState};
use swarm_os::now_ms;
use swarm_proto::v1;
use tonic::Status;

const DAY_MS: u64 = 24 * 3_600_000;

pub async fn renew(
    ctx: &ManagerContext,
    throttle: &Mutex<Throttle>,
    admitted: Admitted<v1::RenewExpiredRequest>,
) -> Result<v1::IssueResponse, Status> {
    let from = admitted.addr.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let params = admitted.permit.request();
    let (cluster, peer) =
        throttle::check_with_limit(ctx, throttle, from, || check_proof(ctx, params)).await?;
    let grace_ms = cluster.settings.cert_grace_ms;
    check_grace(&peer, cluster.id, grace_ms, now_ms())
        .inspect_err(|e| report_refusal(ctx, &peer, *e))
        .map_err(|e| Status::permission_denied(e.to_string()))?;
    tracing::info!(node = %peer.node, "renewing an expired certificate");
    super::renew(ctx, peer.node, &params.csr_der)
}

/// Lets `doctor` say why the node is missing. A node that is ready has a valid certificate, so the request came from an old copy.
fn report_refusal(ctx: &ManagerContext, peer: &Peer, error: GraceError) {
    let node = ctx.replica.read(|state| {
        let node = state.node(&peer.node).filter(|node| node.status.state != NodeState::Ready)?;
        Some(NodeRef { id: node.id, hostname: node.hostname.clone() })
    });
    if let (Some(node), GraceError::TooLate { .. }) = (node, error) {
        ctx.findings.set_refusal_of(node.id, certificate_too_old(&node), Instant::now());
    }
}

fn check_proof(ctx: &ManagerContext, params: &v1::RenewExpiredRequest) -> Result<(Cluster, Peer), Status> {
    let cluster = ctx.replica.read(|state| state.cluster().cloned()).ok_or_else(no_cluster)?;
    let peer =
        verify_renewal_proof(&params.certificate_chain, &cluster.roots(), &params.csr_der, &params.proof)
            .map_err(|e| Status::permission_denied(e.to_string()))?;
    Ok((cluster, peer))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
enum GraceError {
    #[error("the certificate belongs to cluster {given}, not to this one ({ours})")]
    OtherCluster { given: ClusterId, ours: ClusterId },
    #[error(
        "the certificate expired {} days ago, and can be renewed for only {} days after its expiry; run `swarmctl \
         leave --force` on this host, then join again",
        since_ms / DAY_MS, grace_ms / DAY_MS
    )]
    TooLate { since_ms: u64, grace_ms: u64 },
}

fn check_grace(peer: &Peer, ours: ClusterId, grace_ms: u64, now_ms: u64) -> Result<(), GraceError> {
    if peer.cluster != ours {
        return Err(GraceError::OtherCluster { given: peer.cluster, ours });
    }
    match now_ms.saturating_sub(peer.expires_ms) {
        since_ms if since_ms > grace_ms => Err(GraceError::TooLate { since_ms, grace_ms }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{NodeId, Role};

    const NOW_MS: u64 = 1_700_000_000_000;

    fn ours() -> ClusterId {
        ClusterId::from_random([1; 16])
    }

    fn verdict(cluster: ClusterId, since_ms: u64) -> Result<(), GraceError> {
        let node = NodeId::from_random([7; 16]);
        let peer = Peer { node, role: Role::Worker, cluster, expires_ms: NOW_MS - since_ms };
        check_grace(&peer, ours(), 30 * DAY_MS, NOW_MS)
    }

    #[test]
    fn expired_certificate_renews_only_within_the_grace_period() {
        assert_eq!(verdict(ours(), 0), Ok(()));
        assert_eq!(verdict(ours(), 30 * DAY_MS), Ok(()));
        let late = verdict(ours(), 31 * DAY_MS).unwrap_err();
        assert!(late.to_string().contains("31 days ago"), "{late}");
        assert!(late.to_string().contains("join again"), "{late}");
    }

    #[test]
    fn a_certificate_of_another_cluster_is_rejected() {
        let given = ClusterId::from_random([2; 16]);
        assert_eq!(verdict(given, 0), Err(GraceError::OtherCluster { given, ours: ours() }));
    }
}
