//! Conversions of tasks, their status, and the engines that run them.

use crate::convert::{ConvertError, ID, NAME, each, narrow, optional, parse, parse_all, required};
use crate::enums::enum_field;
use crate::task_start::serving_message;
use crate::v1::{self, task_status::MissingData};
use swarm_model as model;

const PORT: &str = "a port: 1 to 65535";

impl From<&model::Engine> for v1::Engine {
    fn from(engine: &model::Engine) -> Self {
        Self {
            version: engine.version.clone(),
            os: engine.platform.os.clone(),
            architecture: engine.platform.architecture.clone(),
            nano_cpus: engine.resources.nano_cpus,
            memory_bytes: engine.resources.memory_bytes,
            labels: engine.labels.clone(),
            refuses_host_rights: engine.refuses_host_rights,
            is_away: engine.is_away,
            is_disk_full: engine.is_disk_full,
            config_networks: engine.config_networks.iter().cloned().collect(),
            shares: engine.shares.iter().cloned().collect(),
        }
    }
}

impl From<v1::Engine> for model::Engine {
    fn from(engine: v1::Engine) -> Self {
        Self {
            version: engine.version,
            platform: model::Platform { os: engine.os, architecture: engine.architecture },
            resources: model::Resources { nano_cpus: engine.nano_cpus, memory_bytes: engine.memory_bytes },
            labels: engine.labels,
            refuses_host_rights: engine.refuses_host_rights,
            is_away: engine.is_away,
            is_disk_full: engine.is_disk_full,
            config_networks: engine.config_networks.into_iter().collect(),
            shares: engine.shares.into_iter().collect(),
        }
    }
}

impl From<&model::ServicePort> for v1::ServicePort {
    fn from(port: &model::ServicePort) -> Self {
        Self {
            protocol: v1::Protocol::from(port.protocol).into(),
            published: port.published.map_or(0, u32::from),
            target: port.target.into(),
            mode: v1::PublishMode::from(port.mode).into(),
            ip: port.ip.map(|ip| ip.to_string()).unwrap_or_default(),
        }
    }
}

impl TryFrom<v1::ServicePort> for model::ServicePort {
    type Error = ConvertError;

    fn try_from(port: v1::ServicePort) -> Result<Self, ConvertError> {
        let published: u16 = narrow("published", port.published, PORT)?;
        Ok(Self {
            protocol: enum_field("protocol", port.protocol)?,
            target: narrow("target", port.target, PORT)?,
            published: Some(published).filter(|port| *port > 0),
            mode: enum_field("mode", port.mode)?,
            ip: optional("ip", &port.ip, "an IP address")?,
        })
    }
}

impl From<model::TaskState> for v1::TaskState {
    fn from(state: model::TaskState) -> Self {
        match state {
            model::TaskState::Starting => Self::Starting,
            model::TaskState::Running => Self::Running,
            model::TaskState::Complete => Self::Complete,
            model::TaskState::Failed => Self::Failed,
            model::TaskState::Shutdown => Self::Shutdown,
        }
    }
}

impl From<v1::TaskState> for model::TaskState {
    /// `Pending` becomes `Starting`: only a task that is already on a node has a state in the model.
    fn from(state: v1::TaskState) -> Self {
        match state {
            v1::TaskState::Pending | v1::TaskState::Starting => Self::Starting,
            v1::TaskState::Running => Self::Running,
            v1::TaskState::Complete => Self::Complete,
            v1::TaskState::Failed => Self::Failed,
            v1::TaskState::Shutdown => Self::Shutdown,
        }
    }
}

impl From<&model::TaskStatus> for v1::TaskStatus {
    fn from(status: &model::TaskStatus) -> Self {
        Self {
            state: v1::TaskState::from(status.state).into(),
            message: status.message.clone(),
            container: status.container.clone(),
            exit_code: status.exit_code,
            output: status.output.clone(),
            ports: status.ports.iter().map(Into::into).collect(),
            failures: status.failures,
            since_ms: status.since_ms,
            is_prepared: status.is_prepared,
            attempts: status.attempts,
            last_attempt: status.last_attempt.as_ref().map(Into::into),
            anonymous_volumes: status.data.anonymous_volumes.iter().map(Into::into).collect(),
            anonymous_paths: status.data.anonymous_paths.clone(),
            has_only_image_files: status.data.has_only_image_files,
            local_binds: status.data.local_binds.iter().map(Into::into).collect(),
            unchanged_paths: status.data.unchanged_paths.clone(),
            serves: serving_message(&status.start.serves),
            headroom: status
                .start
                .headroom
                .map(|model::Headroom { free_bytes, task_bytes }| v1::Headroom { free_bytes, task_bytes }),
            time_left_s: status.start.time_left_s,
            has_health_check: status.start.has_health_check,
            recheck: status.start.recheck.as_ref().map(Into::into),
            volume_notices: status.data.notices.iter().map(Into::into).collect(),
            missing_data: status.data.missing.clone().map(|missing| match missing {
                model::MissingData::Volume(name) => MissingData::MissingVolume(name),
                model::MissingData::Path(path) => MissingData::MissingPath(path),
            }),
        }
    }
}

impl From<v1::TaskStatus> for model::TaskStatus {
    fn from(status: v1::TaskStatus) -> Self {
        Self {
            state: status.state().into(),
            message: status.message,
            container: status.container,
            exit_code: status.exit_code,
            output: status.output,
            // A port that cannot be read is not shown.
            ports: status.ports.into_iter().filter_map(|port| port.try_into().ok()).collect(),
            failures: status.failures,
            since_ms: status.since_ms,
            is_prepared: status.is_prepared,
            attempts: status.attempts,
            last_attempt: status.last_attempt.map(Into::into),
            data: model::DataStatus {
                anonymous_volumes: status.anonymous_volumes.into_iter().map(Into::into).collect(),
                anonymous_paths: status.anonymous_paths,
                has_only_image_files: status.has_only_image_files,
                local_binds: status.local_binds.into_iter().map(Into::into).collect(),
                unchanged_paths: status.unchanged_paths,
                missing: status.missing_data.map(Into::into),
                notices: status.volume_notices.iter().filter_map(v1::VolumeNotice::to_model).collect(),
            },
            has_exited_unattended: false,
            start: model::StartStatus {
                serves: status.serves.unwrap_or_default().into(),
                headroom: status.headroom.map(|v1::Headroom { free_bytes, task_bytes }| model::Headroom {
                    free_bytes,
                    task_bytes,
                }),
                time_left_s: status.time_left_s,
                has_health_check: status.has_health_check,
                recheck: status.recheck.map(Into::into),
            },
        }
    }
}

impl From<MissingData> for model::MissingData {
    fn from(missing: MissingData) -> Self {
        match missing {
            MissingData::MissingVolume(name) => Self::Volume(name),
            MissingData::MissingPath(path) => Self::Path(path),
        }
    }
}

impl From<&model::AnonymousVolume> for v1::AnonymousVolume {
    fn from(volume: &model::AnonymousVolume) -> Self {
        Self { name: volume.name.clone(), target: volume.target.clone() }
    }
}

impl From<v1::AnonymousVolume> for model::AnonymousVolume {
    fn from(v1::AnonymousVolume { name, target }: v1::AnonymousVolume) -> Self {
        Self { name, target }
    }
}

impl From<&model::LocalBind> for v1::LocalBind {
    fn from(bind: &model::LocalBind) -> Self {
        Self { target: bind.target.clone(), fingerprint: bind.fingerprint }
    }
}

impl From<v1::LocalBind> for model::LocalBind {
    fn from(v1::LocalBind { target, fingerprint }: v1::LocalBind) -> Self {
        Self { target, fingerprint }
    }
}

impl From<&model::VolumeNotice> for v1::VolumeNotice {
    fn from(notice: &model::VolumeNotice) -> Self {
        let kind = match notice.kind {
            model::VolumeNoticeKind::HidesVolume => v1::VolumeNoticeKind::HidesVolume,
            model::VolumeNoticeKind::HidesImage => v1::VolumeNoticeKind::HidesImage,
            model::VolumeNoticeKind::LeftBehind => v1::VolumeNoticeKind::LeftBehind,
            model::VolumeNoticeKind::Deleted => v1::VolumeNoticeKind::Deleted,
            model::VolumeNoticeKind::UsesCopy => v1::VolumeNoticeKind::UsesCopy,
        };
        Self { kind: kind.into(), target: notice.target.clone(), volume: notice.volume.clone() }
    }
}

impl v1::VolumeNotice {
    /// `None` for a kind of a later release.
    pub fn to_model(&self) -> Option<model::VolumeNotice> {
        let kind = match self.kind() {
            v1::VolumeNoticeKind::Unspecified => return None,
            v1::VolumeNoticeKind::HidesVolume => model::VolumeNoticeKind::HidesVolume,
            v1::VolumeNoticeKind::HidesImage => model::VolumeNoticeKind::HidesImage,
            v1::VolumeNoticeKind::LeftBehind => model::VolumeNoticeKind::LeftBehind,
            v1::VolumeNoticeKind::Deleted => model::VolumeNoticeKind::Deleted,
            v1::VolumeNoticeKind::UsesCopy => model::VolumeNoticeKind::UsesCopy,
        };
        Some(model::VolumeNotice { kind, target: self.target.clone(), volume: self.volume.clone() })
    }
}

const FAILURES: [(model::FailureReason, v1::FailureReason); 11] = [
    (model::FailureReason::ExitCode, v1::FailureReason::ExitCode),
    (model::FailureReason::OutOfMemory, v1::FailureReason::OutOfMemory),
    (model::FailureReason::Unhealthy, v1::FailureReason::Unhealthy),
    (model::FailureReason::ImagePull, v1::FailureReason::ImagePull),
    (model::FailureReason::RegistryLogin, v1::FailureReason::RegistryLogin),
    (model::FailureReason::StartError, v1::FailureReason::StartError),
    (model::FailureReason::ContainerRemoved, v1::FailureReason::ContainerRemoved),
    (model::FailureReason::NetworkLost, v1::FailureReason::NetworkLost),
    (model::FailureReason::EngineStopped, v1::FailureReason::EngineStopped),
    // `lacked_http_response` and `has_timed_out` tell the three apart.
    (model::FailureReason::NoHttpResponse, v1::FailureReason::Unhealthy),
    (model::FailureReason::StartTimeout, v1::FailureReason::Unhealthy),
];

impl From<&model::AttemptEnd> for v1::AttemptEnd {
    fn from(end: &model::AttemptEnd) -> Self {
        let failure = FAILURES.iter().find(|(reason, _)| Some(*reason) == end.failure).map(|(_, wire)| *wire);
        Self {
            number: end.number,
            failure: failure.unwrap_or_default().into(),
            lacked_http_response: end.failure == Some(model::FailureReason::NoHttpResponse),
            has_timed_out: end.failure == Some(model::FailureReason::StartTimeout),
            message: end.message.clone(),
            container: end.container.clone(),
            is_periodic: end.is_periodic,
        }
    }
}

impl From<v1::AttemptEnd> for model::AttemptEnd {
    fn from(end: v1::AttemptEnd) -> Self {
        let known =
            FAILURES.iter().find(|(_, wire)| i32::from(*wire) == end.failure).map(|(reason, _)| *reason);
        let known = match known {
            _ if end.lacked_http_response => Some(model::FailureReason::NoHttpResponse),
            _ if end.has_timed_out => Some(model::FailureReason::StartTimeout),
            known => known,
        };
        // A reason of a later release is still a failure.
        let failure = (end.failure != 0).then_some(known.unwrap_or(model::FailureReason::StartError));
        Self {
            number: end.number,
            failure,
            message: end.message,
            container: end.container,
            is_periodic: end.is_periodic,
        }
    }
}

impl From<&model::SecretOrConfigRef> for v1::FileUse {
    fn from(used: &model::SecretOrConfigRef) -> Self {
        Self {
            kind: v1::SecretOrConfigKind::from(used.kind).into(),
            file: used.file.to_string(),
            version: used.version,
            target: used.target.clone(),
            uid: used.uid,
            gid: used.gid,
            mode: used.mode,
            is_template: used.is_template,
        }
    }
}

impl TryFrom<v1::FileUse> for model::SecretOrConfigRef {
    type Error = ConvertError;

    fn try_from(used: v1::FileUse) -> Result<Self, ConvertError> {
        Ok(Self {
            kind: enum_field("kind", used.kind)?,
            file: parse("file", &used.file, ID)?,
            version: used.version,
            target: used.target,
            uid: used.uid,
            gid: used.gid,
            mode: used.mode,
            is_template: used.is_template,
        })
    }
}

impl From<&model::AssignedTask> for v1::AssignedTask {
    fn from(task: &model::AssignedTask) -> Self {
        Self {
            id: task.id.to_string(),
            service: task.service.to_string(),
            service_name: task.service_name.to_string(),
            service_labels: (*task.service_labels).clone(),
            slot: task.slot,
            is_job: task.is_job,
            wanted: task.wanted,
            hands_over: task.hands_over,
            earlier_failures: task.earlier_failures,
            status: Some((&task.status).into()),
            endpoints: task.endpoints.iter().map(ToString::to_string).collect(),
            host_ports: task.host_ports.iter().filter(|port| port.ip.is_none()).map(Into::into).collect(),
            bound_ports: task.host_ports.iter().filter(|port| port.ip.is_some()).map(Into::into).collect(),
            files: task.files.iter().map(Into::into).collect(),
            template: task.template.to_string(),
            registry_login: task.login.as_ref().map(|login| login.0.clone()).unwrap_or_default(),
            is_held: task.is_held,
            earlier_attempts: task.earlier_attempts,
            spec_of_task: String::new(),
            checked_volumes: task.checked_volumes.clone(),
            macvlans: task.macvlans.iter().map(Into::into).collect(),
            expected_volumes: task.expected_volumes.clone(),
            is_probed: task.is_probed,
            has_safe_defaults: task.has_safe_defaults,
            must_serve: serving_message(&task.must_serve),
            is_rechecked: task.is_rechecked,
        }
    }
}

impl TryFrom<v1::AssignedTask> for model::AssignedTask {
    type Error = ConvertError;

    /// A task that refers to another one for its spec needs an `AssignmentDecoder`.
    fn try_from(task: v1::AssignedTask) -> Result<Self, ConvertError> {
        if !task.spec_of_task.is_empty() {
            return Err(ConvertError::new("spec_of_task", &task.spec_of_task, "a task with its own spec"));
        }
        Ok(Self {
            id: parse("id", &task.id, ID)?,
            service: parse("service", &task.service, ID)?,
            service_name: parse("service_name", &task.service_name, NAME)?,
            service_labels: task.service_labels.into(),
            slot: task.slot,
            is_job: task.is_job,
            wanted: task.wanted,
            hands_over: task.hands_over,
            earlier_failures: task.earlier_failures,
            status: required("status", task.status)?.into(),
            endpoints: parse_all("endpoints", &task.endpoints, ID)?,
            host_ports: each("host_ports", [task.host_ports, task.bound_ports].concat())?,
            files: each("files", task.files)?,
            template: task.template.into(),
            login: (!task.registry_login.is_empty())
                .then(|| model::RegistryLogin(task.registry_login).into()),
            is_held: task.is_held,
            earlier_attempts: task.earlier_attempts,
            checked_volumes: task.checked_volumes,
            macvlans: each("macvlans", task.macvlans)?,
            expected_volumes: task.expected_volumes,
            is_probed: task.is_probed,
            has_safe_defaults: task.has_safe_defaults,
            must_serve: task.must_serve.unwrap_or_default().into(),
            is_rechecked: task.is_rechecked,
        })
    }
}
