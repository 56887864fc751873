//! Many parallel changes while the leader fails.

use crate::harness::{Host, WorkerHost, request_id, spec};
use crate::poll::until;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use swarm_proto::v1;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Response, Status};

const NETWORKS: usize = 300;
const ATTACHES: usize = 700;
/// Changes that run in parallel, as from many clients.
const AT_ONCE: usize = 200;
/// The leader is killed after this many changes.
const CONFIRMED_BEFORE_CRASH: u32 = 150;
/// For all changes together. On a busy machine the managers may need many elections.
const DEADLINE: Duration = Duration::from_secs(120);

/// Repeats a call until its result is known, as a node does. The call must send the same request ID each time.
async fn confirmed<T, F: Future<Output = Result<Response<T>, Status>>>(
    deadline: Instant,
    mut call: impl FnMut() -> F,
) -> T {
    loop {
        match call().await {
            Ok(response) => return response.into_inner(),
            Err(status) => {
                let unknown = matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded);
                assert!(unknown, "the change was rejected: {status:?}");
                assert!(Instant::now() < deadline, "the change was not confirmed in time: {status:?}");
                sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

fn all_different<T: Ord + Debug>(what: &str, values: impl Iterator<Item = T>) {
    let mut seen = BTreeSet::new();
    for value in values {
        assert!(!seen.contains(&value), "{what} was given out twice: {value:?}");
        seen.insert(value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousand_changes_while_the_leader_is_killed() {
    let first = Host::first_with_short_elections().await;
    let hosts = [Host::joined(&first, "n2").await, Host::joined(&first, "n3").await];
    first.create_network("shared").await.unwrap();
    let workers = [WorkerHost::joined(&first, "w1").await, WorkerHost::joined(&hosts[0], "w2").await];
    let (turns, done) = (Arc::new(Semaphore::new(AT_ONCE)), Arc::new(Semaphore::new(0)));
    let deadline = Instant::now() + DEADLINE;
    // One connection from each node to each manager, as in a real cluster: managers limit connections per node.
    let controls = [hosts[0].control().await, hosts[1].control().await];
    let mut networks = Vec::new();
    for number in 0..NETWORKS {
        let (control, turns, done) = (controls[number % 2].clone(), turns.clone(), done.clone());
        networks.push(tokio::spawn(async move {
            let _turn = turns.acquire().await.unwrap();
            let request = v1::CreateNetworkRequest {
                spec: Some(spec(&format!("net{number}"))),
                request_id: request_id(),
                is_ingress: false,
            };
            let create = || async { control.clone().create_network(request.clone()).await };
            let network = confirmed(deadline, create).await.network.unwrap();
            done.add_permits(1);
            network
        }));
    }
    let mut endpoints = Vec::new();
    let mut clients = Vec::new();
    for (worker, host) in [(0, 0), (1, 0), (0, 1), (1, 1)] {
        clients.push(workers[worker].attachments(&hosts[host]).await);
    }
    // These are more than a /24 has addresses, so the network grows twice.
    for number in 0..ATTACHES {
        let (client, turns, done) = (clients[number % 4].clone(), turns.clone(), done.clone());
        endpoints.push(tokio::spawn(async move {
            let _turn = turns.acquire().await.unwrap();
            let endpoint = v1::NewEndpoint {
                id: swarm_identity::random::new_id::<swarm_model::Endpoint>().to_string(),
                network: "shared".to_owned(),
                sandbox: swarm_identity::random::new_id::<swarm_model::Node>().to_string(),
                name: format!("e{number}"),
                ..v1::NewEndpoint::default()
            };
            let request = v1::CreateEndpointsRequest { endpoints: vec![endpoint], request_id: request_id() };
            let create = || async { client.clone().create_endpoints(request.clone()).await };
            let endpoint = confirmed(deadline, create).await.endpoints.remove(0);
            done.add_permits(1);
            endpoint
        }));
    }
    let enough = timeout_at(deadline, done.acquire_many(CONFIRMED_BEFORE_CRASH)).await;
    drop(enough.expect("too few changes were confirmed before the crash").unwrap());
    let dead = first.crash();
    let (mut made, mut attached) = (Vec::new(), Vec::new());
    for task in networks {
        made.push(task.await.unwrap());
    }
    for task in endpoints {
        attached.push(task.await.unwrap());
    }
    all_different("a VNI", made.iter().map(|network| network.vni));
    all_different("a subnet", made.iter().flat_map(|n| n.subnets.iter().map(|s| s.cidr.clone())));
    all_different("an address", attached.iter().flat_map(|endpoint| endpoint.addresses.clone()));
    all_different("a MAC", attached.iter().map(|endpoint| endpoint.mac.clone()));
    let back = dead.restart().await;
    for host in [&hosts[0], &hosts[1], &back] {
        until("every manager has all confirmed changes", async || {
            sleep(Duration::from_millis(50)).await;
            host.manager.read(|state| {
                let networks = made.iter().all(|n| state.network(&n.id.parse().unwrap()).is_some());
                let endpoints = attached.iter().all(|e| state.endpoint(&e.id.parse().unwrap()).is_some());
                state.check_invariants().unwrap();
                (networks && endpoints).then_some(())
            })
        })
        .await;
    }
}
