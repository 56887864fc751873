//! Sends Raft messages to other managers.

use std::future::Future;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarm_proto::v1::RaftPayload;
use swarm_proto::v1::raft_client::RaftClient;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::append_stream::{self, Route};
use super::connection::{CallFailure, PeerConnection};
use super::connections::{ConnectionPurpose, PeerConnections};
use super::envelope::{Envelope, decode, pack};
use super::heartbeat_stream::{HeartbeatPause, HeartbeatStream};
use super::snapshot;
use super::vote::VoteMessage;
use crate::api::Member;
use crate::member_reports::MemberReports;
use crate::timing::Timing;
use crate::types::{Snapshot, Types, Vote};

/// Creates a [`Peer`] for each member that openraft wants to talk to.
pub struct Network {
    pub own_id: u64,
    /// Closed when Raft has stopped.
    pub running: watch::Receiver<()>,
    pub timing: watch::Receiver<Timing>,
    pub connections: PeerConnections,
    /// Where the members' responses are noted.
    pub reports: MemberReports,
    pub heartbeat_pause: HeartbeatPause,
}

impl Network {
    fn peer(&self, target: u64, member: &Member, bulk_purpose: ConnectionPurpose) -> Peer {
        let control = self.connections.connection(target, member, ConnectionPurpose::Control);
        let bulk = self.connections.connection(target, member, bulk_purpose);
        Peer {
            own_id: self.own_id,
            target,
            running: self.running.clone(),
            timing: self.timing.clone(),
            bulk,
            control,
            heartbeats: None,
            reports: self.reports.clone(),
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Member) -> Peer {
        self.peer(target, node, ConnectionPurpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> Peer {
        let peer = self.peer(target, node, ConnectionPurpose::Control);
        let heartbeats = HeartbeatStream::new(peer.control.clone(), self.heartbeat_pause.clone());
        Peer { heartbeats: Some(heartbeats), ..peer }
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Member) -> Peer {
        self.peer(target, node, ConnectionPurpose::Snapshots)
    }
}

/// The client that openraft uses to talk to one other manager.
pub struct Peer {
    own_id: u64,
    target: u64,
    running: watch::Receiver<()>,
    timing: watch::Receiver<Timing>,
    /// Carries entries or snapshots. For a heartbeat client it is the control connection.
    bulk: Arc<PeerConnection>,
    /// Carries votes, heartbeats and leadership transfers, so that they do not wait behind large messages.
    control: Arc<PeerConnection>,
    /// `Some` if openraft created this client for heartbeats only.
    heartbeats: Option<HeartbeatStream>,
    reports: MemberReports,
}

impl Peer {
    fn envelope<T>(&self, body: T) -> Envelope<T> {
        Envelope::new(self.own_id, self.target, body)
    }

    /// Sends one request over the control connection and returns its response.
    async fn ask<Q, A, F, Fut>(&self, rpc_type: RPCTypes, body: Q, call: F) -> Result<A, RPCError<Types>>
    where
        Q: Serialize,
        A: DeserializeOwned,
        F: FnOnce(RaftClient<Channel>, RaftPayload) -> Fut,
        Fut: Future<Output = Result<Response<RaftPayload>, Status>>,
    {
        let request = pack(&self.envelope(body)).map_err(|e| network_error(&e))?;
        let ttl = self.timing.borrow().response_timeout();
        let response = tokio::time::timeout(ttl, async {
            let client = self.control.client().await.map_err(Status::unavailable)?;
            call(client, request).await
        })
        .await;
        let response = response.map_err(|_| {
            self.control.record_failure(CallFailure::Broken);
            RPCError::Timeout(Timeout {
                action: rpc_type,
                id: self.own_id,
                target: self.target,
                timeout: ttl,
            })
        })?;
        match response.and_then(|response| decode(&response.into_inner().payload)) {
            Ok(response) => {
                self.control.record_answer();
                Ok(response)
            }
            Err(status) => Err(rpc_error(&self.control, &status)),
        }
    }
}

/// Records a failed call for its connection, and tells openraft how soon it may try again: it backs off after `Unreachable`,
/// but after network errors only if several come in a row.
pub fn rpc_error(connection: &PeerConnection, status: &Status) -> RPCError<Types> {
    let is_connection_broken =
        matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled | Code::Unauthenticated);
    connection.record_failure(if is_connection_broken { CallFailure::Broken } else { CallFailure::NoAnswer });
    match status.code() {
        Code::Unavailable | Code::FailedPrecondition | Code::PermissionDenied | Code::Unauthenticated => {
            RPCError::Unreachable(Unreachable::from_string(status.message()))
        }
        _ => network_error(status),
    }
}

/// Ends a stream of responses when Raft stops. openraft would wait for a silent peer, and keep the log open until then.
async fn while_running<'s, T: 's>(
    mut running: watch::Receiver<()>,
    opening: impl Future<Output = Result<BoxStream<'s, T>, RPCError<Types>>>,
) -> Result<BoxStream<'s, T>, RPCError<Types>> {
    let mut stopped = Box::pin(async move { while running.changed().await.is_ok() {} });
    tokio::select! {
        responses = opening => Ok(responses?.take_until(stopped).boxed()),
        () = &mut stopped => Err(RPCError::Network(NetworkError::from_string("Raft has stopped"))),
    }
}

fn network_error(status: &Status) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(status))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let mut responses = self.stream_append(futures::stream::iter([request]), option).await?;
        let none = || Err(RPCError::Network(NetworkError::from_string("no response to an append request")));
        responses.next().await.unwrap_or_else(none)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        mut input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        let (from, to) = (self.own_id, self.target);
        let timing = *self.timing.borrow();
        if let Some(heartbeats) = &mut self.heartbeats {
            // openraft sends one heartbeat in each call.
            return Box::pin(async move {
                let Some(body) = input.next().await else { return Ok(futures::stream::empty().boxed()) };
                let heartbeat = Envelope { from, to, body, heartbeat: true };
                let response = heartbeats.send(&heartbeat, timing.response_timeout()).await?;
                Ok(futures::stream::iter([Ok(response.map_err(Into::into))]).boxed())
            });
        }
        let requests = input.map(move |body| Envelope::new(from, to, body));
        let route = Route {
            bulk: self.bulk.clone(),
            control: self.control.clone(),
            timing: self.timing.clone(),
            reports: self.reports.clone(),
        };
        Box::pin(while_running(self.running.clone(), append_stream::open_stream(route, requests)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let call = |mut client: RaftClient<Channel>, request| async move { client.vote(request).await };
        let vote = request.vote;
        let response: VoteResponse<Types> =
            self.ask(RPCTypes::Vote, VoteMessage::from(request), call).await?;
        if response.vote_granted {
            self.reports.note(self.target, vote, None);
        }
        Ok(response)
    }

    // This must be overridden: openraft's default counts every peer's pre-vote as granted.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let call = |mut client: RaftClient<Channel>, request| async move { client.pre_vote(request).await };
        self.ask(RPCTypes::Vote, VoteMessage::from(request), call).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let overdue = snapshot::wait_until_overdue(snapshot.snapshot.len(), &self.timing);
        tokio::select! {
            result = snapshot::send(&self.bulk, self.envelope(vote), snapshot) => {
                result.map_err(|status| rpc_error(&self.bulk, &status).into())
            }
            timeout = overdue => {
                let action = RPCTypes::InstallSnapshot;
                Err(StreamingError::Timeout(Timeout { action, id: self.own_id, target: self.target, timeout }))
            }
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let call =
            |mut client: RaftClient<Channel>, request| async move { client.transfer_leader(request).await };
        self.ask(RPCTypes::TransferLeader, request, call).await
    }
}
