//! The feature level that is required to propose a command.
//!
//! It is the maximum over the command's variant and its content, so the order of the rules does not matter.
//! The level of a released command must never rise: a manager stops at an entry above its own level.

use super::releases::{HistoryChange, RunStep};
use super::services::{ServiceChange, TaskChange, UpdateService, Verdict};
use super::volumes::MoveStep;
use super::{Command, CreateNetwork, NewEndpoint};
use swarm_model::{
    ANONYMOUS_VOLUMES_LEVEL, BACKUPS_LEVEL, BIND_COPIES_LEVEL, CRASH_GRACE_LEVEL, DATA_LEVEL, DEPLOYER_LEVEL,
    DnsName, FIRST_RELEASED_LEVEL, FULL_DISK_LEVEL, FailureReason, GROWTH_LEVEL, HAND_OVER_LEVEL,
    IMAGES_LEVEL, IPV6_DISABLED_LEVEL, KEPT_TASKS_LEVEL, LOGIN_LEVEL, LOWEST_LEVEL, MACVLAN_LEVEL,
    NOTIFICATIONS_LEVEL, ORPHANS_LEVEL, POLICY_LEVEL, REACHABILITY_LEVEL, READINESS_LEVEL, REBALANCE_LEVEL,
    REBOOT_LEVEL, RELEASE_RUNS_LEVEL, RELEASES_LEVEL, RESCHEDULE_LEVEL, RESTARTS_LEVEL, RESTORE_POINTS_LEVEL,
    ROUTES_LEVEL, SAFE_DEFAULTS_LEVEL, SCHEDULES_LEVEL, SERVICES_LEVEL, SHARES_LEVEL, SIZED_SUBNETS_LEVEL,
    SLOTS_LEVEL, TUNNELS_LEVEL, TaskStatus, USER_RENEWAL_LEVEL, USER_UPDATE_LEVEL, VOLUME_MOVES_LEVEL,
    highest_level,
};

impl Command {
    /// The feature level that the cluster must have before this can be proposed. Managers below it could not
    /// read the command, or would ignore a part of it.
    pub fn level(&self) -> u32 {
        self.variant_level().max(self.content_level())
    }

    /// The level that introduced the variant.
    fn variant_level(&self) -> u32 {
        match self {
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
            // `ReplaceManagers` is proposed when no other manager is left, and `SetFeatureLevel` when all
            // managers have reported that they know the level.
            Self::ReplaceManagers(_) | Self::SetFeatureLevel { .. } => LOWEST_LEVEL,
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
            Self::BeginMove(_) | Self::AdvanceMove(_) | Self::AbortMove { .. } | Self::NoteImport(_) => {
                VOLUME_MOVES_LEVEL
            }
            Self::ChangeTasks(_) | Self::ReassignVolumes(_) | Self::ForgetVolume { .. } => SLOTS_LEVEL,
            Self::Confined(_) => DEPLOYER_LEVEL,
            Self::PutCertificate(_)
            | Self::RemoveCertificate { .. }
            | Self::RenewCertificate { .. }
            | Self::SetAcmeAccount(_) => ROUTES_LEVEL,
            Self::AddImage(_) | Self::RemoveImage { .. } => IMAGES_LEVEL,
            Self::EndGrace { .. } | Self::NoteExits { .. } => CRASH_GRACE_LEVEL,
            Self::SetCutOff { .. } => REACHABILITY_LEVEL,
            Self::NoteTunnel(_) | Self::AdvanceEncryption(_) => TUNNELS_LEVEL,
            Self::ChangeBackups(_) => BACKUPS_LEVEL,
            Self::ChangeNotifications(_) => NOTIFICATIONS_LEVEL,
            Self::UpdateGrants(_) => USER_UPDATE_LEVEL,
            Self::RenewUser { .. } => USER_RENEWAL_LEVEL,
            Self::AdvanceRelease(_) => RELEASE_RUNS_LEVEL,
            Self::ChangeHistory(_) | Self::AdvanceHook(_) | Self::Promote(_) => RELEASES_LEVEL,
        }
    }

    /// The level of the fields and values that were added later. No arm has a guard, so none hides another.
    fn content_level(&self) -> u32 {
        match self {
            Self::Confined(confined) => confined.command.level(),
            Self::CreateNetwork(create) => create.level(),
            Self::CreateEndpoints(create) => {
                create.endpoints.iter().map(NewEndpoint::level).fold(LOWEST_LEVEL, u32::max)
            }
            Self::UpdateNode(node) => highest_level(&[
                (node.update.keeps_stuck_tasks, KEPT_TASKS_LEVEL),
                (node.update.prepares_reboot, REBOOT_LEVEL),
            ]),
            Self::UpdateSettings(change) => change.level(),
            Self::RotateRoot(rotate) => highest_level(&[(rotate.force_rotate.is_some(), SERVICES_LEVEL)]),
            Self::CreateUser(create) => highest_level(&[
                (create.grants.is_some(), DEPLOYER_LEVEL),
                (create.grants.iter().any(|grants| !grants.hosts.is_empty()), ROUTES_LEVEL),
            ]),
            Self::SetReadiness(set) => highest_level(&[(!set.ipv6_disabled.is_empty(), IPV6_DISABLED_LEVEL)]),
            Self::CreateService(create) => create.spec.level().max(create.release.level()),
            Self::UpdateService(update) => update.level(),
            Self::ChangeHistory(history) => history.change.level(),
            Self::ChangeBackups(change) => change.level(),
            Self::AdvanceRelease(advance) => {
                highest_level(&[(advance.change == RunStep::SkipRestorePoint, RESTORE_POINTS_LEVEL)])
            }
            Self::ReportTasks(report) => {
                let has_data = report.tasks.iter().any(|(_, status)| !status.data.is_empty());
                let has_handover = report.tasks.iter().any(|(_, status)| status.data.has_handover_fields());
                let has_probe = report.tasks.iter().any(|(_, status)| status.lacked_http_response());
                let has_start = report.tasks.iter().any(|(_, status)| reports_start(status));
                let has_local_files =
                    report.tasks.iter().any(|(_, status)| status.data.has_reschedule_fields());
                let has_copies =
                    report.tasks.iter().any(|(_, status)| status.data.used_copies().next().is_some());
                highest_level(&[
                    (has_copies, BIND_COPIES_LEVEL),
                    (has_start, SAFE_DEFAULTS_LEVEL),
                    (has_local_files, RESCHEDULE_LEVEL),
                    (has_data, DATA_LEVEL),
                    (has_handover, ANONYMOUS_VOLUMES_LEVEL),
                    (has_probe, RELEASE_RUNS_LEVEL),
                ])
            }
            Self::ChangeTasks(tasks) => {
                let is_of_safe_defaults = |change: &TaskChange| {
                    matches!(
                        change,
                        TaskChange::SetFallback(..)
                            | TaskChange::SetRechecked(..)
                            | TaskChange::Release { only_reads: true, .. }
                    )
                };
                highest_level(&[(tasks.changes.iter().any(is_of_safe_defaults), SAFE_DEFAULTS_LEVEL)])
            }
            Self::NoteEngine(note) => {
                let has_config_networks = note.engine.iter().any(|engine| !engine.config_networks.is_empty());
                let is_disk_full = note.engine.iter().any(|engine| engine.is_disk_full);
                let has_shares = note.engine.iter().any(|engine| !engine.shares.is_empty());
                highest_level(&[
                    (has_config_networks, MACVLAN_LEVEL),
                    (is_disk_full, FULL_DISK_LEVEL),
                    (has_shares, SHARES_LEVEL),
                ])
            }
            Self::UpdateFile(update) => highest_level(&[(!update.deferred.is_empty(), SLOTS_LEVEL)]),
            Self::JudgeVersion(judge) => highest_level(&[
                (judge.verdict == Verdict::Untested, SLOTS_LEVEL),
                (judge.verdict == Verdict::CanariesStable, RELEASES_LEVEL),
            ]),
            Self::AdvanceMove(advance) => {
                let keeps_or_returns = matches!(advance.step, MoveStep::Keep | MoveStep::Return { .. });
                highest_level(&[(keeps_or_returns, DATA_LEVEL)])
            }
            _ => LOWEST_LEVEL,
        }
    }
}

fn reports_start(status: &TaskStatus) -> bool {
    !status.start.is_empty() || status.failure() == Some(FailureReason::StartTimeout)
}

impl CreateNetwork {
    fn level(&self) -> u32 {
        highest_level(&[
            (self.spec.gives_virtual_addresses() || self.spec.encrypted, FIRST_RELEASED_LEVEL),
            (self.is_ingress, SERVICES_LEVEL),
            (self.spec.sized_subnets().next().is_some(), SIZED_SUBNETS_LEVEL),
            (self.spec.config_from.is_some(), MACVLAN_LEVEL),
        ])
    }
}

impl NewEndpoint {
    fn level(&self) -> u32 {
        highest_level(&[
            (self.is_router || !self.ports.is_empty(), FIRST_RELEASED_LEVEL),
            (self.second_ip.is_some(), FIRST_RELEASED_LEVEL),
            (self.aliases.iter().any(DnsName::has_dots), FIRST_RELEASED_LEVEL),
            (self.existed, RESTARTS_LEVEL),
            (!self.readiness.is_ready() || !self.virtuals.is_empty(), READINESS_LEVEL),
            (self.labels.is_some(), POLICY_LEVEL),
            (self.route_target.is_some(), ROUTES_LEVEL),
        ])
    }
}

impl UpdateService {
    fn level(&self) -> u32 {
        let spec_level = match &self.change {
            ServiceChange::To(spec) => spec.level(),
            ServiceChange::Back => LOWEST_LEVEL,
        };
        let options_level = highest_level(&[(self.is_redeploy, SLOTS_LEVEL)]).max(self.release.level());
        spec_level.max(options_level)
    }
}

impl HistoryChange {
    fn level(&self) -> u32 {
        match self {
            Self::Begin(new) => highest_level(&[(!new.orphans.is_empty(), ORPHANS_LEVEL)]),
            Self::Fail { .. } | Self::Remove { .. } => LOWEST_LEVEL,
            Self::Stage(_) | Self::Commit(_) => RELEASE_RUNS_LEVEL,
            Self::ConfirmLogins { .. } => LOGIN_LEVEL,
        }
    }
}
