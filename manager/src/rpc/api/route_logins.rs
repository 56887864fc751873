//! Checks the secrets that routes name in `basic_auth`.

use super::records::Records;
use std::collections::BTreeSet;
use swarm_deployer::StackScope;
use swarm_model::{Htpasswd, HttpRoute, SecretOrConfig, StoredSpec};
use swarm_state::{State, UpdateFile};
use tonic::Status;

/// Returns warnings. `previous` is the spec that an update or a rollback replaces. A secret that is missing, or hidden from the caller,
/// is rejected with the command.
pub fn check_service(
    records: &impl Records,
    scope: &StackScope,
    spec: &StoredSpec,
    previous: Option<&StoredSpec>,
) -> Result<Vec<String>, Status> {
    let before = previous.map(|previous| previous.routes.as_slice()).unwrap_or_default();
    for name in secrets_of(&spec.routes).difference(&secrets_of(before)) {
        let secret = records.read(|state| state.secret_named(name).cloned());
        if let Some(secret) = secret.filter(|secret| scope.includes(&secret.stack)) {
            check(&secret, &secret.data.0, &format!("secret {name:?}"))?;
        }
    }
    Ok(records.read(|state| state.login_warnings(spec, before)))
}

/// Rejects new data that would close the routes of the secret.
pub fn check_update(
    records: &impl Records,
    before: &SecretOrConfig,
    update: &UpdateFile,
) -> Result<(), Status> {
    match &update.data {
        Some(data) if *data != before.data && records.read(|state| has_routes(state, before)) => {
            check(before, &data.0, "the new data")
        }
        _ => Ok(()),
    }
}

fn has_routes(state: &State, secret: &SecretOrConfig) -> bool {
    state.login_secrets().any(|used| used.id == secret.id)
}

fn secrets_of(routes: &[HttpRoute]) -> BTreeSet<&str> {
    routes.iter().filter_map(|route| route.basic_auth.as_deref()).collect()
}

/// `data` is the current or the new data of the secret, and `subject` names it in the error.
fn check(secret: &SecretOrConfig, data: &[u8], subject: &str) -> Result<(), Status> {
    let reason = match Htpasswd::parse(data) {
        _ if secret.is_template => "it is a template".to_owned(),
        Err(error) => error.to_string(),
        Ok(_) => return Ok(()),
    };
    Err(Status::invalid_argument(format!("{subject} cannot be used for basic_auth: {reason}")))
}
