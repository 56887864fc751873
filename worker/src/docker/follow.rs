//! Follows one engine while it runs: gives it the cluster's networks, and updates its containers.

use super::api::{CreateNetwork, DisconnectContainer, EngineNetwork, Event};
use super::client::{DockerClient, Events};
use super::containers::Containers;
use super::dns_setting::has_dns_setting;
use super::health::LONGEST_STOP;
use super::names::DEFAULT_NETWORK;
use super::networks::{Plan, id_of, plan};
use super::process::EngineProcess;
use super::restarts::{EngineApi, Restarts};
use super::retry_pause::RetryPause;
use super::swarm_leave::{SwarmLeave, remove_attachable};
use super::transport::DockerError;
use super::{DRIVER, RECHECK, RETRY, gateway, macvlan, offers, reconnect, standby};
use crate::cluster::task_board::find_shares;
use crate::context::WorkerContext;
use crate::context::engine_setup::EngineSetup;
use crate::served::WatchedProcess;
use crate::service_tasks::{self, TaskNetworks};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_health::EngineTrouble;
use swarm_model::{Network, NetworkId};
use swarm_netns::Process;
use swarm_overlay::dns::HostChange;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::task::AbortOnDropHandle;

/// How long the engine may take for a ping, and for a request that it serves from memory.
const DEADLINE: Duration = Duration::from_secs(30);
/// The engine keeps a network for this time after its last task. Usually the next task comes soon, as in an update.
const KEPT_AFTER_TASK: Duration = Duration::from_secs(15);
/// The time for removing all networks from the engine when the host leaves the cluster.
const WITHDRAW_WITHIN: Duration = Duration::from_secs(15);

/// Serves the engine, and returns when it has ended, or a request to it has failed.
pub(super) async fn follow(host: &Arc<WorkerContext>, engine: &EngineProcess, restarts: &Restarts) {
    let process = Process::open(engine.pid).ok().filter(|_| engine.listens());
    host.served.watch_process(WatchedProcess::Engine, process);
    *host.engine.has_dns_setting.lock() = has_dns_setting(engine);
    let offered = watch::Sender::new(None);
    let ended = tokio::select! {
        ended = serve(host, engine, restarts, offered.subscribe()) => ended,
        () = offers::follow(&host.cluster, &offered) => Ok(()),
    };
    let timed_out = matches!(ended, Err(DockerError::Timeout(_)));
    match ended {
        // An engine that still runs is asked again after a pause.
        Err(e) if engine.listens() => tracing::debug!("a request to the Docker engine failed: {e}"),
        _ => tracing::info!("the connection to the Docker engine was closed"),
    }
    if host.engine.is_served() {
        host.task_board.note_engine_ended();
    }
    // The daemon may be stopped before the next search, and its tasks would then get a grace.
    if timed_out || !engine.listens() {
        host.task_board.note_no_engine();
    }
    host.engine.set_troubles(if timed_out { vec![EngineTrouble::NoAnswer] } else { Vec::new() });
    host.engine.set_served(false);
    restarts.set_engine_api(EngineApi::Failing);
}

async fn serve(
    host: &Arc<WorkerContext>,
    engine: &EngineProcess,
    restarts: &Restarts,
    offered: watch::Receiver<Option<Vec<Network>>>,
) -> Result<(), DockerError> {
    let docker = DockerClient::connect(engine, DEADLINE).await?;
    let events = docker.events(&["network", "container"]).await?;
    restarts.set_engine_api(EngineApi::Responding(docker.clone()));
    tracing::info!(
        "providing the cluster's attachable networks to the Docker engine at {}",
        engine.socket.display()
    );
    let (containers, swarm_leave) = (Containers::new(host, &docker), SwarmLeave::default());
    let kept = BTreeMap::new();
    let networks_synced = &Notify::new();
    let follower = Follower {
        host,
        docker: docker.clone(),
        containers: &containers,
        swarm_leave,
        kept,
        networks_synced,
    };
    // Some containers may have been told to stop while this daemon was not reading the engine's events.
    match docker.past_signals(LONGEST_STOP).await {
        Ok(events) => events.iter().for_each(|Event { action, actor, .. }| {
            follower.containers.health.handle(&actor.id, action, &actor.attributes);
        }),
        Err(e) => tracing::debug!("cannot get the stopping containers from the Docker engine: {e}"),
    }
    let supervisor = service_tasks::run_while_member(host.clone(), docker.clone());
    let _supervisor = AbortOnDropHandle::new(tokio::spawn(supervisor));
    // Starting a container or removing an image can take minutes, which must not delay events.
    tokio::select! {
        ended = follow_changes(follower, events, offered) => ended,
        ended = reconnect::revive_stopped(host, &docker, &containers, networks_synced) => ended,
        ended = host.task_board.images.keep_clean(&docker, host.as_ref()) => ended,
        never = host.task_board.watch_disk(&docker) => match never {},
    }
}

/// Handles the engine's events, and keeps its networks and the names of its containers up to date.
async fn follow_changes(
    mut follower: Follower<'_>,
    mut events: Events,
    mut offered: watch::Receiver<Option<Vec<Network>>>,
) -> Result<(), DockerError> {
    let host = follower.host;
    let mut wanted_check = host.engine.wanted_check.subscribe();
    // When to next sync the networks, and check all containers.
    let mut networks_at = Instant::now();
    let mut check_at = Instant::now();
    let mut networks_pause = RetryPause::default();
    let mut uses_tunnels = host.uses_tunnels();
    let (mut revisions, mut task_network_ids) =
        (host.cluster.assignments.watch(), BTreeSet::<NetworkId>::new());
    loop {
        tokio::select! {
            Ok(()) = revisions.changed() => {
                let ids = host.cluster.assignments.read(|assigned| TaskNetworks::of(assigned)).ids();
                if ids != task_network_ids || uses_tunnels != host.uses_tunnels() {
                    uses_tunnels = host.uses_tunnels();
                    task_network_ids = ids;
                    networks_at = Instant::now();
                }
            }
            () = sleep_until(networks_at) => {
                let is_done = follower.make_networks(&mut offered).await?;
                networks_at = Instant::now() + networks_pause.after(is_done);
            }
            () = sleep_until(check_at) => {
                let is_done = follower.containers.check_all().await?;
                let pause = if is_done { RECHECK } else { RETRY };
                check_at = Instant::now() + pause;
            }
            Ok(()) = offered.changed() => networks_at = Instant::now(),
            Ok(()) = wanted_check.changed() => {
                let number = *wanted_check.borrow_and_update();
                let is_done = follower.make_networks(&mut offered).await?;
                networks_at = Instant::now() + networks_pause.after(is_done);
                follower.containers.check_all().await?;
                host.engine.last_check.send_replace(number);
            }
            event = events.next() => {
                let Some(event) = event? else { return Ok(()) };
                let affects_networks = follower.handle(event);
                if affects_networks {
                    networks_at = Instant::now();
                }
            }
        }
    }
}

struct Follower<'h> {
    host: &'h Arc<WorkerContext>,
    docker: DockerClient,
    containers: &'h Containers,
    swarm_leave: SwarmLeave,
    /// The overlay networks that tasks have needed, and until when the engine keeps them.
    kept: BTreeMap<NetworkId, Instant>,
    networks_synced: &'h Notify,
}

impl Follower<'_> {
    /// Makes the engine's networks match the cluster's. False if something is left to do.
    async fn make_networks(
        &mut self,
        offers: &mut watch::Receiver<Option<Vec<Network>>>,
    ) -> Result<bool, DockerError> {
        let offered = offers.borrow_and_update().clone();
        let info = self.docker.info().await?;
        let in_swarm_mode = info.is_in_swarm_mode();
        self.host.engine.set_served(!in_swarm_mode);
        let existing = self.docker.list_networks().await?;
        let shares = find_shares(&self.docker).await;
        self.host.task_board.set_engine(&info, macvlan::config_names(&existing), shares);
        if in_swarm_mode {
            let is_manager = info.swarm.control_available;
            self.host.engine.set_troubles(vec![EngineTrouble::InSwarmMode { is_manager }]);
            self.swarm_leave.remember(&self.docker).await?;
            // The engine does not report when it leaves swarm mode, so it has to be asked again.
            return Ok(false);
        }
        let of_tasks = self.host.cluster.assignments.read(|assigned| TaskNetworks::of(assigned));
        let now = Instant::now();
        self.kept.retain(|_, until| *until > now);
        self.kept.extend(of_tasks.overlays.iter().map(|network| (network.id, now + KEPT_AFTER_TASK)));
        let has_manager_list = offered.is_some();
        let TaskNetworks { overlays: mut wanted, mut macvlans } = of_tasks;
        for network in offered.unwrap_or_default() {
            match network.as_macvlan() {
                Some(offer) if macvlan::find_config(&offer, &existing).is_some() => macvlans.push(offer),
                Some(_) => {}
                None => wanted.push(network),
            }
        }
        wanted.sort_by_key(|network| network.id);
        wanted.dedup_by_key(|network| network.id);
        let lacks_esp = self.host.lacks_encryption();
        let (usable, unusable): (Vec<&Network>, Vec<&Network>) =
            wanted.iter().partition(|n| !n.spec.encrypted || lacks_esp.is_none());
        let existing = remove_attachable(&self.docker, existing).await?;
        let setup = EngineSetup::new(&self.docker, &info, &existing, &usable);
        // It comes before the networks whose containers would make the engine create it.
        if let Some(request) = gateway::request(self.host, &setup).filter(|_| !usable.is_empty())
            && let Err(e) = self.docker.create_network(&request).await
        {
            tracing::warn!("cannot create the network {}: {e}", request.name);
        }
        self.host.engine.set_setup(setup);
        let Plan { remove, mut create, replace, taken } = plan(&usable, &macvlans, &existing);
        let has_networks = create.iter().any(|request| request.driver == DRIVER)
            || existing.iter().any(|network| network.driver == DRIVER);
        standby::note_networks(&self.host.config.state_dir, has_networks);
        let name_conflicts = taken.into_iter().map(|network| EngineTrouble::NameTaken { network });
        let lacks = lacks_esp.unwrap_or_default();
        let encryption_problems = unusable.iter().map(|network| EngineTrouble::CannotEncrypt {
            network: network.name().to_string(),
            lacks: lacks.to_string(),
        });
        let mut troubles: Vec<EngineTrouble> = name_conflicts.chain(encryption_problems).collect();
        let mut is_done = true;
        // Without a manager the list of networks may be incomplete, so none is removed.
        let removable = if has_manager_list { remove } else { Vec::new() };
        for id in removable {
            if existing.iter().any(|network| network.id == id && self.is_kept(network, &create)) {
                is_done = false;
                continue;
            }
            is_done &= self.try_remove(&id).await;
        }
        for (id, request) in replace {
            if self.try_remove(&id).await {
                create.push(request);
            } else {
                is_done = false;
            }
        }
        for request in create {
            if let Err(e) = self.docker.create_network(&request).await {
                troubles.push(EngineTrouble::NetworkRefused { network: request.name, reason: e.to_string() });
                is_done = false;
            }
        }
        self.host.engine.set_troubles(troubles);
        self.networks_synced.notify_one();
        self.swarm_leave.reconnect(&self.docker).await?;
        Ok(is_done)
    }

    /// The engine rejects the removal while a container on the network is running.
    async fn try_remove(&self, id: &str) -> bool {
        let removed = self.docker.remove_network(id).await;
        removed
            .inspect_err(|e| tracing::debug!("could not remove network {id} from the Docker engine yet: {e}"))
            .is_ok()
    }

    /// True if a task has used this network recently, and no network in `create` needs its name.
    fn is_kept(&self, existing: &EngineNetwork, create: &[CreateNetwork]) -> bool {
        let is_recent = id_of(existing).is_some_and(|id| self.kept.contains_key(&id));
        is_recent && create.iter().all(|new| new.name != existing.name)
    }

    /// Handles an event. True if the engine's networks have to be checked.
    fn handle(&self, event: Event) -> bool {
        let Event { kind, action, mut actor } = event;
        match (kind.as_str(), action.as_str()) {
            ("network", "connect") => {
                let has =
                    |key: &str, value: &str| actor.attributes.get(key).is_some_and(|found| found == value);
                let (is_ours, is_default) = (has("type", DRIVER), has("name", DEFAULT_NETWORK));
                if !is_default && let Some(container) = actor.attributes.remove("container") {
                    // The endpoints of a task have their names already.
                    let needs_name = is_ours && !self.host.task_board.is_starting_container(&container);
                    self.containers.spawn_naming(container, needs_name.then_some(actor.id));
                }
                false
            }
            ("network", "create" | "destroy") => true,
            ("network", "disconnect") => {
                if let Some(container) = actor.attributes.get("container") {
                    self.host.task_board.note_container_event(container);
                }
                self.swarm_leave.is_expected()
            }
            ("container", "rename") => {
                self.containers.spawn_naming(actor.id, None);
                false
            }
            ("container", action) => {
                self.containers.note_event(&actor.id, action);
                if action == "die" {
                    self.host.served.directory.change_host(HostChange::DropContainer(actor.id.clone()));
                }
                self.containers.health.handle(&actor.id, action, &actor.attributes);
                false
            }
            _ => false,
        }
    }
}

/// Stops and removes the containers of this node's tasks.
pub(super) async fn remove_tasks(engine: &EngineProcess, host: &WorkerContext) -> Result<(), DockerError> {
    // A container that hangs must not keep the host in the cluster. The engine completes a removal that has timed out.
    let docker = DockerClient::connect(engine, DEADLINE).await?.with_lock_wait(DEADLINE);
    service_tasks::remove_all(&docker, &host.task_board.containers, &host.task_board.slot_volumes.read())
        .await
}

/// Disconnects all containers from the cluster's networks, and removes these from the engine. Returns the containers' names.
pub(super) async fn withdraw(engine: &EngineProcess) -> Vec<String> {
    let mut disconnected = BTreeSet::new();
    match tokio::time::timeout(WITHDRAW_WITHIN, withdraw_all(engine, &mut disconnected)).await {
        Ok(Ok(())) => {}
        Ok(Err(e)) => tracing::warn!("could not remove cluster networks from the Docker engine: {e}"),
        Err(_) => {
            tracing::warn!("could not remove cluster networks from the Docker engine: it does not respond")
        }
    }
    disconnected.into_iter().collect()
}

async fn withdraw_all(
    engine: &EngineProcess,
    disconnected: &mut BTreeSet<String>,
) -> Result<(), DockerError> {
    let docker = DockerClient::connect(engine, DEADLINE).await?;
    // Repeat, because a network may have been created in the meantime.
    loop {
        let ours = docker.list_our_networks().await?;
        if ours.is_empty() {
            return Ok(());
        }
        for network in ours.iter().map(|network| network.id.as_str()) {
            // Stopped containers are disconnected, too, because they could not start without the network.
            for found in docker.all_containers("network", &[network]).await? {
                let name = found.names.first().unwrap_or(&found.id).trim_start_matches('/').to_owned();
                let container = DisconnectContainer { container: found.id, force: true };
                docker.disconnect_container(network, &container).await?;
                disconnected.insert(name);
            }
            docker.remove_network(network).await?;
        }
    }
}
