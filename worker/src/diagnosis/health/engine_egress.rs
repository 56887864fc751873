//! Reads the NAT rules of this host for `swarm_health::engine_network`, and pings the default gateway from a task if they leave doubt.

use crate::context::WorkerContext;
use crate::context::engine_setup::EngineSetup;
use crate::context::health_board::Due;
use std::error::Error;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};
use swarm_engine::client::DockerClient;
use swarm_health::engine_network::{BridgeEgress, GatewayPings, Masquerading};
use swarm_kernel::{KernelError, answers_ping, list_rules};
use swarm_model::TaskState;
use swarm_netns::NetNs;
use swarm_overlay::other_firewalls::Chains;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The time between two readings. Each starts `nft` a few times.
const READ_EVERY: Duration = Duration::from_secs(60);
/// An examination waits this long for a reading, after it has waited for the engine.
const DEADLINE: Duration = Duration::from_millis(2500);

type ReadError = Box<dyn Error + Send + Sync>;

#[derive(Default)]
pub(super) struct EgressCheck {
    /// The engine's bridges that tasks use, and that no NAT rule names.
    pub(super) bridges: Vec<BridgeEgress>,
    read_at: Option<Instant>,
}

impl EgressCheck {
    /// Reads the bridges again if that is due. If the reading fails, the previous one stays valid.
    pub(super) async fn refresh(&mut self, host: &WorkerContext, due: Due) {
        let has_tasks = host
            .cluster
            .assignments
            .read(|assigned| assigned.tasks.values().any(|task| task.status.state == TaskState::Running));
        let Some(setup) = host.engine.setup().filter(|_| has_tasks && host.engine.is_served()) else {
            self.bridges.clear();
            return;
        };
        if due == Due::Interval && self.read_at.is_some_and(|at| at.elapsed() < READ_EVERY) {
            return;
        }
        self.read_at = Some(Instant::now());
        match timeout(DEADLINE, read(host, &setup)).await {
            Ok(Ok(bridges)) => self.bridges = bridges,
            Ok(Err(e)) => tracing::debug!("cannot check the outbound traffic of tasks: {e}"),
            Err(_) => tracing::debug!("the check of the outbound traffic of tasks timed out"),
        }
    }
}

async fn read(host: &WorkerContext, setup: &EngineSetup) -> Result<Vec<BridgeEgress>, ReadError> {
    let mut bridges = Vec::new();
    let Some(rules) = spawn_blocking(nat_rules).await?? else { return Ok(bridges) };
    for network in &setup.own_networks {
        let Some(subnet) = network.egress_subnet() else { continue };
        let masquerading = Masquerading::of(subnet, &rules);
        if masquerading == Masquerading::Yes {
            continue;
        }
        let Some(task) = namespace_of_a_task(host, &setup.docker, &network.name).await? else { continue };
        let answered = ping_gateway(&task).await?;
        bridges.push(BridgeEgress { network: network.name.clone(), subnet, masquerading, answered });
    }
    Ok(bridges)
}

/// The tables of other programs that can masquerade. `None` if the host has NAT rules of `iptables-legacy`, which `nft` cannot read.
fn nat_rules() -> Result<Option<String>, KernelError> {
    let legacy_tables = std::fs::read_to_string("/proc/thread-self/net/ip_tables_names").unwrap_or_default();
    if legacy_tables.lines().any(|table| table == "nat") {
        return Ok(None);
    }
    let chains = Chains::read(&list_rules(&["list", "chains"])?);
    let mut rules = String::new();
    for table in chains.source_nat_tables() {
        // `-t` leaves out the elements of sets, which may be many.
        let words: Vec<&str> = ["-t", "list", "table"].into_iter().chain(table.split(' ')).collect();
        rules += &list_rules(&words)?;
    }
    Ok(Some(rules))
}

/// The network namespace of one running task on this network of the engine.
async fn namespace_of_a_task(
    host: &WorkerContext,
    docker: &DockerClient,
    network: &str,
) -> Result<Option<NetNs>, ReadError> {
    // The description of a container does not list the engine's gateway network.
    let connected = docker.inspect_network(network).await?.containers;
    let is_task = |container: &&String| host.task_board.containers.task_of(container).is_some();
    let Some(container) = connected.keys().find(is_task) else { return Ok(None) };
    let details = docker.inspect_container(container).await?;
    Ok(Some(NetNs::open(&details.network_settings.sandbox_key)?))
}

async fn ping_gateway(task: &NetNs) -> Result<GatewayPings, ReadError> {
    let Some(gateway) = spawn_blocking(default_gateway).await?? else { return Ok(GatewayPings::default()) };
    let ping = move || answers_ping(gateway);
    let (of_host, of_task) = tokio::join!(spawn_blocking(ping), task.run_async(ping));
    Ok(GatewayPings { of_host: of_host??, of_task: of_task?? })
}

fn default_gateway() -> Result<Option<Ipv4Addr>, KernelError> {
    let mut gateways = swarm_kernel::interfaces()?.into_iter().flat_map(|interface| interface.gateways);
    Ok(gateways.find_map(|gateway| if let IpAddr::V4(v4) = gateway { Some(v4) } else { None }))
}
