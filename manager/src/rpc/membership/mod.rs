//! The Membership service: requests that managers send to each other, mostly to the leader.

mod join;
mod leave;

pub use leave::record_as_worker;

use crate::access::{ApiListener, Authorized, CallOrigin, Caller, FORWARDED, Method};
use crate::peers::{Leader, NoAnswerReport, addresses, leader, leader_now, leader_report, probe_managers};
use crate::rpc::failure::member;
use crate::rpc::{Admitted, ManagerContext, calling_node, failure, request_id};
use std::sync::Arc;
use std::time::Instant;
use swarm_codec::Encoded;
use swarm_proto::v1;
use swarm_proto::v1::membership_client::MembershipClient;
use swarm_proto::v1::membership_server::Membership;
use swarm_raft::ReadError;
use swarm_state::Command;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

#[derive(Clone)]
pub struct MembershipService {
    pub ctx: Arc<ManagerContext>,
}

#[tonic::async_trait]
impl Membership for MembershipService {
    async fn join_raft(
        &self,
        request: Request<v1::JoinRaftRequest>,
    ) -> Result<Response<v1::JoinRaftResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::JoinRaft, &request);
        let service = self.clone();
        let call = async move {
            let Admitted { permit, forwarded, .. } =
                service.ctx.access.admit(ApiListener::Tls, Method::JoinRaft, request).await?;
            if let Some(mut leader) = service.other_leader(forwarded).await? {
                return leader.join_raft(forwarded_request(permit)?).await;
            }
            let node = calling_node(&permit)?;
            let joiner = join::Joiner::read(node, permit.request())?;
            join::join(&service.ctx, &joiner).await?;
            Ok(Response::new(v1::JoinRaftResponse {}))
        };
        self.ctx.run_to_completion(audit_record.close(call)).await
    }

    async fn leave_raft(
        &self,
        request: Request<v1::LeaveRaftRequest>,
    ) -> Result<Response<v1::LeaveRaftResponse>, Status> {
        let audit_record = self.ctx.audit.open(ApiListener::Tls, Method::LeaveRaft, &request);
        let service = self.clone();
        let call = async move {
            let Admitted { permit, forwarded, .. } =
                service.ctx.access.admit(ApiListener::Tls, Method::LeaveRaft, request).await?;
            if let Some(mut leader) = service.other_leader(forwarded).await? {
                return leader.leave_raft(forwarded_request(permit)?).await;
            }
            leave::leave(&service.ctx, calling_node(&permit)?).await?;
            Ok(Response::new(v1::LeaveRaftResponse {}))
        };
        self.ctx.run_to_completion(audit_record.close(call)).await
    }

    async fn read_index(
        &self,
        request: Request<v1::ReadIndexRequest>,
    ) -> Result<Response<v1::ReadIndexResponse>, Status> {
        self.ctx.access.admit(ApiListener::Tls, Method::ReadIndex, request).await?;
        match self.ctx.raft.read_index().await {
            Ok(index) => Ok(Response::new(v1::ReadIndexResponse { index })),
            Err(e @ ReadError::NotLeader(_)) => Err(Status::aborted(e.to_string())),
            Err(e @ (ReadError::NoQuorum | ReadError::Stopped(_))) => Err(Status::unavailable(e.to_string())),
        }
    }

    async fn heard(&self, request: Request<v1::HeardRequest>) -> Result<Response<v1::HeardResponse>, Status> {
        let permit = self.ctx.access.admit(ApiListener::Tls, Method::Heard, request).await?.permit;
        let probe = &permit.request().probe;
        if !probe.is_empty() {
            let cut_off = probe_managers(&self.ctx.peers, probe).await;
            return Ok(Response::new(v1::HeardResponse { cut_off, ..Default::default() }));
        }
        let status = self.ctx.raft.status();
        match leader(&status) {
            Leader::Here => Ok(Response::new(leader_report(&self.ctx.peers, &status))),
            Leader::There(_) | Leader::Nowhere => Err(Status::aborted("this manager is not the leader")),
        }
    }

    /// Takes the `NoAnswerReport`s that another manager forwards.
    async fn weigh(&self, request: Request<v1::WeighRequest>) -> Result<Response<v1::WeighResponse>, Status> {
        let permit = self.ctx.access.admit(ApiListener::Tls, Method::Weigh, request).await?.permit;
        let manager = calling_node(&permit)?;
        let reports = NoAnswerReport::from_request(permit.request());
        self.ctx.no_answer_reports.set_forwarded(manager, reports, Instant::now());
        Ok(Response::new(v1::WeighResponse {}))
    }

    /// Works without a quorum. After their addresses have changed, managers have a quorum only once they know each
    /// other's new ones.
    async fn greet(&self, request: Request<v1::Greeting>) -> Result<Response<v1::Greeting>, Status> {
        let caller = CallOrigin::of(&request)?.connection;
        self.ctx.access.authorise_without_quorum(Method::Greet, &caller).await?;
        let Caller::Node(caller) = caller else {
            return Err(Status::unauthenticated("only managers may announce their address"));
        };
        let answer = addresses::receive_greeting(&self.ctx.peers, caller.node, request.into_inner()).await?;
        Ok(Response::new(answer))
    }

    /// The leader checks the original caller again, by its own records and for the original method.
    async fn propose(
        &self,
        request: Request<v1::ProposeRequest>,
    ) -> Result<Response<v1::ProposeResponse>, Status> {
        let (connection, caller) = callers(&request)?;
        let params = request.into_inner();
        self.ctx.access.authorise_caller(connection, Method::Propose, ()).await?;
        let method = Method::from_name(&params.method)
            .ok_or_else(|| Status::invalid_argument(format!("unknown method {:?}", params.method)))?;
        let command = Command::decode(&params.command).map_err(|e| failure::codec(&e))?;
        let permit = self.ctx.access.authorise_caller(caller, method, command).await?;
        let done = self.ctx.proposer.propose_as_leader(&permit, request_id(&params.request_id)?).await?;
        let reply = done.reply.encode().map_err(|e| failure::codec(&e))?;
        Ok(Response::new(v1::ProposeResponse { index: done.index, reply }))
    }
}

impl MembershipService {
    /// A client for the leader, if that is another manager. A forwarded request is not forwarded again.
    async fn other_leader(&self, forwarded: bool) -> Result<Option<MembershipClient<Channel>>, Status> {
        match leader_now(&self.ctx.raft) {
            Leader::Here => Ok(None),
            Leader::There(member) if !forwarded => {
                let client = self.ctx.peers.links.membership(&member).await;
                client.map(Some).map_err(|e| Status::unavailable(e.to_string()))
            }
            Leader::There(_) | Leader::Nowhere => {
                Err(Status::unavailable("the managers currently have no leader; try again shortly"))
            }
        }
    }
}

/// The peer of the connection, and the caller whose request it forwards. If the peer names no other caller, it is the
/// caller itself.
fn callers<T>(request: &Request<T>) -> Result<(Caller, Caller), Status> {
    let origin = CallOrigin::of(request)?;
    let caller = origin.forwarded.unwrap_or_else(|| origin.connection.clone());
    Ok((origin.connection, caller))
}

fn forwarded_request<R>(permit: Authorized<R>) -> Result<Request<R>, Status> {
    let caller = permit.caller().to_metadata()?;
    let (_, params) = permit.split();
    let mut request = Request::new(params);
    request.metadata_mut().insert(FORWARDED, caller);
    Ok(request)
}

/// The error for a change of Raft's members that failed. `what` says which change that was.
fn failed(what: &str, error: &swarm_raft::MemberError) -> Status {
    let status = member(error);
    Status::new(status.code(), format!("{what}: {}", status.message()))
}
