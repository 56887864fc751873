//! Restores this host's membership when the daemon starts.

use crate::daemon::{Daemon, Phase};
use crate::node::machine::check_machine;
use crate::upkeep::become_member;
use anyhow::Context;
use std::sync::Arc;
use swarm_model::Role;

/// Makes this host what it was before the daemon stopped: a member, a locked manager, a host whose join is not complete, or a host
/// outside any cluster.
///
/// # Errors
/// A file of the state directory is damaged or contradicts another one. The daemon then does not start.
pub async fn resume(daemon: &Arc<Daemon>) -> anyhow::Result<()> {
    if let Some(member) = daemon.state.member()? {
        check_machine(&daemon.state, &member, &daemon.launcher.fatal)
            .context("cannot mark this host as a copy")?;
        if member.role == Role::Manager && daemon.state.is_locked()? {
            daemon.set_phase(Phase::Locked(daemon.launcher.start_locked(member).await?));
        } else if daemon.state.copy_mark().message().is_some() {
            daemon.set_phase(Phase::Member(daemon.launcher.resume_copy(member).await?));
        } else {
            become_member(daemon, daemon.launcher.resume(member).await?);
        }
        super::leave::resume(daemon);
        return Ok(());
    }
    if let Some(pending) = daemon.state.pending()? {
        super::join::resume(daemon, pending);
        return Ok(());
    }
    let dir = daemon.state.path().display().to_string();
    if let Some(file) = daemon.state.file_without_membership()? {
        anyhow::bail!(
            "node.json is missing in {dir}, but {} exists; restore it from a backup, or move the whole directory away \
             and join again",
            file.display()
        );
    }
    daemon.state.forget().with_context(|| format!("cannot remove the files of a failed join from {dir}"))
}
