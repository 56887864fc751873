//! Selects requests from the logs of all routes.
//!
//! A position is a time on the proxy's monotonic clock. Unlike a sequence number, it needs no counter that all routes share, and tells a
//! deployer nothing about the traffic of other stacks.

use super::store::{Contents, Record, RouteLog};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};
use swarm_http::TaskIdentity;
use swarm_model::{ServiceId, SiteName};
use swarm_os::now_ns;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LogQuery {
    pub host: Option<SiteName>,
    /// `None` selects all requests, also those without a service.
    pub services: Option<BTreeSet<ServiceId>>,
    pub only_failed: bool,
    pub since_ns: u64,
    pub tail: Option<usize>,
    /// For failed requests, and again for the others.
    pub limit: usize,
    /// Those of earlier pages, by proxy.
    pub positions: BTreeMap<u64, u64>,
    /// For how long the reader has followed the log. A proxy without a position starts that long ago.
    pub followed: Option<Duration>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct LogPage {
    /// Distinguishes the proxies of a node.
    pub proxy: u64,
    pub position: u64,
    /// Oldest first.
    pub requests: Vec<LoggedRequest>,
    /// Requests exceeded the limit, or left the log before a follower read them.
    pub has_gap: bool,
    /// Earlier requests may be missing. 0 from an older proxy.
    #[serde(default)]
    pub complete_since_ns: u64,
}

/// The method, host and path are escaped.
#[derive(Debug, Serialize, Deserialize)]
pub struct LoggedRequest {
    pub ended_ns: u64,
    pub client: IpAddr,
    pub method: String,
    pub host: String,
    pub path: String,
    pub status: u16,
    pub duration: Duration,
    pub sent_bytes: u64,
    pub is_failed: bool,
    /// May be empty.
    pub cause: String,
    pub service: Option<ServiceId>,
    pub task: Option<TaskIdentity>,
}

impl LogQuery {
    /// Applies `tail` and `limit` to requests that are sorted by time. Returns true if the limit has removed any.
    pub fn trim<T>(&self, requests: &mut Vec<T>, is_failed: impl Fn(&T) -> bool) -> bool {
        requests.drain(..requests.len().saturating_sub(self.tail.unwrap_or(usize::MAX)));
        let wanted = requests.len();
        let mut failed_left = requests.iter().filter(|request| is_failed(request)).count();
        let mut others_left = wanted - failed_left;
        for request in std::mem::take(requests) {
            let left = if is_failed(&request) { &mut failed_left } else { &mut others_left };
            requests.extend((*left <= self.limit).then_some(request));
            *left -= 1;
        }
        requests.len() < wanted
    }

    fn includes_service(&self, service: Option<ServiceId>) -> bool {
        self.services.as_ref().is_none_or(|services| service.is_some_and(|id| services.contains(&id)))
    }

    fn includes_route(&self, log: &Contents) -> bool {
        let Some(host) = &self.host else { return true };
        log.route
            .as_ref()
            .is_some_and(|route| route.host.matches(host.as_str()) || host.matches(route.host.as_str()))
    }
}

pub struct LogReader {
    proxy: u64,
    /// Position 0.
    started: Instant,
}

impl LogReader {
    pub fn new() -> Self {
        Self { proxy: now_ns(), started: Instant::now() }
    }

    pub fn read<'l>(&self, logs: impl Iterator<Item = &'l RouteLog>, query: &LogQuery) -> LogPage {
        let now = Instant::now();
        let now_ns = now_ns();
        let mut selection = Selection {
            query,
            from: self.start_of(query, now),
            until: now,
            records: Vec::new(),
            has_gap: false,
            complete_since: self.started,
        };
        for log in logs {
            selection.add(&log.0.lock());
        }
        let Selection { mut records, has_gap, complete_since, .. } = selection;
        let ended_ns = |record: &Record| now_ns.saturating_sub(nanoseconds(now - record.ended));
        records.retain(|record| ended_ns(record) >= query.since_ns);
        if let Some(host) = &query.host {
            records.retain(|record| host.matches(&record.text.host()));
        }
        records.sort_by_cached_key(|record| record.ended);
        let is_over_limit = query.trim(&mut records, |record| record.is_failed);
        LogPage {
            proxy: self.proxy,
            position: nanoseconds(now - self.started),
            requests: records.iter().map(|record| describe(record, ended_ns(record))).collect(),
            has_gap: has_gap || is_over_limit,
            complete_since_ns: now_ns.saturating_sub(nanoseconds(now - complete_since)),
        }
    }

    /// `None` unless the reader follows the log.
    fn start_of(&self, query: &LogQuery, now: Instant) -> Option<Instant> {
        match query.positions.get(&self.proxy) {
            Some(position) => self.started.checked_add(Duration::from_nanos(*position)),
            None => Some(now.checked_sub(query.followed?).unwrap_or(self.started)),
        }
    }
}

/// The part of a read that needs a route's lock.
struct Selection<'q> {
    query: &'q LogQuery,
    from: Option<Instant>,
    until: Instant,
    records: Vec<Record>,
    has_gap: bool,
    complete_since: Instant,
}

impl Selection<'_> {
    fn add(&mut self, log: &Contents) {
        let Self { query, from, until, .. } = *self;
        // A request can match no route although its host has some.
        if log.route.is_some() && !query.includes_route(log) {
            return;
        }
        let is_selected = query.includes_route(log) && query.includes_service(log.ownership.service);
        for ring in std::iter::once(&log.failed).chain((!query.only_failed).then_some(&log.others)) {
            if let Some(dropped) = ring.last_dropped.filter(|_| is_selected) {
                self.has_gap |= from.is_some_and(|from| dropped >= from);
                self.complete_since = self.complete_since.max(dropped);
            }
            let unread =
                ring.records.range(ring.records.partition_point(|record| Some(record.ended) < from)..);
            let selected =
                unread.filter(|record| record.ended < until && query.includes_service(record.service));
            self.records.extend(selected.cloned());
        }
    }
}

fn describe(record: &Record, ended_ns: u64) -> LoggedRequest {
    LoggedRequest {
        ended_ns,
        client: record.client.to_canonical(),
        method: record.text.method(),
        host: record.text.host(),
        path: record.text.path(),
        status: record.status,
        duration: record.duration,
        sent_bytes: record.sent_bytes,
        is_failed: record.is_failed,
        cause: record.cause.map(|cause| cause.to_string()).unwrap_or_default(),
        service: record.service,
        task: record.task.as_deref().cloned(),
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}
