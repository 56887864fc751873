//! The backup flags of `update`, and the file with a repository's credentials.

use crate::args::swarm::{SchedulingArg, UpdateArgs};
use crate::client::Target;
use crate::error::CliError;
use crate::stdio::{print, print_warnings};
use crate::verbs::input::read_argument;
use std::path::Path;
use swarm_model::Repository;
use swarm_proto::v1::{self, backups_request::Action};
use swarm_stack::{EnvVariables, read_env};

const MAX_FILE_BYTES: usize = 64 * 1024;
const NONE: [&str; 2] = ["none", ""];

/// `None` without such flags.
pub fn change(args: &UpdateArgs) -> Result<Option<v1::ConfigureBackups>, CliError> {
    let repository = match (args.backup_repository.as_deref(), &args.backup_env) {
        (None, _) => None,
        (Some(location), Some(file)) => Some(repository(location, file)?),
        (Some(location), None) if NONE.contains(&location) => Some(v1::BackupRepository::default()),
        (Some(_), None) => {
            return Err(CliError::Usage("`--backup-repository` needs `--backup-env FILE`".into())
                .with_help("write RESTIC_PASSWORD=… and the storage's credentials into that file"));
        }
    };
    let change = v1::ConfigureBackups {
        repository,
        ping: args.backup_ping.as_deref().map(|url| if NONE.contains(&url) { "" } else { url }.to_owned()),
        is_paused: args.backups.map(|wanted| wanted == SchedulingArg::Pause),
    };
    Ok(Some(change).filter(|change| *change != v1::ConfigureBackups::default()))
}

pub async fn apply(target: &Target, change: v1::ConfigureBackups) -> Result<(), CliError> {
    let has_repository = change.repository.as_ref().is_some_and(|given| !given.location.is_empty());
    let response: v1::BackupsConfigured = super::ask(target, Action::Configure(change)).await?;
    print_warnings(&response.warnings);
    if has_repository {
        let verb = if response.is_new { "Created the" } else { "Opened the existing" };
        print(&format!(
            "{verb} backup repository. Keep its credentials outside the cluster: a restore needs them.\n"
        ))?;
    }
    Ok(())
}

/// The file must give the same password in a year and on another computer, so it gets no variables from the shell, and notes are errors.
pub fn repository(location: &str, file: &Path) -> Result<v1::BackupRepository, CliError> {
    let name = file.display();
    let data = read_argument(file, MAX_FILE_BYTES)
        .map_err(|e| CliError::Failed(format!("cannot read {name}: {e}")))?;
    if data.len() > MAX_FILE_BYTES {
        return Err(CliError::Usage(format!("{name} is larger than {MAX_FILE_BYTES} bytes")));
    }
    let mut variables = EnvVariables::default();
    if let Some(problem) =
        read_env(&data, &|_| None, &mut variables).map_or_else(Some, |notes| notes.into_iter().next())
    {
        let error = CliError::Usage(format!("{name}:{}: this line is invalid or ambiguous", problem.line));
        return Err(error.with_help("write it as NAME='value'"));
    }
    let mut environment = variables.values;
    if environment.remove("RESTIC_REPOSITORY").is_some_and(|other| other != location) {
        return Err(CliError::Usage(format!("RESTIC_REPOSITORY in {name} names another repository")));
    }
    let repository = v1::BackupRepository { location: location.to_owned(), environment };
    Repository::from(repository.clone()).check().map_err(|e| CliError::Usage(e.to_string()))?;
    Ok(repository)
}
