//! Decides which commands a leader still commits when its disk counts as full.

use super::Command;

impl Command {
    /// Whether the deployed services need this command to keep serving, or to serve again after a reboot.
    pub fn is_essential(&self) -> bool {
        matches!(
            self,
            // Sessions, which carry the keys of sites and encrypted networks.
            Self::RegisterNode(_)
                | Self::SetNodeStatus { .. }
                | Self::SetManager { .. }
                | Self::AnnounceStop(_)
| Self::EndGrace { .. }
| Self::SetCutOff { .. }
                | Self::NoteIncarnation(_)
                | Self::NoteEngine(_)
                // Endpoints, including each node's router for published ports and routes.
                | Self::CreateEndpoints(_)
                | Self::ReleaseEndpoints { .. }
                | Self::NameEndpoint(_)
                | Self::LabelEndpoint(_)
                | Self::SetReadiness(_)
                | Self::ExpireRetiredAddresses
                // Replacing tasks. That also continues a rolling update, which must be able to roll back.
                | Self::ReportTasks(_)
                | Self::PlaceTasks(_)
                | Self::StopTasks(_)
                | Self::ChangeTasks(_)
                | Self::FinishHandOvers(_)
                | Self::JudgeVersion(_)
                | Self::AdvanceHook(_)
                // Renewing the certificates of sites.
                | Self::PutCertificate(_)
                | Self::SetAcmeAccount(_)
        )
    }
}
