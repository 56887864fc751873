//! Lists tasks service by service: first those that have a record, in the order of their IDs, then those that have none.

use super::page::{PageBudget, invalid_page};
use super::task::{completed_without_task, failed_attempts, to_message, waiting_task};
use crate::access::Authorized;
use crate::replica::step_jobs::step_owner;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use prost::Message;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use swarm_deployer::StackScope;
use swarm_model::{NodeId, Purpose, Revision, Service, ServiceId, SlotId, TaskId};
use swarm_os::now_ms;
use swarm_planner::{Waiting, waiting};
use swarm_proto::v1;
use swarm_services::SpecView;
use swarm_services::TaskTemplate;
use swarm_state::{Refusal, State};
use tonic::Status;

pub fn list(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ListTasksRequest>,
) -> Result<v1::ListTasksResponse, Status> {
    let (request, view) = (permit.request(), permit.spec_view());
    let start = match request.page() {
        "" => None,
        page => Some(Position::parse(page).ok_or_else(invalid_page)?),
    };
    let mut response = ctx
        .replica
        .read(|state| select(state, permit.scope(), request, start, view))
        .map_err(|e| refusal(&e))?;
    if request.without_templates {
        add_images(ctx, &mut response.tasks);
    }
    Ok(response)
}

/// Parses each template once, and without the lock on the state.
fn add_images(ctx: &ManagerContext, tasks: &mut [v1::Task]) {
    let image_of = |task: &v1::Task| {
        let service: ServiceId = task.service.parse().ok()?;
        let template = ctx
            .replica
            .read(|state| Some(state.service(&service)?.spec_of(task.version)?.template.clone()))?;
        Some(TaskTemplate::parse(&template).ok()?.container.image)
    };
    let mut images = BTreeMap::new();
    for task in tasks {
        let image = images.entry((task.service.clone(), task.version)).or_insert_with(|| image_of(task));
        task.image = image.clone().unwrap_or_default();
    }
}

/// Where a page begins.
#[derive(Debug, Clone, Copy)]
struct Position {
    service: ServiceId,
    /// The last task with a record that was listed.
    after: Option<TaskId>,
    /// How many tasks without a record were listed.
    unrecorded: usize,
}

impl Position {
    fn parse(text: &str) -> Option<Self> {
        let (service, rest) = text.split_once('/')?;
        let (after, unrecorded) = rest.split_once('/')?;
        let after = if after.is_empty() { None } else { Some(after.parse().ok()?) };
        Some(Self { service: service.parse().ok()?, after, unrecorded: unrecorded.parse().ok()? })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.service, self.after.as_ref().map_or("", TaskId::as_str), self.unrecorded)
    }
}

fn select(
    state: &State,
    scope: &StackScope,
    request: &v1::ListTasksRequest,
    start: Option<Position>,
    view: SpecView,
) -> Result<v1::ListTasksResponse, Refusal> {
    let services = select_services(state, scope, request)?;
    let mut page = Page::new(state, request, view)?;
    for service in services.into_iter().filter(|id| start.is_none_or(|start| *id >= start.service)) {
        let beginning = Position { service, after: None, unrecorded: 0 };
        let from = start.filter(|start| start.service == service).unwrap_or(beginning);
        if let Some(next) = page.add_service(from) {
            page.response.next_page = next.to_string();
            break;
        }
    }
    if request.reference.is_empty() {
        return Ok(page.response);
    }
    match page.response.tasks.len() {
        0 => Err(Refusal::TaskNotFound(request.reference.clone())),
        1 => Ok(page.response),
        matches => {
            Err(Refusal::Ambiguous { what: "task".into(), reference: request.reference.clone(), matches })
        }
    }
}

fn select_services(
    state: &State,
    scope: &StackScope,
    request: &v1::ListTasksRequest,
) -> Result<BTreeSet<ServiceId>, Refusal> {
    if !request.service.is_empty() {
        let service = scope.service(state, &request.service, Purpose::Show)?;
        let steps = service.step_jobs().iter().copied().filter(|_| request.with_steps);
        return Ok(steps.chain([service.id]).collect());
    }
    let lists_steps = request.with_steps || !request.reference.is_empty();
    // The tasks of a removed service or step stay until they have stopped, so that clients can wait for that.
    let all = state.services().map(|service| service.id).chain(state.services_with_tasks());
    let is_listed = |id: &ServiceId| lists_steps || step_owner(state, id).is_none();
    Ok(all.filter(|id| scope.includes_service(state, id)).filter(is_listed).collect())
}

/// The tasks of a service that cannot start yet.
#[derive(Default)]
struct WaitingTasks {
    /// Those that have a record.
    held: BTreeMap<TaskId, Waiting>,
    /// Those that have no record yet.
    pending: Vec<Waiting>,
}

impl WaitingTasks {
    fn of(state: &State, service: &Service) -> Self {
        let mut tasks = Self::default();
        for entry in waiting(state, service, now_ms()) {
            if let Some(task) = entry.task {
                tasks.held.insert(task, entry);
            } else {
                tasks.pending.push(entry);
            }
        }
        tasks
    }
}

struct Page<'a> {
    state: &'a State,
    request: &'a v1::ListTasksRequest,
    view: SpecView,
    node: Option<NodeId>,
    id_prefix: String,
    budget: PageBudget,
    /// The versions whose templates the response has.
    versions: BTreeSet<(ServiceId, Revision)>,
    response: v1::ListTasksResponse,
}

impl<'a> Page<'a> {
    fn new(state: &'a State, request: &'a v1::ListTasksRequest, view: SpecView) -> Result<Self, Refusal> {
        let node = match request.node.as_str() {
            "" => None,
            reference => Some(state.resolve_node(reference, Purpose::Show)?.id),
        };
        // A lookup by reference is not paged, because the reference must be unique in the whole list.
        let page = if request.reference.is_empty() { request.page.as_deref() } else { None };
        Ok(Self {
            state,
            request,
            view,
            node,
            id_prefix: request.reference.to_ascii_lowercase(),
            budget: PageBudget::new(page),
            versions: BTreeSet::new(),
            response: v1::ListTasksResponse::default(),
        })
    }

    /// Adds the tasks of one service. If the page is full before their end, returns where the next one begins.
    fn add_service(&mut self, mut at: Position) -> Option<Position> {
        let (state, node) = (self.state, self.node);
        let service = state.service(&at.service);
        let WaitingTasks { held, pending } =
            service.map(|service| WaitingTasks::of(state, service)).unwrap_or_default();
        let matches_node_filter = |task_node: Option<NodeId>| node.is_none() || task_node == node;
        let after = at.after;
        let unlisted = state.tasks_of(&at.service).filter(|task| after.is_none_or(|after| task.id > after));
        for task in unlisted.filter(|task| matches_node_filter(Some(task.node))) {
            if self.budget.is_spent() {
                return Some(at);
            }
            let task = if self.view == SpecView::Whole {
                Cow::Borrowed(task)
            } else {
                Cow::Owned(task.without_details())
            };
            self.add(at.service, to_message(state, &task, &held));
            if self.request.with_failed_attempts {
                for attempt in failed_attempts(&task) {
                    self.add(at.service, attempt);
                }
            }
            at.after = Some(task.id);
        }
        // A removed service has only tasks with a record.
        let service = service?;
        let completed = if node.is_none() { completed_without_task(state, service) } else { Vec::new() };
        let pending = pending
            .into_iter()
            .filter(|waiting| matches_node_filter(waiting.slot.and_then(SlotId::node)))
            .map(|waiting| waiting_task(service, waiting));
        for task in completed.into_iter().chain(pending).skip(at.unrecorded) {
            if self.budget.is_spent() {
                return Some(at);
            }
            self.add(at.service, task);
            at.unrecorded += 1;
        }
        None
    }

    /// Adds a task if its ID has the requested prefix. Adds its template too, unless the page has it.
    fn add(&mut self, service: ServiceId, task: v1::Task) {
        if !task.id.starts_with(&self.id_prefix) {
            return;
        }
        if !self.request.without_templates {
            self.add_template(service, task.version);
        }
        self.budget.spend(task.encoded_len());
        self.response.tasks.push(task);
    }

    fn add_template(&mut self, service: ServiceId, version: Revision) {
        let is_new = self.versions.insert((service, version));
        if is_new
            && let Some(spec) = self.state.service(&service).and_then(|service| service.spec_of(version))
            && let Some(document) = self.view.template(spec)
        {
            self.budget.spend(spec.template.len());
            self.response.templates.push(v1::TaskTemplate {
                service: service.to_string(),
                version,
                document,
            });
        }
    }
}
