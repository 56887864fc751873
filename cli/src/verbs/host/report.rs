//! Prints obstacles, plans and progress, and asks for approval.

use crate::args::host::Approval;
use crate::error::{CliError, exit};
use crate::stdio::{ErrorReport, print, print_warnings, say};
use crate::verbs::confirm;
use std::fmt::Display;
use std::sync::OnceLock;
use swarm_hosts::{Obstacle, Outline};
use swarm_model::Escaped;
use tokio::time::Instant;

static FIRST_STEP: OnceLock<Instant> = OnceLock::new();

pub fn error_of(obstacle: Obstacle) -> CliError {
    CliError::Failed(format!("{}: {}", obstacle.subject, obstacle.cause))
        .with_help(Escaped(&obstacle.help).to_string())
}

/// Prints every error, and not only the first.
pub fn all<T>(results: impl IntoIterator<Item = Result<T, CliError>>) -> Result<Vec<T>, CliError> {
    let mut report = ErrorReport::default();
    let values = results.into_iter().filter_map(|result| report.ok(result)).collect();
    report.finish().map(|()| values)
}

pub fn all_errors(errors: impl IntoIterator<Item = CliError>) -> CliError {
    all::<()>(errors.into_iter().map(Err)).err().unwrap_or(CliError::Reported(exit::FAILED))
}

/// Returns false for a dry run.
pub async fn approve(outline: &Outline, approval: Approval) -> Result<bool, CliError> {
    let width = outline.steps.iter().map(|(host, _)| host.len()).max().unwrap_or(0);
    let mut previous = "";
    for (host, step) in &outline.steps {
        let shown = if std::mem::replace(&mut previous, host) == host { "" } else { host };
        print(&format!("{shown:width$}   {step}\n"))?;
    }
    print_warnings(&outline.warnings);
    if outline.steps.is_empty() {
        print("No host needs a change.\n")?;
    } else if approval.dry_run {
        print("dry run: nothing was changed\n")?;
    } else if !approval.yes && !confirm::is_possible() {
        return Err(
            CliError::Usage("there is no terminal to confirm this plan".into()).with_help("pass `--yes`")
        );
    } else if !approval.yes {
        confirm::to_continue().await?;
    }
    Ok(!approval.dry_run)
}

/// Announces a step. A failure to print must not stop the work halfway.
pub fn progress(host: &str, step: impl Display) {
    let _ =
        print(&format!("{:>4}s  {host}: {step}\n", FIRST_STEP.get_or_init(Instant::now).elapsed().as_secs()));
}

pub fn interruption() {
    say("");
    say(match FIRST_STEP.get() {
        Some(_) => "Interrupted. Each host finishes its current step. Repeat the command to continue.",
        None => "Interrupted before the first step.",
    });
}

/// For an error after the first change.
pub fn resumable(error: CliError) -> CliError {
    error.with_help("repeat the command to continue where it stopped")
}
