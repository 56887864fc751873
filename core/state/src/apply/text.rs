//! Checks the free text that a command brings into the state.

use crate::{AdmitNode, Command, HistoryChange, Refusal, RegisterNode, State};
use alloc::string::ToString;
use swarm_model::{TEXT_LEVEL, TextError, check_host_name, check_pairs, check_text};

impl State {
    /// Rejects text with control characters, and host names that are not DNS names.
    ///
    /// Managers call this before they propose a command. `apply` itself only checks from [`TEXT_LEVEL`] on.
    pub fn check_text(&self, command: &Command) -> Result<(), Refusal> {
        let checked = match command {
            Command::CreateCluster(create) => check_admission(&create.first),
            Command::AdmitNode(admit) => check_admission(admit),
            Command::AdmitByToken(by_token) => check_admission(&by_token.admit),
            Command::RegisterNode(register) => self.check_registration(register),
            Command::CreateNetwork(create) => {
                return create.spec.check_text().map_err(|e| Refusal::Invalid(e.to_string()));
            }
            Command::UpdateNode(update) => check_pairs("label", &update.update.labels_add),
            Command::CreateToken(create) => check_pairs("label", &create.labels),
            Command::ChangeHistory(history) => match &history.change {
                HistoryChange::Begin(new) => {
                    check_text("stack", &history.stack).and_then(|()| check_text("message", &new.message))
                }
                HistoryChange::Commit(commit) => check_text("stack", &history.stack)
                    .and_then(|()| check_text("message", &commit.release.message)),
                HistoryChange::Stage(_)
                | HistoryChange::Fail { .. }
                | HistoryChange::Remove { .. }
                | HistoryChange::ConfirmLogins { .. } => Ok(()),
            },
            // The other commands have no free text except names, and the messages that managers write about a node. These
            // messages must not be rejected, because the record of a lost node would then still say that it is ready.
            _ => Ok(()),
        };
        checked.map_err(|e| Refusal::Invalid(e.to_string()))
    }

    /// Checks a command from the log. Below [`TEXT_LEVEL`] nothing is rejected, because managers have already applied such
    /// commands.
    pub(super) fn check_logged_text(&self, command: &Command) -> Result<(), Refusal> {
        let level = match (self.cluster(), command) {
            (Some(cluster), _) => cluster.feature_level,
            (None, Command::CreateCluster(create)) => create.feature_level,
            (None, _) => 1,
        };
        if level < TEXT_LEVEL { Ok(()) } else { self.check_text(command) }
    }

    /// A node can keep the host name and version that its record has, even if they are invalid: an earlier release may have
    /// accepted them.
    fn check_registration(&self, register: &RegisterNode) -> Result<(), TextError> {
        let known = self.node(&register.node);
        if known.is_none_or(|node| node.hostname != register.hostname) {
            check_host_name(&register.hostname)?;
        }
        if known.is_none_or(|node| node.version != register.version) {
            check_text("version", &register.version)?;
        }
        Ok(())
    }
}

fn check_admission(admit: &AdmitNode) -> Result<(), TextError> {
    check_host_name(&admit.hostname)?;
    check_text("version", &admit.version)?;
    check_pairs("label", &admit.labels)
}
