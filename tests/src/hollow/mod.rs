//! Hollow workers: thousands of workers in one process. Each joins with a token, keeps a session and creates endpoints
//! as a real worker does, but has no kernel objects, no gossip and no files.

mod session;
mod worker;

use crate::host::Host;
use crate::poll::{as_soon_as, within};
use crate::space::Space;
use anyhow::{Context, Result, ensure};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use swarm_identity::JoinToken;
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};
use worker::Worker;

/// Workers that join, or create endpoints, at the same time. A manager accepts 64 unfinished handshakes from one address.
const AT_ONCE: usize = 32;
/// The longest time for a change to reach all workers.
const CHANGE_LIMIT: Duration = Duration::from_secs(60);
/// File descriptors that a process needs besides those of its sessions.
const OTHER_DESCRIPTORS: u64 = 500;

/// The workers, and one thread for each host that they connect from.
pub struct Fleet {
    workers: Vec<Arc<Worker>>,
    threads: Vec<HostThread>,
    managers: Vec<String>,
    seen: Arc<Seen>,
}

/// The progress of all workers together.
#[derive(Default)]
struct Seen {
    /// Workers that have a certificate.
    joined: AtomicUsize,
    /// Workers that have a session and an assignment.
    connected: AtomicUsize,
    /// Assignments that did not continue the one before.
    gaps: AtomicUsize,
    /// Why sessions ended or did not begin, and how often.
    failures: Mutex<BTreeMap<String, usize>>,
    /// The name of the endpoint that a measurement waits for, and when each worker received it.
    awaited: Mutex<(String, Vec<Instant>)>,
}

impl Seen {
    fn note_failure(&self, why: &anyhow::Error) {
        // Ids and times differ in each message.
        let text: String = format!("{why:#}").chars().filter(|c| !c.is_ascii_digit()).take(160).collect();
        *self.failures.lock().entry(text).or_default() += 1;
    }

    fn note_endpoint(&self, name: &str) {
        if name.starts_with(AWAITED) {
            let mut awaited = self.awaited.lock();
            let (awaited_name, arrivals) = &mut *awaited;
            if awaited_name.as_str() == name {
                arrivals.push(Instant::now());
            }
        }
    }
}

/// Names of endpoints that measurements wait for begin with this.
const AWAITED: &str = "awaited-";

impl Fleet {
    /// The workers will connect from these hosts, to these managers.
    pub fn new(hosts: &[&Host], managers: &[Host]) -> Result<Self> {
        let threads = hosts.iter().map(|host| HostThread::start(host.space.net())).collect::<Result<_>>()?;
        let managers = managers.iter().map(|host| format!("{}:2377", host.ip)).collect();
        Ok(Self { workers: Vec::new(), threads, managers, seen: Arc::default() })
    }

    /// Adds workers. Returns when each of them has joined and has its first assignment.
    pub fn join(&mut self, token: &str, count: usize) -> Result<()> {
        let token: JoinToken = token.parse()?;
        let first = self.workers.len();
        let join = |number: usize| {
            let (token, managers, seen) = (token.clone(), self.managers.clone(), self.seen.clone());
            async move {
                let worker = Arc::new(Worker::join(number, &token, managers, seen).await?);
                worker.seen.joined.fetch_add(1, Ordering::Relaxed);
                tokio::spawn(session::follow(worker.clone()));
                worker.assigned.notified().await;
                anyhow::Ok(worker)
            }
        };
        let joined = self.run_for((first..first + count).map(|number| (number, join(number))))?;
        self.workers.extend(joined);
        Ok(())
    }

    /// Creates one endpoint of each worker on each of the networks that `networks` names for it.
    pub fn attach(&self, networks: impl Fn(usize) -> Vec<String>) -> Result<()> {
        let attach = |(number, worker): (usize, &Arc<Worker>)| {
            let (worker, networks) = (worker.clone(), networks(number));
            let name = format!("endpoint-{number}");
            (number, async move { worker.create_endpoints(&networks, &name).await.map(drop) })
        };
        self.run_for(self.workers.iter().enumerate().map(attach)).map(drop)
    }

    /// The first worker creates an endpoint on this network. Returns how long it took until each of the
    /// `interested` workers on the network was told. Removes the endpoint again.
    pub fn measure_change(&self, network: &str, interested: usize) -> Result<Vec<Duration>> {
        let worker = self.workers.first().context("no workers")?.clone();
        let name = format!("{AWAITED}{}", swarm_identity::random::new_id::<Worker>());
        *self.seen.awaited.lock() = (name.clone(), Vec::with_capacity(interested));
        let (here, networks) = (worker.clone(), vec![network.to_owned()]);
        let begun = Instant::now();
        let ids = self.run(0, async move { here.create_endpoints(&networks, &name).await })?;
        within(CHANGE_LIMIT, "all workers on the network were told of the new endpoint", || {
            let told = self.seen.awaited.lock().1.len();
            ensure!(told >= interested, "{told} of {interested}");
            Ok(())
        })?;
        let told = std::mem::take(&mut self.seen.awaited.lock().1);
        self.run(0, async move { worker.release_endpoints(ids).await })?;
        Ok(told.into_iter().map(|at| at.saturating_duration_since(begun)).collect())
    }

    /// The number of workers that have a session and an assignment.
    pub fn connected(&self) -> usize {
        self.seen.connected.load(Ordering::Relaxed)
    }

    /// Why sessions ended or did not begin since the last call, the most frequent reason first.
    pub fn failures(&self) -> Vec<(usize, String)> {
        let failures = std::mem::take(&mut *self.seen.failures.lock());
        let mut counted: Vec<_> = failures.into_iter().map(|(why, count)| (count, why)).collect();
        counted.sort_by(|a, b| b.cmp(a));
        counted
    }

    /// Waits until every worker has a session and an assignment.
    pub fn wait_until_connected(&self, limit: Duration) -> Result<()> {
        let all = self.workers.len();
        as_soon_as(limit, "all workers have a session", || {
            ensure!(self.connected() == all, "{} of {all}", self.connected());
            Ok(())
        })
    }

    /// Fails if a worker received an assignment that did not continue the one before (I8).
    pub fn check_assignments(&self) -> Result<()> {
        let gaps = self.seen.gaps.load(Ordering::Relaxed);
        ensure!(gaps == 0, "{gaps} assignments did not continue the one before");
        Ok(())
    }

    /// Runs a task on the thread of worker `number`, and waits for it.
    fn run<T: Send + 'static>(
        &self,
        number: usize,
        task: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Result<T> {
        self.run_for([(number, task)]).and_then(|done| done.into_iter().next().context("no result"))
    }

    /// Runs each task on the thread of its worker, a few at a time, and waits for all of them.
    fn run_for<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        tasks: impl IntoIterator<Item = (usize, F)>,
    ) -> Result<Vec<T>> {
        let turns = Arc::new(Semaphore::new(AT_ONCE));
        let spawn = |(number, task): (usize, F)| {
            let (thread, turns) = (&self.threads[number % self.threads.len()], turns.clone());
            let task = async move {
                let _turn = turns.acquire_owned().await?;
                task.await.with_context(|| format!("hollow worker {number}"))
            };
            (thread, thread.handle.spawn(task))
        };
        let running: Vec<_> = tasks.into_iter().map(spawn).collect();
        running.into_iter().map(|(thread, task)| thread.handle.block_on(task)?).collect()
    }
}

/// A thread in a host's network namespace that runs the tasks of workers.
struct HostThread {
    handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<Result<()>>>,
}

impl HostThread {
    fn start(net: PathBuf) -> Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(move || {
            Space::in_net(&net, move || {
                // An error means that the fleet is gone, which ends the thread too.
                let _ = runtime.block_on(stopped);
                Ok(())
            })
        });
        Ok(Self { handle, stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for HostThread {
    fn drop(&mut self) {
        drop(self.stop.take());
        match self.thread.take().map(JoinHandle::join) {
            Some(Ok(Ok(()))) | None => {}
            Some(ended) => eprintln!("a thread of hollow workers failed: {ended:?}"),
        }
    }
}

/// Lets this process, and the daemons that it starts later, open as many connections as `sessions` workers need.
pub fn allow_sessions(sessions: usize) -> Result<()> {
    let needed = u64::try_from(sessions)? + OTHER_DESCRIPTORS;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    ensure!(hard >= needed, "{needed} file descriptors are needed and {hard} allowed: raise `ulimit -Hn`");
    Ok(setrlimit(Resource::RLIMIT_NOFILE, soft.max(needed), hard)?)
}
