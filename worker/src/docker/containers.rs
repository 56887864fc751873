//! Updates the engine's containers on the cluster's networks: gives them their names, releases endpoints that the engine has removed while the
//! daemon was stopped, and starts containers that failed to start because the daemon or the managers were unavailable.

use super::api::{ContainerDetails, ContainerSummary, EndpointSettings};
use super::client::DockerClient;
use super::health::ContainerHealth;
use super::labels;
use super::names::{DEFAULT_NETWORK, names, names_of_starting, names_on_engine_networks, search_order};
use super::ports::{self, publish};
use super::transport::DockerError;
use super::{RECHECK, RETRY};
use crate::concurrency::turns::in_turn;
use crate::context::WorkerContext;
use crate::context::engine_status::ContainerFiles;
use crate::files::bounded::read_beginning;
use crate::sandbox::{self, EndpointRef};
use crate::service_tasks::kill_if_replaced;
use crate::store::Stage;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_engine::failure::is_plugin_unavailable;
use swarm_engine::outline::ContainerOutline;
use swarm_model::{EndpointId, NetworkId, SandboxId};
use swarm_overlay::dns::{ContainerNetworks, HostChange, SearchChange, SearchedNetwork};
use swarm_overlay::resolv_conf::ResolvConf;
use swarm_services::ContainerRole;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// How many containers are named at a time.
const MAX_CONCURRENT_NAMINGS: usize = 16;
/// After this time without an answer about one container, the next one is handled too.
const LONGEST_TURN: Duration = Duration::from_secs(1);
/// The deadline for requests that the engine answers at once unless a container hangs.
const ANSWER_DEADLINE: Duration = Duration::from_secs(5);

pub(super) struct Containers {
    host: Arc<WorkerContext>,
    docker: DockerClient,
    turns: Arc<Semaphore>,
    pub(super) health: Arc<ContainerHealth>,
    /// The outline of each running container at its last complete naming, by id.
    named: Arc<Mutex<BTreeMap<String, ContainerOutline>>>,
}

impl Containers {
    pub(super) fn new(host: &Arc<WorkerContext>, docker: &DockerClient) -> Self {
        Self {
            host: host.clone(),
            docker: docker.clone(),
            turns: Arc::new(Semaphore::new(MAX_CONCURRENT_NAMINGS)),
            health: ContainerHealth::new(host),
            named: Arc::default(),
        }
    }

    /// Checks all containers. False if they have to be checked again soon.
    pub(super) async fn check_all(&self) -> Result<bool, DockerError> {
        let running = self.docker.running_containers().await?;
        let has_lent_interfaces = !sandbox::engine_ids(&self.host, Stage::Lent).is_empty();
        let unlisted = not_listed(sandbox::engine_ids(&self.host, Stage::Held), &running);
        // A container that is being started is not listed yet, and an earlier daemon may have got its last network event.
        let has_starting = has_lent_interfaces || !unlisted.is_empty();
        let removed = removed_by_engine(&self.docker, unlisted).await;
        if let Ok(endpoints) = &removed {
            for endpoint in endpoints {
                tracing::info!(
                    "releasing the endpoint of a container that was disconnected while swarmd was stopped"
                );
                sandbox::release_endpoint(self.host.clone(), EndpointRef::ById(endpoint.clone())).await;
            }
        }
        let ids: BTreeSet<&str> = running.iter().map(|container| container.id.as_str()).collect();
        self.host.engine.keep_containers(|id| ids.contains(id));
        self.health.keep(|id| ids.contains(id));
        self.forget_names_except(&ids);
        self.named.lock().retain(|id, _| ids.contains(id.as_str()));
        self.check_tasks(&running);
        let has_unnamed = sandbox::has_unnamed_containers(&self.host);
        for listed in running {
            let is_of_task = self.host.task_board.containers.task_of(&listed.id).is_some();
            if has_unnamed || needs_naming(&listed, is_of_task, self.named.lock().get(&listed.id)) {
                self.spawn_naming(listed.id, None);
            }
        }
        Ok(!has_starting && !has_unnamed)
    }

    fn forget_names_except(&self, running: &BTreeSet<&str>) {
        let directory = &self.host.served.directory;
        let known: Vec<String> = directory.read().host().engine().containers().cloned().collect();
        for id in known.into_iter().filter(|id| !running.contains(id.as_str())) {
            directory.change_host(HostChange::DropContainer(id));
        }
    }

    /// Catches up on events about the containers of tasks that the engine has dropped, or sent while the daemon was stopped.
    fn check_tasks(&self, running: &[ContainerSummary]) {
        let mut current = BTreeMap::new();
        for listed in running {
            kill_if_replaced(&self.host, &self.docker, &listed.id);
            if let Some((task, ContainerRole::Current)) = self.host.task_board.containers.find(&listed.id) {
                current.insert(task, ContainerOutline::of_listed(listed));
            }
        }
        self.host.task_board.note_running(&current);
    }

    /// Handles an event of the engine about a container.
    pub(super) fn note_event(&self, container: &str, action: &str) {
        self.host.task_board.note_container_event(container);
        match action {
            "create" => self.host.task_board.containers.created.notify_one(),
            "start" => kill_if_replaced(&self.host, &self.docker, container),
            // A health check may have ended.
            "exec_die" if self.health.lacks_events(container) => {
                self.spawn_naming(container.to_owned(), None)
            }
            _ => {}
        }
    }

    /// Starts containers with a restart policy that could not start because the daemon or the managers were
    /// unavailable: Docker tries only once. Returns the pause before the next call, which is needed
    /// if no manager is reached or a container has failed to start again.
    pub(super) async fn start_failed(&self) -> Result<Option<Duration>, DockerError> {
        if !self.host.cluster.managers.no_session_reason().is_empty() {
            return Ok(Some(RETRY));
        }
        let mut retry_after = None;
        for ContainerSummary { id, .. } in self.docker.all_containers("status", &["exited"]).await? {
            let inspection = timeout(ANSWER_DEADLINE, self.docker.inspect_container(&id)).await;
            let Ok(Ok(found)) = inspection else { continue };
            if found.restarts() && is_plugin_unavailable(&found.state.error) {
                let name = found.name;
                match self.docker.start_container(&id).await {
                    Ok(()) => tracing::info!(
                        "started container \"{name}\", which had failed to start without its network"
                    ),
                    Err(e) => {
                        tracing::info!("could not restart container \"{name}\": {e}");
                        retry_after = Some(RECHECK);
                    }
                }
            }
        }
        Ok(retry_after)
    }

    /// Names a container in a task of its own, because the engine describes a container only when no other operation on it is in progress.
    /// `joined` is a network that the container has just joined. The engine describes networks at once, so on that network the container
    /// gets its name while it is still being started.
    pub(super) fn spawn_naming(&self, container: String, joined: Option<String>) {
        let (host, docker, turns) = (self.host.clone(), self.docker.clone(), self.turns.clone());
        let (health, named) = (self.health.clone(), self.named.clone());
        self.host.tasks.spawn(async move {
            let naming = async {
                if let Some(network) = joined {
                    name_starting(&host, &docker, &network, &container).await;
                }
                // Without an answer there are no names yet: `check_all` tries again.
                let requested_at = health.begin_request();
                let Ok(found) = docker.inspect_container(&container).await else { return };
                // A concurrent `check_all` may forget this container's names and health, and it forgets the outline last. The outline is
                // stored first here, so it never outlives them, and the next check names the container again.
                if let Some(outline) = ContainerOutline::of_inspected(&found) {
                    named.lock().insert(container.clone(), outline);
                }
                if !apply_inspection(&host, &health, requested_at, &found).await {
                    named.lock().remove(&container);
                }
            };
            tokio::select! {
                () = in_turn(&turns, LONGEST_TURN, naming) => {}
                () = host.tasks.stop.cancelled() => {}
            }
        });
    }
}

/// Gives an inspected container its names, readiness and ports. False if that has to be repeated.
async fn apply_inspection(
    host: &Arc<WorkerContext>,
    health: &Arc<ContainerHealth>,
    requested_at: u64,
    found: &ContainerDetails,
) -> bool {
    host.engine.set_files(&found.id, files(found));
    let endpoints = cluster_endpoints(host, found);
    let sandbox = endpoints.values().next().map(|(sandbox, _)| *sandbox);
    // A sandbox gets its search domains only while it is open.
    let mut is_complete = sandbox.is_none_or(|sandbox| host.sandboxes.live.get(sandbox).is_some());
    learn_names(host, found, sandbox, &endpoints);
    if let Some(sandbox) = sandbox {
        health.inspected(sandbox, requested_at, found);
    }
    for (address, container_names) in names(found) {
        let Some(&(id, endpoint)) = endpoints.get(&address) else { continue };
        if let Err(e) = labels::apply(host, id, endpoint, found).await {
            tracing::warn!("the labels of container {} are not applied: {e}", found.id);
            is_complete = false;
        }
        if let Err(e) = sandbox::name_container(host, id, endpoint, container_names).await {
            tracing::warn!("the name of container {} is not registered yet: {e}", found.id);
            is_complete = false;
        }
    }
    publish(host, found, sandbox).await;
    is_complete
}

type ClusterEndpoints = BTreeMap<IpAddr, (SandboxId, EndpointId)>;

/// The container's endpoints on cluster networks. Its addresses do not identify them, because a network of the engine may have the same subnet.
fn cluster_endpoints(host: &WorkerContext, found: &ContainerDetails) -> ClusterEndpoints {
    let find = |settings: &EndpointSettings| {
        Some((settings.ip_address.parse().ok()?, sandbox::find_container(host, &settings.endpoint_id)?))
    };
    found.network_settings.networks.values().filter_map(find).collect()
}

/// Whether a regular check inspects this container. `named`: its outline when it was last named.
fn needs_naming(listed: &ContainerSummary, is_of_task: bool, named: Option<&ContainerOutline>) -> bool {
    // Publishing may have failed.
    if listed.labels.contains_key(ports::LABEL) {
        return true;
    }
    match named {
        // A task keeps its names. Other containers can be renamed without a change of their outline.
        Some(named) => !is_of_task || *named != ContainerOutline::of_listed(listed),
        // Containers have no names on the default network.
        None => listed.network_settings.networks.keys().any(|network| network != DEFAULT_NETWORK),
    }
}

/// Learns which names the container has on the engine's own networks, in which order its networks and domains are searched,
/// and where its engine forwards other names.
fn learn_names(
    host: &WorkerContext,
    found: &ContainerDetails,
    sandbox: Option<SandboxId>,
    endpoints: &ClusterEndpoints,
) {
    let cluster_network_of = |ip| {
        let (_, endpoint) = *endpoints.get(&ip)?;
        host.cluster.assignments.read(|assigned| {
            let network = assigned.endpoints.get(&endpoint)?.network;
            Some((network, assigned.networks.get(&network).is_some_and(|network| network.spec.internal)))
        })
    };
    let names = names_on_engine_networks(found, |ip| cluster_network_of(ip).is_some());
    // Containers only receive connections on `ingress`.
    let is_ingress = |id: &NetworkId| {
        host.cluster.assignments.read(|a| a.networks.get(id).is_some_and(|network| network.predefined))
    };
    let mut order = search_order(found, cluster_network_of);
    order.retain(|network| !matches!(network, SearchedNetwork::OfCluster(id) if is_ingress(id)));
    if host.task_board.containers.task_of(&found.id).is_some() {
        // Otherwise a name on a macvlan network would hide a service's virtual IP, or a name in the task's own stack.
        order.sort_by_key(|network| matches!(network, SearchedNetwork::OfEngine { .. }));
    }
    let networks = ContainerNetworks { sandbox, order: order.clone(), names };
    host.served.directory.change_host(HostChange::PutContainer(found.id.clone(), networks));
    // If the container is opened only later, it gets the order then.
    if let Some(live) = sandbox.and_then(|sandbox| host.sandboxes.live.get(sandbox)) {
        live.names.change(SearchChange::EngineOrder(order));
        if let Ok(file) = read_beginning(&found.resolv_conf_path) {
            live.names.change(SearchChange::Domains(ResolvConf::parse(&file).search_first_in_docker()));
        }
        live.names.change(SearchChange::EngineEgress(has_egress(host, found, cluster_network_of)));
        if found.host_config.dns.is_empty()
            && let Some(servers) = host.copied_resolvers(&found.resolv_conf_path)
        {
            live.names.change(SearchChange::CopiedResolvers(servers));
        }
    }
}

/// True if one of the container's networks is not internal. See [`search_order`] for `cluster_network_of`.
fn has_egress(
    host: &WorkerContext,
    found: &ContainerDetails,
    cluster_network_of: impl Fn(IpAddr) -> Option<(NetworkId, bool)>,
) -> bool {
    let setup = host.engine.setup();
    let is_external =
        |settings: &EndpointSettings| match settings.ip_address.parse().ok().and_then(&cluster_network_of) {
            Some((_, is_internal)) => !is_internal,
            None => {
                setup.as_ref().is_some_and(|setup| setup.external_networks.contains(&settings.network_id))
            }
        };
    found.network_settings.networks.values().any(is_external)
}

/// The endpoints that belong to none of these containers.
fn not_listed(endpoint_ids: Vec<String>, running: &[ContainerSummary]) -> BTreeSet<String> {
    let mut unlisted = BTreeSet::from_iter(endpoint_ids);
    for endpoint in running.iter().flat_map(|container| container.network_settings.networks.values()) {
        unlisted.remove(&endpoint.endpoint_id);
    }
    unlisted
}

/// Returns the endpoints that the engine no longer knows. This host lists them as being in containers, so the engine has removed them while
/// the daemon was stopped.
async fn removed_by_engine(
    docker: &DockerClient,
    mut endpoint_ids: BTreeSet<String>,
) -> Result<BTreeSet<String>, DockerError> {
    if endpoint_ids.is_empty() {
        return Ok(endpoint_ids);
    }
    // A container that is still being started is not in the list of containers, but it is in the engine's description of its networks.
    for network in docker.list_our_networks().await? {
        for connected in docker.inspect_network(&network.id).await?.containers.into_values() {
            endpoint_ids.remove(&connected.endpoint_id);
        }
    }
    Ok(endpoint_ids)
}

fn files(container: &ContainerDetails) -> ContainerFiles {
    ContainerFiles {
        netns: container.network_settings.sandbox_key.clone(),
        resolv_conf: container.resolv_conf_path.clone(),
    }
}

/// Names a container that is still being started. Errors are only logged, because the container is named again when it can be inspected.
async fn name_starting(host: &Arc<WorkerContext>, docker: &DockerClient, network: &str, container: &str) {
    let inspection = timeout(ANSWER_DEADLINE, docker.inspect_network(network)).await;
    let Ok(Ok(found)) = inspection else { return };
    let Some(connected) = found.containers.get(container) else { return };
    let Some((id, endpoint)) = sandbox::find_container(host, &connected.endpoint_id) else { return };
    let Some((_, container_names)) = names_of_starting(container, connected) else { return };
    // These names lack the host name, so they would remove it from the endpoint of a task that restarts.
    if sandbox::is_task_endpoint(host, id, endpoint) {
        return;
    }
    // The container's health is not known yet. If other endpoints have its name, only they should get connections for now.
    if sandbox::shares_name(host, endpoint, &container_names) {
        return;
    }
    if let Err(e) = sandbox::name_container(host, id, endpoint, container_names).await {
        tracing::debug!("the name of container {container} is not registered yet: {e}");
    }
}

#[cfg(test)]
mod tests {
    use super::super::client_tests::{DEADLINE, MockEngine, whole};
    use super::*;
    use serde_json::json;
    use swarm_engine::DRIVER;

    /// Engines since 28 list a container only some seconds after its interface has moved into it.
    #[tokio::test]
    async fn endpoint_of_a_container_that_is_not_listed_yet_is_kept() {
        let networks =
            json!([{ "Id": "n", "Name": "my_net", "Driver": DRIVER }, { "Id": "o", "Driver": "bridge" }]);
        let network = json!({ "Id": "n", "Containers": { "c": { "EndpointID": "starting", "Name": "db" } } });
        let answers = [networks, network].map(|answer| whole("200 OK", &answer.to_string()));
        let engine = MockEngine::start(answers.into());
        let listed = json!([{ "Id": "a", "NetworkSettings": { "Networks": { "my_net": { "EndpointID": "listed" } } } }]);
        let running: Vec<ContainerSummary> = serde_json::from_value(listed).unwrap();
        let held = ["listed", "starting", "gone"].map(String::from).into();
        let removed =
            removed_by_engine(&engine.client(DEADLINE).await, not_listed(held, &running)).await.unwrap();
        assert_eq!(removed, ["gone".to_owned()].into());
    }

    #[test]
    fn check_skips_unchanged_tasks_and_the_default_network() {
        let listed = |label: &str, network: &str| -> ContainerSummary {
            let networks = json!({ "Networks": { network: { "EndpointID": network } } });
            serde_json::from_value(json!({ "Labels": { label: "" }, "NetworkSettings": networks })).unwrap()
        };
        assert!(!needs_naming(&listed("other", DEFAULT_NETWORK), true, None));
        assert!(!needs_naming(&listed("other", DEFAULT_NETWORK), false, None));
        assert!(needs_naming(&listed(ports::LABEL, DEFAULT_NETWORK), false, None));
        assert!(needs_naming(&listed("other", "shop"), true, None));
        let named = ContainerOutline::of_listed(&listed("other", "shop"));
        assert!(!needs_naming(&listed("other", "shop"), true, Some(&named)));
        assert!(needs_naming(&listed("other", DEFAULT_NETWORK), true, Some(&named)));
        assert!(needs_naming(&listed("other", "shop"), false, Some(&named)));
    }
}
