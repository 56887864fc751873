//! Tests a hostile client without a certificate: it sends noise and invented tokens to the control and
//! data-path ports of three managers, and noise to the name server of a sandbox. It must disturb neither an operator nor the
//! sandbox.

use anyhow::{Context, Result, ensure};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use swarm_identity::{JoinToken, admission};
use swarm_proto::v1::ca_client::CaClient;
use swarm_proto::v1::{GetRootCaRequest, IssueRequest};
use swarm_tests::rng::Rng;
use swarm_tests::space::Space;
use swarm_tests::{Host, Setup, eventually, scenario, view};

const TCP: u16 = 2377;
const VXLAN: u16 = 4789;
const SANDBOX_DNS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(127, 0, 0, 11)), 53);
/// The longest time the attack lasts. It ends earlier when the operator's work is done.
const ATTACK: Duration = Duration::from_secs(30);
/// The longest time an operator may wait for a new network, on a machine whose two cores also run the attack.
const OPERATOR_WAIT: Duration = Duration::from_secs(5);
/// How much more memory a daemon may use after the attack.
const GROWTH_KB: u64 = 120 * 1024;
/// The number of connections that one thread keeps open at once. A manager admits fewer from one address.
const OPEN_CONNECTIONS: usize = 200;
const NETWORKS: usize = 20;

/// Shared by the attacking threads: whether the attack is over, and how many attempts there were.
struct Attack {
    over: AtomicBool,
    begun: Instant,
    done: AtomicU64,
}

impl Attack {
    /// Counts an attempt. Returns false when the attack is over.
    fn next_attempt(&self) -> bool {
        self.done.fetch_add(1, Ordering::Relaxed);
        !self.over.load(Ordering::Relaxed) && self.begun.elapsed() < ATTACK
    }
}

fn noise(rng: &mut Rng, most: usize) -> Vec<u8> {
    let length = 1 + rng.below(most);
    (0..length.div_ceil(8)).flat_map(|_| rng.draw().to_le_bytes()).take(length).collect()
}

/// Opens connections that send nothing, the beginning of a TLS record, or noise.
fn open_useless_connections(attack: &Attack, managers: &[Ipv4Addr]) {
    let (mut rng, mut held) = (Rng::new(1), Vec::new());
    while attack.next_attempt() {
        let Some(to) = rng.pick(managers) else { return };
        let Ok(mut stream) = TcpStream::connect_timeout(&(*to, TCP).into(), Duration::from_secs(2)) else {
            continue;
        };
        let _ = stream.set_write_timeout(Some(Duration::from_millis(200)));
        let words = match rng.below(3) {
            0 => Vec::new(),
            // The header of a TLS record of 500 bytes, which never follow.
            1 => vec![22, 3, 1, 1, 244],
            _ => noise(&mut rng, 4096),
        };
        let _ = stream.write_all(&words);
        held.push(stream);
        if held.len() > OPEN_CONNECTIONS {
            held.remove(rng.below(OPEN_CONNECTIONS));
        }
    }
}

/// Asks for the CA's certificate, and for a certificate with an invented token, as a caller that knows the CA's digest. Half of
/// the calls are given up before the answer.
async fn request_certificates(attack: &Attack, managers: &[Ipv4Addr], token: &JoinToken) {
    let mut rng = Rng::new(2);
    while attack.next_attempt() {
        let Some(to) = rng.pick(managers) else { return };
        let Ok(channel) = admission::channel(&format!("{to}:{TCP}"), &token.digest()).await else { continue };
        let calls = (0..500).map(|_| {
            let (mut client, wrong) = (CaClient::new(channel.clone()), noise(&mut rng, 60));
            tokio::spawn(async move {
                let token = String::from_utf8_lossy(&wrong).into_owned();
                let _ = client.issue(IssueRequest { token, csr_der: wrong, ..IssueRequest::default() }).await;
                let _ = client.get_root_ca(GetRootCaRequest {}).await;
            })
        });
        let calls: Vec<_> = calls.collect();
        if rng.percent(50) {
            tokio::task::yield_now().await;
            calls.iter().for_each(tokio::task::JoinHandle::abort);
        }
        for call in calls {
            let _ = tokio::time::timeout(Duration::from_secs(2), call).await;
        }
    }
}

/// Sends noise to the data-path port, half of it with a VXLAN header.
fn send_datagrams(attack: &Attack, managers: &[Ipv4Addr]) -> Result<()> {
    let (mut rng, socket) = (Rng::new(3), UdpSocket::bind("0.0.0.0:0")?);
    while attack.next_attempt() {
        let mut bytes = noise(&mut rng, 1400);
        if rng.percent(50) {
            bytes.splice(..0, [8, 0, 0, 0, 0, 16, rng.draw() as u8, 0]);
        }
        for to in managers {
            let _ = socket.send_to(&bytes, (*to, VXLAN));
        }
    }
    Ok(())
}

/// Sends noise from inside a sandbox to its name server, over UDP and TCP.
fn send_dns_queries(attack: &Attack) -> Result<()> {
    let (mut rng, socket) = (Rng::new(4), UdpSocket::bind("0.0.0.0:0")?);
    let mut held = Vec::new();
    while attack.next_attempt() {
        let mut bytes = noise(&mut rng, 600);
        if rng.percent(50) {
            // The header of a standard query with one question, which is followed by noise instead of a name.
            bytes.splice(..0, [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
        }
        let _ = socket.send_to(&bytes, SANDBOX_DNS);
        if rng.percent(5)
            && let Ok(mut stream) = TcpStream::connect_timeout(&SANDBOX_DNS, Duration::from_secs(1))
        {
            let _ = stream.set_read_timeout(Some(Duration::from_millis(1)));
            let _ = stream.write_all(&bytes);
            let _ = stream.read(&mut [0; 64]);
            held.push(stream);
            held.truncate(OPEN_CONNECTIONS);
        }
    }
    Ok(())
}

fn resident_kb(host: &Host) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{}/status", host.daemon_pid()?))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).context("no VmRSS")?;
    Ok(line.trim().trim_end_matches(" kB").parse()?)
}

/// Creates networks as an operator would, and returns the longest time one took.
fn slowest_network(host: &Host) -> Result<Duration> {
    let mut slowest = Duration::ZERO;
    for round in 0..NETWORKS {
        let asked = Instant::now();
        host.ctl(&format!("network create during{round}"))?.ok()?;
        slowest = slowest.max(asked.elapsed());
    }
    Ok(slowest)
}

#[test]
fn a_hostile_client_at_several_ports_disturbs_nobody() {
    scenario(Setup::hosts(3).quick_elections().never_retried(), |w| {
        w.form(&["manager", "manager"])?;
        let h2 = w.host(2);
        h2.ctl("network create --attachable my_net")?.ok()?;
        let (a, b) = (h2.run("a", "--network my_net")?, w.host(3).run("b", "--network my_net")?);
        let token: JoinToken = h2.token("worker")?.parse()?;
        let managers: Vec<Ipv4Addr> = (1..=3).map(|n| Ipv4Addr::new(10, 88, 0, n)).collect();
        let before: Vec<u64> = w.hosts().iter().map(resident_kb).collect::<Result<_>>()?;
        let term = view::number(&h2.info()?, "raft_term");

        let attack = Attack { over: AtomicBool::new(false), begun: Instant::now(), done: AtomicU64::new(0) };
        let (wire, inside) = (w.wire.net(), a.net());
        let slowest = std::thread::scope(|scope| {
            scope.spawn(|| {
                Space::in_net(&wire, || {
                    open_useless_connections(&attack, &managers);
                    Ok(())
                })
            });
            scope.spawn(|| Space::in_net(&wire, || send_datagrams(&attack, &managers)));
            scope.spawn(|| Space::in_net(&inside, || send_dns_queries(&attack)));
            scope.spawn(|| {
                Space::in_net(&wire, || {
                    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
                    runtime.block_on(request_certificates(&attack, &managers, &token));
                    Ok(())
                })
            });
            let slowest = slowest_network(h2);
            let named = a.pings_name("b").and_then(|()| b.pings_name("a"));
            attack.over.store(true, Ordering::Relaxed);
            named.and(slowest)
        })?;
        println!(
            "{} attacks in {:?}; the slowest `network create` took {slowest:?}",
            attack.done.load(Ordering::Relaxed),
            attack.begun.elapsed()
        );
        ensure!(slowest < OPERATOR_WAIT, "an operator waited {slowest:?}");
        ensure!(view::number(&h2.info()?, "raft_term") == term, "there was an election");
        w.wait_until_ready(3)?;
        for (host, before) in w.hosts().iter().zip(before) {
            eventually("the daemon is not much larger", || {
                let now = resident_kb(host)?;
                ensure!(now < before + GROWTH_KB, "{} has {now} KB, before {before} KB", host.name);
                Ok(())
            })?;
            ensure!(!host.log().contains("panicked"), "{} panicked: {}", host.name, host.log_end(20));
        }
        Ok(())
    });
}
