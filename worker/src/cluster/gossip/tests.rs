//! Members that gossip over real sockets on this host.

use super::assigned::GossipAssignment;
use super::member::{LocalMember, MemberIdentity};
use super::runs::Runs;
use super::task::{Sockets, gossip};
use super::{GossipKey, KeyRing, Liveness};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_gossip::frame::MAX_DATAGRAM;
use swarm_gossip::{Kind, Message, Number, Outbox, Verdict};
use swarm_model::{self as model, NodeId, SecretBytes};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use zeroize::Zeroizing;

struct TestMember {
    number: Number,
    addr: SocketAddr,
    liveness: Arc<Liveness>,
    /// The file with the number of the member's last run. It exists once the member has begun another run.
    run_file: PathBuf,
    _directory: Arc<TempDir>,
    _stop: DropGuard,
}

impl TestMember {
    fn node(&self) -> NodeId {
        self.number.node()
    }

    fn verdict_on(&self, of: &Self) -> Option<Verdict> {
        self.liveness.node_liveness().get(&of.node()).map(|known| known.verdict)
    }
}

fn number(member: usize) -> Number {
    Number([u8::try_from(member + 1).unwrap(); 16])
}

fn keys() -> Vec<model::GossipKey> {
    vec![model::GossipKey { generation: 1, secret: SecretBytes([7; 32]) }]
}

/// Starts members at the same time. Datagrams to the first `deaf` of them arrive at a socket that nobody reads.
async fn members(count: usize, deaf: usize) -> Vec<TestMember> {
    let mut bound = Vec::new();
    let mut silent = Vec::new();
    for member in 0..count {
        let streams = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = streams.local_addr().unwrap();
        let at_addr = UdpSocket::bind(addr).await.unwrap();
        let datagrams = match member < deaf {
            true => {
                silent.push(at_addr);
                UdpSocket::bind("127.0.0.1:0").await.unwrap()
            }
            false => at_addr,
        };
        bound.push((datagrams, streams, addr));
    }
    let roster: Vec<_> =
        bound.iter().enumerate().map(|(member, (.., addr))| (number(member), *addr)).collect();
    let directory = Arc::new(tempfile::tempdir().unwrap());
    let given = watch::Sender::new(GossipAssignment { keys: keys(), roster, is_relied_on: false });
    let start = |(member, (datagrams, streams, addr)): (usize, (UdpSocket, TcpListener, SocketAddr))| {
        let (liveness, stop) = (Arc::<Liveness>::default(), CancellationToken::new());
        let me = MemberIdentity { number: number(member), addr, run: 1 };
        let local = LocalMember::new(me, member as u64, liveness.clone());
        let (run_file, _directory) = (directory.path().join(member.to_string()), directory.clone());
        let sockets = Sockets { datagrams, listener: streams };
        let gossiping = gossip(
            local,
            Runs::new(run_file.clone(), Box::new(|| None)),
            sockets,
            given.subscribe(),
            stop.clone(),
        );
        tokio::spawn(gossiping);
        TestMember { number: number(member), addr, liveness, run_file, _directory, _stop: stop.drop_guard() }
    };
    let all = bound.into_iter().enumerate().map(start).collect();
    // Keep these sockets open: from a closed port the sender would get an error, which shows that the host is alive.
    tokio::spawn(async move {
        let _silent = silent;
        std::future::pending::<()>().await
    });
    all
}

const WAIT_LIMIT: Duration = Duration::from_secs(60);

async fn within(most: Duration, what: &str, holds: impl Fn() -> bool) {
    let until = Instant::now() + most;
    while !holds() {
        assert!(Instant::now() < until, "{what}");
        sleep(Duration::from_millis(20)).await;
    }
}

/// With datagrams alone it takes eleven probes, one a second, until a member of twelve has heard of all others.
#[tokio::test]
async fn new_members_know_each_other_in_seconds() {
    let members = members(12, 0).await;
    let all_met = || members.iter().all(|member| member.liveness.node_liveness().len() == 11);
    within(Duration::from_secs(9), "a member has not heard of all others in time", all_met).await;
}

#[tokio::test]
async fn member_reached_only_by_streams_is_not_declared_dead() {
    let members = members(2, 1).await;
    // Twice the time after which one of two members would be declared dead.
    let until = Instant::now() + Duration::from_secs(12);
    while Instant::now() < until {
        assert_ne!(
            members[1].verdict_on(&members[0]),
            Some(Verdict::Down),
            "a member that answers on streams was declared dead"
        );
        sleep(Duration::from_millis(20)).await;
    }
    let known = members[1].liveness.node_liveness().get(&members[0].node()).copied();
    let known = known.expect("the member was not heard of over streams");
    assert_eq!(known.round_trip, None, "a probe was answered, although the member receives no datagrams");
}

/// The copy's run is later, so all other members ignore the node's own frames as old, until the node begins a later run itself.
#[tokio::test]
async fn node_is_heard_again_after_a_copy_of_it_has_gossiped() {
    let members = members(2, 0).await;
    let all_met = || members.iter().all(|member| member.liveness.node_liveness().len() == 1);
    within(WAIT_LIMIT, "the two members have not heard of each other in time", all_met).await;
    let said = Message {
        kind: Kind::Gossip,
        run: 100,
        incarnation: 0,
        updates: Vec::new(),
        accusations: Vec::new(),
    };
    let mut ring = KeyRing::new(vec![GossipKey { generation: 1, secret: Zeroizing::new([7; 32]) }]);
    let frame = Outbox::new(number(0), 100).seal(&mut ring, number(1), &said.encode()).unwrap();
    let copy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    copy.send_to(&frame, members[1].addr).await.unwrap();
    within(WAIT_LIMIT, "the node did not begin a later run in time", || members[0].run_file.exists()).await;
    // Forget the answers from before.
    members[1].liveness.retain(|_| false);
    let answers = || {
        members[1]
            .liveness
            .node_liveness()
            .get(&members[0].node())
            .is_some_and(|said| said.round_trip.is_some())
    };
    within(WAIT_LIMIT, "the node's answers are still ignored", answers).await;
}

/// True if a stream that sends these bytes gets a byte before it is closed.
async fn gets_answer(to: SocketAddr, bytes: &[u8], limit: Duration) -> bool {
    let mut stream = TcpStream::connect(to).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut buffer = [0; 1];
    let read = timeout(limit, stream.read(&mut buffer)).await.expect("the stream was not closed in time");
    read.is_ok_and(|length| length > 0)
}

fn with_length(frame: &[u8]) -> Vec<u8> {
    [&u32::try_from(frame.len()).unwrap().to_be_bytes()[..], frame].concat()
}

#[tokio::test]
async fn stream_of_an_unauthenticated_client_gets_no_byte() {
    check_unauthenticated_streams(WAIT_LIMIT).await;
}

#[tokio::test]
async fn stream_of_an_unauthenticated_client_is_closed_in_time() {
    check_unauthenticated_streams(Duration::from_secs(8)).await;
}

async fn check_unauthenticated_streams(limit: Duration) {
    let members = members(2, 0).await;
    let to = members[1].addr;
    let all_met = || members.iter().all(|member| member.liveness.node_liveness().len() == 1);
    within(WAIT_LIMIT, "the two members have not heard of each other in time", all_met).await;
    let ring = |secret| KeyRing::new(vec![GossipKey { generation: 1, secret: Zeroizing::new([secret; 32]) }]);
    // The cluster's secret is made of sevens. A message of kind 11 is a digest, with which a stream must begin; kind 9 is gossip.
    let wrong_key = Outbox::new(number(0), 2).seal(&mut ring(8), number(1), &[11; 19]).unwrap();
    let no_member = Outbox::new(number(9), 2).seal(&mut ring(7), number(1), &[11; 19]).unwrap();
    let no_digest = Outbox::new(number(0), 2).seal(&mut ring(7), number(1), &[9, 0, 0]).unwrap();
    let before = members[1].liveness.frames_dropped();
    for frame in [&wrong_key, &no_member, &no_digest] {
        assert!(!gets_answer(to, &with_length(frame), limit).await);
    }
    assert_eq!(
        members[1].liveness.frames_dropped(),
        before + 2,
        "the first two frames must be dropped; the third one can be decrypted"
    );
    assert!(!gets_answer(to, &[], limit).await, "a stream that sends nothing was answered");
    assert!(
        !gets_answer(to, &u32::MAX.to_be_bytes(), limit).await,
        "a length that no frame can have was answered"
    );
    let long = u32::try_from(MAX_DATAGRAM + 1).unwrap().to_be_bytes();
    assert!(!gets_answer(to, &long, limit).await, "a first frame that is too long was answered");
}

/// Otherwise unauthenticated clients at many addresses could use up all connections and keep members out.
#[tokio::test]
async fn silent_connections_are_closed_for_newer_ones() {
    let members = members(2, 0).await;
    let to = members[1].addr;
    let mut held = Vec::new();
    for address in 1..=100u8 {
        for _ in 0..4 {
            let socket = TcpSocket::new_v4().unwrap();
            socket.bind(SocketAddr::from(([127, 9, 9, address], 0))).unwrap();
            held.push(socket.connect(to).await.unwrap());
        }
    }
    let before = members[1].liveness.frames_dropped();
    let ring = |secret| KeyRing::new(vec![GossipKey { generation: 1, secret: Zeroizing::new([secret; 32]) }]);
    // The key is wrong, so the frame counts as dropped once it has been read.
    let frame = Outbox::new(number(0), 2).seal(&mut ring(8), number(1), &[11; 19]).unwrap();
    assert!(!gets_answer(to, &with_length(&frame), WAIT_LIMIT).await);
    assert_eq!(
        members[1].liveness.frames_dropped(),
        before + 1,
        "the frame on the newest connection was not read"
    );
}

/// A container can open such connections. They come from the address of its host, from which a member may call too.
#[tokio::test]
async fn silent_connections_do_not_keep_out_a_member_at_their_address() {
    let members = members(2, 0).await;
    let to = members[1].addr;
    let mut held = Vec::new();
    for _ in 0..20 {
        held.push(TcpStream::connect(to).await.unwrap());
    }
    let before = members[1].liveness.frames_dropped();
    let ring = |secret| KeyRing::new(vec![GossipKey { generation: 1, secret: Zeroizing::new([secret; 32]) }]);
    // The key is wrong, so the frame counts as dropped once it has been read.
    let frame = Outbox::new(number(0), 2).seal(&mut ring(8), number(1), &[11; 19]).unwrap();
    assert!(!gets_answer(to, &with_length(&frame), WAIT_LIMIT).await);
    assert_eq!(members[1].liveness.frames_dropped(), before + 1, "the newest connection was not read");
}

/// The host of the caller is then asked whether its MTU has changed.
#[tokio::test]
async fn size_of_packets_that_a_caller_announces_is_noted() {
    let member = members(1, 0).await.remove(0);
    drop(TcpStream::connect(member.addr).await.unwrap());
    let announced = member.liveness.contacts.announced();
    let callers = timeout(WAIT_LIMIT, announced).await.unwrap();
    assert!(callers.iter().all(|(caller, payload)| caller.is_loopback() && *payload > 1500), "{callers:?}");
}
