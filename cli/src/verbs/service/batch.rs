//! Changes several services, after a manager has accepted all changes in a dry run.

use crate::client::{Client, call};
use crate::error::CliError;
use crate::stdio::{ErrorReport, print_warnings, say};
use crate::verbs::stack::check_changes;
use std::collections::BTreeSet;
use swarm_proto::v1::{self, planned_change::Request};
use tonic::{Code, Status};

/// Prints each warning once.
pub async fn update(client: &Client, updates: Vec<v1::UpdateServiceRequest>) -> Result<(), CliError> {
    check(client, updates.iter().cloned().map(Request::UpdateService).collect(), &[]).await?;
    let mut printed = BTreeSet::new();
    for update in updates {
        let mut warnings = call(client.control().update_service(update)).await?.warnings;
        warnings.retain(|warning| printed.insert(warning.clone()));
        print_warnings(&warnings);
    }
    Ok(())
}

/// Fails if a request would be rejected, except with one of the `harmless` codes. A single request needs no dry run.
pub async fn check(client: &Client, requests: Vec<Request>, harmless: &[Code]) -> Result<(), CliError> {
    if requests.len() < 2 {
        return Ok(());
    }
    let change = |request| v1::PlannedChange { request: Some(request), ..Default::default() };
    let response = check_changes(client, requests.into_iter().map(change).collect()).await?;
    let mut errors = ErrorReport::default();
    for result in response.unwrap_or_default().results {
        let code = Code::from(result.code);
        if code != Code::Ok && !harmless.contains(&code) {
            errors.ok::<()>(Err(Status::new(code, result.error).into()));
        }
    }
    errors.finish().inspect_err(|_| say("note: nothing was changed"))
}
