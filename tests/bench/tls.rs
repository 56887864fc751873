//! Measures the processor time that a manager needs for a TLS handshake with certificates on both sides. The
//! handshake runs in memory, without sockets.

use crate::interrupt;
use crate::report::Row;
use crate::rig::Rig;
use crate::stats::Sample;
use anyhow::{Context, Result, ensure};
use nix::time::{ClockId, clock_gettime};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{
    CertificateHolder, Credentials, MANAGER_NAME, NodeIdentity, RootCa, Subject, Validity, new_key_and_csr,
    random,
};
use swarm_model::Role;

const COUNT: usize = 5_000;
/// The first handshakes warm the caches and are not counted.
const UNCOUNTED: usize = 100;
const GOAL_MS: f64 = 0.5;
const DAY_MS: u64 = 24 * 3_600_000;
/// A handshake takes two round trips; after this many, something is wrong.
const MAX_TURNS: usize = 10;

pub fn rows(_: &Rig) -> Result<Vec<Row>> {
    let [manager, worker] = members()?;
    let (server, client) = (manager.server_config(), worker.member_config());
    let mut times = Sample::default();
    for round in 0..UNCOUNTED + COUNT {
        interrupt::check()?;
        let took = handshake(&server, &client)?;
        if round >= UNCOUNTED {
            times.push_time(took);
        }
    }
    let what = "mTLS handshake in memory: manager CPU time";
    Ok(vec![Row::new(what, times.tail("ms")).at_most(times.median(), GOAL_MS, "ms")])
}

/// The credentials of a manager and a worker, with certificates as managers issue them.
fn members() -> Result<[Credentials; 2]> {
    let now_ms = swarm_os::now_ms();
    let cluster = random::new_id();
    let ca = RootCa::generate(cluster, now_ms)?;
    let member = |role| -> Result<Credentials> {
        let (key, csr) = new_key_and_csr()?;
        let subject = Subject { node: random::new_id(), role, cluster };
        let chain = ca.sign(&csr, &subject, Validity::starting(now_ms, DAY_MS))?;
        Ok(Credentials::new(NodeIdentity::issued(key, &chain, &ca.digest())?)?)
    };
    Ok([member(Role::Manager)?, member(Role::Worker)?])
}

/// Runs one handshake. Returns the time of the server's side, until it knows who the caller is.
fn handshake(server: &Arc<ServerConfig>, client: &Arc<ClientConfig>) -> Result<Duration> {
    let mut caller = ClientConnection::new(client.clone(), ServerName::try_from(MANAGER_NAME)?)?;
    let (mut took, mut answer) = (Duration::ZERO, Vec::new());
    let begun = own_time()?;
    let mut manager = ServerConnection::new(server.clone())?;
    took += own_time()?.saturating_sub(begun);
    for _ in 0..MAX_TURNS {
        let mut asked = Vec::new();
        while caller.wants_write() {
            caller.write_tls(&mut asked)?;
        }
        let begun = own_time()?;
        turn(&mut manager, &asked, &mut answer)?;
        let done = !manager.is_handshaking();
        if done {
            let leaf = manager.peer_certificates().and_then(|chain| chain.first());
            CertificateHolder::from_der(leaf.context("the caller showed no certificate")?)?;
        }
        took += own_time()?.saturating_sub(begun);
        if done {
            ensure!(!caller.is_handshaking(), "the client's handshake is not complete");
            return Ok(took);
        }
        let mut unread = answer.as_slice();
        while !unread.is_empty() {
            caller.read_tls(&mut unread)?;
            caller.process_new_packets()?;
        }
        answer.clear();
    }
    anyhow::bail!("the handshake is not complete after {MAX_TURNS} turns")
}

/// The server reads the caller's messages and answers.
fn turn(manager: &mut ServerConnection, mut asked: &[u8], answer: &mut Vec<u8>) -> Result<()> {
    while !asked.is_empty() {
        manager.read_tls(&mut asked)?;
        manager.process_new_packets()?;
    }
    while manager.wants_write() {
        manager.write_tls(answer)?;
    }
    Ok(())
}

/// The CPU time of this thread so far.
fn own_time() -> Result<Duration> {
    Ok(Duration::from(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?))
}
