//! Requests to managers that fail, do not answer, or have no leader.

use super::manager::{FailedCreate, MockManager};
use super::world::{Attached, PlainDial, attach, on_a_host, until};
use crate::{Worker, WorkerConfig};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_proto::v1;
use tokio::net::TcpListener;
use tonic::Status;

#[test]
fn failed_request_is_repeated_without_a_second_endpoint() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        manager.table.lock().failures = vec![
            FailedCreate { status: Status::unavailable("no leader at the moment"), creates: false },
            FailedCreate { status: Status::deadline_exceeded("unknown"), creates: true },
        ];
        let (path, _ns) = host.make_netns("a");
        worker.attach(attach("a", &path, "net")).await.unwrap();
        assert_eq!(manager.endpoints().len(), 1);
        assert_eq!(manager.table.lock().creates, 3);
        worker.leave().await.unwrap();
    });
}

/// Accepts connections and never answers, as a stopped process does.
async fn silent_manager() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    (listener, addr)
}

#[test]
fn request_goes_to_another_manager_if_one_is_silent() {
    check_silent_manager(Duration::from_secs(60));
}

#[test]
fn request_goes_to_another_manager_in_time() {
    check_silent_manager(Duration::from_secs(2));
}

fn check_silent_manager(limit: Duration) {
    on_a_host(move |host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let other = MockManager::with_table(manager.table.clone()).await;
        let worker = host.worker(&[&manager, &other]).await;
        let (path, _ns) = host.make_netns("a");
        manager.table.lock().unanswered_creates = 1;
        let begun = Instant::now();
        worker.attach(attach("a", &path, "net")).await.unwrap();
        assert!(begun.elapsed() < limit, "{:?}", begun.elapsed());
        assert_eq!(manager.endpoints().len(), 1);
        worker.leave().await.unwrap();
    });
}

/// With two hundred attaches at once, the only manager of a busy host answers late. Repeated requests would add to its work.
#[test]
fn request_to_the_only_manager_is_not_repeated() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        let (path, _ns) = host.make_netns("a");
        manager.table.lock().unanswered_creates = u64::MAX;
        let error = worker.attach(attach("a", &path, "net")).await.unwrap_err();
        assert!(error.to_string().starts_with("no manager answered in time"), "{error}");
        assert_eq!(manager.table.lock().creates, 1);
        worker.leave().await.unwrap();
    });
}

#[test]
fn missing_leader_is_reported() {
    check_missing_leader(Duration::from_secs(60));
}

#[test]
fn missing_leader_is_reported_in_time() {
    check_missing_leader(Duration::from_secs(5));
}

fn check_missing_leader(limit: Duration) {
    on_a_host(move |host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let (_listener, silent) = silent_manager().await;
        let config = host.config(&[&manager]);
        let seeds = config.seeds.iter().cloned().chain([silent]).collect();
        let worker = Worker::start(WorkerConfig { seeds, ..config }, Arc::new(PlainDial)).await.unwrap();
        let no_leader = || FailedCreate {
            status: Status::unavailable("the cluster has no leader: h2 and h3 do not answer"),
            creates: false,
        };
        manager.table.lock().failures = std::iter::repeat_with(no_leader).take(1_000).collect();
        let (path, _ns) = host.make_netns("a");
        let begun = Instant::now();
        let error = worker.attach(attach("a", &path, "net")).await.unwrap_err();
        assert!(begun.elapsed() < limit, "{:?}", begun.elapsed());
        assert_eq!(error.to_string(), "the cluster has no leader: h2 and h3 do not answer");
        manager.table.lock().failures.clear();
        worker.leave().await.unwrap();
    });
}

#[test]
fn without_a_session_only_a_failed_attach_is_released() {
    on_a_host(|host| async move {
        let Attached { manager, worker, ns: _ns, .. } = host.attach_one().await;
        worker.shutdown().await;
        // Managers refuse a daemon on a copy of the node's files like this. The endpoint of `a` is then the original's.
        manager.table.lock().refuse_sessions = Some(Status::already_exists("another host has the session"));
        let worker = host.worker(&[&manager]).await;
        let (path, _other) = host.make_netns("b");
        let detach = v1::DetachRequest { reference: "a".into(), network: String::new() };
        let (attached, detached) =
            tokio::join!(worker.attach(attach("b", &path, "net")), worker.detach(detach));
        detached.unwrap();
        let error = attached.unwrap_err().to_string();
        assert!(error.starts_with("the addresses are allocated"), "{error}");
        let names = || manager.endpoints().iter().map(|one| one.name.to_string()).collect::<Vec<_>>();
        until("only the name b is free again", || names() == ["a"]).await;
        manager.table.lock().refuse_sessions = None;
        worker.leave().await.unwrap();
    });
}
