//! Sessions with managers: messages, and what happens when a manager is lost.

use super::manager::MockManager;
use super::world::{on_a_host, until};
use swarm_model::{Assignment, Change, Lineage};
use tonic::Status;

#[test]
fn session_brings_complete_assignment_then_changes() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        until("the network", || worker.networks().iter().any(|n| n.name == "net")).await;
        manager.add_network(2, "second", |_| {});
        until("a change", || worker.networks().iter().any(|n| n.name == "second")).await;
        until("heartbeats", || manager.table.lock().heartbeats > 3).await;
        let revision = manager.table.lock().assigned.revision;
        until("the acknowledgement", || manager.table.lock().programmed == revision).await;
        let status = worker.status();
        assert_eq!((status.revision, status.session_error.as_str()), (revision, ""));
        assert!(status.session_manager.is_some());
        let register = manager.table.lock().registered[0].clone();
        assert_eq!((register.hostname.as_str(), register.data_path_addr.as_str()), ("mock", "192.0.2.1"));
        worker.shutdown().await;
    });
}

#[test]
fn gap_restarts_the_session_with_a_complete_assignment() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let worker = host.worker(&[&manager]).await;
        until("a session", || worker.status().session_manager.is_some() && worker.status().revision > 0)
            .await;
        manager.send_to_all(&Assignment::Incremental {
            applies_to: 70,
            results_in: 71,
            changes: Vec::<Change>::new(),
        });
        until("a second session", || manager.table.lock().registered.len() == 2).await;
        manager.add_network(1, "after", |_| {});
        until("the network added after that", || worker.networks().iter().any(|n| n.name == "after")).await;
        worker.shutdown().await;
    });
}

#[test]
fn manager_of_former_epoch_is_left_for_one_of_the_later() {
    on_a_host(|host| async move {
        let past = MockManager::start().await;
        let present = MockManager::start().await;
        let later = Lineage::default().after_recovery(7);
        present.table.lock().assigned.settings.lineage = later.clone();
        let worker = host.worker(&[&past]).await;
        until("a session with the past", || worker.status().revision > 0).await;
        worker.expect_epoch(later.clone());
        worker.set_seeds(vec![past.addr.clone(), present.addr.clone()]);
        until("a session with the present", || present.sessions() == 1).await;
        assert_eq!((past.sessions(), worker.status().lineage), (0, later));
        worker.shutdown().await;
    });
}

#[test]
fn lost_manager_is_replaced_and_own_manager_is_preferred() {
    check_lost_manager(std::time::Duration::from_secs(60));
}

#[test]
fn lost_manager_is_replaced_in_time() {
    check_lost_manager(std::time::Duration::from_secs(3));
}

fn check_lost_manager(limit: std::time::Duration) {
    on_a_host(move |host| async move {
        let first = MockManager::start().await;
        let second = MockManager::with_table(first.table.clone()).await;
        let third = MockManager::with_table(first.table.clone()).await;
        let worker = host.worker(&[&first, &second]).await;
        until("a session", || first.sessions() + second.sessions() == 1).await;
        let (lost, left) = if first.sessions() == 1 { (&first, &second) } else { (&second, &first) };
        until("the complete assignment", || worker.status().revision > 0).await;
        lost.kill();
        let began = std::time::Instant::now();
        until("a session with another manager", || left.sessions() + third.sessions() == 1).await;
        assert!(began.elapsed() < limit, "{:?}", began.elapsed());
        left.kill();
        until("a session with the third manager", || third.sessions() == 1).await;
        let own = MockManager::with_table(first.table.clone()).await;
        worker.set_own_manager(Some(own.addr.clone()));
        until("a session with the node's own manager", || own.sessions() == 1 && third.sessions() == 0).await;
        let own = Some(super::world::Host::node());
        until("the status names the manager", || worker.status().session_manager == own).await;
        worker.shutdown().await;
    });
}

#[test]
fn new_address_and_named_manager_begin_a_new_session() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let worker = host.worker(&[&manager]).await;
        until("a session", || worker.status().revision > 0).await;
        let moved = "192.0.2.9".parse().unwrap();
        worker.set_addresses(super::world::addresses(moved));
        until("a second session", || manager.table.lock().registered.len() == 2).await;
        let registered = manager.table.lock().registered.clone();
        let said = |n: usize| (registered[n].addr.clone(), registered[n].data_path_addr.clone());
        assert_eq!((said(0), said(1)), (both("192.0.2.1"), both("192.0.2.9")));
        let last: Vec<_> = registered.iter().map(|r| r.last_session.as_deref()).collect();
        assert_eq!(last, [Some(""), Some("mock")]);
        // A manager named by an operator is preferred to one that works.
        let other = MockManager::with_table(manager.table.clone()).await;
        worker.set_seeds(vec![manager.addr.clone(), other.addr.clone()]);
        worker.prefer_managers(vec![other.addr.clone()]);
        until("a session with the named manager", || other.sessions() == 1).await;
        worker.shutdown().await;
    });
}

fn both(addr: &str) -> (String, String) {
    (addr.to_owned(), addr.to_owned())
}

#[test]
fn silent_manager_is_left_for_another() {
    on_a_host(|host| async move {
        // Accepts connections and never answers.
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let manager = MockManager::start().await;
        let mut config = host.config(&[&manager]);
        config.seeds.insert(0, silent.local_addr().unwrap().to_string());
        let dial = std::sync::Arc::new(super::world::PlainDial);
        let worker = crate::Worker::start(config, dial).await.unwrap();
        until("a session with the manager that answers", || manager.sessions() == 1).await;
        worker.shutdown().await;
    });
}

#[test]
fn older_complete_assignment_is_refused_at_first() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.add_network(1, "net", |_| {});
        let worker = host.worker(&[&manager]).await;
        until("the network", || worker.networks().iter().any(|n| n.name == "net")).await;
        let behind = MockManager::start().await;
        manager.kill();
        worker.set_own_manager(Some(behind.addr.clone()));
        until("the worker has tried the manager that is behind", || behind.table.lock().registered.len() > 1)
            .await;
        assert!(worker.networks().iter().any(|n| n.name == "net"));
        until("the status says why", || worker.status().session_error.contains("behind")).await;
        worker.shutdown().await;
    });
}

#[test]
fn worker_registers_again_after_its_session_ends() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        let worker = host.worker(&[&manager]).await;
        until("a session", || worker.status().revision > 0).await;
        for (number, status) in
            [Status::invalid_argument("a session begins with Register"), Status::aborted("a newer session")]
                .into_iter()
                .enumerate()
        {
            manager.end_sessions(&status);
            until("the worker has registered again", || manager.table.lock().registered.len() == number + 2)
                .await;
        }
        manager.add_network(1, "after", |_| {});
        until("the network added after that", || worker.networks().iter().any(|n| n.name == "after")).await;
        worker.shutdown().await;
    });
}

#[test]
fn refused_worker_retries_more_slowly_and_gets_in_later() {
    on_a_host(|host| async move {
        let manager = MockManager::start().await;
        manager.table.lock().refuse_sessions = Some(Status::unavailable("too many sessions"));
        let worker = host.worker(&[&manager]).await;
        until("the status says why", || worker.status().session_error.contains("too many sessions")).await;
        let (began, before) = (std::time::Instant::now(), manager.table.lock().refused);
        until("the worker has asked four more times", || manager.table.lock().refused >= before + 4).await;
        assert!(began.elapsed() > std::time::Duration::from_millis(300), "{:?}", began.elapsed());
        manager.table.lock().refuse_sessions = None;
        until("a session", || worker.status().revision > 0).await;
        worker.shutdown().await;
    });
}
