//! Measures how long after `run` the other hosts can resolve the new name.

use crate::stats::Sample;
use anyhow::{Context, Result, bail};
use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::Barrier;
use std::time::{Duration, Instant};
use swarm_tests::poll::pause;
use swarm_tests::space::Space;

const ASK_EVERY: Duration = Duration::from_micros(500);
const LIMIT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct Times {
    /// The time from the end of the command until all other hosts resolve the name. 0 if they did so before the end.
    pub after: Sample,
    /// The time from the start of the command until all other hosts resolve the name.
    pub whole: Sample,
}

/// Queries the name in every namespace while `start` runs, and adds the times until the name resolved in all of them.
pub fn measure(
    nets: &[PathBuf],
    name: &str,
    times: &mut Times,
    start: impl FnOnce() -> Result<Duration>,
) -> Result<()> {
    let sockets = nets.iter().map(|net| asker(net)).collect::<Result<Vec<_>>>()?;
    let ready = Barrier::new(sockets.len() + 1);
    std::thread::scope(|scope| {
        let ask = |socket| {
            scope.spawn(|| {
                ready.wait();
                first_answer(socket, name)
            })
        };
        let threads: Vec<_> = sockets.into_iter().map(ask).collect();
        ready.wait();
        let begun = Instant::now();
        let command = start();
        let returned = Instant::now();
        let mut last = begun;
        for thread in threads {
            let answered = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            last = last.max(answered.with_context(|| format!("asking for {name}"))?);
        }
        command?;
        times.after.push_time(last.saturating_duration_since(returned));
        times.whole.push_time(last - begun);
        Ok(())
    })
}

/// A socket in that namespace, connected to its name server.
fn asker(net: &std::path::Path) -> Result<UdpSocket> {
    let socket = Space::in_net(net, || Ok(UdpSocket::bind("0.0.0.0:0")?))?;
    socket.connect("127.0.0.11:53")?;
    socket.set_read_timeout(Some(Duration::from_millis(20)))?;
    Ok(socket)
}

/// Queries until the name has an address. Returns the time of that answer.
fn first_answer(socket: UdpSocket, name: &str) -> Result<Instant> {
    let begun = Instant::now();
    let mut buffer = [0; 512];
    for id in 0u16.. {
        socket.send(&question(id, name))?;
        // Answers to earlier queries are skipped. Without an answer to this one, or without an address in it, the name is
        // queried again.
        while let Ok(got) = socket.recv(&mut buffer) {
            let answer = buffer.get(..got).unwrap_or_default();
            if answer.get(..2) != Some(&id.to_be_bytes()) {
                continue;
            }
            // Bytes 6 and 7 of the header count the answer's records.
            if answer.get(6..8).is_some_and(|count| count != [0, 0]) {
                return Ok(Instant::now());
            }
            break;
        }
        if begun.elapsed() > LIMIT {
            bail!("no answer within {LIMIT:?}");
        }
        pause(ASK_EVERY);
    }
    bail!("no answer after 65,536 queries")
}

/// A query for an A record (RFC 1035).
fn question(id: u16, name: &str) -> Vec<u8> {
    let mut bytes = id.to_be_bytes().to_vec();
    // The rest of the header: recursion desired, one question, no records.
    bytes.extend([1, 0, 0, 1, 0, 0, 0, 0, 0, 0]);
    for label in name.split('.') {
        bytes.push(u8::try_from(label.len()).unwrap_or_default());
        bytes.extend(label.as_bytes());
    }
    // The end of the name, type A, class IN.
    bytes.extend([0, 0, 1, 0, 1]);
    bytes
}
