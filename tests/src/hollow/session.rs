//! Keeps the session of one hollow worker, with the messages and pauses of a real worker.

use super::worker::Worker;
use anyhow::{Context, Result, bail, ensure};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use swarm_identity::random;
use swarm_model::{FEATURE_LEVEL, SessionBackoff, Silence};
use swarm_proto::v1::dispatcher_client::DispatcherClient;
use swarm_proto::v1::{self, change, manager_message, worker_message};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;

/// These values are the same as in `worker/src/cluster/session`.
const WELCOME_DEADLINE: Duration = Duration::from_secs(5);
const OUTGOING: usize = 8;
const MAX_BYTES: usize = 64 * 1024 * 1024;

type Out = mpsc::Sender<v1::WorkerMessage>;

/// The state that a worker keeps between its sessions.
#[derive(Default)]
struct Memory {
    session: String,
    revision: u64,
    /// The feature level of the manager that sent the last complete assignment.
    assigned_at_level: u32,
}

/// Keeps one session at a time, until the task is dropped.
pub async fn follow(worker: Arc<Worker>) {
    let (mut memory, mut backoff) = (Memory::default(), SessionBackoff::default());
    for manager in worker.managers.iter().cycle() {
        let worked = hold(&worker, manager, &mut memory).await;
        *worker.channel.lock() = None;
        if worked {
            backoff.reset();
        }
        let workers = worker.seen.joined.load(Ordering::Relaxed);
        sleep(backoff.next_wait(workers, u32::from_ne_bytes(random::bytes()))).await;
    }
}

/// Runs one session to its end. True if it has brought an assignment.
async fn hold(worker: &Worker, manager: &str, memory: &mut Memory) -> bool {
    let mut connected = Connected { worker, is_counted: false };
    if let Err(why) = run(worker, manager, memory, &mut connected).await {
        worker.seen.note_failure(&why);
    }
    connected.is_counted
}

/// Counts the worker as connected from its first assignment to the end of the session.
struct Connected<'a> {
    worker: &'a Worker,
    is_counted: bool,
}

impl Connected<'_> {
    fn assigned(&mut self) {
        if !std::mem::replace(&mut self.is_counted, true) {
            self.worker.seen.connected.fetch_add(1, Ordering::Relaxed);
        }
        self.worker.assigned.notify_one();
    }
}

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        if self.is_counted {
            self.worker.seen.connected.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

async fn run(
    worker: &Worker,
    manager: &str,
    memory: &mut Memory,
    connected: &mut Connected<'_>,
) -> Result<()> {
    let channel = worker.dialler.to_manager(manager).await?;
    let (out, queued) = mpsc::channel(OUTGOING);
    send(&out, worker_message::Message::Register(register(worker, memory)))?;
    let mut client = DispatcherClient::new(channel.clone()).max_decoding_message_size(MAX_BYTES);
    let opening = async {
        let mut incoming = client.session(ReceiverStream::new(queued)).await?.into_inner();
        let first = incoming.message().await?;
        Ok::<_, tonic::Status>((incoming, first))
    };
    let (mut incoming, first) = timeout(WELCOME_DEADLINE, opening).await??;
    let Some(manager_message::Message::Welcome(welcome)) = first.and_then(|first| first.message) else {
        bail!("the session did not begin with a welcome");
    };
    memory.session = welcome.session;
    *worker.channel.lock() = Some(channel);
    report_state(worker, &out)?;
    let mut beat = Duration::from_millis(welcome.heartbeat_ms);
    let mut next_beat = Instant::now();
    let begun = Instant::now();
    let mut silence = Silence::since(begun.elapsed(), beat);
    let mut is_reported = true;
    loop {
        tokio::select! {
            message = incoming.message() => {
                let message = message?.and_then(|message| message.message).context("the session ended")?;
                if let manager_message::Message::Heartbeat(heartbeat) = &message {
                    beat = Duration::from_millis(heartbeat.interval_ms);
                }
                if matches!(message, manager_message::Message::Complete(_)) {
                    memory.assigned_at_level = welcome.features;
                }
                if let Some(revision) = receive(worker, message, memory.revision, connected)? {
                    (memory.revision, is_reported) = (revision, false);
                }
                silence = Silence::since(begun.elapsed(), beat);
            }
            slot = out.reserve(), if !is_reported => {
                let programmed = v1::Programmed { revision: memory.revision };
                slot?.send(to_message(worker_message::Message::Programmed(programmed)));
                is_reported = true;
            }
            () = sleep_until(next_beat) => {
                next_beat = Instant::now() + beat;
                send(&out, worker_message::Message::Heartbeat(v1::Heartbeat::default()))?;
            }
            () = sleep_until(begun + silence.due()) => {
                ensure!(!silence.is_loss(begun.elapsed()), "the manager is silent");
            }
        }
    }
}

fn send(out: &Out, message: worker_message::Message) -> Result<()> {
    Ok(out.try_send(to_message(message))?)
}

fn to_message(message: worker_message::Message) -> v1::WorkerMessage {
    v1::WorkerMessage { message: Some(message) }
}

fn register(worker: &Worker, memory: &Memory) -> v1::Register {
    v1::Register {
        hostname: worker.hostname.clone(),
        addr: worker.addr.clone(),
        data_path_addr: worker.addr.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        features: FEATURE_LEVEL,
        held: worker.held.lock().clone(),
        revision: memory.revision,
        last_session: Some(memory.session.clone()),
        assigned_at_level: memory.assigned_at_level,
        ..v1::Register::default()
    }
}

/// The messages with which a worker without problems begins each session.
fn report_state(worker: &Worker, out: &Out) -> Result<()> {
    let root = worker.credentials.issuing_root().context("the certificate's root is not trusted")?;
    send(out, worker_message::Message::Trust(v1::Trust { root_digest: root.as_bytes().to_vec() }))?;
    send(out, worker_message::Message::Trouble(v1::Trouble::default()))?;
    send(out, worker_message::Message::Doubts(v1::Doubts::default()))?;
    send(out, worker_message::Message::Findings(v1::Findings::default()))
}

/// Returns the new revision, if the message is an assignment.
fn receive(
    worker: &Worker,
    message: manager_message::Message,
    revision: u64,
    connected: &mut Connected<'_>,
) -> Result<Option<u64>> {
    match message {
        manager_message::Message::Complete(whole) => {
            whole.endpoints.iter().for_each(|endpoint| worker.seen.note_endpoint(&endpoint.name));
            connected.assigned();
            Ok(Some(whole.revision))
        }
        manager_message::Message::Incremental(step) => {
            if step.applies_to != revision {
                worker.seen.gaps.fetch_add(1, Ordering::Relaxed);
            }
            ensure!(step.applies_to == revision, "an assignment is missing");
            for change in step.changes {
                if let Some(change::Change::PutEndpoint(endpoint)) = change.change {
                    worker.seen.note_endpoint(&endpoint.name);
                }
            }
            connected.assigned();
            Ok(Some(step.results_in))
        }
        manager_message::Message::Welcome(_)
        | manager_message::Message::Heartbeat(_)
        | manager_message::Message::Question(_) => Ok(None),
    }
}
