use super::store::MAX_RING_RECORDS;
use super::{LogPage, LogQuery};
use crate::Limits;
use crate::outcome::Outcome;
use crate::routes::Routes;
use std::net::SocketAddrV4;
use std::time::Duration;
use swarm_http::{Cause, RouteEntry, RouteTable, TaskIdentity};
use swarm_model::{NodeId, ServiceId, TaskId};

const ROUTES: [&str; 2] = ["a.test:80/http", "*.b.test:80/http"];

fn service(number: u8) -> ServiceId {
    ServiceId::from_random([number; 16])
}

fn address(task: u8) -> SocketAddrV4 {
    SocketAddrV4::new([10, 0, 0, task].into(), 80)
}

/// One service with one task has all routes.
fn table(owner: u8, task: u8) -> RouteTable {
    let mut table = RouteTable::default();
    for route in ROUTES {
        let entry = RouteEntry { route: route.parse().unwrap(), targets: vec![address(task)] };
        table.owners.routes.insert(entry.route.name(), service(owner));
        table.routes.push(entry);
    }
    let identity = TaskIdentity {
        id: TaskId::from_random([task; 16]),
        service: service(owner),
        node: NodeId::from_random([1; 16]),
        endpoint_name: format!("task-{owner}-{task}").parse().unwrap(),
    };
    table.owners.tasks.insert(*address(task).ip(), identity);
    table
}

fn routes() -> Routes {
    let routes = Routes::new(Limits::default());
    routes.replace(&table(1, 1));
    routes
}

fn outcome(url: &str, status: u16, task: Option<u8>) -> Outcome {
    let (head, ()) = http::Request::get(format!("http://{url}")).body(()).unwrap().into_parts();
    let mut outcome = Outcome::new([192, 0, 2, 7].into(), &head);
    outcome.status = status;
    outcome.task = task.map(address);
    outcome.cause = None;
    outcome
}

/// Records a request of the first route.
fn record(routes: &Routes, outcome: &Outcome) {
    routes.table().route(Some(0)).record(outcome);
}

fn all() -> LogQuery {
    LogQuery { limit: MAX_RING_RECORDS, ..LogQuery::default() }
}

fn after(page: &LogPage) -> LogQuery {
    LogQuery { positions: [(page.proxy, page.position)].into(), followed: Some(Duration::ZERO), ..all() }
}

fn paths(routes: &Routes, query: LogQuery) -> Vec<String> {
    routes.read_log(&query).requests.into_iter().map(|request| request.path).collect()
}

#[test]
fn flood_displaces_neither_failures_nor_other_routes() {
    let routes = routes();
    record(&routes, &outcome("a.test/failed", 502, Some(1)));
    routes.table().route(Some(1)).record(&outcome("x.b.test/quiet", 200, Some(1)));
    for status in [200, 404, 499].repeat(MAX_RING_RECORDS) {
        let mut flood = outcome("a.test/flood", status, Some(1));
        flood.cause = Some(Cause::ClientLeft);
        record(&routes, &flood);
    }
    let kept = paths(&routes, LogQuery { limit: usize::MAX, ..all() });
    assert_eq!(kept.len(), MAX_RING_RECORDS + 2);
    assert_eq!(kept[..2], ["/failed", "/quiet"]);
    assert_eq!(paths(&routes, LogQuery { limit: 1, ..all() }), ["/failed", "/flood"]);
    assert!(routes.read_log(&all()).has_gap);
    assert!(!routes.read_log(&LogQuery { tail: Some(5), ..all() }).has_gap);
}

#[test]
fn rings_shrink_when_routes_are_added() {
    let routes = routes();
    (0..100).for_each(|_| record(&routes, &outcome("a.test/", 200, Some(1))));
    let mut large = table(1, 1);
    for number in ROUTES.len()..swarm_model::MAX_ROUTES {
        let route = format!("s{number}.test:80/http").parse().unwrap();
        large.routes.push(RouteEntry { route, ..large.routes[0].clone() });
    }
    routes.replace(&large);
    assert_eq!(paths(&routes, all()).len(), 20);
}

#[test]
fn requests_are_selected_by_host_failure_time_and_number() {
    let routes = routes();
    let mut truncated = outcome("me:secret@A.test:80/truncated?secret", 200, Some(1));
    truncated.cause = Some(Cause::Truncated);
    record(&routes, &truncated);
    routes.table().route(None).record(&outcome("a.test/unrouted", 400, None));
    routes.table().route(Some(1)).record(&outcome("x.b.test/x", 500, Some(1)));
    routes.table().route(Some(1)).record(&outcome("y.b.test/y", 200, Some(1)));
    let of_host = |host: &str| paths(&routes, LogQuery { host: host.parse().ok(), ..all() });
    assert_eq!(of_host("a.test"), ["/truncated", "/unrouted"]);
    assert_eq!(of_host("x.b.test"), ["/x"]);
    assert_eq!(of_host("*.b.test"), ["/x", "/y"]);
    assert_eq!(paths(&routes, LogQuery { only_failed: true, ..all() }), ["/truncated", "/x"]);
    assert_eq!(paths(&routes, LogQuery { tail: Some(1), ..all() }), ["/y"]);
    assert!(paths(&routes, LogQuery { since_ns: u64::MAX, ..all() }).is_empty());
}

#[test]
fn follower_gets_each_request_once_and_learns_only_of_its_own_gaps() {
    let routes = routes();
    record(&routes, &outcome("a.test/early", 200, Some(1)));
    let first = routes.read_log(&all());
    record(&routes, &outcome("a.test/late", 200, Some(1)));
    assert_eq!(paths(&routes, after(&first)), ["/late"]);
    assert!(paths(&routes, after(&LogPage::default())).is_empty(), "older than the follower");

    (1..MAX_RING_RECORDS).for_each(|_| record(&routes, &outcome("a.test/", 200, Some(1))));
    assert!(!routes.read_log(&after(&first)).has_gap);
    record(&routes, &outcome("a.test/", 200, Some(1)));
    assert!(routes.read_log(&after(&first)).has_gap);
    let unaffected = [
        LogQuery { only_failed: true, ..after(&first) },
        LogQuery { host: "x.b.test".parse().ok(), ..after(&first) },
        LogQuery { services: Some([service(2)].into()), ..after(&first) },
    ];
    assert!(unaffected.iter().all(|query| !routes.read_log(query).has_gap));
}

#[test]
fn new_owner_of_a_host_gets_no_request_of_its_predecessor() {
    let routes = routes();
    record(&routes, &outcome("a.test/ended", 200, Some(1)));
    routes.replace(&table(2, 2));
    for (url, task) in [("a.test/open", Some(1)), ("a.test/held", None), ("a.test/reused", Some(2))] {
        let mut earlier = outcome(url, 502, task);
        earlier.duration = Duration::from_secs(600);
        record(&routes, &earlier);
    }
    routes.table().route(None).record(&outcome("a.test/unrouted", 400, None));
    record(&routes, &outcome("a.test/new", 200, Some(2)));
    let of_service = |number| paths(&routes, LogQuery { services: Some([service(number)].into()), ..all() });
    assert_eq!(of_service(1), ["/ended", "/open"]);
    assert_eq!(of_service(2), ["/new"]);
}

#[test]
fn task_keeps_its_name_after_it_has_left_and_its_address_is_reused() {
    let routes = routes();
    routes.replace(&table(1, 2));
    record(&routes, &outcome("a.test/", 502, Some(1)));
    routes.replace(&table(2, 1));
    record(&routes, &outcome("a.test/", 200, Some(1)));
    let tasks = routes.read_log(&all()).requests.into_iter().filter_map(|request| request.task);
    assert_eq!(Vec::from_iter(tasks.map(|task| task.endpoint_name.to_string())), ["task-1-1", "task-2-1"]);
}

#[test]
fn results_are_those_of_the_current_tasks() {
    let routes = routes();
    for (status, task) in [(500, Some(1)), (503, None), (404, Some(1)), (308, None), (499, Some(1))] {
        record(&routes, &outcome("a.test/", status, task));
    }
    routes.replace(&table(1, 1));
    let results = &routes.recent_results()["a.test"];
    assert_eq!((results.error_ages_ms.len(), results.other_ages_ms.len()), (2, 1));

    routes.replace(&table(1, 2));
    let mut earlier = outcome("a.test/", 500, Some(1));
    earlier.duration = Duration::from_secs(600);
    record(&routes, &earlier);
    assert!(routes.recent_results()["a.test"].error_ages_ms.is_empty());
}

#[test]
fn client_that_gives_up_on_a_task_that_hangs_counts_as_a_failure() {
    let routes = routes();
    for (path, seconds, latency) in
        [("/impatient", 9, None), ("/hangs", 10, None), ("/download", 60, Some(1))]
    {
        let mut left = outcome(&format!("a.test{path}"), 499, Some(1));
        left.cause = Some(Cause::ClientLeft);
        left.duration = Duration::from_secs(seconds);
        left.latency = latency.map(Duration::from_secs);
        record(&routes, &left);
    }
    assert_eq!(paths(&routes, LogQuery { only_failed: true, ..all() }), ["/hangs"]);
}

#[test]
fn name_checks_of_managers_are_not_logged() {
    let routes = routes();
    let own = swarm_model::HttpChallenge::of_cluster(swarm_model::Id::from_random([1; 16])).token;
    for token in [own.as_str(), "of-ca"] {
        record(&routes, &outcome(&format!("a.test/.well-known/acme-challenge/{token}"), 200, None));
    }
    assert_eq!(paths(&routes, all()), ["/.well-known/acme-challenge/of-ca"]);
}

#[test]
fn history_counts_failures_and_does_not_pass_to_the_next_service() {
    let routes = routes();
    let counted = |owner: u8| {
        let history = routes.histories(&[("a.test".to_owned(), service(owner))].into()).remove("a.test")?;
        let requests = history.intervals.iter().flat_map(|interval| &interval.latencies).map(|one| one.1);
        Some((requests.sum::<u32>(), history.intervals.iter().map(|interval| interval.errors).sum::<u32>()))
    };
    for status in [200, 404, 502] {
        record(&routes, &outcome("a.test/", status, Some(1)));
    }
    record(&routes, &outcome("a.test/", 308, None));
    assert_eq!((counted(1), counted(2)), (Some((3, 1)), None));
    routes.replace(&table(2, 2));
    assert_eq!((counted(1), counted(2)), (None, Some((0, 0))));
}
