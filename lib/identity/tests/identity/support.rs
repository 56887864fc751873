//! A test cluster: its CA, its nodes, and a manager that tells callers who they are.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use swarm_identity::{
    ConnectedPeer, Connections, Credentials, Dialler, Limits, Listener, NodeIdentity, RootCa, Served,
    Subject, UNAUTHENTICATED_BYTES, Validity, new_key_and_csr, random, serve,
};
use swarm_model::{ClusterId, NodeId, Role};
use swarm_os::now_ms;
use swarm_proto::MAX_MESSAGE_BYTES;
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::ca_server::{Ca, CaServer};
use swarm_proto::v1::{GetRootCaRequest, GetRootCaResponse, IssueRequest, IssueResponse, RenewRequest};
use tokio::task::AbortHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub const DAY_MS: u64 = 24 * 3_600_000;

pub struct Cluster {
    pub id: ClusterId,
    pub ca: RootCa,
}

impl Cluster {
    pub fn new() -> Self {
        let id = random::new_id();
        Self { id, ca: RootCa::generate(id, now_ms()).expect("a CA") }
    }

    pub fn subject(&self, role: Role) -> Subject {
        Subject { node: random::new_id(), role, cluster: self.id }
    }

    pub fn node(&self, role: Role) -> NodeIdentity {
        self.certify(&self.subject(role), Validity::starting(now_ms(), DAY_MS))
    }

    pub fn certify(&self, subject: &Subject, validity: Validity) -> NodeIdentity {
        let (key, csr) = new_key_and_csr().expect("a key");
        let chain = self.ca.sign(&csr, subject, validity).expect("a certificate");
        NodeIdentity::issued(key, &chain, &self.ca.digest()).expect("an identity")
    }

    pub fn credentials(&self, role: Role) -> Credentials {
        Credentials::new(self.node(role)).expect("credentials")
    }

    pub fn dialler(&self, role: Role) -> Dialler {
        Dialler::new(self.credentials(role))
    }
}

/// A listener with a server. Dropping it stops both.
pub struct Manager {
    pub addr: SocketAddr,
    pub node: NodeId,
    pub connections: Connections,
    pub credentials: Credentials,
    pub calls: Arc<Calls>,
    task: AbortHandle,
}

impl Manager {
    pub async fn of(cluster: &Cluster) -> Self {
        Self::start(cluster.credentials(Role::Manager), Limits::default()).await
    }

    pub async fn start(credentials: Credentials, limits: Limits) -> Self {
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        let listener = Listener::bind(any, credentials.clone(), limits).await.expect("a port");
        let (addr, connections) = (listener.local_addr(), listener.connections());
        let calls = Arc::new(Calls::default());
        let routes =
            |bytes| Routes::new(CaServer::new(IdentityEcho(calls.clone())).max_decoding_message_size(bytes));
        let served =
            Served { members: routes(MAX_MESSAGE_BYTES), unauthenticated: routes(UNAUTHENTICATED_BYTES) };
        let task = tokio::spawn(serve(listener, served, CancellationToken::new())).abort_handle();
        Self { addr, node: credentials.peer().node, connections, credentials, calls, task }
    }

    pub fn at(&self) -> String {
        self.addr.to_string()
    }
}

impl Drop for Manager {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Counts unanswered calls: how many are open now, and the most that were open at once.
#[derive(Default)]
pub struct Calls {
    now: AtomicUsize,
    most: AtomicUsize,
    /// `GetRootCa` appends this many spaces to its response.
    pub padding: AtomicUsize,
}

impl Calls {
    pub fn now(&self) -> usize {
        self.now.load(Ordering::SeqCst)
    }

    pub fn most(&self) -> usize {
        self.most.load(Ordering::SeqCst)
    }
}

struct OpenCall(Arc<Calls>);

impl OpenCall {
    fn new(calls: &Arc<Calls>) -> Self {
        let now = calls.now.fetch_add(1, Ordering::SeqCst) + 1;
        calls.most.fetch_max(now, Ordering::SeqCst);
        Self(calls.clone())
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.0.now.fetch_sub(1, Ordering::SeqCst);
    }
}

struct IdentityEcho(Arc<Calls>);

#[tonic::async_trait]
impl Ca for IdentityEcho {
    /// Returns the caller's role and node ID, or `unauthenticated`.
    async fn get_root_ca(
        &self,
        request: Request<GetRootCaRequest>,
    ) -> Result<Response<GetRootCaResponse>, Status> {
        let who = request.extensions().get::<ConnectedPeer>().ok_or_else(|| Status::internal("no peer"))?;
        let root_ca_cert = match &who.peer {
            Some(peer) => format!("{} {}", peer.role, peer.node),
            None => "unauthenticated".to_owned(),
        };
        let root_ca_cert = root_ca_cert + &" ".repeat(self.0.padding.load(Ordering::SeqCst));
        Ok(Response::new(GetRootCaResponse { root_ca_cert, now_ms: 0 }))
    }

    async fn issue(&self, _: Request<IssueRequest>) -> Result<Response<IssueResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    async fn renew_expired(
        &self,
        _: Request<swarm_proto::v1::RenewExpiredRequest>,
    ) -> Result<Response<IssueResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    /// Never responds.
    async fn renew(&self, _: Request<RenewRequest>) -> Result<Response<IssueResponse>, Status> {
        let _open = OpenCall::new(&self.0);
        std::future::pending().await
    }
}

pub async fn who_am_i(channel: &Channel) -> Result<String, Status> {
    let answer = CaClient::new(channel.clone()).get_root_ca(GetRootCaRequest {}).await?;
    Ok(answer.into_inner().root_ca_cert)
}

/// Polls until `holds` returns true, for 60 s at most.
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(tokio::time::Instant::now() < deadline, "not true within 60 s: {what}");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}
