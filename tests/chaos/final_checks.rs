//! Checks the cluster after the faults: managers accept writes again, have the same records, and have given out
//! nothing twice.

use crate::caller::{CallOutcome, Caller};
use crate::work::{LIMIT, Workload, addresses, labels, networks};
use anyhow::{Context, Result, bail, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::time::{Duration, Instant};
use swarm_proto::v1;
use swarm_tests::{Host, within};
use tokio::runtime::Runtime;

/// I19: the cluster must work normally within this time.
const STEADY: Duration = Duration::from_secs(15);
/// The client number of the final reads at the first manager. Each further manager has the next number.
const READER: u32 = 1_000;

/// The records of one manager.
#[derive(Debug, Clone, PartialEq)]
struct Records {
    applied: u64,
    nodes: Vec<v1::Node>,
    networks: Vec<v1::Network>,
    endpoints: Vec<v1::Endpoint>,
}

/// Waits until every manager accepts a write. Returns the time until the last one did.
pub fn wait_until_writable(runtime: &Runtime, workload: &Workload) -> Result<Duration> {
    let begun = Instant::now();
    for manager in &workload.managers {
        let name = format!("after-{}", manager.host);
        let left = STEADY.saturating_sub(begun.elapsed());
        let write = || {
            let spec = v1::NetworkSpec {
                name: name.clone(),
                driver: v1::Driver::Overlay.into(),
                ..Default::default()
            };
            let request =
                v1::CreateNetworkRequest { spec: Some(spec), request_id: String::new(), is_ingress: false };
            let create = manager.control(LIMIT, |mut api| async move { api.create_network(request).await });
            match runtime.block_on(create) {
                CallOutcome::Answer(_) => Ok(()),
                // An earlier attempt was successful after all.
                CallOutcome::Refused(status) if status.code() == tonic::Code::AlreadyExists => Ok(()),
                other => bail!("{other:?}"),
            }
        };
        within(left, &format!("h{} accepts a write (I19)", manager.host), write)?;
    }
    Ok(begun.elapsed())
}

/// Detaches what the clients left attached. Then the workers must have only the sandboxes in `kept`.
pub fn detach_all(runtime: &Runtime, workload: &Workload, kept: &[String]) -> Result<()> {
    for worker in &workload.workers {
        within(STEADY, &format!("h{} detaches everything (I19)", worker.host), || {
            let left: Vec<String> =
                sandboxes(runtime, worker)?.into_iter().filter(|n| !kept.contains(n)).collect();
            for name in &left {
                runtime.block_on(addresses::detach(worker, name));
            }
            ensure!(left.is_empty(), "these sandboxes are still there: {left:?}");
            Ok(())
        })?;
    }
    Ok(())
}

fn sandboxes(runtime: &Runtime, worker: &Caller) -> Result<Vec<String>> {
    let request = v1::ListSandboxesRequest { all: true };
    match runtime.block_on(worker.local(LIMIT, |mut api| async move { api.list_sandboxes(request).await })) {
        CallOutcome::Answer(listed) => Ok(listed.sandboxes.into_iter().map(|sandbox| sandbox.name).collect()),
        other => bail!("h{} does not list its sandboxes: {other:?}", worker.host),
    }
}

/// Reads every name and address at every manager and adds the reads to the history. So acknowledged writes that were
/// lost are found.
pub fn read_all(runtime: &Runtime, workload: &Workload, hosts: &[Host]) -> Result<()> {
    let hosts: Vec<String> = hosts.iter().map(|host| host.name.clone()).collect();
    for (n, manager) in workload.managers.iter().enumerate() {
        let reader = READER + n as u32;
        let read = runtime.block_on(async {
            networks::read(workload, reader, manager, &networks::all_keys(workload)).await
                && addresses::read(workload, reader, manager, &addresses::all_keys(workload)).await
                && labels::read_all_labels(workload, reader, manager, &hosts).await
        });
        ensure!(read, "h{} does not answer reads after the faults (I19)", manager.host);
    }
    Ok(())
}

/// Waits until all managers have the same records, only the endpoints in `kept` exist, and every node is Ready. Then
/// checks that nothing was given out twice.
pub fn check_managers_agree(runtime: &Runtime, workload: &Workload, kept: &[String]) -> Result<()> {
    let check = || {
        let records =
            workload.managers.iter().map(|manager| records(runtime, manager)).collect::<Result<Vec<_>>>()?;
        let [first, others @ ..] = &records[..] else { bail!("no managers") };
        for (manager, other) in workload.managers.iter().skip(1).zip(others) {
            ensure!(first == other, "managers differ (I4): {}", difference(first, other, manager.host));
        }
        let held: BTreeSet<&str> = first.endpoints.iter().map(|endpoint| &*endpoint.name).collect();
        ensure!(
            held == kept.iter().map(|name| &**name).collect(),
            "these endpoints are left (I9): {held:?}, expected {kept:?}"
        );
        let not_ready: Vec<_> = first.nodes.iter().filter(|node| !is_ready(node)).collect();
        ensure!(not_ready.is_empty(), "these nodes are not Ready (I19): {not_ready:?}");
        Ok(records)
    };
    let (records, _) = within(STEADY, "the managers agree", check)?;
    check_uniqueness(records.first().context("no managers")?)
}

fn is_ready(node: &v1::Node) -> bool {
    node.status.as_ref().is_some_and(|status| status.state() == v1::NodeState::Ready)
}

fn records(runtime: &Runtime, manager: &Caller) -> Result<Records> {
    let answers = async {
        let cluster =
            manager.control(LIMIT, |mut api| async move { api.get_cluster(v1::GetClusterRequest {}).await });
        let nodes =
            manager.control(LIMIT, |mut api| async move { api.list_nodes(v1::ListNodesRequest {}).await });
        let networks = manager
            .control(LIMIT, |mut api| async move { api.list_networks(v1::ListNetworksRequest {}).await });
        let endpoints = manager
            .control(LIMIT, |mut api| async move { api.list_endpoints(v1::ListEndpointsRequest {}).await });
        (nodes.await, networks.await, endpoints.await, cluster.await)
    };
    let (
        CallOutcome::Answer(nodes),
        CallOutcome::Answer(networks),
        CallOutcome::Answer(endpoints),
        CallOutcome::Answer(cluster),
    ) = runtime.block_on(answers)
    else {
        bail!("h{} does not list its records", manager.host)
    };
    let (mut nodes, mut networks, mut endpoints) = (nodes.nodes, networks.networks, endpoints.endpoints);
    for node in &mut nodes {
        // These fields hold the view of the manager that answers, so they may differ.
        node.liveness = None;
        if let Some(manager) = &mut node.manager {
            manager.reachability = 0;
        }
    }
    nodes.sort_by(|a, b| a.id.cmp(&b.id));
    networks.sort_by(|a, b| a.id.cmp(&b.id));
    endpoints.sort_by(|a, b| a.id.cmp(&b.id));
    let applied = cluster.quorum.unwrap_or_default().applied;
    Ok(Records { applied, nodes, networks, endpoints })
}

fn difference(one: &Records, other: &Records, host: usize) -> String {
    fn first<T: PartialEq + Debug>(what: &str, one: &[T], other: &[T]) -> Option<String> {
        let longest = one.len().max(other.len());
        let at = (0..longest).find(|at| one.get(*at) != other.get(*at))?;
        Some(format!("{what}: {:?} and {:?}", one.get(at), other.get(at)))
    }
    let found = first("nodes", &one.nodes, &other.nodes)
        .or_else(|| first("networks", &one.networks, &other.networks))
        .or_else(|| first("endpoints", &one.endpoints, &other.endpoints));
    let found = found.unwrap_or_else(|| format!("applied: {} and {}", one.applied, other.applied));
    format!("the first and h{host}: {found}")
}

/// Checks that addresses, MACs, VNIs and the names of networks are unique (I9, I10).
fn check_uniqueness(records: &Records) -> Result<()> {
    check_unique("VNI (I10)", records.networks.iter().map(|network| (network.vni, network.id.clone())))?;
    check_unique(
        "network name",
        records.networks.iter().filter_map(|n| Some((n.spec.as_ref()?.name.clone(), n.id.clone()))),
    )?;
    check_unique(
        "address on a network (I9)",
        records.endpoints.iter().flat_map(|endpoint| {
            endpoint.addresses.iter().map(|a| ((endpoint.network.clone(), a.clone()), endpoint.id.clone()))
        }),
    )?;
    check_unique(
        "MAC on a network (I9)",
        records
            .endpoints
            .iter()
            .map(|endpoint| ((endpoint.network.clone(), endpoint.mac.clone()), endpoint.id.clone())),
    )
}

fn check_unique<K: Hash + Ord + Debug>(what: &str, pairs: impl Iterator<Item = (K, String)>) -> Result<()> {
    let mut held: BTreeMap<K, String> = BTreeMap::new();
    for (key, id) in pairs {
        if let Some(other) = held.get(&key) {
            bail!("{other} and {id} have the same {what}: {key:?}");
        }
        held.insert(key, id);
    }
    Ok(())
}
