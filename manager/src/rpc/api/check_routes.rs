//! Tells a deploy whether the routes of its services work.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use crate::rpc::sites::{facts_for_deploy, outside_check};
use std::collections::BTreeSet;
use swarm_health::sites::{RouteState, RouteStatus, SiteFacts};
use swarm_model::{Purpose, RELEASE_RUNS_LEVEL, Service, ServiceId, Task};
use swarm_proto::v1;
use swarm_state::{Refusal, State};
use tonic::Status;

pub async fn check(
    ctx: &ManagerContext,
    permit: &Authorized<v1::CheckRoutesRequest>,
) -> Result<v1::CheckRoutesResponse, Status> {
    let services = ctx.replica.read(|state| select_services(state, permit)).map_err(|e| refusal(&e))?;
    if services.is_empty() {
        return Ok(v1::CheckRoutesResponse::default());
    }
    let facts = facts_for_deploy(ctx, &services).await;
    let probed = ctx.replica.read(|state| probed_names(state, &services));
    Ok(v1::CheckRoutesResponse {
        routes: facts.route_statuses().into_iter().map(|status| route_check(status, &probed)).collect(),
        terms: ctx.replica.read(|state| terms(state, &facts)).unwrap_or_default(),
        outside_check: outside_check(&facts),
    })
}

/// The requested services that have routes.
fn select_services(
    state: &State,
    permit: &Authorized<v1::CheckRoutesRequest>,
) -> Result<BTreeSet<ServiceId>, Refusal> {
    let services: Vec<&Service> = match permit.request().services.as_slice() {
        [] => state.routed_services().filter(|service| permit.scope().includes(&service.stack)).collect(),
        references => references
            .iter()
            .map(|reference| permit.scope().service(state, reference, Purpose::Show))
            .collect::<Result<_, _>>()?,
    };
    Ok(services.iter().filter(|service| !service.spec.routes.is_empty()).map(|service| service.id).collect())
}

fn terms(state: &State, facts: &SiteFacts) -> Option<String> {
    let account = state.acme_account().filter(|account| account.directory == facts.directory)?;
    facts.has_first_order().then(|| account.terms.clone())
}

fn probed_names(state: &State, services: &BTreeSet<ServiceId>) -> BTreeSet<String> {
    let services = services.iter().filter_map(|id| state.service(id));
    services
        .filter(|service| is_probed(state, service))
        .map(|service| service.spec.name.to_string())
        .collect()
}

/// True if the nodes of all its tasks wait for an HTTP response.
fn is_probed(state: &State, service: &Service) -> bool {
    let probes = |task: &Task| state.node(&task.node).is_none_or(|node| node.features >= RELEASE_RUNS_LEVEL);
    state.feature_level() >= RELEASE_RUNS_LEVEL
        && state
            .tasks_of(&service.id)
            .filter(|task| task.is_live())
            .all(|task| task.is_probed && probes(task))
}

fn route_check(status: RouteStatus, probed: &BTreeSet<String>) -> v1::RouteCheck {
    let RouteStatus {
        url,
        service,
        state,
        reasons,
        help,
        warnings,
        is_refused,
        is_ordering,
        unconfirmed_login,
    } = status;
    let state = match state {
        RouteState::Works => v1::RouteState::Works,
        RouteState::Pending => v1::RouteState::Pending,
        RouteState::Unreachable => v1::RouteState::Unreachable,
        RouteState::Failed => v1::RouteState::Failed,
    };
    // A health check may have stood in for the probe.
    let is_probed = probed.contains(&service) && !is_refused;
    v1::RouteCheck {
        url,
        is_probed,
        is_ordering,
        service_name: service,
        state: state.into(),
        reasons,
        help,
        warnings,
        unconfirmed_login: unconfirmed_login.unwrap_or_default(),
    }
}
