//! Sends heartbeats over a stream that stays open. To open a stream for each heartbeat costs more than the heartbeat.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::errors::{RPCError, Unreachable};
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use swarm_proto::v1::RaftPayload;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::client::rpc_error;
use super::connection::PeerConnection;
use super::envelope::{Envelope, decode, pack};
use crate::types::Types;

/// Holds back all heartbeats while it is set, including those that openraft sends to confirm a read.
#[derive(Clone, Default)]
pub struct HeartbeatPause(Arc<AtomicBool>);

impl HeartbeatPause {
    pub fn set(&self, is_paused: bool) {
        self.0.store(is_paused, Ordering::Relaxed);
    }
}

/// The stream to one peer, and its connection.
pub struct HeartbeatStream {
    connection: Arc<PeerConnection>,
    pause: HeartbeatPause,
    open: Option<OpenStream>,
}

/// A stream on which every heartbeat has been answered.
struct OpenStream {
    requests: mpsc::Sender<RaftPayload>,
    answers: Streaming<RaftPayload>,
    /// How often the connection had been reset when this stream was opened.
    resets: u64,
}

impl HeartbeatStream {
    pub fn new(connection: Arc<PeerConnection>, pause: HeartbeatPause) -> Self {
        Self { connection, pause, open: None }
    }

    /// Sends a heartbeat and waits for its response. After `limit` the connection counts as dead: a new one recovers from a
    /// partition sooner than TCP's retransmissions do.
    pub async fn send(
        &mut self,
        heartbeat: &Envelope<AppendEntriesRequest<Types>>,
        limit: Duration,
    ) -> Result<StreamAppendResult<Types>, RPCError<Types>> {
        if self.pause.0.load(Ordering::Relaxed) {
            return Err(RPCError::Unreachable(Unreachable::from_string("heartbeats are paused")));
        }
        let reused = self.open.take().filter(|open| open.resets == self.connection.resets());
        let answered = timeout(limit, exchange(&self.connection, reused, heartbeat)).await;
        let late = |_| Err(Status::unavailable(format!("no response to a heartbeat within {limit:?}")));
        let (open, answer) =
            answered.unwrap_or_else(late).map_err(|status| rpc_error(&self.connection, &status))?;
        self.connection.record_answer();
        self.open = Some(open);
        Ok(answer)
    }
}

/// If the reused stream has ended, for example because the peer was restarted, this opens a new one at once.
async fn exchange(
    connection: &PeerConnection,
    reused: Option<OpenStream>,
    heartbeat: &Envelope<AppendEntriesRequest<Types>>,
) -> Result<(OpenStream, StreamAppendResult<Types>), Status> {
    let request = pack(heartbeat)?;
    if let Some(mut open) = reused
        && open.requests.send(request.clone()).await.is_ok()
        && let Ok(answer) = open.next_answer().await
    {
        return Ok((open, answer));
    }
    let mut open = OpenStream::new(connection, request).await?;
    let answer = open.next_answer().await?;
    Ok((open, answer))
}

impl OpenStream {
    async fn new(connection: &PeerConnection, first: RaftPayload) -> Result<Self, Status> {
        let (requests, receiver) = mpsc::channel(1);
        let closed = |_| Status::internal("cannot send a heartbeat on a new stream");
        requests.send(first).await.map_err(closed)?;
        let mut client = connection.client().await.map_err(Status::unavailable)?;
        let resets = connection.resets();
        let answers = client.append(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(Self { requests, answers, resets })
    }

    async fn next_answer(&mut self) -> Result<StreamAppendResult<Types>, Status> {
        let answer = self.answers.message().await?;
        let answer = answer.ok_or_else(|| Status::unavailable("the peer closed the heartbeat stream"))?;
        decode(&answer.payload)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use futures::future::BoxFuture;
    use futures::stream::BoxStream;
    use futures::{FutureExt, StreamExt};
    use swarm_proto::v1::SnapshotChunk;
    use swarm_proto::v1::raft_server::{Raft, RaftServer};
    use tokio::net::TcpListener;
    use tokio_stream::wrappers::TcpListenerStream;
    use tonic::transport::{Channel, Endpoint, Server};
    use tonic::{Request, Response};

    use super::*;
    use crate::api::{Dial, Member};
    use crate::types::Vote;

    /// Counts streams, and responds to every heartbeat unless it is silent.
    #[derive(Default)]
    struct Follower {
        streams: AtomicUsize,
        silent: Arc<AtomicBool>,
    }

    #[tonic::async_trait]
    impl Raft for Follower {
        type AppendStream = BoxStream<'static, Result<RaftPayload, Status>>;

        async fn append(
            &self,
            request: Request<Streaming<RaftPayload>>,
        ) -> Result<Response<Self::AppendStream>, Status> {
            self.streams.fetch_add(1, Ordering::SeqCst);
            let silent = self.silent.clone();
            let answers = request.into_inner().filter_map(move |_| {
                let answer: StreamAppendResult<Types> = Ok(None);
                std::future::ready((!silent.load(Ordering::SeqCst)).then(|| pack(&answer)))
            });
            Ok(Response::new(answers.boxed()))
        }

        async fn vote(&self, _: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
            Err(Status::unimplemented("vote"))
        }

        async fn pre_vote(&self, _: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
            Err(Status::unimplemented("pre_vote"))
        }

        async fn install_snapshot(
            &self,
            _: Request<Streaming<SnapshotChunk>>,
        ) -> Result<Response<RaftPayload>, Status> {
            Err(Status::unimplemented("install_snapshot"))
        }

        async fn transfer_leader(&self, _: Request<RaftPayload>) -> Result<Response<RaftPayload>, Status> {
            Err(Status::unimplemented("transfer_leader"))
        }
    }

    struct Plaintext;

    impl Dial for Plaintext {
        fn channel(&self, member: &Member) -> BoxFuture<'static, Result<Channel, String>> {
            let endpoint = Endpoint::from_shared(format!("http://{}", member.addr)).unwrap();
            async move { endpoint.connect().await.map_err(|e| e.to_string()) }.boxed()
        }
    }

    #[tokio::test]
    async fn heartbeats_share_a_stream_until_one_is_unanswered() {
        let follower = Arc::new(Follower::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let member = Member { node: "2".to_owned(), addr: listener.local_addr().unwrap() };
        let service = RaftServer::from_arc(follower.clone());
        let serving = Server::builder().add_service(service);
        tokio::spawn(serving.serve_with_incoming(TcpListenerStream::new(listener)));

        let vote = Vote::new_committed(1, 1);
        let body = AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        let heartbeat = Envelope { heartbeat: true, ..Envelope::new(1, 2, body) };
        let connection = Arc::new(PeerConnection::new(member, Arc::new(Plaintext)));
        let pause = HeartbeatPause::default();
        let mut stream = HeartbeatStream::new(connection, pause.clone());
        pause.set(true);
        assert!(stream.send(&heartbeat, Duration::MAX).await.is_err());
        pause.set(false);
        for _ in 0..3 {
            assert_eq!(stream.send(&heartbeat, Duration::MAX).await.unwrap(), Ok(None));
        }
        assert_eq!(follower.streams.load(Ordering::SeqCst), 1);

        follower.silent.store(true, Ordering::SeqCst);
        assert!(stream.send(&heartbeat, Duration::from_millis(50)).await.is_err());
        follower.silent.store(false, Ordering::SeqCst);
        assert_eq!(stream.send(&heartbeat, Duration::MAX).await.unwrap(), Ok(None));
        assert_eq!(follower.streams.load(Ordering::SeqCst), 2);
    }
}
