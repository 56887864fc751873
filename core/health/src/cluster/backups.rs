//! The findings about backups, with their texts.

use crate::commands::{back_up, remove_backups, resume_backups};
use crate::listing::name_some;
use crate::{Finding, Severity};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{BackupProblem, BackupSubject, RepositoryDamage, rfc3339};

const MAX_NAMED: usize = 10;

#[derive(Debug, Clone)]
pub enum BackupFacts {
    Paused,
    /// A cluster that was restored from this one has made a backup at this time.
    Succeeded {
        last_ms: u64,
    },
    Damaged {
        damage: RepositoryDamage,
        repair_error: Option<String>,
    },
    /// `host` has the volume, and `last_ms` is the time of the last success.
    Problem {
        subject: BackupSubject,
        host: String,
        problem: BackupProblem,
        last_ms: Option<u64>,
    },
    /// A restore keeps tasks stopped, and its last attempt has failed.
    RestoreStuck {
        volume: String,
        reason: String,
    },
}

impl BackupFacts {
    pub(super) fn finding(&self) -> Finding {
        match self {
            Self::Paused => Finding {
                what: "Backups are paused, as they are after a restore.".into(),
                breaks: "Nothing that changes from now on would survive the loss of its host.".into(),
                fix: format!("Unless this cluster is a drill, run `{}`", resume_backups()),
                ..Finding::new("backups-paused", Severity::Risk)
            },
            Self::Succeeded { last_ms } => Finding {
                what: format!(
                    "This cluster was restored on another server, which made a backup at {}.",
                    rfc3339(*last_ms)
                ),
                breaks: "This one makes no backups, so that its data cannot pass for the current data. Its services still run."
                    .into(),
                fix: format!(
                    "If the other server is in use, shut this one down. Otherwise shut that one down, and run `{}`",
                    resume_backups()
                ),
                ..Finding::new("backups-superseded", Severity::Risk)
            },
            Self::Damaged { damage, repair_error } => of_damage(damage, repair_error.as_deref()),
            Self::RestoreStuck { volume, reason } => Finding {
                object: volume.clone(),
                what: format!("The restore of volume \"{volume}\" was interrupted: {reason}."),
                breaks: "The tasks that mount the volume stay stopped.".into(),
                fix: "Remove the cause, and the restore continues. The command that began it can also cancel it.".into(),
                ..Finding::new("restore-stuck", Severity::Broken)
            },
            Self::Problem { subject, host, problem, last_ms } => of_problem(subject, host, problem, *last_ms),
        }
    }
}

fn of_damage(damage: &RepositoryDamage, repair_error: Option<&str>) -> Finding {
    let ids = Vec::from_iter(damage.backups.iter().map(String::as_str));
    let fix = match repair_error {
        Some(error) => format!("The repair has failed: {error}. It is repeated by itself."),
        None if damage.redo_through.is_some() => {
            "Find out why the storage has lost data. The cluster repairs the repository, and makes new backups.".into()
        }
        None if ids.is_empty() => "No backup of swarmd lacks data. Check the snapshots of other programs with restic.".into(),
        None => format!(
            "Find out why the storage has lost data. New backups are whole. To remove the damaged ones, run `{}`",
            remove_backups(&ids)
        ),
    };
    let count = match ids.len() {
        0 => "Some backups may not be restorable.".into(),
        1 => "One backup cannot be restored.".into(),
        count => format!("{count} backups cannot be restored."),
    };
    let whole =
        damage.newest_whole.iter().take(MAX_NAMED).map(|(name, id)| newest_whole(name, id.as_deref()));
    Finding {
        what: format!("The backup repository is damaged: {}.", damage.summary),
        breaks: Vec::from_iter([count].into_iter().chain(whole)).join(" "),
        fix,
        ..Finding::new("backup-damaged", Severity::Risk)
    }
}

fn newest_whole(name: &str, id: Option<&str>) -> String {
    let what = if name.is_empty() { "the cluster's state" } else { name };
    match id {
        Some(id) => format!("At the check, the newest whole backup of {what} was {id}."),
        None => format!("At the check, no backup of {what} was whole."),
    }
}

fn of_problem(subject: &BackupSubject, host: &str, problem: &BackupProblem, last_ms: Option<u64>) -> Finding {
    let (code, outcome) = match problem {
        BackupProblem::Failed(reason) => ("backup-failed", format!("has failed: {reason}")),
        BackupProblem::Overdue => ("backup-overdue", "is overdue".into()),
    };
    let loss = last_ms.map_or("all of it".into(), |ms| format!("the changes since {}", rfc3339(ms)));
    let retry =
        |volume| format!("Check the node and the repository. To try again now: `{}`", back_up(volume));
    match subject {
        BackupSubject::Volume { name, .. } => Finding {
            object: format!("{name} on {host}"),
            what: format!("The backup of volume \"{name}\" on {host} {outcome}."),
            breaks: format!("Losing the host would lose {loss}."),
            fix: retry(Some(name)),
            ..Finding::new(code, Severity::Risk)
        },
        BackupSubject::Cluster => Finding {
            what: format!("The backup of the cluster's state {outcome}."),
            breaks: format!("Losing all managers would lose {loss}."),
            fix: retry(None),
            ..Finding::new(code, Severity::Risk)
        },
        BackupSubject::Pruning => Finding {
            what: format!("The removal of old backups {outcome}."),
            breaks: "The repository keeps growing.".into(),
            fix: "Check that the credentials may delete files, and that backups do not run without a break."
                .into(),
            ..Finding::new("backup-pruning-failed", Severity::Risk)
        },
        BackupSubject::Check => Finding {
            what: format!("The check of the backup repository {outcome}."),
            breaks: "Damaged backups would go unnoticed.".into(),
            fix: "Check that the leader can read the repository, and has memory for restic.".into(),
            ..Finding::new("backup-check-failed", Severity::Risk)
        },
        BackupSubject::Ping => Finding {
            what: format!("The ping to the backup monitor {outcome}."),
            breaks: "The monitor raises an alarm although the backups are current.".into(),
            fix: "Check the URL, and that the leader can reach it.".into(),
            ..Finding::new("backup-ping-failed", Severity::Risk)
        },
    }
}

/// A note, because the volumes may hold only caches.
pub fn unprotected_note(volumes: &BTreeSet<&str>) -> Option<String> {
    let names = name_some(volumes.iter().copied(), MAX_NAMED);
    let advice = "to keep the data when a host is lost, give each x-backup: \"@hourly\" in its stack file";
    (!volumes.is_empty()).then(|| format!("these volumes have no backup: {names}; {advice}"))
}

pub fn captured_apart_note<'s>(stacks: impl ExactSizeIterator<Item = &'s str>) -> Option<String> {
    let is_any = stacks.len() > 0;
    let names = name_some(stacks, MAX_NAMED);
    let advice = "to capture them at one moment, raise max_pause in the x-backup of each";
    is_any.then(|| format!("the volumes of these stacks are backed up one after another, because together they need a longer pause: {names}; {advice}"))
}
