//! Lists services.

use super::page::{PageBudget, invalid_page};
use super::{gates, job, routes};
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use crate::rpc::unhealthy_services::has_earlier_container;
use std::sync::Arc;
use swarm_deployer::StackScope;
use swarm_model::{HttpRoute, Purpose, Service, ServiceId, SlotResult, StoredSpec, is_step_job};
use swarm_os::now_ms;
use swarm_planner::{Strategy, count_running, count_wanted, finished_slots};
use swarm_proto::v1;
use swarm_services::SpecView;
use swarm_state::State;
use tonic::Status;

pub fn list(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ListServicesRequest>,
) -> Result<v1::ListServicesResponse, Status> {
    let view = permit.spec_view();
    let has_details = view == SpecView::Whole;
    let (page, next) =
        ctx.replica.read(|state| select(state, permit.scope(), permit.request(), has_details))?;
    // Documents are parsed after the lock on the state is released, so that parsing does not delay writes.
    let document = |spec: &StoredSpec| view.document(spec);
    let with_documents = |Listed { message, spec, previous, rollback }| v1::Service {
        document: document(&spec),
        previous: previous.as_deref().map(document).unwrap_or_default(),
        rollback: rollback.map(|(spec, has_other_container)| v1::RollbackTarget {
            document: document(&spec),
            has_other_container,
        }),
        ..message
    };
    Ok(v1::ListServicesResponse {
        services: page.into_iter().map(with_documents).collect(),
        next_page: next.map(|id| id.to_string()).unwrap_or_default(),
    })
}

struct Listed {
    /// Without its documents.
    message: v1::Service,
    spec: Arc<StoredSpec>,
    previous: Option<Arc<StoredSpec>>,
    /// Only for a single service, so that lists stay small. With the spec, whether it has another container.
    rollback: Option<(Arc<StoredSpec>, bool)>,
}

impl Listed {
    fn new(state: &State, service: &Service, has_details: bool) -> Self {
        let previous = if has_details { spec_before_last_change(state, service) } else { None };
        Self {
            message: to_message(state, service, has_details),
            spec: Arc::clone(&service.spec),
            previous,
            rollback: None,
        }
    }

    fn document_bytes(&self) -> usize {
        self.previous.iter().chain([&self.spec]).map(|spec| spec.document.len() + spec.template.len()).sum()
    }
}

fn spec_before_last_change(state: &State, service: &Service) -> Option<Arc<StoredSpec>> {
    let version = match &service.last_changed {
        Some(version) => version,
        None if state.has_slots() => return None,
        // Below `SLOTS_LEVEL`, `last_changed` is not recorded.
        None => service.previous.as_ref()?,
    };
    Some(Arc::clone(&version.spec))
}

/// Returns one page, and the first service of the next one.
fn select(
    state: &State,
    scope: &StackScope,
    request: &v1::ListServicesRequest,
    has_details: bool,
) -> Result<(Vec<Listed>, Option<ServiceId>), Status> {
    if !request.reference.is_empty() {
        let found = scope.service(state, &request.reference, Purpose::Show).map_err(|e| refusal(&e))?;
        let rollback = found
            .rollback_target()
            .filter(|_| has_details)
            .map(|target| (Arc::clone(&target.spec), has_earlier_container(found)));
        return Ok((vec![Listed { rollback, ..Listed::new(state, found, has_details) }], None));
    }
    let first: Option<ServiceId> = match request.page() {
        "" => None,
        page => Some(page.parse().map_err(|_| invalid_page())?),
    };
    let (mut page, mut budget) = (Vec::new(), PageBudget::new(request.page.as_deref()));
    for service in state
        .services()
        .filter(|service| first.is_none_or(|first| service.id >= first) && scope.includes(&service.stack))
        .filter(|service| !is_step_job(&service.spec.labels))
    {
        if budget.is_spent() {
            return Ok((page, Some(service.id)));
        }
        let listed = Listed::new(state, service, has_details);
        budget.spend(listed.document_bytes());
        page.push(listed);
    }
    Ok((page, None))
}

fn to_message(state: &State, service: &Service, has_details: bool) -> v1::Service {
    let spec = &service.spec;
    let address = |network| {
        let address = state.virtual_address(&network, &spec.name)?;
        Some(v1::ServiceAddress { network: network.to_string(), address: address.to_string() })
    };
    let is_on_ingress = !service.ports.is_empty() || !spec.route_ports().is_empty();
    let ingress = state.ingress().filter(|_| is_on_ingress).map(|network| network.id);
    let networks = ingress.into_iter().chain(spec.networks.iter().map(|attachment| attachment.network));
    v1::Service {
        id: service.id.to_string(),
        name: spec.name.to_string(),
        is_redacted: Some(!has_details),
        revision: service.revision,
        version: service.version,
        created_ms: service.created_ms,
        updated_ms: service.updated_ms,
        ports: service.ports.iter().map(Into::into).collect(),
        addresses: networks.filter_map(address).collect(),
        wanted: count_u32(count_wanted(state, service, now_ms())),
        running: count_u32(count_running(state, service, now_ms())),
        completed: count_u32(finished_slots(state, service, SlotResult::Completed).len()),
        given_up: Some(count_u32(finished_slots(state, service, SlotResult::GaveUp).len())),
        update: service.update.as_ref().map(|update| v1::ServiceUpdate {
            phase: update.phase.to_string(),
            message: if has_details { &update.message } else { update.split_details().0 }.to_owned(),
            started_ms: update.started_ms,
            ended_ms: update.ended_ms.unwrap_or_default(),
            state: v1::RolloutPhase::from(update.phase).into(),
            cause: service.rollout_cause().map(v1::RolloutCause::from).unwrap_or_default().into(),
        }),
        is_good: service.is_good,
        is_side_by_side: service.has_safe_defaults
            && service.update.is_some()
            && Strategy::of(state, service).is_side_by_side,
        job: job::to_message(state, service, has_details),
        is_scheduling_paused: state.is_scheduling_paused(),
        has_registry_login: spec.login.as_ref().is_some_and(|login| !login.0.is_empty()),
        outdated_files: state.outdated_files(service).map(|file| file.to_string()).collect(),
        gates: gates::to_message(state, service, has_details),
        queued_routes: spec
            .routes
            .iter()
            .filter(|route| state.is_queued(service, route))
            .map(HttpRoute::name)
            .collect(),
        urls: routes::urls(state, service),
        ..v1::Service::default()
    }
}

fn count_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
