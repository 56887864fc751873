//! Turns the steps of a plan into requests. Validation and execution both send these.

use super::ServiceLogins;
use crate::client::request_id;
use crate::error::CliError;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{CANARY_LABEL, PRE_START_LABEL, RELEASES_LEVEL, SecretOrConfigKind};
use swarm_proto::v1::{self, planned_change::Request};
use swarm_spec::{SecretOrConfigDocument, ServiceSpec};
use swarm_stack::plan::{Action, Comparison, Deployed, DeployedService, Plan, Step};
use swarm_stack::{ContentData, Contents};

pub struct Requests<'d> {
    /// The IDs of secrets and configs by kind and name, including those that earlier steps have created.
    file_ids: BTreeMap<(SecretOrConfigKind, String), String>,
    logins: &'d ServiceLogins,
    /// The services that the deployment creates.
    new_services: Vec<String>,
    /// The services whose last step changes nothing.
    kept_services: BTreeSet<String>,
    /// The services that have a hook or canaries, and whose current container has passed them.
    past_gates: BTreeSet<String>,
    /// As in [`Plan`].
    route_takers: BTreeSet<String>,
    /// The number is 0 until the release has begun.
    pub release: v1::ReleasePart,
}

impl<'d> Requests<'d> {
    pub fn new(deployed: &Deployed, plan: &Plan, logins: &'d ServiceLogins) -> Self {
        let creations = plan.steps.iter().filter(|step| matches!(step.action, Action::CreateService(_)));
        let file_ids = deployed.files.iter().map(|(key, file)| (key.clone(), file.id.clone())).collect();
        let kept = plan.steps.iter().filter(|step| step.action == Action::KeepService);
        let has_passed = |known: &DeployedService| {
            !known.is_gated
                && [PRE_START_LABEL, CANARY_LABEL].iter().any(|label| known.spec.labels.contains_key(*label))
        };
        let passed = deployed
            .services
            .iter()
            .filter(|(_, known)| deployed.feature_level >= RELEASES_LEVEL && has_passed(known));
        Self {
            past_gates: passed.map(|(name, _)| name.clone()).collect(),
            route_takers: plan.route_takers.clone(),
            file_ids,
            logins,
            new_services: creations.map(|step| step.name.clone()).collect(),
            kept_services: kept.map(|step| step.name.clone()).collect(),
            release: v1::ReleasePart {
                number: 0,
                is_rollback: plan.restores.is_some(),
                ..Default::default()
            },
        }
    }

    /// Records the ID of the secret or config that the step has created.
    pub fn note_created(&mut self, step: &Step, id: &str) {
        if let Action::CreateFile { kind, .. } = step.action {
            self.file_ids.insert((kind, step.name.clone()), id.to_owned());
        }
    }

    /// Like [`Self::of`], for a manager that gets all changes at once.
    pub fn planned_change(&mut self, step: &Step) -> Result<Option<v1::PlannedChange>, CliError> {
        let Some(request) = self.of(step)? else { return Ok(None) };
        let file_id = request_id()?;
        self.note_created(step, &file_id);
        Ok(Some(v1::PlannedChange { request: Some(request), file_id, new_images: Vec::new() }))
    }

    /// `None` if the step changes nothing.
    pub fn of(&self, step: &Step) -> Result<Option<Request>, CliError> {
        let request_id = request_id()?;
        let login = || self.logins.get(&step.name).cloned().unwrap_or_default();
        Ok(Some(match &step.action {
            Action::CreateNetwork(spec) => Request::CreateNetwork(v1::CreateNetworkRequest {
                spec: Some((&**spec).into()),
                request_id,
                is_ingress: false,
            }),
            Action::CreateFile { kind, contents } => Request::CreateFile(v1::CreateFileRequest {
                kind: v1::SecretOrConfigKind::from(*kind).into(),
                document: file_document(&step.name, contents),
                data: contents.data.bytes().unwrap_or_default().to_vec(),
                released_data: released_data(contents),
                request_id,
            }),
            Action::UpdateFile { kind, id, contents, data, deferred } => {
                let mut request = update_file(*kind, id, &step.name, contents);
                if *data == Comparison::Same {
                    request.data.clear();
                    request.released_data = None;
                }
                Request::UpdateFile(v1::UpdateFileRequest {
                    deferred_services: deferred.clone(),
                    request_id,
                    ..request
                })
            }
            Action::RemoveService { id, .. } => {
                Request::RemoveService(v1::RemoveServiceRequest { reference: id.clone(), request_id })
            }
            Action::CreateService(spec) => Request::CreateService(v1::CreateServiceRequest {
                document: self.service_document(spec),
                registry_login: login(),
                deployed_with: self.deployed_with(spec),
                release: self.release_of(step),
                request_id,
            }),
            Action::UpdateService { id, spec, is_redeploy, .. } => {
                Request::UpdateService(v1::UpdateServiceRequest {
                    reference: id.clone(),
                    document: self.service_document(spec),
                    // A release keeps the old image, which may be from another registry.
                    registry_login: if step.only_releases() { String::new() } else { login() },
                    is_redeploy: *is_redeploy,
                    knows_host_ip: true,
                    request_id,
                    // The revision also changes with the progress of a rollout. A concurrent change supersedes the release.
                    if_revision: None,
                    rollback: false,
                    release: self.release_of(step),
                    deployed_with: self.deployed_with(spec),
                    wants_safe_defaults: true,
                })
            }
            Action::KeepService => return Ok(None),
        }))
    }

    /// The history records only the last change of each service.
    fn release_of(&self, step: &Step) -> Option<v1::ReleasePart> {
        let mut part =
            v1::ReleasePart { queues_routes: self.route_takers.contains(&step.name), ..self.release };
        if step.only_releases() {
            // The step gives the running program other ports. Canaries would keep the old ones from the next service.
            part.is_rollback = self.past_gates.contains(&step.name);
        }
        if step.is_release() && !self.kept_services.contains(&step.name) {
            part.number = 0;
        }
        (part != v1::ReleasePart::default()).then_some(part)
    }

    /// Only a policy can name a service that does not exist yet.
    fn deployed_with(&self, spec: &ServiceSpec) -> Vec<String> {
        if spec.labels.contains_key(swarm_model::ALLOW_FROM_LABEL) {
            self.new_services.clone()
        } else {
            Vec::new()
        }
    }

    fn service_document(&self, spec: &ServiceSpec) -> String {
        let mut spec = spec.clone();
        let id = |kind, name: &str| self.file_ids.get(&(kind, name.to_owned())).cloned().unwrap_or_default();
        let container = &mut spec.task.container;
        for secret in &mut container.secrets {
            secret.id = id(SecretOrConfigKind::Secret, &secret.name);
        }
        for config in &mut container.configs {
            config.id = id(SecretOrConfigKind::Config, &config.name);
        }
        spec.to_json().to_string()
    }
}

/// Builds the request that updates a secret or config. The caller adds the request ID if it needs one.
pub fn update_file(
    kind: SecretOrConfigKind,
    id: &str,
    name: &str,
    contents: &Contents,
) -> v1::UpdateFileRequest {
    v1::UpdateFileRequest {
        kind: v1::SecretOrConfigKind::from(kind).into(),
        reference: id.to_owned(),
        document: file_document(name, contents),
        data: contents.data.bytes().unwrap_or_default().to_vec(),
        released_data: released_data(contents),
        ..Default::default()
    }
}

fn released_data(contents: &Contents) -> Option<v1::ReleasedData> {
    let ContentData::Released { stack, number, .. } = &contents.data else { return None };
    Some(v1::ReleasedData { stack: stack.clone(), number: *number })
}

fn file_document(name: &str, contents: &Contents) -> String {
    let mut document = SecretOrConfigDocument {
        name: name.into(),
        labels: contents.labels.clone(),
        ..SecretOrConfigDocument::showing(&["Labels"])
    };
    if contents.is_template {
        document.templating.name = SecretOrConfigDocument::TEMPLATE_DRIVER.into();
    }
    document.to_json().to_string()
}
