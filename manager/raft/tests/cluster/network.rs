//! The network between test nodes. It can delay bytes, and cut each direction between two nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use swarm_raft::{Dial, Member};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tonic::transport::{Channel, Endpoint};

use crate::random::Random;

const CHUNK_BYTES: usize = 64 * 1024;
const MAX_CHUNKS_IN_FLIGHT: usize = 1_024;
/// Linux retransmits a lost packet after the round trip plus this time.
const MIN_RETRANSMISSION: Duration = Duration::from_millis(200);

/// From one Raft ID to another.
type Direction = (u64, u64);

/// The link between the `far` nodes and all others.
#[derive(Debug, Clone, Default)]
pub struct Distance {
    pub far: BTreeSet<u64>,
    pub round_trip: Duration,
    pub loss_percent: u64,
}

#[derive(Clone, Default)]
pub struct TestNetwork {
    cut: watch::Sender<BTreeSet<Direction>>,
    distance: Arc<Mutex<Distance>>,
    random: Arc<Mutex<Random>>,
    dials: Arc<Mutex<BTreeMap<Direction, u32>>>,
}

impl TestNetwork {
    /// Cuts all connections between a node and `others`.
    pub fn cut_off(&self, id: u64, others: &[u64]) {
        self.cut_directions(others.iter().flat_map(|other| [(id, *other), (*other, id)]));
    }

    /// Bytes still pass in the opposite directions, on connections that are open.
    pub fn cut_directions(&self, directions: impl IntoIterator<Item = Direction>) {
        self.cut.send_modify(|cut| cut.extend(directions));
    }

    pub fn heal(&self) {
        self.cut.send_modify(BTreeSet::clear);
    }

    pub fn set_distance(&self, distance: Distance) {
        *self.distance.lock() = distance;
    }

    /// Connections that `from` has tried to open to `to`.
    pub fn dials(&self, from: u64, to: u64) -> u32 {
        self.dials.lock().get(&(from, to)).copied().unwrap_or_default()
    }

    pub fn dialler(&self, me: u64) -> Arc<dyn Dial> {
        Arc::new(Dialler { me, network: self.clone() })
    }

    fn is_cut(&self, direction: Direction) -> bool {
        self.cut.borrow().contains(&direction)
    }

    /// The time for one packet. TCP turns each loss into a delay that is twice as long as the one before.
    fn delay(&self, (from, to): Direction) -> Duration {
        let distance = self.distance.lock();
        if distance.far.contains(&from) == distance.far.contains(&to) {
            return Duration::ZERO;
        }
        let losses = (0..4).take_while(|_| self.random.lock().below(100) < distance.loss_percent).count();
        distance.round_trip / 2 + (distance.round_trip + MIN_RETRANSMISSION) * ((1 << losses) - 1)
    }

    async fn connect(self, (from, to): Direction, addr: SocketAddr) -> io::Result<TokioIo<DuplexStream>> {
        if self.is_cut((from, to)) || self.is_cut((to, from)) {
            std::future::pending::<()>().await;
        }
        self.wait_for_round_trip((from, to)).await;
        let tcp = TcpStream::connect(addr).await?;
        tcp.set_nodelay(true)?;
        // TLS, and the server's first bytes.
        self.wait_for_round_trip((from, to)).await;
        self.wait_for_round_trip((from, to)).await;
        let (near_end, far_end) = tokio::io::duplex(CHUNK_BYTES);
        tokio::spawn(self.carry((from, to), far_end, tcp));
        Ok(TokioIo::new(near_end))
    }

    async fn wait_for_round_trip(&self, (from, to): Direction) {
        let delay = self.delay((from, to)) + self.delay((to, from));
        if !delay.is_zero() {
            sleep(delay).await;
        }
    }

    /// Carries one connection until either side closes it. A connection that has lost bytes is reset once the cut is healed.
    async fn carry(self, (from, to): Direction, client: DuplexStream, server: TcpStream) {
        let (from_client, to_client) = tokio::io::split(client);
        let (from_server, to_server) = server.into_split();
        let has_lost_bytes = AtomicBool::new(false);
        let mut cuts = self.cut.subscribe();
        let is_reset = |cut: &BTreeSet<Direction>| {
            has_lost_bytes.load(Ordering::SeqCst) && !cut.contains(&(from, to)) && !cut.contains(&(to, from))
        };
        tokio::select! {
            () = self.forward((from, to), from_client, to_server, &has_lost_bytes) => {}
            () = self.forward((to, from), from_server, to_client, &has_lost_bytes) => {}
            _ = cuts.wait_for(is_reset) => {}
        }
    }

    async fn forward(
        &self,
        direction: Direction,
        mut reader: impl AsyncRead + Unpin,
        writer: impl AsyncWrite + Unpin,
        has_lost_bytes: &AtomicBool,
    ) {
        let (sender, in_flight) = mpsc::channel(MAX_CHUNKS_IN_FLIGHT);
        let send = async move {
            let mut buffer = vec![0; CHUNK_BYTES];
            loop {
                let bytes = reader.read(&mut buffer).await.unwrap_or(0);
                // The flag is set while the cut is borrowed, so that healing always sees it.
                if self
                    .cut
                    .borrow()
                    .get(&direction)
                    .inspect(|_| has_lost_bytes.store(true, Ordering::SeqCst))
                    .is_some()
                {
                    return std::future::pending().await;
                }
                let arrival = Instant::now() + self.delay(direction);
                if bytes == 0 || sender.send((arrival, buffer[..bytes].to_vec())).await.is_err() {
                    return;
                }
            }
        };
        tokio::join!(send, deliver(in_flight, writer));
    }
}

async fn deliver(mut in_flight: mpsc::Receiver<(Instant, Vec<u8>)>, mut writer: impl AsyncWrite + Unpin) {
    while let Some((arrival, bytes)) = in_flight.recv().await {
        if arrival > Instant::now() {
            sleep_until(arrival).await;
        }
        if writer.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

/// The node name of each member is its Raft ID.
struct Dialler {
    me: u64,
    network: TestNetwork,
}

impl Dial for Dialler {
    fn channel(&self, member: &Member) -> BoxFuture<'static, Result<Channel, String>> {
        let direction = (self.me, member.node.parse().unwrap());
        let addr = member.addr;
        let network = self.network.clone();
        *network.dials.lock().entry(direction).or_default() += 1;
        let connect = tower::service_fn(move |_| network.clone().connect(direction, addr));
        Box::pin(async move {
            let endpoint = Endpoint::from_shared(format!("http://{addr}")).map_err(|e| e.to_string())?;
            endpoint.connect_with_connector(connect).await.map_err(|e| e.to_string())
        })
    }
}
