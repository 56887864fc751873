//! Returns the services, networks, secrets and configs of one release, in pages.
//!
//! The token of a page is the key of its first object, so a deploy that changes the release in between makes no page skip or repeat one.

use super::page::{PageBudget, invalid_page};
use super::releases::{required_stack, to_message};
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::failure::refusal;
use prost::Message;
use std::collections::BTreeMap;
use swarm_deployer::StackScope;
use swarm_model::{ReleasedFile, ReleasedService, Rescale, SecretOrConfigKind};
use swarm_proto::v1;
use swarm_services::SpecView;
use swarm_state::{Refusal, State};
use tonic::Status;

const FILE_KEY: &str = "file/";
const NETWORK_KEY: &str = "network/";
const SERVICE_KEY: &str = "service/";

enum ReleasedObject {
    File(v1::ReleasedFile),
    Network(Box<v1::ReleasedNetwork>),
    /// The document is parsed after the lock on the state is released, so that parsing does not delay writes.
    Service(ReleasedService, Vec<v1::StepWait>, Option<Rescale>),
}

pub fn get(
    ctx: &ManagerContext,
    permit: &Authorized<v1::GetReleaseRequest>,
) -> Result<v1::GetReleaseResponse, Status> {
    let (request, view) = (permit.request(), permit.spec_view());
    required_stack(&request.stack)?;
    let first = request.page();
    if !first.is_empty() && ![FILE_KEY, NETWORK_KEY, SERVICE_KEY].iter().any(|key| first.starts_with(key)) {
        return Err(invalid_page());
    }
    let (release, mut objects) = ctx.replica.read(|state| select(state, permit)).map_err(|e| refusal(&e))?;
    let mut page =
        v1::GetReleaseResponse { release: first.is_empty().then_some(release), ..Default::default() };
    let mut budget = PageBudget::new(request.page.as_deref());
    for (key, object) in objects.split_off(first) {
        if budget.is_spent() {
            page.next_page = key;
            break;
        }
        budget.spend(match object {
            ReleasedObject::File(file) => push(&mut page.files, file),
            ReleasedObject::Network(network) => push(&mut page.networks, *network),
            ReleasedObject::Service(service, depends_on, rescale) => {
                push(&mut page.services, service_message(&service, depends_on, rescale, view))
            }
        });
    }
    Ok(page)
}

/// Returns the size of the message.
fn push<M: Message>(list: &mut Vec<M>, message: M) -> usize {
    let bytes = message.encoded_len();
    list.push(message);
    bytes
}

/// Returns the release and, by their keys, the objects that the caller may see. A release that was too large has none.
fn select(
    state: &State,
    permit: &Authorized<v1::GetReleaseRequest>,
) -> Result<(v1::Release, BTreeMap<String, ReleasedObject>), Refusal> {
    let (request, scope) = (permit.request(), permit.scope());
    let (history, release) = scope.release(state, &request.stack, request.number)?;
    let mut objects = BTreeMap::new();
    // Viewers may not list secrets and configs, and `is_current` would tell them when a secret has its old data again.
    if permit.spec_view() == SpecView::Whole {
        let used = release.file_versions();
        for file in history.files.iter().filter(|file| used.contains(&file.key())) {
            let key = format!("{FILE_KEY}{}/{}", file.id, file.version);
            objects.insert(key, ReleasedObject::File(file_message(state, scope, file)));
        }
    }
    for (id, spec) in release.networks.iter().filter(|(_, spec)| scope.includes_released_network(spec)) {
        let network = v1::ReleasedNetwork { id: id.to_string(), spec: Some(spec.into()) };
        objects.insert(format!("{NETWORK_KEY}{id}"), ReleasedObject::Network(Box::new(network)));
    }
    for (name, service) in &release.services {
        let depends_on =
            release.dependencies.get(name.as_str()).into_iter().flatten().map(Into::into).collect();
        let current = state.service_named(name).filter(|current| scope.includes(&current.stack));
        let rescale =
            current.and_then(|current| history.rollback_rescale(release.number, name, current.spec.mode));
        objects.insert(
            format!("{SERVICE_KEY}{name}"),
            ReleasedObject::Service(service.clone(), depends_on, rescale),
        );
    }
    Ok((to_message(state, &request.stack, release), objects))
}

fn file_message(state: &State, scope: &StackScope, file: &ReleasedFile) -> v1::ReleasedFile {
    // Another stack may have the name by now. A comparison with its data would confirm a deployer's guess.
    let mut visible = state.files().filter(|current| scope.includes(&current.stack));
    let current = visible.find(|current| current.kind == file.kind && current.name == file.name);
    v1::ReleasedFile {
        id: file.id.to_string(),
        version: file.version,
        is_config: file.kind == SecretOrConfigKind::Config,
        name: file.name.clone(),
        document: file.document.to_string(),
        is_current: current.is_some_and(|current| current.data == file.data),
    }
}

fn service_message(
    service: &ReleasedService,
    depends_on: Vec<v1::StepWait>,
    rescale: Option<Rescale>,
    view: SpecView,
) -> v1::ReleasedService {
    v1::ReleasedService {
        name: service.spec.name.to_string(),
        document: view.document(&service.spec),
        is_redacted: view != SpecView::Whole,
        depends_on,
        awaits_hook: service.awaits_hook,
        rollback_rescale: rescale.map(|Rescale { from, to }| v1::Rescale { from, to }),
    }
}
