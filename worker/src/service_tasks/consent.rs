//! Decides whether this node takes tasks of services.

use crate::{ServicesMode, WorkerConfig, WorkerError};
use std::{fs, io};

/// True if this node takes tasks. Call this before the worker writes any file: an empty directory shows that the node
/// has just joined, and only then is its consent recorded.
pub(crate) fn takes_tasks(config: &WorkerConfig) -> Result<bool, WorkerError> {
    let consent_file = config.services_file();
    let dir = consent_file.parent().unwrap_or(&config.state_dir);
    let dir_error = |e: io::Error| WorkerError::Internal(format!("cannot use {}: {e}", dir.display()));
    let is_new = match fs::read_dir(dir) {
        Ok(mut files) => files.next().is_none(),
        Err(e) if e.kind() == io::ErrorKind::NotFound => true,
        Err(e) => return Err(dir_error(e)),
    };
    if is_new {
        fs::create_dir_all(dir).and_then(|()| fs::write(&consent_file, "")).map_err(dir_error)?;
    }
    Ok(match config.services {
        ServicesMode::On | ServicesMode::Unprivileged => true,
        ServicesMode::Off => false,
        ServicesMode::Auto => consent_file.exists(),
    })
}
