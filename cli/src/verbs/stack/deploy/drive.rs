//! Carries out a release for a cluster below `RELEASE_RUNS_LEVEL`. `swarm_release` decides, as it does for a leader.

use super::apply::Deployment;
use super::record;
use super::requests::Requests;
use crate::client::{Client, call, request_id};
use crate::error::{CliError, exit};
use crate::render::gates::last_hook;
use crate::stdio::say;
use crate::verbs::service::wait::POLL_INTERVAL;
use crate::verbs::stack::follow::{Display, Snapshot, elapsed_ms};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{
    RELEASES_LEVEL, ReleaseResult, ReleaseStep, ReleaseWait, ServiceUpdate, StepKind, StepState, Undo,
};
use swarm_proto::v1::{self, ReleaseState, planned_change::Request};
use swarm_release::{Action, Next, Patience, after_rejection, next, progress};
use swarm_stack::plan::Plan;
use tokio::time::sleep;

pub struct Driver<'d> {
    deployment: &'d Deployment<'d>,
    plan: &'d Plan,
    requests: Requests<'d>,
    /// One for each of [`Plan::all_steps`].
    steps: Vec<ReleaseStep>,
    /// The services as this deploy has left or adopted them, by name.
    expected: BTreeMap<String, v1::Service>,
    /// The manager's warnings that the validation has printed.
    printed: &'d BTreeSet<String>,
}

impl<'d> Driver<'d> {
    pub fn new(deployment: &'d Deployment<'d>, plan: &'d Plan, printed: &'d BTreeSet<String>) -> Self {
        let mut steps = Vec::from_iter(plan.release_steps().into_iter().map(|planned| planned.outline));
        let mut expected = BTreeMap::new();
        for service in deployment.cluster.services_of(&plan.stack).filter(|service| is_unproven(service)) {
            ReleaseStep::adopt(&mut steps, &service.name, Undo::Impossible);
            if steps.iter().any(|step| step.is_of_service(&service.name) && step.state == StepState::Running)
            {
                expected.insert(service.name.clone(), service.clone());
            }
        }
        Self { deployment, plan, requests: deployment.requests(plan), steps, expected, printed }
    }

    /// Returns `None` if a detached deploy has taken all steps.
    pub async fn run(mut self, display: &mut Display) -> Result<Option<v1::ReleaseProgress>, CliError> {
        let Deployment { client, deployed, options, .. } = self.deployment;
        if !self.plan.has_changes() || deployed.feature_level < RELEASES_LEVEL {
            return self.until_verdict(display).await;
        }
        let number = record::begin(client, self.plan, options.message.unwrap_or_default()).await?;
        self.requests.release.number = number;
        let result = self.until_verdict(display).await;
        let reason = match &result {
            Ok(Some(v1::ReleaseProgress { release: Some(release), .. }))
                if release.state() == ReleaseState::Failed =>
            {
                Some(release.error.clone())
            }
            Ok(_) => None,
            Err(_) => self.pending().next().map(|step| format!("the deploy stopped at {}", step.name)),
        };
        if let Some(reason) = reason {
            record::fail(client, &self.plan.stack, number, reason).await;
        }
        result
    }

    async fn until_verdict(
        &mut self,
        display: &mut Display,
    ) -> Result<Option<v1::ReleaseProgress>, CliError> {
        let Deployment { client, invocation, options, .. } = self.deployment;
        let mut patience = Patience::default();
        while !options.detach || self.pending().next().is_some() || self.has_failed() {
            let snapshot = client.persist(|| Snapshot::read(client, options.name)).await?;
            self.note_rollbacks(&snapshot);
            let facts = snapshot.facts();
            let services = Vec::from_iter(
                progress(&self.steps, &facts).into_iter().map(|line| with_hook(line.into(), &snapshot)),
            );
            display.show(client, &services).await?;
            let culprit = self.overtaken(&snapshot);
            let decision = match culprit.is_some() || self.is_superseded().await? {
                true => Next::End(ReleaseResult::Superseded),
                false => next(&self.steps, &facts, &mut patience, elapsed_ms(invocation.began)),
            };
            if let Some(mut release) = self.obey(decision, &snapshot).await? {
                release.culprit = culprit.unwrap_or_default();
                return Ok(Some(v1::ReleaseProgress {
                    release: Some(release),
                    services,
                    ..Default::default()
                }));
            }
        }
        Ok(None)
    }

    /// Returns the verdict, if the decision is one.
    async fn obey(&mut self, decision: Next, snapshot: &Snapshot) -> Result<Option<v1::Release>, CliError> {
        let mut release = v1::Release { number: self.requests.release.number, ..Default::default() };
        match decision {
            Next::Act(actions) => return self.act(actions, snapshot).await.map(|()| None),
            Next::Watch => {
                sleep(POLL_INTERVAL).await;
                return Ok(None);
            }
            Next::Wait(wait) => {
                self.leave_pending(wait)?;
                release.set_state(ReleaseState::Deploying);
                release.set_wait(wait.into());
            }
            Next::End(ReleaseResult::Succeeded) => release.set_state(ReleaseState::Succeeded),
            Next::End(ReleaseResult::Superseded) => release.set_state(ReleaseState::Superseded),
            Next::End(ReleaseResult::Failed(error)) => {
                release.set_state(ReleaseState::Failed);
                release.error = error;
            }
        }
        Ok(Some(release))
    }

    /// Nobody takes the remaining steps once this command has ended.
    fn leave_pending(&self, wait: ReleaseWait) -> Result<(), CliError> {
        let (cause, help) = match wait {
            ReleaseWait::Promotion => {
                ("canaries wait for promotion", "promote the canaries, then deploy again")
            }
            ReleaseWait::SchedulingPaused => {
                ("scheduling is paused", "run `swarmctl update --scheduling resume`, then deploy again")
            }
        };
        for ReleaseStep { name, kind, .. } in self.pending() {
            if wait == ReleaseWait::SchedulingPaused && *kind != StepKind::Prune {
                return Err(CliError::Failed(format!(
                    "the deploy stopped at service \"{name}\", because {cause}"
                ))
                .with_help(help));
            }
            let verb = if *kind == StepKind::Prune { "removed" } else { "changed" };
            say(&format!("warning: service \"{name}\" was not {verb}, because {cause}"));
            say(&format!("help: {help}"));
        }
        Ok(())
    }

    fn pending(&self) -> impl Iterator<Item = &ReleaseStep> {
        self.steps.iter().filter(|step| step.is_pending())
    }

    fn has_failed(&self) -> bool {
        self.steps.iter().any(|step| step.failure().is_some())
    }

    fn note_rollbacks(&mut self, snapshot: &Snapshot) {
        for (name, service) in &snapshot.services {
            let earlier = self.deployment.cluster.services.get(name).and_then(rollback_began_ms);
            let is_undone = rollback_began_ms(service).is_some_and(|began_ms| Some(began_ms) != earlier);
            if is_undone && self.expected.remove(name).is_some() {
                ReleaseStep::note_undone(&mut self.steps, name);
            }
        }
    }

    /// A service that another command has updated or removed. Scaling keeps the version, and new secret data the document.
    fn overtaken(&self, snapshot: &Snapshot) -> Option<String> {
        let differs = |now: &v1::Service, left: &v1::Service| {
            now.version != left.version && now.document != left.document
        };
        let is_overtaken =
            |left: &&v1::Service| snapshot.services.get(&left.name).is_none_or(|now| differs(now, left));
        self.expected.values().find(is_overtaken).map(|service| service.name.clone())
    }

    async fn is_superseded(&self) -> Result<bool, CliError> {
        let client = self.deployment.client;
        let number = self.requests.release.number;
        if number == 0 {
            return Ok(false);
        }
        let releases = client.persist(|| client.releases(&self.plan.stack)).await?;
        let own = releases.iter().find(|release| release.number == number);
        Ok(match own.map(v1::Release::state) {
            Some(ReleaseState::Superseded) if !self.has_failed() => true,
            Some(ReleaseState::Succeeded) if self.pending().next().is_none() => false,
            _ => releases.iter().any(|release| release.number > number),
        })
    }

    async fn act(&mut self, actions: Vec<Action>, snapshot: &Snapshot) -> Result<(), CliError> {
        for action in actions {
            match action {
                Action::Take(index) => match self.take(index, snapshot).await {
                    Err(error) if error.exit_code() != exit::UNAVAILABLE => {
                        self.mark(index, after_rejection(&self.steps, index, error.to_string()));
                        break;
                    }
                    result => result?,
                },
                Action::Mark(index, state) => self.mark(index, state),
                Action::RollBack(index, failed) => self.roll_back(index, failed).await?,
                Action::HandBack(..) => {
                    return Err(CliError::Failed("only a leader can reverse a transfer".into()));
                }
            }
        }
        Ok(())
    }

    fn mark(&mut self, index: usize, state: StepState) {
        let Some(step) = self.steps.get_mut(index) else { return };
        if matches!(state, StepState::Halted(_)) {
            say(&format!(
                "warning: the update of service \"{}\" continues, because the managers are too old to pause it",
                step.name
            ));
        }
        step.state = state;
    }

    async fn take(&mut self, index: usize, snapshot: &Snapshot) -> Result<(), CliError> {
        let client = self.deployment.client;
        let plan = self.plan;
        let mut undo = Undo::Impossible;
        if let Some(step) = plan.all_steps().nth(index)
            && let Some(request) = self.requests.of(step)?
        {
            let sent = client.persist(|| send(client, request.clone())).await?;
            self.requests.note_created(step, &sent.file_id);
            for warning in sent.warnings.iter().filter(|warning| !self.printed.contains(*warning)) {
                say(&format!("warning: {}: {warning}", step.object()));
            }
            if matches!(request, Request::CreateService(_) | Request::UpdateService(_)) {
                undo = self.note_deployed(&step.name, snapshot).await?;
            } else if matches!(request, Request::RemoveService(_)) {
                self.expected.remove(&step.name);
            }
        }
        ReleaseStep::note_taken(&mut self.steps, index, undo);
        Ok(())
    }

    /// A rollback undoes the change only if that has replaced a stable spec.
    async fn note_deployed(&mut self, name: &str, before: &Snapshot) -> Result<Undo, CliError> {
        let client = self.deployment.client;
        let service = match client.persist(|| client.services(name)).await {
            Err(error) if error.exit_code() == exit::NOT_FOUND => v1::Service::default(),
            found => found?.pop().unwrap_or_default(),
        };
        let can_undo =
            before.services.get(name).is_some_and(|old| old.is_good && old.document != service.document);
        self.expected.insert(name.to_owned(), v1::Service { name: name.to_owned(), ..service });
        Ok(if can_undo { Undo::Possible } else { Undo::Impossible })
    }

    async fn roll_back(&mut self, index: usize, failed: String) -> Result<(), CliError> {
        let client = self.deployment.client;
        let Some(step) = self.steps.get_mut(index) else { return Ok(()) };
        let request = Request::UpdateService(v1::UpdateServiceRequest {
            reference: step.name.clone(),
            rollback: true,
            request_id: request_id()?,
            ..Default::default()
        });
        self.expected.remove(&step.name);
        step.undo = Undo::Done;
        if let Err(error) = client.persist(|| send(client, request.clone())).await {
            say(&format!("warning: cannot roll back service \"{}\": {}", step.name, error.without_help()));
            step.undo = Undo::Impossible;
        }
        if step.failure().is_none() {
            step.state = StepState::Halted(failed);
        }
        Ok(())
    }
}

fn with_hook(line: v1::ServiceProgress, snapshot: &Snapshot) -> v1::ServiceProgress {
    v1::ServiceProgress { hook: snapshot.services.get(&line.name).and_then(last_hook).cloned(), ..line }
}

fn update_of(service: &v1::Service) -> Option<ServiceUpdate> {
    service.update.as_ref()?.to_model()
}

/// True if the service's last change has no result yet.
fn is_unproven(service: &v1::Service) -> bool {
    update_of(service).is_some_and(|update| update.phase.is_open())
        || (!service.is_good && service.wanted > 0)
}

fn rollback_began_ms(service: &v1::Service) -> Option<u64> {
    update_of(service).filter(|update| update.phase.is_rollback()).map(|update| update.started_ms)
}

#[derive(Default)]
struct Sent {
    warnings: Vec<String>,
    /// The ID of a new secret or config.
    file_id: String,
}

async fn send(client: &Client, request: Request) -> Result<Sent, CliError> {
    let mut control = client.control();
    let mut sent = Sent::default();
    match request {
        Request::CreateNetwork(request) => {
            sent.warnings = call(control.create_network(request)).await?.warnings
        }
        Request::CreateService(request) => {
            sent.warnings = call(control.create_service(request)).await?.warnings
        }
        Request::UpdateService(request) => {
            sent.warnings = call(control.update_service(request)).await?.warnings
        }
        Request::CreateFile(request) => sent.file_id = call(control.create_file(request)).await?.id,
        Request::UpdateFile(request) => call(control.update_file(request)).await.map(drop)?,
        Request::RemoveService(request) => call(control.remove_service(request)).await.map(drop)?,
        Request::RemoveFile(request) => call(control.remove_file(request)).await.map(drop)?,
        Request::RemoveNetwork(request) => call(control.remove_network(request)).await.map(drop)?,
    }
    Ok(sent)
}
