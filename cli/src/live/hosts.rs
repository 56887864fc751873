//! Polls the CPU, memory and disks of all hosts while a page is open.

use super::{INTERVAL, Model, SharedModel};
use crate::client::{Client, DEADLINE, call_if_known};
use futures::{StreamExt, stream};
use serde::Serialize;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use swarm_proto::v1::{self, NodeState, answer, question};
use tokio::time::sleep;

const MIN_PAUSE: Duration = Duration::from_secs(5);
/// A large cluster is measured less often.
const NODES_PER_SECOND: usize = 20;
const MAX_CONCURRENT_NODES: usize = 64;
const NODE_DEADLINE_MS: u64 = 3_000;

/// By node ID.
pub type HostUsages = BTreeMap<String, HostUsage>;

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostUsage {
    #[serde(rename = "CPUPercent")]
    cpu_percent: Option<f64>,
    #[serde(rename = "CPUs")]
    cpus: u32,
    memory: Option<Capacity>,
    /// By directory.
    disks: BTreeMap<String, Capacity>,
    /// Why the host was not measured.
    error: String,
}

#[derive(Clone, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Capacity {
    total_bytes: u64,
    available_bytes: u64,
}

impl Capacity {
    fn new(v1::Capacity { total_bytes, available_bytes }: v1::Capacity) -> Self {
        Self { total_bytes, available_bytes }
    }
}

impl HostUsage {
    fn new(usage: v1::HostUsage) -> Self {
        let disk = |disk: v1::HostDisk| Some((disk.directory, Capacity::new(disk.capacity?)));
        Self {
            cpu_percent: usage.busy_permille.map(|permille| f64::from(permille) / 10.0),
            cpus: usage.cpus,
            memory: usage.memory.map(Capacity::new),
            disks: usage.disks.into_iter().filter_map(disk).collect(),
            error: String::new(),
        }
    }

    fn unmeasured(error: impl Into<String>) -> Self {
        Self { error: error.into(), ..Self::default() }
    }
}

/// The readings are dropped while no page is open, so that the next page does not begin with old ones.
pub async fn poll_hosts(model: &SharedModel) -> Infallible {
    loop {
        let Some(client) = model.client().filter(|_| model.has_subscribers()) else {
            model.change(|model| model.set_host_usages(HostUsages::new()));
            sleep(INTERVAL).await;
            continue;
        };
        let nodes = model.read(nodes_to_measure);
        let pause = Duration::from_secs((nodes.len() / NODES_PER_SECOND) as u64).max(MIN_PAUSE);
        let requests: Vec<_> = nodes.into_iter().map(|node| measure(&client, node)).collect();
        let usages: HostUsages =
            stream::iter(requests).buffer_unordered(MAX_CONCURRENT_NODES).collect().await;
        model.change(|model| model.set_host_usages(usages));
        sleep(pause).await;
    }
}

fn nodes_to_measure(model: &Model) -> Vec<String> {
    let is_down =
        |node: &v1::Node| node.status.as_ref().is_some_and(|status| status.state() == NodeState::Down);
    model.nodes.values().filter(|node| !is_down(node)).map(|node| node.id.clone()).collect()
}

async fn measure(client: &Client, node: String) -> (String, HostUsage) {
    let kind = Some(question::Kind::MeasureHost(v1::MeasureHost {}));
    let question = Some(v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind });
    let request = v1::AskNodeRequest { reference: node.clone(), question };
    let result = call_if_known(DEADLINE, client.control().ask_node(request)).await;
    let usage = match result.map(|response| response?.answer?.kind) {
        Ok(Some(answer::Kind::HostUsage(usage))) => HostUsage::new(usage),
        Ok(_) => HostUsage::unmeasured("the node or a manager runs an older release"),
        Err(error) => HostUsage::unmeasured(error.to_string()),
    };
    (node, usage)
}
