//! A cluster of three managers: any of them responds, and one may fail.

use crate::access::user;
use crate::harness::{Host, WorkerHost, admit, spec};
use crate::poll::until;
use crate::sessions::Session;
use std::time::{Duration, Instant};
use swarm_manager::as_local_operator;
use swarm_model::Role;
use swarm_proto::v1;
use swarm_proto::v1::control_client::ControlClient;
use swarm_proto::v1::control_server::Control;
use swarm_proto::{ACCEPT_STALE, STALE};
use tonic::metadata::MetadataMap;
use tonic::{Code, Request};

async fn three() -> [Host; 3] {
    three_from(Host::first_with_lasting_sessions().await).await
}

async fn three_from(first: Host) -> [Host; 3] {
    let second = Host::joined(&first, "n2").await;
    let third = Host::joined(&second, "n3").await;
    [first, second, third]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_manager_accepts_writes_and_serves_current_reads() {
    let hosts = three().await;
    for (number, host) in hosts.iter().enumerate() {
        host.create_network(&format!("net{number}")).await.unwrap();
        for other in &hosts {
            assert!(other.networks().await.contains(&format!("net{number}")));
        }
    }
    let rotate = v1::RotateJoinTokenRequest { role: v1::Role::Worker.into(), request_id: String::new() };
    let rotated = hosts[1].control().await.rotate_join_token(rotate).await.unwrap().into_inner().token;
    assert_eq!(hosts[2].token(Role::Worker).await.to_string(), rotated);
    // On a busy machine, another manager than the first may lead by now.
    until("one manager leads, and the others are reachable", || async {
        let mut leaders = 0;
        for name in ["n1", "n2", "n3"] {
            match hosts[2].node_named(name).await.manager?.reachability() {
                v1::Reachability::Leader => leaders += 1,
                v1::Reachability::Reachable => {}
                _ => return None,
            }
        }
        (leaders == 1).then_some(())
    })
    .await;
    let quorum = hosts[1].manager.quorum().await;
    assert_eq!((quorum.voters, quorum.reachable, quorum.survives), (3, 3, 1));
}

/// How many connections the managers have accepted.
fn connections(hosts: &[Host]) -> u64 {
    hosts.iter().map(|host| host.connections.counts().accepted).sum()
}

/// Waits until new managers have opened the connections that they keep.
async fn connections_after_start(hosts: &[Host]) -> u64 {
    let deadline = Instant::now() + Duration::from_secs(10);
    let mut before = connections(hosts);
    loop {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let now = connections(hosts);
        if now == before || Instant::now() > deadline {
            return now;
        }
        before = now;
    }
}

/// Regression: each change of a node opened a connection to every other manager.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changing_a_node_opens_no_connections() {
    const CHANGES: u64 = 40;
    let hosts = three().await;
    let mut control = hosts[0].control().await;
    let before = connections_after_start(&hosts).await;
    for number in 0..CHANGES {
        let update = v1::UpdateNodeRequest {
            reference: "n2".to_owned(),
            labels_add: [("n".to_owned(), number.to_string())].into(),
            ..v1::UpdateNodeRequest::default()
        };
        control.update_node(update).await.unwrap();
    }
    let after = connections(&hosts);
    // Managers connect to each other now and then in any case.
    assert!(after - before < CHANGES / 2, "{} connections for {CHANGES} changes", after - before);
}

/// Managers ask each other for their epoch every two seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn asking_for_later_epochs_opens_no_connections() {
    const ROUNDS: u64 = 40;
    let hosts = three().await;
    let before = connections_after_start(&hosts).await;
    for _ in 0..ROUNDS {
        assert!(!hosts[0].manager.has_later_epoch().await);
    }
    let after = connections(&hosts);
    // Managers connect to each other now and then in any case.
    assert!(after - before < ROUNDS / 2, "{} connections for {ROUNDS} rounds", after - before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn worker_joins_and_has_its_session_with_a_follower() {
    let [first, second, third] = three().await;
    let worker = WorkerHost::joined(&third, "w1").await;
    let mut session = Session::open(&worker, &second, &[]).await.unwrap();
    first.create_network("web").await.unwrap();
    let (_, revision) = worker.attach(&third, "web", "a").await.unwrap();
    session.reach(revision).await;
    assert_eq!(session.networks(), ["web"]);
    assert_eq!(session.held.managers.len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_leader_disturbs_no_sessions_with_other_managers() {
    let [first, second, third] = three_from(Host::first_with_short_elections().await).await;
    let worker = WorkerHost::joined(&first, "w1").await;
    let mut session = Session::open(&worker, &second, &[]).await.unwrap();
    let dead = first.crash();
    second.create_network("after").await.expect("the write must wait for the new leader");
    let (_, revision) = worker.attach(&third, "after", "a").await.unwrap();
    // The session from before the crash continues.
    session.reach(revision).await;
    assert_eq!(session.networks(), ["after"]);
    assert_eq!(third.node_named("w1").await.status.unwrap().state(), v1::NodeState::Ready);
    until("the killed manager is shown as unreachable", async || {
        let manager = third.node_named("n1").await.manager.unwrap();
        (manager.reachability() == v1::Reachability::Unreachable).then_some(())
    })
    .await;
    let back = dead.restart().await;
    until("the killed manager is back with what it missed", async || {
        back.networks().await.contains(&"after".to_owned()).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_stays_ready_while_its_session_moves() {
    let [first, second, third] = three().await;
    let worker = WorkerHost::joined(&first, "w1").await;
    let old = Session::open(&worker, &second, &[]).await.unwrap();
    let _new = Session::open(&worker, &third, &[]).await.unwrap();
    assert_eq!(old.end().await.code(), Code::Aborted);
    assert_eq!(first.node_named("w1").await.status.unwrap().state(), v1::NodeState::Ready);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_declares_nodes_of_a_crashed_manager_lost() {
    let [first, second, third] = three_from(Host::first().await).await;
    let worker = WorkerHost::joined(&first, "w1").await;
    let _session = Session::open(&worker, &third, &[]).await.unwrap();
    let _dead = third.crash();
    until("the node is down", async || {
        let state = second.node_named("w1").await.status.unwrap().state();
        (state == v1::NodeState::Down).then_some(())
    })
    .await;
    let _session = Session::open(&worker, &second, &[]).await.unwrap();
    assert_eq!(first.node_named("w1").await.status.unwrap().state(), v1::NodeState::Ready);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_reads_without_a_quorum_fail() {
    check_calls_without_a_quorum(Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_and_reads_without_a_quorum_fail_in_time() {
    check_calls_without_a_quorum(Duration::from_secs(25)).await;
}

async fn check_calls_without_a_quorum(limit: Duration) {
    let [first, second, third] = three_from(Host::first_with_short_elections().await).await;
    drop((second.crash(), third.crash()));
    let started = tokio::time::Instant::now();
    let status = first.create_network("web").await.unwrap_err();
    assert!(matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded), "{status:?}");
    let status = first.control().await.list_networks(v1::ListNetworksRequest {}).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("no leader"), "{}", status.message());
    assert!(started.elapsed() < limit, "{:?}", started.elapsed());
    until("the leader that lost its quorum does not name itself", async || {
        let request = v1::GetClusterRequest {};
        let quorum = first.control().await.get_cluster(request).await.unwrap().into_inner().quorum.unwrap();
        assert_eq!(quorum.managers, 3);
        ((quorum.reachable, quorum.leader.as_str()) == (1, "")).then_some(())
    })
    .await;
}

/// Regression: without a quorum, each `node ls` took four seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_response_without_a_quorum_is_immediate() {
    let [first, second, third] = three_from(Host::first_with_short_elections().await).await;
    drop((second.crash(), third.crash()));
    let local = first.manager.local_control();
    until("an old answer within half a second", async || {
        let mut request = Request::new(v1::ListNodesRequest {});
        request.metadata_mut().insert(ACCEPT_STALE, "1".parse().unwrap());
        let asked = Instant::now();
        let answer = local.list_nodes(request).await.unwrap();
        assert!(answer.metadata().contains_key(STALE), "an old answer must be marked as such");
        (asked.elapsed() < Duration::from_millis(500)).then_some(())
    })
    .await;
    let mut request = Request::new(v1::ListEndpointsRequest {});
    request.metadata_mut().insert(ACCEPT_STALE, "1".parse().unwrap());
    let answer = local.list_endpoints(request).await.unwrap();
    assert!(answer.metadata().contains_key(STALE), "`top` and `ui` need the endpoints too");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn user_gets_stale_lists_from_a_restarted_manager_on_request() {
    let [first, second, third] = three_from(Host::first_with_short_elections().await).await;
    let viewer = user(&mut first.control().await, "vera", v1::UserRole::Viewer).await;
    // This write also records on disk that the user's entry is committed.
    first.create_network("web").await.unwrap();
    drop((second.crash(), third.crash()));
    let alone = first.crash().restart().await;
    let control = ControlClient::new(viewer.channel(&alone.addr.to_string()).await.unwrap());
    let listed = until("the user gets the nodes", async || {
        let mut request = Request::new(v1::ListNodesRequest {});
        request.metadata_mut().insert(ACCEPT_STALE, "1".parse().unwrap());
        control.clone().list_nodes(request).await.ok()
    })
    .await;
    assert!(listed.metadata().contains_key(STALE));
    let status = control.clone().list_nodes(v1::ListNodesRequest {}).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
}

/// Regression: a manager without its log reported for four seconds that there was no leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_manager_answers_for_one_without_state() {
    check_manager_without_state(Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manager_without_state_rejects_in_time() {
    check_manager_without_state(Duration::from_secs(1)).await;
}

async fn check_manager_without_state(limit: Duration) {
    let first = Host::first().await;
    let identity = admit(first.addr, &first.token(Role::Manager).await, "n2").await.unwrap();
    let second = Host::start(identity).await;
    let asked = Instant::now();
    let alone = second.manager.local_control().list_networks(Request::new(v1::ListNetworksRequest {})).await;
    assert_eq!(alone.unwrap_err().code(), Code::Unavailable);
    assert!(
        asked.elapsed() < limit,
        "the manager without state took too long to refuse: {:?}",
        asked.elapsed()
    );
    assert!(second.manager.other_manager_to_ask().await.is_none(), "it knows no other manager yet");
    second.manager.set_seed_addresses(vec![second.addr.to_string(), first.addr.to_string()]);
    let channel = second.manager.other_manager_to_ask().await.expect("the first manager can be asked");
    let mut request = Request::new(v1::CreateNetworkRequest {
        spec: Some(spec("web")),
        request_id: String::new(),
        is_ingress: false,
    });
    *request.metadata_mut() = as_local_operator(MetadataMap::new()).unwrap();
    ControlClient::new(channel).create_network(request).await.unwrap();
    second.manager.join_raft(&[first.addr.to_string()]).await.unwrap();
    assert!(
        second.manager.other_manager_to_ask().await.is_none(),
        "it has the state now and needs no other manager"
    );
    assert!(second.networks().await.contains(&"web".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_manager_does_not_authorize_by_old_records() {
    check_restarted_manager_alone(Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_manager_without_a_quorum_rejects_in_time() {
    check_restarted_manager_alone(Duration::from_secs(8)).await;
}

async fn check_restarted_manager_alone(limit: Duration) {
    let [first, second, third] = three_from(Host::first_with_short_elections().await).await;
    let worker = WorkerHost::joined(&first, "w1").await;
    let dead = third.crash();
    worker.dispatcher(&first).await.leave(v1::LeaveClusterRequest::default()).await.unwrap();
    drop((first.crash(), second.crash()));
    // Without the other managers, this one cannot know that the worker has left.
    let alone = dead.restart().await;
    let asked = tokio::time::Instant::now();
    let status = worker.attach(&alone, "web", "a").await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("just started"), "{}", status.message());
    assert!(asked.elapsed() < limit, "{:?}", asked.elapsed());
    let local = alone.manager.local_control();
    let seen = local.get_cluster(tonic::Request::new(v1::GetClusterRequest {})).await.unwrap();
    assert_eq!(seen.into_inner().quorum.unwrap().managers, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn managers_and_their_leader_leave_one_by_one() {
    let [first, second, third] = three_from(Host::first().await).await;
    first.manager.leave(false).await.unwrap();
    first.manager.shutdown().await;
    until("two managers are left", async || {
        let quorum = second.manager.quorum().await;
        (quorum.voters == 2 && quorum.leader.is_some()).then_some(())
    })
    .await;
    // The node's worker leaves before its manager does.
    let own_worker = WorkerHost { credentials: third.credentials.clone(), hostname: "n3".to_owned() };
    own_worker.dispatcher(&third).await.leave(v1::LeaveClusterRequest::default()).await.unwrap();
    third.manager.leave(false).await.unwrap();
    third.manager.shutdown().await;
    until("one manager is left", async || {
        let quorum = second.manager.quorum().await;
        (quorum.voters == 1 && quorum.leader == Some(second.node())).then_some(())
    })
    .await;
    second.create_network("alone").await.unwrap();
    assert_eq!(second.node_named("n3").await.manager, None);
}

/// Regression: `leave` during a join left a voter that nobody ran, so the only manager had no quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_join_costs_no_quorum() {
    let first = Host::first().await;
    for cut_ms in [0, 5, 20, 60, 150, 500] {
        let identity = admit(first.addr, &first.token(Role::Manager).await, "n2").await.unwrap();
        let second = Host::start(identity).await;
        let managers = [first.addr.to_string()];
        let joining = second.manager.join_raft(&managers);
        let _ = tokio::time::timeout(Duration::from_millis(cut_ms), joining).await;
        second.manager.undo_join(&managers).await;
        drop(second.crash());
        assert_eq!(first.manager.quorum().await.voters, 1, "cut after {cut_ms} ms");
        first.create_network(&format!("after-{cut_ms}")).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joining_manager_must_respond_with_its_identity() {
    let first = Host::first().await;
    let token = first.token(Role::Manager).await;
    let identity = admit(first.addr, &token, "n2").await.unwrap();
    let second = Host::start(identity).await;
    let dialler = swarm_identity::Dialler::new(second.credentials.clone());
    let channel = dialler.to_manager(&first.addr.to_string()).await.unwrap();
    let mut membership = v1::membership_client::MembershipClient::new(channel);
    // This is the first manager's own address: somebody responds there, but not the joining node.
    let request = v1::JoinRaftRequest { raft_id: 7, addr: first.addr.to_string() };
    let status = membership.join_raft(request).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    assert!(status.message().contains("cannot reach"), "{}", status.message());
    assert_eq!(first.manager.quorum().await.voters, 1);
    assert_eq!(first.node_named("n2").await.status.unwrap().state(), v1::NodeState::Disconnected);
    first.create_network("web").await.unwrap();
}
