//! Starts the worker.

use super::handle::WorkerHandle;
use super::shutdown::Shutdown;
use crate::CopyMark;
use crate::cluster::assignment::{self, Assignments};
use crate::cluster::departure::DepartureRecord;
use crate::cluster::dial::Dial;
use crate::cluster::gossip;
use crate::cluster::session::{self, Calls, Managers, NodeReport, Registration, UnassignedEndpoints};
use crate::cluster::task_board::TaskBoard;
use crate::concurrency::background::BackgroundTasks;
use crate::config::data_path_source;
use crate::context::edge_status::EdgeStatus;
use crate::context::engine_status::EngineStatus;
use crate::context::health_board::HealthBoard;
use crate::context::tunnel_board::TunnelBoard;
use crate::context::{ClusterLink, HostKernel, Sandboxes, WorkerContext};
use crate::diagnosis::requests::{Answerer, findings_of};
use crate::diagnosis::{health, membership};
use crate::dns::NameService;
use crate::dns::podman::AardvarkConfig;
use crate::host::{isolation, loops, other_firewalls, path_mtu};
use crate::live::LiveSandboxes;
use crate::mesh::Balancer;
use crate::served::Served;
use crate::store::{Store, held_endpoints};
use crate::{
    WorkerConfig, WorkerError, docker, edge, mesh, sandbox, service_tasks, standby, streams, tunnels,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use swarm_health::NodeRef;
use swarm_kernel::FactsWatch;
use swarm_kernel::esp::Esp;
use swarm_kernel::reconcile::{ReconcileConfig, Reconciler};
use swarm_netns::NetNs;
use tokio::sync::watch;

/// The part of the daemon that connects this host's sandboxes to the cluster's networks.
pub struct Worker;

impl Worker {
    /// Loads the files, adopts the sandboxes of an earlier daemon, and begins to look for a manager. Without a manager it works from the
    /// last valid assignment. Call it inside a tokio runtime.
    pub fn start(
        config: WorkerConfig,
        dial: Arc<dyn Dial>,
    ) -> BoxFuture<'static, Result<WorkerHandle, WorkerError>> {
        Box::pin(async move {
            create_directories(&config)?;
            let takes_tasks = service_tasks::takes_tasks(&config)?;
            let store = Arc::new(Store::load(config.sandboxes_file())?);
            sandbox::restore_commands(&config, &store);
            let files = assignment::AssignmentFiles {
                disk: config.assignment_file(),
                gossip_keys: config.gossip_keys_file(),
                task_specs: config.task_specs_file(),
            };
            let (file, assigned) = assignment::load(&files, config.is_locked);
            // With the node's assignment, a copy would gossip and open tunnels in the node's name.
            let is_copy = CopyMark::in_dir(&config.state_dir.join("worker")).message().is_some();
            let assignments = Arc::new(Assignments::new(config.node, assigned.filter(|_| !is_copy)));
            let tasks = BackgroundTasks::new();
            let kernel = start_kernel(&config, &store, &tasks).await?;
            let cluster = link_cluster(&config, dial, assignments.clone());
            let directory = &assignments.zones.directory;
            let served = Arc::new(Served::new(directory.clone()));
            let adopted = standby::adopt(&config.run_dir, &served).await;
            let live = LiveSandboxes::new(NetNs::current()?.id(), served.clone(), tasks.stop.clone());
            let host = Arc::new(WorkerContext {
                cluster,
                kernel: Arc::new(kernel),
                sandboxes: Sandboxes::new(store, live),
                names: Arc::new(NameService::new(directory.clone(), config.resolv_conf.clone())),
                aardvark: AardvarkConfig::new(directory.clone()),
                served,
                balancer: Arc::new(Balancer::new(tasks.stop.child_token())),
                edge: EdgeStatus::default(),
                engine: EngineStatus::default(),
                readiness: Arc::default(),
                task_board: Arc::new(TaskBoard::new(&config, takes_tasks)),
                health: HealthBoard::new(
                    NodeRef { id: config.node, hostname: config.hostname.clone() },
                    config.docker.as_ref(),
                ),
                traffic: tokio::sync::Mutex::default(),
                tasks,
                config: Arc::new(config),
            });
            let shutdown = Arc::new(Shutdown::prepare(&host, file));
            sandbox::adopt(&host).await;
            shutdown.keep_standby(&host, adopted);
            let answerer = Answerer::new(host.clone());
            begin_tasks(&host, &shutdown, answerer.clone());
            Ok(WorkerHandle { host, shutdown, answerer })
        })
    }
}

async fn start_kernel(
    config: &WorkerConfig,
    store: &Store,
    tasks: &BackgroundTasks,
) -> Result<HostKernel, WorkerError> {
    let gateway = store.read(|contents| contents.gateway);
    let facts = FactsWatch::start(config.node, data_path_source(&config.addresses), gateway).await;
    let esp_target = watch::Sender::new(None);
    Ok(HostKernel {
        esp: Esp::start(esp_target.subscribe(), tasks.stop.clone()),
        esp_target,
        tunnels: TunnelBoard::default(),
        reconciler: Reconciler::start(ReconcileConfig::new(config.netns_dir())),
        facts: facts.map_err(WorkerError::Internal)?,
        obstacles: watch::Sender::default(),
        outbound_interfaces: Arc::default(),
        last_submission: Mutex::default(),
    })
}

fn link_cluster(config: &WorkerConfig, dial: Arc<dyn Dial>, assignments: Arc<Assignments>) -> ClusterLink {
    let managers = Arc::new(Managers::new(config, dial, assignments.clone()));
    ClusterLink {
        assignments,
        calls: Calls::new(managers.clone()),
        unassigned: UnassignedEndpoints::default(),
        managers,
        departure: Arc::new(DepartureRecord::load(config.departure_file())),
        report: NodeReport::new(config.addresses),
        liveness: Arc::new(gossip::restore_liveness(&config.avoided_nodes_file())),
    }
}

fn begin_tasks(host: &Arc<WorkerContext>, shutdown: &Shutdown, answerer: Answerer) {
    let WorkerContext { config, cluster, kernel, balancer, tasks, .. } = &**host;
    let (assignments, liveness, stop) = (&cluster.assignments, &cluster.liveness, &tasks.stop);
    tasks.spawn(loops::apply_assignments(host.clone()));
    tasks.spawn(loops::release_endpoints(host.clone()));
    let store = host.sandboxes.store.clone();
    tasks.spawn(host.readiness.clone().report(store, assignments.clone(), stop.clone()));
    tasks.spawn(host.task_board.clone().report(assignments.clone(), stop.clone()));
    let managers = cluster.managers.clone();
    let clock_ahead: gossip::ClockAhead = Box::new(move || managers.clock_ahead_ms());
    tasks.spawn(gossip::run(
        config.clone(),
        assignments.clone(),
        liveness.clone(),
        clock_ahead,
        tasks.clone(),
    ));
    let live = host.sandboxes.live.clone();
    tasks.spawn(mesh::keep_tables(balancer.clone(), liveness.clone(), live.clone(), stop.clone()));
    tasks.spawn(mesh::reset_lost_connections(balancer.clone(), liveness.clone(), live, stop.clone()));
    tasks.spawn(gossip::store_avoided(liveness.clone(), config.avoided_nodes_file(), stop.clone()));
    tasks.spawn(health::find_silent_hosts(host.clone()));
    tasks.spawn(health::probe_stalled_targets(host.clone()));
    tasks.spawn(sandbox::keep_router(host.clone()));
    tasks.spawn(edge::keep_proxy(host.clone()));
    tasks.spawn(mesh::watch_shadowed(balancer.clone(), host.sandboxes.store.clone(), stop.clone()));
    tasks.spawn(mesh::keep_source_ports_apart(balancer.clone(), stop.clone()));
    tasks.spawn_until_stopped(mesh::keep_ipv6_ports(balancer.clone(), host.served.clone()));
    tasks.spawn(sandbox::watch_paths(host.clone()));
    tasks.spawn(sandbox::watch_ipv6(host.clone()));
    tasks.spawn(sandbox::restore_lost_endpoints(host.clone()));
    tasks.spawn_until_stopped(tunnels::keep_tunnels(host.clone()));
    tasks.spawn(isolation::keep_isolated(host.clone()));
    tasks.spawn(other_firewalls::keep_open(kernel.clone(), stop.clone()));
    tasks.spawn(path_mtu::learn_paths(assignments.clone(), kernel.clone(), liveness.clone(), stop.clone()));
    tasks.spawn(service_tasks::keep_removing_files(host.clone()));
    tasks.spawn(streams::keep_removing_staged(host.clone()));
    tasks.spawn(crate::pause::keep_resuming(host.clone()));
    tasks.spawn(streams::poll_without_session(answerer.streams.clone()));
    tasks.spawn(docker::run(host.clone()));
    tasks.spawn(membership::watch(host.clone()));
    tasks.spawn(health::check_host(host.clone()));
    tasks.spawn(health::check_sandboxes(host.clone()));
    tasks.spawn(health::check_engine(host.clone()));
    tasks.spawn(health::check_socket_mounts(host.clone()));
    tasks.spawn(health::check_data_path(host.clone()));
    tasks.spawn(health::check_encryption(host.clone()));
    tasks.spawn(health::check_control_ports(host.clone()));
    let store = host.sandboxes.store.clone();
    let registration = Registration {
        config: config.clone(),
        addresses: cluster.report.addresses.subscribe(),
        held: Box::new(move || store.read(held_endpoints)),
        programmed: cluster.report.programmed.subscribe(),
        trusted: cluster.report.trusted.subscribe(),
        trouble: cluster.report.trouble.subscribe(),
        unanswered: liveness.watch_unanswered(),
        tunnel: cluster.report.tunnel.subscribe(),
        incarnation: kernel.esp.incarnation.clone(),
        readiness: host.readiness.outdated.subscribe(),
        tasks: host.task_board.outdated.subscribe(),
        engine: host.task_board.engine.subscribe(),
        findings: findings_of(host),
        answer: answerer.into_function(),
        announced: shutdown.announced.clone(),
        departure: cluster.departure.clone(),
    };
    let session = shutdown.session.clone();
    tasks.spawn(session::follow(cluster.managers.clone(), assignments.clone(), registration, session));
}

fn create_directories(config: &WorkerConfig) -> Result<(), WorkerError> {
    for dir in [config.state_dir.join("worker"), config.netns_dir(), config.run_dir.join("sandboxes")] {
        let mut builder = std::fs::DirBuilder::new();
        builder.recursive(true).mode(0o700).create(&dir).map_err(|e| {
            WorkerError::Internal(format!("could not create the directory {}: {e}", dir.display()))
        })?;
    }
    Ok(())
}
