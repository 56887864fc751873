//! Validates changes with a dry run on a manager.

use super::invocation::Invocation;
use super::requests::Requests;
use crate::client::{Client, call_if_known};
use crate::error::{CliError, exit};
use crate::stdio::{print_error, say};
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::scope::HiddenExternal;
use std::collections::BTreeSet;
use std::time::Duration;
use swarm_model::SecretOrConfigKind;
use swarm_proto::v1::{self, planned_change::Request};
use swarm_spec::ServiceSpec;
use swarm_stack::plan::{Action, Plan, Step};
use swarm_stack::{Problem, Stack};
use tonic::Code;

/// Longer than the manager's own timeout for a dry run.
pub const DEADLINE: Duration = Duration::from_secs(120);

/// Returns one result for each change, or `None` if the manager is too old to check.
pub async fn check_changes(
    client: &Client,
    changes: Vec<v1::PlannedChange>,
) -> Result<Option<v1::CheckChangesResponse>, CliError> {
    if changes.is_empty() {
        return Ok(Some(v1::CheckChangesResponse::default()));
    }
    call_if_known(DEADLINE, client.control().check_changes(tokio_stream::iter(changes))).await
}

/// A manager's response to the changes of a plan.
pub struct Validation<'p> {
    plan: &'p Plan,
    /// Those that change something.
    steps: Vec<&'p Step>,
    /// `None` if the manager is too old to check.
    response: Option<v1::CheckChangesResponse>,
}

impl<'p> Validation<'p> {
    pub async fn request(
        client: &Client,
        plan: &'p Plan,
        mut requests: Requests<'_>,
        new_images: &[v1::PlannedImage],
    ) -> Result<Self, CliError> {
        let mut steps = Vec::new();
        let mut changes = Vec::new();
        for step in plan.all_steps() {
            let Some(change) = requests.planned_change(step)? else { continue };
            steps.push(step);
            changes.push(change);
        }
        if let Some(first) = changes.first_mut() {
            first.new_images = new_images.to_vec();
        }
        Ok(Self { plan, steps, response: check_changes(client, changes).await? })
    }

    pub fn has_errors(&self) -> bool {
        self.response
            .iter()
            .flat_map(|response| &response.results)
            .any(|result| result.code != i32::from(Code::Ok))
    }

    /// Prints the errors and warnings with their positions in the files. Returns the warnings as the manager wrote them.
    pub fn print(
        &self,
        invocation: &Invocation<'_>,
        sources: &[String],
    ) -> Result<BTreeSet<String>, CliError> {
        let Self { plan, steps, response } = self;
        let Some(response) = response else {
            say("warning: the manager runs an older release, which cannot validate the changes in advance");
            return Ok(BTreeSet::new());
        };
        let results = || steps.iter().copied().zip(&response.results);
        let mut rejected: Vec<_> =
            results().filter(|(_, result)| result.code != i32::from(Code::Ok)).collect();
        // Services would only repeat that a rejected network, secret or config is missing.
        if rejected.iter().any(|(step, _)| !is_service(step)) {
            rejected.retain(|(step, _)| !is_service(step));
        }
        // A service's later step would only repeat the error of its first.
        let mut objects = BTreeSet::new();
        rejected.retain(|(step, _)| objects.insert(step.object()));
        if !rejected.is_empty() {
            for (step, result) in &rejected {
                print_error(&CliError::from_message(CliError::Failed, &locate(sources, step, &result.error)));
                if let Some(orphan) = plan.blocking_orphans.get(&step.name) {
                    say(&format!(
                        "help: service \"{orphan}\" is {}; `--prune` removes it first",
                        plan.orphan_reason()
                    ));
                }
            }
            say("note: nothing was changed");
            let is_denied =
                rejected.iter().any(|(_, result)| result.code == i32::from(Code::PermissionDenied));
            return Err(CliError::Reported(if is_denied { exit::NOT_PERMITTED } else { exit::FAILED }));
        }
        response.warnings.iter().for_each(|warning| invocation.say_once(&format!("warning: {warning}")));
        let mut warnings: BTreeSet<String> = response.warnings.iter().cloned().collect();
        for (step, result) in results() {
            for warning in &result.warnings {
                invocation.say_once(&format!("warning: {}", locate(sources, step, warning)));
            }
            warnings.extend(result.warnings.iter().cloned());
        }
        Ok(warnings)
    }
}

/// Lets the manager reject a stack that is outside the deployer's scope, so that its audit log has the attempt. There is no plan for such a
/// stack, and the client's own error says more than the manager's.
/// `external` is `None` if the whole stack is another one.
pub async fn submit_for_audit(
    client: &Client,
    stack: &Stack,
    cluster: &Cluster,
    external: Option<HiddenExternal<'_>>,
) {
    let found =
        stack.services.iter().find_map(|service| Some((&service.name, using_only(&service.spec, external)?)));
    let Some((name, spec)) = found else { return };
    let document = spec.to_json().to_string();
    let request = if external.is_some() && cluster.services.contains_key(name) {
        Request::UpdateService(v1::UpdateServiceRequest {
            reference: name.clone(),
            document,
            knows_host_ip: true,
            ..Default::default()
        })
    } else {
        Request::CreateService(v1::CreateServiceRequest { document, ..Default::default() })
    };
    let change = v1::PlannedChange { request: Some(request), ..Default::default() };
    let _ = check_changes(client, vec![change]).await;
}

/// Removes the other networks, secrets and configs, which may not exist yet. `None` if the service does not use `external`.
fn using_only(spec: &ServiceSpec, external: Option<HiddenExternal<'_>>) -> Option<ServiceSpec> {
    let mut spec = spec.clone();
    let task = &mut spec.task;
    task.networks.retain(|network| external == Some(HiddenExternal::Network(&network.target)));
    let container = &mut task.container;
    container
        .secrets
        .retain(|secret| external == Some(HiddenExternal::File(SecretOrConfigKind::Secret, &secret.name)));
    container
        .configs
        .retain(|config| external == Some(HiddenExternal::File(SecretOrConfigKind::Config, &config.name)));
    let uses_nothing =
        task.networks.is_empty() && container.secrets.is_empty() && container.configs.is_empty();
    (external.is_none() || !uses_nothing).then_some(spec)
}

fn is_service(step: &Step) -> bool {
    !matches!(step.action, Action::CreateNetwork(_) | Action::CreateFile { .. } | Action::UpdateFile { .. })
}

/// As in `compose.yml:3:3: service shop_web: TEXT`.
fn locate(sources: &[String], step: &Step, text: &str) -> String {
    let text = format!("{}: {text}", step.object());
    match step.at {
        Some(at) => Stack::show(sources, &Problem::new(at, text)),
        None => text,
    }
}
