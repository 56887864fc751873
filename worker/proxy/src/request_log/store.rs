//! Records the requests of one route.

use super::text::RequestText;
use crate::outcome::{NO_RESPONSE, Outcome};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_http::{Cause, RequestHistory, RouteEntry, RouteTable, TaskIdentity};
use swarm_model::{HttpRoute, ServiceId};
use swarm_os::now_ms;

pub(super) const MAX_RING_RECORDS: usize = 1_000;
/// All routes share this many records of failed requests, and as many of the others.
const MAX_RECORDS: usize = 20_000;
/// A request can end after its task has left the table.
const MAX_FORMER_TASKS: usize = 256;
const MAX_RESULTS: usize = 20;
/// A client that leaves after waiting this long for the head of a response has met a task that hangs.
const GIVE_UP: Duration = Duration::from_secs(10);
/// Managers request this path regularly. These requests would fill the log of a quiet site.
const NAME_CHECK_PATH: &str = "/.well-known/acme-challenge/swarmd-";

type Tasks = BTreeMap<Ipv4Addr, Arc<TaskIdentity>>;

/// How long ago the last requests for a route's current tasks have ended: those with a 5xx status or without a response, and the others.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct RecentResults {
    pub error_ages_ms: Vec<u64>,
    pub other_ages_ms: Vec<u64>,
}

#[derive(Clone)]
pub(super) struct Record {
    pub ended: Instant,
    pub client: IpAddr,
    pub text: RequestText,
    pub status: u16,
    pub duration: Duration,
    pub sent_bytes: u64,
    pub cause: Option<Cause>,
    pub is_failed: bool,
    pub service: Option<ServiceId>,
    pub task: Option<Arc<TaskIdentity>>,
}

/// A response that broke off keeps its good status, and a client that gave up on a dead site got none.
fn is_failed(outcome: &Outcome) -> bool {
    match outcome.cause {
        _ if outcome.status >= 500 => true,
        Some(Cause::ClientLeft) => {
            outcome.task.is_some() && outcome.latency.is_none() && outcome.duration >= GIVE_UP
        }
        Some(_) => outcome.status < 400 || outcome.status == NO_RESPONSE,
        None => false,
    }
}

#[derive(Default)]
pub(super) struct Ring {
    /// Oldest first.
    pub records: VecDeque<Record>,
    /// When the newest request ended that the ring no longer has.
    pub last_dropped: Option<Instant>,
}

impl Ring {
    /// Returns a buffer to reuse.
    fn keep_newest(&mut self, count: usize) -> Option<RequestText> {
        let mut buffer = None;
        while self.records.len() > count {
            let oldest = self.records.pop_front()?;
            self.last_dropped = Some(oldest.ended);
            buffer = Some(oldest.text);
        }
        buffer
    }
}

/// A table, indexed for [`RouteLog::configure`].
pub struct LogSetup<'t> {
    table: &'t RouteTable,
    tasks: BTreeMap<ServiceId, Arc<Tasks>>,
}

impl<'t> LogSetup<'t> {
    pub fn new(table: &'t RouteTable) -> Self {
        let mut tasks: BTreeMap<ServiceId, Arc<Tasks>> = BTreeMap::new();
        for (ip, task) in &table.owners.tasks {
            Arc::make_mut(tasks.entry(task.service).or_default()).insert(*ip, Arc::new(task.clone()));
        }
        Self { table, tasks }
    }
}

/// Decides which service and task a request belongs to.
#[derive(Default)]
pub(super) struct Ownership {
    pub service: Option<ServiceId>,
    /// When the route last moved to another service.
    moved: Option<Instant>,
    tasks: Arc<Tasks>,
    /// Newest first.
    former_tasks: VecDeque<(Ipv4Addr, Arc<TaskIdentity>)>,
}

impl Ownership {
    fn update(&mut self, service: Option<ServiceId>, tasks: Arc<Tasks>) {
        if self.service.is_some() && self.service != service {
            self.moved = Some(Instant::now());
        }
        for (ip, task) in self.tasks.iter().filter(|(ip, _)| !tasks.contains_key(ip)) {
            self.former_tasks.push_front((*ip, task.clone()));
        }
        self.former_tasks.truncate(MAX_FORMER_TASKS);
        self.service = service;
        self.tasks = tasks;
    }

    fn task_at(&self, address: SocketAddrV4) -> Option<Arc<TaskIdentity>> {
        let former = || self.former_tasks.iter().find(|(ip, _)| ip == address.ip()).map(|(_, task)| task);
        self.tasks.get(address.ip()).or_else(former).cloned()
    }

    /// A service gets no request that was meant for its predecessor, even if its task has inherited the address.
    fn service_of(&self, task: Option<&TaskIdentity>, began: Instant) -> Option<ServiceId> {
        if self.moved.is_none_or(|moved| moved <= began) {
            return self.service;
        }
        task.map(|task| task.service).filter(|service| Some(*service) != self.service)
    }
}

/// The results of the requests that began after the route or its targets last changed.
#[derive(Default)]
struct Results {
    targets: Vec<SocketAddrV4>,
    changed: Option<Instant>,
    /// When each request ended, and its status. Oldest first.
    statuses: VecDeque<(Instant, u16)>,
}

impl Results {
    fn add(&mut self, outcome: &Outcome, began: Instant, ended: Instant) {
        let was_held_in_vain = outcome.status == NO_RESPONSE && is_failed(outcome);
        let status =
            if was_held_in_vain { http::StatusCode::SERVICE_UNAVAILABLE.as_u16() } else { outcome.status };
        // The proxy's redirects and rejections say nothing about the site, and neither does a client that has left.
        let is_of_site = status >= 500 || (outcome.task.is_some() && status != NO_RESPONSE);
        if is_of_site && self.changed.is_some_and(|changed| changed <= began) {
            if self.statuses.len() == MAX_RESULTS {
                self.statuses.pop_front();
            }
            self.statuses.push_back((ended, status));
        }
    }
}

#[derive(Default)]
pub(super) struct Contents {
    /// `None` in the log of the requests that match no route.
    pub route: Option<HttpRoute>,
    pub ownership: Ownership,
    pub failed: Ring,
    pub others: Ring,
    /// Each ring keeps this many records.
    capacity: usize,
    results: Results,
    /// By status.
    counts: BTreeMap<u16, u64>,
    /// Only of the current service.
    history: RequestHistory,
}

pub struct RouteLog(pub(super) Mutex<Contents>);

impl Default for RouteLog {
    fn default() -> Self {
        Self(Mutex::new(Contents { capacity: MAX_RING_RECORDS, ..Contents::default() }))
    }
}

impl RouteLog {
    pub fn configure(&self, entry: &RouteEntry, setup: &LogSetup<'_>) {
        let service = setup.table.owners.routes.get(&entry.route.name()).copied();
        let tasks = service.and_then(|service| setup.tasks.get(&service)).cloned().unwrap_or_default();
        let log = &mut *self.0.lock();
        if log.ownership.service != service {
            log.history = RequestHistory::new(now_ms());
        }
        log.ownership.update(service, tasks);
        if log.route.as_ref() != Some(&entry.route) || log.results.targets != entry.targets {
            log.route = Some(entry.route.clone());
            log.results = Results {
                targets: entry.targets.clone(),
                changed: Some(Instant::now()),
                statuses: VecDeque::new(),
            };
        }
        log.capacity = (MAX_RECORDS / setup.table.routes.len().max(1)).clamp(1, MAX_RING_RECORDS);
        for ring in [&mut log.failed, &mut log.others] {
            ring.keep_newest(log.capacity);
            ring.records.shrink_to(log.capacity);
        }
    }

    pub fn record(&self, outcome: &Outcome) {
        let &Outcome { client, status, duration, sent_bytes, cause, .. } = outcome;
        let log = &mut *self.0.lock();
        // The clock is read under the lock, so a reader finds every request that ended before it looked.
        let ended = Instant::now();
        let began = ended.checked_sub(duration).unwrap_or(ended);
        *log.counts.entry(status).or_default() += 1;
        log.results.add(outcome, began, ended);
        let task = outcome.task.and_then(|address| log.ownership.task_at(address));
        let service = log.ownership.service_of(task.as_deref(), began);
        let has_failed = is_failed(outcome);
        // The proxy's own redirects and rejections would hide the errors and the latency of the tasks.
        let has_target = log.route.as_ref().is_some_and(|route| route.target().is_some());
        let is_of_site = has_failed || outcome.task.is_some() || !has_target;
        if is_of_site && service.is_some() && service == log.ownership.service {
            log.history.record(now_ms(), outcome.latency.unwrap_or(duration), has_failed);
        }
        if status == http::StatusCode::OK
            && outcome.task.is_none()
            && outcome.path().starts_with(NAME_CHECK_PATH)
        {
            return;
        }
        let ring = if has_failed { &mut log.failed } else { &mut log.others };
        let mut text = ring.keep_newest(log.capacity - 1).unwrap_or_default();
        text.set(outcome.method.as_str(), outcome.host().as_bytes(), outcome.path().as_bytes());
        ring.records.push_back(Record {
            ended,
            client,
            text,
            status,
            duration,
            sent_bytes,
            cause,
            is_failed: has_failed,
            service,
            task,
        });
    }

    /// The number of requests with each status.
    pub fn counts(&self) -> BTreeMap<u16, u64> {
        self.0.lock().counts.clone()
    }

    /// `None` if the route belongs to another service.
    pub fn history(&self, service: ServiceId) -> Option<RequestHistory> {
        let log = self.0.lock();
        (log.ownership.service == Some(service)).then(|| log.history.clone())
    }

    pub fn recent_results(&self) -> RecentResults {
        let mut results = RecentResults::default();
        for (ended, status) in &self.0.lock().results.statuses {
            let ages = if *status >= 500 { &mut results.error_ages_ms } else { &mut results.other_ages_ms };
            ages.push(ended.elapsed().as_millis().try_into().unwrap_or(u64::MAX));
        }
        results
    }
}
