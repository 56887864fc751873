//! The name of each command, and the feature level that is required to propose it.

use super::services::{ServiceChange, Verdict};
use super::volumes::MoveStep;
use super::{Command, NewEndpoint};
use serde::{Deserialize, Serialize};
use swarm_model::{
    BOUND_PORTS_LEVEL, DATA_LEVEL, DEPLOYER_LEVEL, FIRST_RELEASED_LEVEL, GROWTH_LEVEL, HAND_OVER_LEVEL,
    IMAGES_LEVEL, IPV6_DISABLED_LEVEL, LOWEST_LEVEL, MACVLAN_LEVEL, POLICY_LEVEL, READINESS_LEVEL,
    REBALANCE_LEVEL, RELEASES_LEVEL, RESTARTS_LEVEL, ROUTES_LEVEL, SCHEDULES_LEVEL, SERVICES_LEVEL,
    SIZED_SUBNETS_LEVEL, SLOTS_LEVEL, VOLUME_MOVES_LEVEL,
};

/// A command's name without its content. Used in logs, and to notice that a request id is used again for another command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verb {
    NoOp,
    CreateCluster,
    RotateJoinSecret,
    AdmitNode,
    RegisterNode,
    SetNodeStatus,
    SetManager,
    LeaveNode,
    CreateNetwork,
    RemoveNetwork,
    PruneNetworks,
    CreateEndpoints,
    ReleaseEndpoints,
    UpdateNode,
    RemoveNode,
    ReplaceManagers,
    SetFeatureLevel,
    SetLock,
    UpdateSettings,
    RotateRoot,
    NoteRenewed,
    FinishRotation,
    CreateToken,
    RevokeToken,
    AdmitByToken,
    CreateUser,
    RemoveUser,
    #[serde(rename = "TurnRing")]
    AddKeyGeneration,
    NoteIncarnation,
    NameEndpoint,
    SetReadiness,
    CreateService,
    UpdateService,
    RemoveService,
    PlaceTasks,
    StopTasks,
    ReportTasks,
    NoteEngine,
    CreateFile,
    UpdateFile,
    RemoveFile,
    JudgeVersion,
    AnnounceStop,
    FinishHandOvers,
    ExpireRetiredAddresses,
    ChangeTasks,
    ReassignVolumes,
    ForgetVolume,
    BeginMove,
    AdvanceMove,
    AbortMove,
    NoteImport,
    ChangeRun,
    MoveTasks,
    LabelEndpoint,
    AddSubnet,
    PutCertificate,
    RemoveCertificate,
    RenewCertificate,
    SetAcmeAccount,
    AddImage,
    RemoveImage,
    ChangeHistory,
    AdvanceHook,
    Promote,
}

impl Command {
    /// The feature level that the cluster must have before this can be proposed. Managers below it could not read the command, or
    /// would ignore a part of it.
    pub fn level(&self) -> u32 {
        match self {
            Self::Confined(confined) => confined.command.level().max(DEPLOYER_LEVEL),
            Self::ChangeHistory(_) | Self::AdvanceHook(_) | Self::Promote(_) => RELEASES_LEVEL,
            Self::JudgeVersion(judge) if judge.verdict == Verdict::CanariesStable => RELEASES_LEVEL,
            Self::CreateService(create) if create.spec.has_gates() || !create.release.is_none() => {
                RELEASES_LEVEL
            }
            Self::UpdateService(update) if !update.release.is_none() => RELEASES_LEVEL,
            Self::UpdateService(update) if matches!(&update.change, ServiceChange::To(spec) if spec.has_gates()) => {
                RELEASES_LEVEL
            }
            Self::AddImage(_) | Self::RemoveImage { .. } => IMAGES_LEVEL,
            Self::UpdateSettings(change) if change.needs_images_level() => IMAGES_LEVEL,
            Self::CreateService(create) if !create.spec.images.is_empty() => IMAGES_LEVEL,
            Self::UpdateService(update) if matches!(&update.change, ServiceChange::To(spec) if !spec.images.is_empty()) => {
                IMAGES_LEVEL
            }
            Self::PutCertificate(_)
            | Self::RemoveCertificate { .. }
            | Self::RenewCertificate { .. }
            | Self::SetAcmeAccount(_) => ROUTES_LEVEL,
            Self::UpdateSettings(change) if !change.http.is_empty() => ROUTES_LEVEL,
            Self::CreateService(create) if !create.spec.routes.is_empty() => ROUTES_LEVEL,
            Self::UpdateService(update) if matches!(&update.change, ServiceChange::To(spec) if !spec.routes.is_empty()) => {
                ROUTES_LEVEL
            }
            Self::CreateEndpoints(create)
                if create.endpoints.iter().any(|new| new.route_target.is_some()) =>
            {
                ROUTES_LEVEL
            }
            Self::CreateUser(create) if create.grants.iter().any(|grants| !grants.hosts.is_empty()) => {
                ROUTES_LEVEL
            }
            Self::CreateUser(create) if create.grants.is_some() => DEPLOYER_LEVEL,
            Self::CreateNetwork(create) if create.spec.config_from.is_some() => MACVLAN_LEVEL,
            Self::NoteEngine(note) if note.engine.iter().any(|engine| !engine.config_networks.is_empty()) => {
                MACVLAN_LEVEL
            }
            Self::CreateNetwork(create) if create.spec.sized_subnets().next().is_some() => {
                SIZED_SUBNETS_LEVEL
            }
            Self::CreateNetwork(create) if create.is_ingress => SERVICES_LEVEL,
            Self::CreateNetwork(create) if create.spec.gives_virtual_addresses() || create.spec.encrypted => {
                FIRST_RELEASED_LEVEL
            }
            Self::CreateEndpoints(create) if create.endpoints.iter().any(|new| new.labels.is_some()) => {
                POLICY_LEVEL
            }
            Self::CreateEndpoints(create)
                if create.endpoints.iter().any(NewEndpoint::needs_readiness_level) =>
            {
                READINESS_LEVEL
            }
            Self::CreateEndpoints(create) if create.endpoints.iter().any(|new| new.existed) => RESTARTS_LEVEL,
            Self::CreateEndpoints(create)
                if create.endpoints.iter().any(NewEndpoint::needs_first_released_level) =>
            {
                FIRST_RELEASED_LEVEL
            }
            Self::NoOp
            | Self::CreateCluster(_)
            | Self::RotateJoinSecret(_)
            | Self::AdmitNode(_)
            | Self::RegisterNode(_)
            | Self::SetNodeStatus { .. }
            | Self::SetManager { .. }
            | Self::LeaveNode { .. }
            | Self::CreateNetwork(_)
            | Self::RemoveNetwork { .. }
            | Self::PruneNetworks
            | Self::CreateEndpoints(_)
            | Self::ReleaseEndpoints { .. } => LOWEST_LEVEL,
            // `ReplaceManagers` is proposed when no other manager is left, and `SetFeatureLevel` when all managers have reported
            // that they know the level.
            Self::ReplaceManagers(_) | Self::SetFeatureLevel { .. } => LOWEST_LEVEL,
            // Older managers would ignore these settings.
            Self::UpdateSettings(change) if !change.added_addr_pools.is_empty() => GROWTH_LEVEL,
            Self::UpdateSettings(change) if change.is_scheduling_paused.is_some() => SLOTS_LEVEL,
            Self::JudgeVersion(judge) if judge.verdict == Verdict::Untested => SLOTS_LEVEL,
            Self::CreateService(create) if create.spec.has_bound_ports() => BOUND_PORTS_LEVEL,
            Self::UpdateService(update) if matches!(&update.change, ServiceChange::To(spec) if spec.has_bound_ports()) => {
                BOUND_PORTS_LEVEL
            }
            Self::CreateService(create) if create.spec.schedule.is_some() => SCHEDULES_LEVEL,
            Self::UpdateService(update) if matches!(&update.change, ServiceChange::To(spec) if spec.schedule.is_some()) => {
                SCHEDULES_LEVEL
            }
            Self::UpdateService(update) if update.is_redeploy => SLOTS_LEVEL,
            Self::UpdateFile(update) if !update.deferred.is_empty() => SLOTS_LEVEL,
            Self::UpdateSettings(change) if change.needs_services_level() => SERVICES_LEVEL,
            Self::RotateRoot(rotate) if rotate.force_rotate.is_some() => SERVICES_LEVEL,
            Self::UpdateNode(_)
            | Self::RemoveNode { .. }
            | Self::SetLock(_)
            | Self::UpdateSettings(_)
            | Self::RotateRoot(_)
            | Self::NoteRenewed { .. }
            | Self::FinishRotation { .. }
            | Self::CreateToken(_)
            | Self::RevokeToken { .. }
            | Self::AdmitByToken(_)
            | Self::CreateUser(_)
            | Self::RemoveUser { .. }
            | Self::AddKeyGeneration(_)
            | Self::NoteIncarnation(_)
            | Self::NameEndpoint(_) => FIRST_RELEASED_LEVEL,
            Self::ReportTasks(report) if report.tasks.iter().any(|(_, status)| !status.data.is_empty()) => {
                DATA_LEVEL
            }
            Self::SetReadiness(set) if !set.ipv6_disabled.is_empty() => IPV6_DISABLED_LEVEL,
            Self::SetReadiness(_) => READINESS_LEVEL,
            Self::CreateService(_)
            | Self::UpdateService(_)
            | Self::RemoveService { .. }
            | Self::PlaceTasks(_)
            | Self::StopTasks(_)
            | Self::ReportTasks(_)
            | Self::NoteEngine(_)
            | Self::CreateFile(_)
            | Self::UpdateFile(_)
            | Self::RemoveFile { .. }
            | Self::JudgeVersion(_)
            | Self::AnnounceStop(_) => SERVICES_LEVEL,
            Self::FinishHandOvers(_) | Self::ExpireRetiredAddresses => HAND_OVER_LEVEL,
            Self::ChangeRun(_) => SCHEDULES_LEVEL,
            Self::MoveTasks(_) => REBALANCE_LEVEL,
            Self::LabelEndpoint(_) => POLICY_LEVEL,
            Self::AddSubnet(_) => GROWTH_LEVEL,
            Self::AdvanceMove(advance)
                if matches!(advance.step, MoveStep::Keep | MoveStep::Return { .. }) =>
            {
                DATA_LEVEL
            }
            Self::BeginMove(_) | Self::AdvanceMove(_) | Self::AbortMove { .. } | Self::NoteImport(_) => {
                VOLUME_MOVES_LEVEL
            }
            Self::ChangeTasks(_) | Self::ReassignVolumes(_) | Self::ForgetVolume { .. } => SLOTS_LEVEL,
        }
    }

    pub fn verb(&self) -> Verb {
        match self {
            Self::Confined(confined) => confined.command.verb(),
            Self::NoOp => Verb::NoOp,
            Self::CreateCluster(_) => Verb::CreateCluster,
            Self::RotateJoinSecret(_) => Verb::RotateJoinSecret,
            Self::AdmitNode(_) => Verb::AdmitNode,
            Self::RegisterNode(_) => Verb::RegisterNode,
            Self::SetNodeStatus { .. } => Verb::SetNodeStatus,
            Self::SetManager { .. } => Verb::SetManager,
            Self::LeaveNode { .. } => Verb::LeaveNode,
            Self::CreateNetwork(_) => Verb::CreateNetwork,
            Self::RemoveNetwork { .. } => Verb::RemoveNetwork,
            Self::PruneNetworks => Verb::PruneNetworks,
            Self::CreateEndpoints(_) => Verb::CreateEndpoints,
            Self::ReleaseEndpoints { .. } => Verb::ReleaseEndpoints,
            Self::UpdateNode(_) => Verb::UpdateNode,
            Self::RemoveNode { .. } => Verb::RemoveNode,
            Self::ReplaceManagers(_) => Verb::ReplaceManagers,
            Self::SetFeatureLevel { .. } => Verb::SetFeatureLevel,
            Self::SetLock(_) => Verb::SetLock,
            Self::UpdateSettings(_) => Verb::UpdateSettings,
            Self::RotateRoot(_) => Verb::RotateRoot,
            Self::NoteRenewed { .. } => Verb::NoteRenewed,
            Self::FinishRotation { .. } => Verb::FinishRotation,
            Self::CreateToken(_) => Verb::CreateToken,
            Self::RevokeToken { .. } => Verb::RevokeToken,
            Self::AdmitByToken(_) => Verb::AdmitByToken,
            Self::CreateUser(_) => Verb::CreateUser,
            Self::RemoveUser { .. } => Verb::RemoveUser,
            Self::AddKeyGeneration(_) => Verb::AddKeyGeneration,
            Self::NoteIncarnation(_) => Verb::NoteIncarnation,
            Self::NameEndpoint(_) => Verb::NameEndpoint,
            Self::SetReadiness(_) => Verb::SetReadiness,
            Self::CreateService(_) => Verb::CreateService,
            Self::UpdateService(_) => Verb::UpdateService,
            Self::RemoveService { .. } => Verb::RemoveService,
            Self::PlaceTasks(_) => Verb::PlaceTasks,
            Self::StopTasks(_) => Verb::StopTasks,
            Self::ReportTasks(_) => Verb::ReportTasks,
            Self::NoteEngine(_) => Verb::NoteEngine,
            Self::CreateFile(_) => Verb::CreateFile,
            Self::UpdateFile(_) => Verb::UpdateFile,
            Self::RemoveFile { .. } => Verb::RemoveFile,
            Self::JudgeVersion(_) => Verb::JudgeVersion,
            Self::AnnounceStop(_) => Verb::AnnounceStop,
            Self::FinishHandOvers(_) => Verb::FinishHandOvers,
            Self::ExpireRetiredAddresses => Verb::ExpireRetiredAddresses,
            Self::ChangeTasks(_) => Verb::ChangeTasks,
            Self::ReassignVolumes(_) => Verb::ReassignVolumes,
            Self::ForgetVolume { .. } => Verb::ForgetVolume,
            Self::ChangeRun(_) => Verb::ChangeRun,
            Self::MoveTasks(_) => Verb::MoveTasks,
            Self::LabelEndpoint(_) => Verb::LabelEndpoint,
            Self::AddSubnet(_) => Verb::AddSubnet,
            Self::BeginMove(_) => Verb::BeginMove,
            Self::AdvanceMove(_) => Verb::AdvanceMove,
            Self::AbortMove { .. } => Verb::AbortMove,
            Self::NoteImport(_) => Verb::NoteImport,
            Self::PutCertificate(_) => Verb::PutCertificate,
            Self::RemoveCertificate { .. } => Verb::RemoveCertificate,
            Self::RenewCertificate { .. } => Verb::RenewCertificate,
            Self::SetAcmeAccount(_) => Verb::SetAcmeAccount,
            Self::AddImage(_) => Verb::AddImage,
            Self::RemoveImage { .. } => Verb::RemoveImage,
            Self::ChangeHistory(_) => Verb::ChangeHistory,
            Self::AdvanceHook(_) => Verb::AdvanceHook,
            Self::Promote(_) => Verb::Promote,
        }
    }
}
