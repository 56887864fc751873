//! Tries the stored registry logins for `doctor`. [`swarm_health::LoginChecks`] decides which of them are due.

use crate::rpc::ManagerContext;
use crate::rpc::api::image::{look_up, other_engines};
use futures::future::join_all;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_health::{Finding, LoginResult, StoredLogin};
use swarm_model::{NodeId, RegistryLogin, Service, Task, is_step_job};
use swarm_os::now_ms;
use swarm_services::login_to_check;
use swarm_state::State;
use tokio::time::timeout;

/// How long a registry may take.
const REGISTRY_DEADLINE_MS: u64 = 5_000;
/// How long an attempt may take, including the search for a node with an engine.
const ATTEMPT_DEADLINE: Duration = Duration::from_secs(6);

/// The stored logins and their credentials, by fingerprint.
type Logins = BTreeMap<Vec<u8>, (StoredLogin, RegistryLogin)>;

/// Returns a note about the logins that could not be checked.
pub async fn try_logins(ctx: &ManagerContext, is_viewer: bool) -> Option<String> {
    let stored = ctx.replica.read(stored_logins);
    let logins: Vec<StoredLogin> = stored.values().map(|(login, _)| login.clone()).collect();
    let due = ctx.health.logins.lock().begin(&logins, is_viewer, now_ms());
    let mut attempts = Vec::new();
    for login in &due {
        if let Some((_, credentials)) = stored.get(&login.fingerprint) {
            attempts.push(try_login(ctx, login, credentials));
        }
    }
    join_all(attempts).await;
    ctx.health.logins.lock().note(&logins)
}

/// The logins that were rejected when they were last tried. `None` if no service stores a login.
pub fn rejected_logins(ctx: &ManagerContext) -> Option<Vec<Finding>> {
    let logins: Vec<StoredLogin> =
        ctx.replica.read(stored_logins).into_values().map(|(login, _)| login).collect();
    (!logins.is_empty()).then(|| ctx.health.logins.lock().findings(&logins))
}

fn stored_logins(state: &State) -> Logins {
    let mut logins = Logins::new();
    for service in state.services().filter(|service| !is_step_job(&service.spec.labels)) {
        let Some((credentials, image)) = login_to_check(&service.spec) else { continue };
        let fingerprint = digest(&SHA256, credentials.0.as_bytes()).as_ref().to_vec();
        let first = StoredLogin { fingerprint: fingerprint.clone(), image, services: Vec::new() };
        let (login, _) = logins.entry(fingerprint).or_insert_with(|| (first, credentials.clone()));
        login.services.push(service.spec.name.to_string());
    }
    logins
}

/// The nodes that have the login anyway, because they run a task with it. No other worker may get it.
fn nodes_with_login(state: &State, login: &StoredLogin) -> BTreeSet<NodeId> {
    let services = state.services().filter(|service| login.services.contains(&service.spec.name.to_string()));
    let has_login = |service: &Service, task: &Task| task.is_live() && task.version == service.version;
    services
        .flat_map(|service| state.tasks_of(&service.id).filter(move |task| has_login(service, task)))
        .map(|task| task.node)
        .collect()
}

/// Discards the registry's error message, which may quote the credentials.
async fn try_login(ctx: &ManagerContext, login: &StoredLogin, credentials: &RegistryLogin) {
    let others = ctx.replica.read(|state| {
        let holders = nodes_with_login(state, login);
        other_engines(state, ctx.me().node, |node| holders.contains(&node))
    });
    let lookup = look_up(ctx, others, login.image.clone(), Some(credentials), REGISTRY_DEADLINE_MS);
    let result = match timeout(ATTEMPT_DEADLINE, lookup).await {
        Ok(resolution) if resolution.needs_login => LoginResult::Rejected,
        Ok(resolution) if !resolution.digest.is_empty() => LoginResult::Accepted,
        Ok(_) | Err(_) => LoginResult::Unknown,
    };
    ctx.health.logins.lock().finish(login, result);
}
