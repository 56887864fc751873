//! Decides which commands a leader still commits when its disk counts as full.

use super::Command;
use super::backups::BackupChange;
use super::jobs::RunChange;
use super::releases::HistoryChange;
use super::services::ServiceChange;
use super::volumes::MoveStep;

impl Command {
    /// Whether this command keeps the deployed services serving, or finishes or undoes work that has begun.
    pub fn is_essential(&self) -> bool {
        match self {
            // Sessions, which carry the keys of sites and encrypted networks.
            Self::RegisterNode(_)
            | Self::SetNodeStatus { .. }
            | Self::SetManager { .. }
            | Self::AnnounceStop(_)
            | Self::EndGrace { .. }
            | Self::SetCutOff { .. }
            | Self::NoteIncarnation(_)
            | Self::NoteTunnel(_)
            | Self::AdvanceEncryption(_)
            | Self::NoteEngine(_) => true,
            // Endpoints, including each node's router for published ports and routes.
            Self::CreateEndpoints(_)
            | Self::ReleaseEndpoints { .. }
            | Self::NameEndpoint(_)
            | Self::LabelEndpoint(_)
            | Self::SetReadiness(_)
            | Self::ExpireRetiredAddresses
            | Self::LeaveNode { .. } => true,
            // Replacing tasks.
            Self::ReportTasks(_)
            | Self::NoteExits { .. }
            | Self::PlaceTasks(_)
            | Self::StopTasks(_)
            | Self::ChangeTasks(_)
            | Self::FinishHandOvers(_) => true,
            // Rollouts, releases and moves have stopped tasks, so they must reach their end or roll back.
            Self::JudgeVersion(_)
            | Self::AdvanceHook(_)
            | Self::Promote(_)
            | Self::AdvanceRelease(_)
            | Self::AbortMove { .. } => true,
            // Renewing certificates, and completing a rotation of the root CA.
            Self::PutCertificate(_)
            | Self::SetAcmeAccount(_)
            | Self::NoteRenewed { .. }
            | Self::FinishRotation { .. } => true,
            // Removing a service or an image may be the way to free the disk.
            Self::RemoveService { .. } | Self::RemoveImage { .. } => true,
            // Somebody must hear of the full disk.
            Self::ChangeNotifications(_) => true,
            // Until it stops the tasks, a move can wait without harm.
            Self::AdvanceMove(advance) => advance.step != MoveStep::StopTasks,
            // A failed backup must be seen, and a restore may have stopped tasks.
            Self::ChangeBackups(change) => matches!(
                **change,
                BackupChange::Note { .. }
                    | BackupChange::NoteCheck { .. }
                    | BackupChange::NoteSuccessors(_)
                    | BackupChange::NoteRestorePoint { .. }
                    | BackupChange::Forget(_)
                    | BackupChange::AdvanceRestore { .. }
                    | BackupChange::CancelRestore(_)
            ),
            Self::ChangeRun(run) => match run.change {
                RunChange::Stop | RunChange::End { .. } => true,
                RunChange::Start | RunChange::Advance { .. } => false,
            },
            Self::ChangeHistory(history) => {
                matches!(history.change, HistoryChange::Fail { .. } | HistoryChange::ConfirmLogins { .. })
            }
            Self::UpdateService(update) => update.change == ServiceChange::Back,
            Self::Confined(confined) => confined.command.is_essential(),
            // These begin new work, or can wait.
            Self::NoOp
            | Self::CreateCluster(_)
            | Self::RotateJoinSecret(_)
            | Self::AdmitNode(_)
            | Self::CreateNetwork(_)
            | Self::RemoveNetwork { .. }
            | Self::PruneNetworks
            | Self::UpdateNode(_)
            | Self::RemoveNode { .. }
            | Self::ReplaceManagers(_)
            | Self::SetFeatureLevel { .. }
            | Self::SetLock(_)
            | Self::UpdateSettings(_)
            | Self::RotateRoot(_)
            | Self::CreateToken(_)
            | Self::RevokeToken { .. }
            | Self::AdmitByToken(_)
            | Self::CreateUser(_)
            | Self::RemoveUser { .. }
            | Self::RenewUser { .. }
            | Self::UpdateGrants(_)
            | Self::AddKeyGeneration(_)
            | Self::CreateService(_)
            | Self::CreateFile(_)
            | Self::UpdateFile(_)
            | Self::RemoveFile { .. }
            | Self::ReassignVolumes(_)
            | Self::ForgetVolume { .. }
            | Self::BeginMove(_)
            | Self::NoteImport(_)
            | Self::MoveTasks(_)
            | Self::AddSubnet(_)
            | Self::RemoveCertificate { .. }
            | Self::RenewCertificate { .. }
            | Self::AddImage(_) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AdvanceMove, ChangeRun, Confined};
    use super::*;
    use alloc::boxed::Box;
    use swarm_model::{RequestId, ServiceId, UserId};

    #[test]
    fn deployer_can_stop_a_job_but_not_start_one() {
        for (change, is_essential) in [(RunChange::Stop, true), (RunChange::Start, false)] {
            let command = Command::ChangeRun(ChangeRun { service: ServiceId::from_random([1; 16]), change });
            let confined = Confined { user: UserId::from_random([2; 16]), checked_at: 1, command };
            assert_eq!(Command::Confined(Box::new(confined)).is_essential(), is_essential);
        }
    }

    #[test]
    fn move_can_end_but_stops_no_tasks() {
        let id = RequestId::from_random([1; 16]);
        let advance = |step| Command::AdvanceMove(AdvanceMove { id, attempt: 0, step });
        assert!(!advance(MoveStep::StopTasks).is_essential());
        assert!(advance(MoveStep::Switch).is_essential());
        assert!(Command::AbortMove { id, reason: "canceled".into() }.is_essential());
    }
}
