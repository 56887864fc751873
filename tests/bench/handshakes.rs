//! Measures the cost of a connection with a full TLS handshake, from its start to its end, and whether ten thousand
//! of them disturb heartbeats. The handshake alone is measured in `tls`.

use crate::client::Client;
use crate::cpu;
use crate::report::Row;
use crate::rig::{HOSTS, Rig};
use crate::stats::Sample;
use anyhow::{Context, Result, ensure};
use std::time::{Duration, Instant};
use swarm_identity::{Credentials, Dialler, NodeIdentity};
use swarm_tests::space::Space;
use swarm_tests::{Host, view};
use tokio::task::JoinSet;

const COUNT: usize = 10_000;
/// Clients at the same time. Each opens its next connection when the previous one is done.
const CLIENTS: usize = 32;

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    let hosts = rig.managers()?;
    let measured = measure(hosts);
    Rig::dissolve(hosts)?;
    measured
}

fn measure(hosts: &[Host]) -> Result<Vec<Row>> {
    let (leader, caller) = (hosts.first().context("no host")?, hosts.get(1).context("no host")?);
    let identity = NodeIdentity::load(&caller.state_dir().join("certificates"))?.context("no certificate")?;
    let dialler = Dialler::new(Credentials::new(identity)?);
    let (to, net) = (format!("{}:2377", leader.ip), caller.space.net());
    let (server_before, own_before, term_before) =
        (cpu::of(leader.daemon_pid()?)?, cpu::own()?, term(caller)?);
    let client = Client::of(caller)?;
    let mut writes = Sample::default();
    let begun = Instant::now();
    std::thread::scope(|scope| {
        let shaking = scope.spawn(|| Space::in_net(&net, || shake_hands(&dialler, &to)));
        let mut round = 0;
        while !shaking.is_finished() {
            let asked = Instant::now();
            client.create_network(&format!("during-{round}"))?;
            writes.push_time(asked.elapsed());
            round += 1;
            crate::interrupt::wait(Duration::from_millis(100))?;
        }
        shaking.join().map_err(|_| anyhow::anyhow!("the clients failed"))?
    })?;
    let took = begun.elapsed();
    let (server, own) = (cpu::of(leader.daemon_pid()?)? - server_before, cpu::own()? - own_before);
    ensure!(term(caller)? == term_before, "the handshakes caused an election");
    ensure!(caller.nodes()?.iter().all(|node| node.status == "Ready"), "a node is not ready");
    ensure!(caller.nodes()?.len() == HOSTS, "a node is missing");
    let (server, own) = (server / COUNT as f64, own / COUNT as f64);
    Ok(vec![
        Row::new("mTLS connection, from handshake to close: manager CPU time", format!("{server:.2} ms")),
        Row::new("mTLS connection, from handshake to close: client CPU time", format!("{own:.2} ms")),
        Row::new(
            "10,000 mTLS handshakes with the leader, 32 concurrent clients",
            format!(
                "{:.1} s, slowest concurrent `network create` {:.0} ms",
                took.as_secs_f64(),
                writes.max()
            ),
        ),
    ])
}

fn shake_hands(dialler: &Dialler, to: &str) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut clients = JoinSet::new();
        for _ in 0..CLIENTS {
            let (dialler, to) = (dialler.clone(), to.to_owned());
            clients.spawn(async move {
                for _ in 0..COUNT / CLIENTS {
                    dialler.to_manager(&to).await?;
                }
                Ok::<_, swarm_identity::DialError>(())
            });
        }
        while let Some(done) = clients.join_next().await {
            done??;
        }
        Ok(())
    })
}

fn term(host: &Host) -> Result<Option<i64>> {
    Ok(view::number(&host.info()?, "raft_term"))
}
