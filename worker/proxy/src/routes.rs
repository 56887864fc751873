//! The current table, and the state of routes and tasks that outlives a table.

use crate::limits::Limits;
use crate::login::Logins;
use crate::outcome::Outcome;
use crate::request_log::{LogPage, LogQuery, LogReader, LogSetup, RecentResults, RouteLog};
use crate::task::Task;
use arc_swap::{ArcSwap, Guard};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;
use swarm_http::{RequestHistory, RouteTable, Router};
use swarm_model::ServiceId;
use tokio::sync::{Notify, Semaphore};

/// The number of responses with one status, since the proxy has had the route.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResponseCount {
    /// `HttpRoute::name`, or empty for requests that match no route.
    pub route: String,
    pub status: u16,
    pub count: u64,
}

pub struct Route {
    name: String,
    tasks: ArcSwap<Vec<Arc<Task>>>,
    /// See `RouteTable::stopping`.
    stopping: ArcSwap<Vec<Arc<Task>>>,
    /// True if the host has lost a login. Stopping tasks may rely on that login, so they get no new requests.
    has_lost_login: AtomicBool,
    turn: AtomicUsize,
    /// It wakes the held requests after each new table.
    pub changed: Notify,
    pub hold_slots: Semaphore,
    log: RouteLog,
}

impl Route {
    fn new(name: String, limits: &Limits) -> Arc<Self> {
        Arc::new(Self {
            name,
            tasks: ArcSwap::default(),
            stopping: ArcSwap::default(),
            has_lost_login: AtomicBool::new(false),
            turn: AtomicUsize::new(0),
            changed: Notify::new(),
            hold_slots: Semaphore::new(limits.max_held_requests),
            log: RouteLog::default(),
        })
    }

    /// Takes turns among the tasks. Suspect tasks and `avoided` come last.
    pub fn pick(&self, avoided: Option<SocketAddrV4>) -> Option<Arc<Task>> {
        let tasks = self.tasks.load();
        let first = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(tasks.len())?;
        let (earlier, later) = tasks.split_at_checked(first)?;
        let mut healthy = later.iter().chain(earlier).filter(|task| !task.is_suspect());
        let other = healthy.clone().find(|task| Some(task.address) != avoided);
        other.or_else(|| healthy.next()).or(later.first()).cloned()
    }

    /// A stopping task is better than a 503. Half of the hold slots are kept for the time in which its successor starts.
    pub fn pick_for_overflow(&self, limits: &Limits) -> Option<Arc<Task>> {
        let is_crowded = self.hold_slots.available_permits() <= limits.max_held_requests / 2;
        self.pick_stopping(|_| is_crowded)
    }

    pub fn pick_for_late_read(&self) -> Option<Arc<Task>> {
        self.pick_stopping(|task| task.requests.takes_late_reads(Instant::now()))
    }

    fn pick_stopping(&self, is_wanted: impl Fn(&Task) -> bool) -> Option<Arc<Task>> {
        let task = self.stopping.load().iter().find(|task| is_wanted(task) && !task.is_suspect()).cloned();
        task.filter(|_| !self.has_lost_login.load(Ordering::Relaxed))
    }

    pub fn has_only_stopping_tasks(&self) -> bool {
        !self.stopping.load().is_empty()
    }

    pub fn has_healthy_task(&self) -> bool {
        self.tasks.load().iter().any(|task| !task.is_suspect())
    }

    pub fn record(&self, outcome: &Outcome) {
        self.log.record(outcome);
    }

    fn counts(&self) -> Vec<ResponseCount> {
        let count = |(status, count)| ResponseCount { route: self.name.clone(), status, count };
        self.log.counts().into_iter().map(count).collect()
    }
}

pub struct Table {
    pub router: Router,
    pub logins: Logins,
    /// Counts the tables that have changed a route with a login.
    pub login_version: usize,
    /// In the order of `RouteTable::routes`.
    routes: Vec<Arc<Route>>,
    /// It counts the requests that match no route.
    unrouted: Arc<Route>,
}

impl Table {
    pub fn route(&self, position: Option<usize>) -> Arc<Route> {
        position.and_then(|position| self.routes.get(position)).unwrap_or(&self.unrouted).clone()
    }
}

pub struct Routes {
    table: ArcSwap<Table>,
    /// The targets, and the former targets that still have requests. The lock also orders replacements.
    tasks: Mutex<Tasks>,
    limits: Limits,
    log_reader: LogReader,
    /// That of the newest table, from before the routes get its tasks.
    login_version: AtomicUsize,
}

type Tasks = HashMap<SocketAddrV4, Weak<Task>>;

impl Routes {
    pub fn new(limits: Limits) -> Self {
        let unrouted = Route::new(String::new(), &limits);
        let table = Table {
            router: Router::default(),
            logins: Logins::new(),
            login_version: 0,
            routes: Vec::new(),
            unrouted,
        };
        Self {
            table: ArcSwap::from_pointee(table),
            tasks: Mutex::default(),
            limits,
            log_reader: LogReader::new(),
            login_version: AtomicUsize::new(0),
        }
    }

    pub fn table(&self) -> Guard<Arc<Table>> {
        self.table.load()
    }

    /// False if a task that was picked before this call may belong to a table with other logins.
    pub fn has_login_version(&self, version: usize) -> bool {
        self.login_version.load(Ordering::SeqCst) == version
    }

    pub fn replace(&self, table: &RouteTable) {
        let mut tasks = self.tasks.lock();
        let old = self.table.load_full();
        let router = Router::new(table);
        let logins = old.logins.with_files(table.user_files.as_ref());
        let login_version =
            old.login_version + usize::from(router.protected_routes().ne(old.router.protected_routes()));
        self.login_version.store(login_version, Ordering::SeqCst);
        let opened_hosts = hosts_losing_a_login(&old.router, &router);
        let mut previous: HashMap<&str, &Arc<Route>> =
            old.routes.iter().map(|r| (r.name.as_str(), r)).collect();
        let log_setup = LogSetup::new(table);
        let mut routes = Vec::new();
        for entry in &table.routes {
            let name = entry.route.name();
            let route =
                previous.remove(name.as_str()).cloned().unwrap_or_else(|| Route::new(name, &self.limits));
            route.log.configure(entry, &log_setup);
            if opened_hosts.contains(entry.route.host.as_str()) {
                route.has_lost_login.store(true, Ordering::Relaxed);
            }
            let targets = entry.targets.iter().map(|address| self.task_at(*address, &mut tasks));
            route.tasks.store(Arc::new(targets.collect()));
            let stopping = table.stopping.get(&route.name).into_iter().flatten();
            route
                .stopping
                .store(Arc::new(stopping.map(|address| self.task_at(*address, &mut tasks)).collect()));
            routes.push(route);
        }
        self.table.store(Arc::new(Table {
            router,
            logins,
            login_version,
            routes,
            unrouted: old.unrouted.clone(),
        }));
        for removed in previous.values() {
            removed.tasks.store(Arc::default());
            removed.stopping.store(Arc::default());
        }
        for route in &old.routes {
            route.changed.notify_waiters();
        }
        update_tasks(table, &mut tasks);
    }

    pub fn busy_tasks(&self, readable: &BTreeSet<Ipv4Addr>) -> BTreeSet<SocketAddrV4> {
        let last: Vec<Arc<Task>> =
            self.table().routes.iter().flat_map(|route| route.stopping.load().to_vec()).collect();
        let now = Instant::now();
        let mut busy = BTreeSet::new();
        for task in self.tasks.lock().values().filter_map(Weak::upgrade) {
            task.requests.allow_late_reads(readable.contains(task.address.ip()), now);
            if task.requests.are_awaited(last.iter().any(|one| Arc::ptr_eq(one, &task)), now) {
                busy.insert(task.address);
            }
        }
        busy
    }

    fn task_at(&self, address: SocketAddrV4, tasks: &mut Tasks) -> Arc<Task> {
        let known = tasks.entry(address).or_default();
        let task = known.upgrade().unwrap_or_else(|| Arc::new(Task::new(address, self.limits)));
        *known = Arc::downgrade(&task);
        task
    }

    pub fn responses(&self) -> Vec<ResponseCount> {
        let table = self.table.load();
        table.routes.iter().chain([&table.unrouted]).flat_map(|route| route.counts()).collect()
    }

    pub fn read_log(&self, query: &LogQuery) -> LogPage {
        let table = self.table.load_full();
        self.log_reader.read(table.routes.iter().chain([&table.unrouted]).map(|route| &route.log), query)
    }

    pub fn histories(&self, wanted: &BTreeMap<String, ServiceId>) -> BTreeMap<String, RequestHistory> {
        let history = |route: &Arc<Route>| route.log.history(*wanted.get(&route.name)?);
        self.table().routes.iter().filter_map(|route| Some((route.name.clone(), history(route)?))).collect()
    }

    pub fn recent_results(&self) -> BTreeMap<String, RecentResults> {
        self.table
            .load()
            .routes
            .iter()
            .map(|route| (route.name.clone(), route.log.recent_results()))
            .collect()
    }
}

fn hosts_losing_a_login<'r>(old: &'r Router, new: &Router) -> HashSet<&'r str> {
    let protected: HashSet<String> = new.protected_routes().map(|route| route.name()).collect();
    let lost = old.protected_routes().filter(|route| !protected.contains(&route.name()));
    lost.map(|route| route.host.as_str()).collect()
}

/// Runs after the routes have their new targets, so that a retry cannot pick a lost task. A target is never lost.
fn update_tasks(table: &RouteTable, tasks: &mut Tasks) {
    let targets: HashSet<&SocketAddrV4> = table.routes.iter().flat_map(|entry| &entry.targets).collect();
    let is_lost = |address: &SocketAddrV4| table.lost.contains(address.ip()) && !targets.contains(address);
    for task in tasks.values().filter_map(Weak::upgrade) {
        task.is_target.store(targets.contains(&task.address), Ordering::Relaxed);
        if is_lost(&task.address) {
            task.lose();
        }
    }
    tasks.retain(|address, task| task.strong_count() > 0 && !is_lost(address));
}

#[cfg(test)]
#[test]
fn removed_login_outdates_decisions_and_keeps_stopping_tasks_closed() {
    let limits = Limits { max_held_requests: 0, ..Limits::default() };
    let table = |route: &str| RouteTable {
        routes: vec![swarm_http::RouteEntry { route: route.parse().unwrap(), targets: Vec::new() }],
        stopping: [("a.test".into(), vec!["127.0.0.1:1".parse().unwrap()])].into(),
        ..RouteTable::default()
    };
    let login = "host=a.test,target=1,basic_auth=users";
    for (first, second) in [("a.test:1", "a.test:1"), (login, login), (login, "a.test:1")] {
        let routes = Routes::new(limits);
        routes.replace(&table(first));
        let version = routes.table().login_version;
        routes.replace(&table(second));
        assert_eq!(routes.has_login_version(version), first == second);
        assert_eq!(routes.table().route(Some(0)).pick_for_overflow(&limits).is_some(), first == second);
    }
}
