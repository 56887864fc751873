//! The findings about backups, with their texts.

use crate::commands::{back_up, resume_backups};
use crate::listing::name_some;
use crate::{Finding, Severity};
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use swarm_model::{BackupProblem, BackupSubject, rfc3339};

#[derive(Debug, Clone)]
pub enum BackupFacts {
    Paused,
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
    const MAX_NAMED: usize = 10;
    let names = name_some(volumes.iter().copied(), MAX_NAMED);
    let advice = "to keep the data when a host is lost, give each x-backup: \"@hourly\" in its stack file";
    (!volumes.is_empty()).then(|| format!("these volumes have no backup: {names}; {advice}"))
}
