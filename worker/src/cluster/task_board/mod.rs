//! Holds the state of this node's service tasks and of the engine that runs them. `service_tasks` and `docker` write it, and `session`
//! reports it.

mod clients;
mod containers;
mod images;
mod own_pauses;
mod report;
mod resolv_conf;
mod seen_data;
mod shares;
mod slot_volumes;
pub(crate) mod stand_ins;
mod volume_locks;

pub(crate) use clients::{AttachedContainer, WaitingClient};
pub(crate) use containers::ContainerRecord;
pub(crate) use images::{BlobSource, ImageRequest, LoadError, NeededImages, Undelivered};
pub(crate) use report::Outdated;
pub(crate) use resolv_conf::TaskResolvConf;
pub(crate) use shares::find_shares;
pub(crate) use slot_volumes::SlotVolumeRecord;
pub(crate) use volume_locks::VolumeLock;

use crate::{ServicesMode, WorkerConfig};
use clients::OneOffClients;
use images::Images;
use own_pauses::OwnPauses;
use parking_lot::Mutex;
use seen_data::SeenDataRecord;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::num::NonZero;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};
use swarm_engine::client::DockerClient;
use swarm_engine::info::EngineInfo;
use swarm_engine::outline::ContainerOutline;
use swarm_health::PausedTask;
use swarm_model::{EndpointId, Engine, Platform, Resources, TaskId, TaskState, TaskStatus};
use swarm_services::{EngineRun, LogDefaults, TaskHistory, describe_host_access};
use tokio::sync::{Notify, Semaphore, watch};
use volume_locks::VolumeLocks;

const STARTS_PER_CPU: usize = 2;
/// After the engine has been absent for this time, the node reports that it has none.
const ENGINE_GRACE: Duration = Duration::from_secs(30);
const DISK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct TaskBoard {
    pub(crate) takes_tasks: bool,
    refuses_host_rights: bool,
    begun: Instant,
    pub(crate) engine: watch::Sender<EngineOffer>,
    engine_seen: Mutex<Instant>,
    has_live_restore: AtomicBool,
    /// A client of the engine that runs now, or ran last.
    client: Mutex<Option<DockerClient>>,
    tasks: Mutex<BTreeMap<TaskId, KnownTask>>,
    /// Notifies when the status of a task changes.
    changes: watch::Sender<()>,
    /// The statuses that the managers have not recorded yet. The session reports them.
    pub(crate) outdated: watch::Sender<Outdated>,
    /// The containers that are being started, with their endpoints. The network plugin hands out a task's endpoint only while it is listed
    /// here.
    pub(crate) starting: Mutex<BTreeMap<String, Vec<EndpointId>>>,
    /// Limits how many containers start at a time. If all started at once, none would run soon, and together they would take longer.
    pub(crate) turns: Semaphore,
    pub(crate) containers: Arc<ContainerRecord>,
    pub(crate) seen_data: Arc<SeenDataRecord>,
    pub(crate) slot_volumes: Arc<SlotVolumeRecord>,
    pub(crate) images: Images,
    pub(crate) volume_locks: VolumeLocks,
    pub(crate) own_pauses: OwnPauses,
    pub(crate) stand_ins: stand_ins::StandIns,
    pub(crate) clients: OneOffClients,
    /// Held while secrets and configs are written or removed.
    pub(crate) files: Mutex<()>,
    /// Held while project files are fetched, unpacked or removed. So only one archive is in memory.
    pub(crate) project_files: Arc<tokio::sync::Mutex<()>>,
    /// With the run of the engine that has them.
    pub(crate) log_defaults: tokio::sync::Mutex<Option<(String, LogDefaults)>>,
}

/// The engine on which this node takes tasks, as the managers are told.
#[derive(Default, PartialEq)]
pub(crate) enum EngineOffer {
    /// Nothing is reported yet.
    #[default]
    Unknown,
    /// This node takes no tasks.
    NoEngine,
    Offered(Engine),
}

/// The state of one task. It outlives the task's runner, so it survives a restart of the engine.
#[derive(Default)]
pub(crate) struct KnownTask {
    pub(crate) history: TaskHistory,
    status: Option<TaskStatus>,
    /// Says why the task's first container may have an outdated image. Usually empty.
    pub(crate) image_warning: String,
    /// Set while the task's container is paused.
    pub(crate) paused: Option<PausedTask>,
    pub(crate) resolv_conf: Option<TaskResolvConf>,
    /// Notified when the engine reports something about a container of the task.
    pub(crate) container_changed: Arc<Notify>,
    /// The task's container when its runner last inspected it; `None` if the container was not running.
    pub(crate) inspected: Option<ContainerOutline>,
    /// The name with which the task's last container was created. Empty if that was before this daemon started.
    pub(crate) container_name: String,
}

fn copy_message(status: &TaskStatus) -> Option<String> {
    let path = &status.data.used_copies().next()?.volume;
    Some(format!("has a read-only copy of {path}, which the node lacked"))
}

impl TaskBoard {
    pub(crate) fn new(config: &WorkerConfig, takes_tasks: bool) -> Self {
        Self {
            takes_tasks,
            refuses_host_rights: config.services == ServicesMode::Unprivileged,
            begun: Instant::now(),
            engine: watch::Sender::default(),
            engine_seen: Mutex::new(Instant::now()),
            has_live_restore: AtomicBool::default(),
            client: Mutex::default(),
            tasks: Mutex::default(),
            changes: watch::Sender::default(),
            outdated: watch::Sender::default(),
            starting: Mutex::default(),
            stand_ins: stand_ins::StandIns::default(),
            volume_locks: VolumeLocks::default(),
            own_pauses: OwnPauses::default(),
            turns: Semaphore::new(available_parallelism().map_or(1, NonZero::get) * STARTS_PER_CPU),
            containers: ContainerRecord::load(config.task_containers_file(), config.node),
            seen_data: SeenDataRecord::load(config.seen_data_file()),
            slot_volumes: SlotVolumeRecord::load(config.anonymous_volumes_dir()),
            clients: OneOffClients::default(),
            images: Images::load(config.pulled_images_file()),
            files: Mutex::default(),
            project_files: Arc::default(),
            log_defaults: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn allows_host_access(&self) -> bool {
        self.takes_tasks && !self.refuses_host_rights
    }

    /// The clock for `TaskHistory`: the time since this board was created.
    pub(crate) fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    pub(crate) fn with<T>(&self, task: TaskId, act: impl FnOnce(&mut KnownTask) -> T) -> T {
        act(self.tasks.lock().entry(task).or_default())
    }

    pub(crate) fn set_status(&self, task: TaskId, mut status: TaskStatus) {
        if status.state == TaskState::Running && status.message.is_empty() {
            status.message = self.with(task, |known| match (&known.paused, status.exit_code) {
                (Some(_), _) => "the container is paused".to_owned(),
                (None, None) => copy_message(&status).unwrap_or_else(|| known.image_warning.clone()),
                (None, Some(_)) => String::new(),
            });
        }
        let before = self.with(task, |known| known.status.replace(status.clone()));
        if before != Some(status) {
            self.changes.send_replace(());
        }
    }

    /// The status that was set last.
    pub(crate) fn status(&self, task: TaskId) -> Option<TaskStatus> {
        self.tasks.lock().get(&task)?.status.clone()
    }

    pub(crate) fn paused_tasks(&self) -> Vec<PausedTask> {
        self.tasks.lock().values().filter_map(|known| known.paused.clone()).collect()
    }

    /// Handles an event of the engine about any container.
    pub(crate) fn note_container_event(&self, container: &str) {
        let Some(task) = self.containers.task_of(container) else { return };
        if let Some(known) = self.tasks.lock().get(&task) {
            known.container_changed.notify_one();
        }
    }

    /// Wakes the runners that have missed a change of their containers, as when the engine drops an event. `running` has the current
    /// containers of tasks that run.
    pub(crate) fn note_running(&self, running: &BTreeMap<TaskId, ContainerOutline>) {
        for (task, known) in self.tasks.lock().iter() {
            if known.inspected.as_ref() != running.get(task) {
                known.container_changed.notify_one();
            }
        }
    }

    pub(crate) fn set_engine_client(&self, docker: &DockerClient) {
        *self.client.lock() = Some(docker.clone());
    }

    pub(crate) fn engine_client(&self) -> Option<DockerClient> {
        self.client.lock().clone()
    }

    pub(crate) fn engine_run(&self, docker: &DockerClient) -> EngineRun {
        EngineRun {
            id: docker.engine_run().to_owned(),
            has_live_restore: self.has_live_restore.load(Ordering::SeqCst),
        }
    }

    /// True if the container that this endpoint belongs to is being started.
    pub(crate) fn is_starting(&self, endpoint: EndpointId) -> bool {
        self.starting.lock().values().any(|endpoints| endpoints.contains(&endpoint))
    }

    /// True if this is the container of a task, and is being started.
    pub(crate) fn is_starting_container(&self, container: &str) -> bool {
        self.starting.lock().contains_key(container)
    }

    /// The fields for which this node rejects a task template. Managers cannot override this.
    pub(crate) fn rejected_host_access(&self, template: &str) -> Option<String> {
        if self.refuses_host_rights { describe_host_access(template) } else { None }
    }

    /// Notes that the engine runs.
    pub(crate) fn set_engine(
        &self,
        info: &EngineInfo,
        config_networks: BTreeSet<String>,
        shares: BTreeSet<String>,
    ) {
        *self.engine_seen.lock() = Instant::now();
        self.has_live_restore.store(info.live_restore_enabled, Ordering::SeqCst);
        let offer = if self.takes_tasks && !info.is_in_swarm_mode() {
            EngineOffer::Offered(Engine {
                refuses_host_rights: self.refuses_host_rights,
                config_networks,
                shares,
                is_disk_full: matches!(&*self.engine.borrow(), EngineOffer::Offered(known) if known.is_disk_full),
                ..engine_from_info(info)
            })
        } else {
            EngineOffer::NoEngine
        };
        self.engine.send_if_modified(|known| {
            let changed = *known != offer;
            *known = offer;
            changed
        });
    }

    /// Tells the managers whether the engine's disk is full, and which shares it has.
    pub(crate) async fn watch_disk(&self, docker: &DockerClient) -> Infallible {
        loop {
            let is_full = self.images.disk.measure(docker).await.is_some_and(|disk| disk.is_full());
            let shares = find_shares(docker).await;
            self.engine.send_if_modified(|offer| set_disks(offer, is_full, shares));
            tokio::time::sleep(DISK_INTERVAL).await;
        }
    }

    /// Marks the engine as away, so that it gets no new tasks. It is reported as gone only after [`ENGINE_GRACE`], which leaves time for a
    /// restart.
    pub(crate) fn note_no_engine(&self) {
        self.engine.send_if_modified(|known| {
            let EngineOffer::Offered(engine) = known else { return false };
            let changed = !engine.is_away;
            engine.is_away = true;
            changed
        });
        if self.engine_seen.lock().elapsed() >= ENGINE_GRACE && !self.has_no_engine() {
            self.set_no_engine();
        }
    }

    pub(crate) fn offers_engine(&self) -> bool {
        matches!(*self.engine.borrow(), EngineOffer::Offered(_))
    }

    /// True if this node has reported that it has no engine for tasks.
    pub(crate) fn has_no_engine(&self) -> bool {
        *self.engine.borrow() == EngineOffer::NoEngine
    }

    /// Notes that the engine has just ended, or has just stopped answering.
    pub(crate) fn note_engine_ended(&self) {
        *self.engine_seen.lock() = Instant::now();
    }

    /// Reports that this node has no engine and takes no tasks.
    pub(crate) fn set_no_engine(&self) {
        self.engine.send_replace(EngineOffer::NoEngine);
    }
}

/// Returns whether the offer has changed.
fn set_disks(offer: &mut EngineOffer, is_full: bool, shares: BTreeSet<String>) -> bool {
    let EngineOffer::Offered(engine) = offer else { return false };
    let has_changed = engine.is_disk_full != is_full || engine.shares != shares;
    engine.is_disk_full = is_full;
    engine.shares = shares;
    has_changed
}

fn engine_from_info(info: &EngineInfo) -> Engine {
    let labels = info.labels.iter().map(|label| {
        let (key, value) = label.split_once('=').unwrap_or((label, ""));
        (key.to_owned(), value.to_owned())
    });
    Engine {
        version: info.server_version.clone(),
        platform: Platform { os: info.os.clone(), architecture: info.architecture.clone() },
        resources: Resources {
            nano_cpus: info.cpus.saturating_mul(1_000_000_000),
            memory_bytes: info.memory_bytes,
        },
        labels: labels.collect(),
        refuses_host_rights: false,
        is_away: false,
        config_networks: BTreeSet::new(),
        shares: BTreeSet::new(),
        is_disk_full: false,
    }
}
