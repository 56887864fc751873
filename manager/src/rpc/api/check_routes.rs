//! Tells a deploy whether the routes of its services work.

use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use crate::rpc::sites::facts_for_deploy;
use std::collections::BTreeSet;
use swarm_health::sites::{RouteState, RouteStatus, SiteFacts};
use swarm_model::{Purpose, Service, ServiceId};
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
    Ok(v1::CheckRoutesResponse {
        routes: facts.route_statuses().into_iter().map(route_check).collect(),
        terms: ctx.replica.read(|state| terms(state, &facts)).unwrap_or_default(),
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

fn route_check(status: RouteStatus) -> v1::RouteCheck {
    let RouteStatus { url, service, state, reasons, help, warnings } = status;
    let state = match state {
        RouteState::Works => v1::RouteState::Works,
        RouteState::Pending => v1::RouteState::Pending,
        RouteState::Unreachable => v1::RouteState::Unreachable,
        RouteState::Failed => v1::RouteState::Failed,
    };
    v1::RouteCheck { url, service_name: service, state: state.into(), reasons, help, warnings }
}
