//! The CA service: issues certificates to new nodes with a join token, and renews those of members.

mod expired;
mod issue;
mod throttle;
mod token;

use crate::access::{ApiListener, Method};
use crate::peers::all_managers;
use crate::rpc::api::no_cluster;
use crate::rpc::{Admitted, ManagerContext, calling_node};
use parking_lot::Mutex;
use std::sync::Arc;
use swarm_identity::{RootCa, Subject, Validity};
use swarm_model::{Cluster, Node, NodeId, NodeState};
use swarm_os::now_ms;
use swarm_proto::v1;
use swarm_proto::v1::ca_server::Ca;
use throttle::Throttle;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct CaService {
    ctx: Arc<ManagerContext>,
    throttle: Arc<Mutex<Throttle>>,
}

impl CaService {
    pub fn new(ctx: Arc<ManagerContext>) -> Self {
        Self { ctx, throttle: Arc::default() }
    }
}

#[tonic::async_trait]
impl Ca for CaService {
    async fn get_root_ca(
        &self,
        request: Request<v1::GetRootCaRequest>,
    ) -> Result<Response<v1::GetRootCaResponse>, Status> {
        self.ctx.access.admit(ApiListener::Tls, Method::GetRootCa, request).await?;
        let root = self.ctx.replica.read(|state| state.cluster().map(Cluster::roots));
        let root_ca_cert = root.ok_or_else(no_cluster)?;
        Ok(Response::new(v1::GetRootCaResponse { root_ca_cert, now_ms: now_ms() }))
    }

    async fn issue(&self, request: Request<v1::IssueRequest>) -> Result<Response<v1::IssueResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::Issue, &request);
        let call = async {
            let admitted = self.ctx.access.admit(ApiListener::Tls, Method::Issue, request).await?;
            issue::issue(&self.ctx, &self.throttle, admitted).await.map(Response::new)
        };
        audit_record.close(call).await
    }

    async fn renew(&self, request: Request<v1::RenewRequest>) -> Result<Response<v1::IssueResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::Renew, &request);
        audit_record.close(self.admit_and_renew(request)).await
    }

    async fn renew_expired(
        &self,
        request: Request<v1::RenewExpiredRequest>,
    ) -> Result<Response<v1::IssueResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::RenewExpired, &request);
        let call = async {
            let admitted = self.ctx.access.admit(ApiListener::Tls, Method::RenewExpired, request).await?;
            expired::renew(&self.ctx, &self.throttle, admitted).await.map(Response::new)
        };
        audit_record.close(call).await
    }
}

impl CaService {
    async fn admit_and_renew(
        &self,
        request: Request<v1::RenewRequest>,
    ) -> Result<Response<v1::IssueResponse>, Status> {
        let Admitted { permit, .. } = self.ctx.access.admit(ApiListener::Tls, Method::Renew, request).await?;
        let id = calling_node(&permit)?;
        self.ctx.linearizer.barrier().await?;
        renew(&self.ctx, id, &permit.request().csr_der).map(Response::new)
    }
}

/// Issues a new certificate to a node on record. The caller makes sure that the records are current.
pub fn renew(ctx: &ManagerContext, id: NodeId, csr_der: &[u8]) -> Result<v1::IssueResponse, Status> {
    let (cluster, node) = ctx.replica.read(|state| (state.cluster().cloned(), state.node(&id).cloned()));
    let cluster = cluster.ok_or_else(no_cluster)?;
    let Some(node) = node.filter(|node| node.status.state != NodeState::Disconnected) else {
        return Err(Status::permission_denied("the node was removed"));
    };
    let chain = sign(&cluster, &node, csr_der)?;
    Ok(issue_response(ctx, &node, chain))
}

/// Signs a certificate with the node's role on record, whatever the old certificate says.
fn sign(cluster: &Cluster, node: &Node, csr_der: &[u8]) -> Result<String, Status> {
    let subject = Subject { node: node.id, role: node.role, cluster: cluster.id };
    certificate(cluster, &subject, csr_der)
}

fn certificate(cluster: &Cluster, subject: &Subject, csr_der: &[u8]) -> Result<String, Status> {
    let validity = Validity::starting(now_ms(), cluster.settings.cert_expiry_ms);
    let signed = issuing_ca(cluster)?.sign(csr_der, subject, validity);
    signed.map_err(|e| Status::invalid_argument(e.to_string()))
}

/// The issuing CA. During a rotation this is the new root.
pub fn issuing_ca(cluster: &Cluster) -> Result<RootCa, Status> {
    let issuer = cluster.issuer();
    let ca = RootCa::from_pem(issuer.cert, issuer.key).map_err(|e| Status::internal(e.to_string()))?;
    // During a rotation, join tokens still name the old root, so it must be in the chain.
    let old = if issuer.intermediate.is_empty() { "" } else { cluster.root_ca_cert.as_str() };
    Ok(ca.with_intermediates(&format!("{}{old}", issuer.intermediate)))
}

fn issue_response(ctx: &ManagerContext, node: &Node, certificate_chain: String) -> v1::IssueResponse {
    let raft = ctx.raft.status();
    ctx.replica.read(|state| v1::IssueResponse {
        node: node.id.to_string(),
        cluster: state.cluster().map(|c| c.id.to_string()).unwrap_or_default(),
        role: v1::Role::from(node.role).into(),
        certificate_chain,
        managers: all_managers(&raft, state).iter().map(Into::into).collect(),
        settings: state.cluster().map(|c| (&c.settings).into()),
        addr: node.addr.to_string(),
        now_ms: now_ms(),
        // Only a joining node needs it.
        caller_addr: String::new(),
    })
}
