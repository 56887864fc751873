//! Executes the steps of a plan in order, and waits for the services.

use super::data::wait_for_predecessors;
use super::requests::Requests;
use crate::client::{Client, call};
use crate::error::{CliError, exit};
use crate::render::gates::awaits_promotion;
use crate::stdio::{print_error, say};
use crate::verbs::service::poll::through_outage;
use crate::verbs::service::stopping::{DownNodes, wait_until_removed};
use crate::verbs::service::wait::{Goal, Outcome, Watch};
use crate::verbs::stack::cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use swarm_proto::v1::{self, planned_change::Request};
use swarm_stack::plan::{Action, Plan, Step, Until, Wait};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cleanup {
    Done,
    /// The pruned services stay, because tasks of an earlier version may need them.
    Postponed,
}

pub struct Execution<'e> {
    client: &'e Client,
    cluster: &'e Cluster,
    plan: &'e Plan,
    requests: Requests<'e>,
    watch: Watch<'e>,
    /// The manager's warnings that were already printed during validation.
    printed: BTreeSet<String>,
    /// The services whose steps were skipped, each with the service that failed first.
    skipped: BTreeMap<&'e str, &'e str>,
    /// For each service that a later step waits for: its version right after this deploy changed it. Detects concurrent deploys.
    versions: BTreeMap<&'e str, Option<u64>>,
    /// The services that have released ports or routes and not yet had their update.
    released: BTreeSet<&'e str>,
    /// Removed services whose containers may still be running.
    stopping: Vec<&'e v1::Service>,
    /// The plan creates a service, and containers of one that an earlier command removed may still run. Cleared by the first wait
    /// for removals, which covers them.
    may_have_leftovers: bool,
    /// The step in progress.
    current: Option<&'e Step>,
}

impl<'e> Execution<'e> {
    pub async fn new(
        client: &'e Client,
        cluster: &'e Cluster,
        plan: &'e Plan,
        requests: Requests<'e>,
        printed: BTreeSet<String>,
    ) -> Result<Self, CliError> {
        let before = services(plan).into_iter().filter_map(|name| cluster.services.get(name));
        let watch = Watch::new(client, before).await?;
        let awaited =
            plan.steps.iter().flat_map(|step| &step.after).filter(|wait| wait.until != Until::Removed);
        Ok(Self {
            client,
            cluster,
            plan,
            requests,
            watch,
            printed,
            skipped: BTreeMap::new(),
            versions: awaited.map(|wait| (wait.service.as_str(), None)).collect(),
            released: BTreeSet::new(),
            stopping: Vec::new(),
            current: None,
            may_have_leftovers: plan.steps.iter().any(|step| matches!(step.action, Action::CreateService(_))),
        })
    }

    pub fn set_release(&mut self, number: u32) {
        self.requests.release.number = number;
    }

    /// Describes a failed run for the history, which viewers can read. `None` if the client has stopped after the last step
    /// without seeing a service fail, because the release then continues.
    pub fn failure_reason(&self) -> Option<String> {
        match self.current {
            Some(step) => Some(format!("the deploy stopped at {}", step.object())),
            None => self.watch.has_failed().then(|| "a service did not converge".to_owned()),
        }
    }

    /// With `detach`, waits only where a later step depends on it.
    pub async fn run(&mut self, detach: bool) -> Result<Cleanup, CliError> {
        for step in &self.plan.steps {
            self.current = Some(step);
            match self.failed_dependency(step).await? {
                Some(failed) => self.skip(step, failed),
                None => {
                    self.execute(step).await?;
                    self.note_done(step).await?;
                }
            }
        }
        self.current = None;
        for name in &self.released {
            say(&format!(
                "warning: service \"{name}\" has released ports or routes, and they stay closed until a deploy succeeds"
            ));
        }
        if !detach {
            for name in services(self.plan).into_iter().filter(|name| !self.skipped.contains_key(name)) {
                self.watch.until(name, Goal::Converged).await?;
            }
        }
        let cleanup = self.clean_up().await?;
        if !detach {
            self.wait_for_removals().await?;
        }
        // Each failure was printed when it happened.
        if self.watch.has_failed() { Err(CliError::Reported(exit::FAILED)) } else { Ok(cleanup) }
    }

    async fn clean_up(&mut self) -> Result<Cleanup, CliError> {
        if self.plan.cleanup.is_empty() {
            return Ok(Cleanup::Done);
        }
        let reason = if self.watch.has_failed() {
            "the deploy failed"
        } else if self.has_canaries().await? {
            "stable tasks may still need it; deploy with `--prune` again after the promotion"
        } else {
            for step in &self.plan.cleanup {
                self.execute(step).await?;
            }
            return Ok(Cleanup::Done);
        };
        for step in &self.plan.cleanup {
            say(&format!("service \"{}\" was not removed, because {reason}", step.name));
        }
        Ok(Cleanup::Postponed)
    }

    async fn has_canaries(&self) -> Result<bool, CliError> {
        let (names, listed) = (services(self.plan), through_outage(|| self.client.services("")).await?);
        let mut deployed = listed.iter().filter(|service| names.contains(&service.name.as_str()));
        Ok(deployed.any(awaits_promotion))
    }

    /// Waits for the step's dependencies, and returns the first service that has failed.
    async fn failed_dependency(&mut self, step: &'e Step) -> Result<Option<&'e str>, CliError> {
        // A service may have several steps. If one was skipped, the later ones are too.
        if let Some(failed) = self.skipped.get(step.name.as_str()) {
            return Ok(Some(failed));
        }
        for wait in &step.after {
            let failed = self.wait_for(wait).await?;
            if failed.is_some() && wait.is_required {
                return Ok(failed);
            }
        }
        Ok(None)
    }

    /// Waits for one dependency. Returns the service that has failed: the dependency itself, or the one that caused it to be skipped.
    async fn wait_for(&mut self, wait: &'e Wait) -> Result<Option<&'e str>, CliError> {
        if let Some(failed) = self.skipped.get(wait.service.as_str()) {
            return Ok(Some(*failed));
        }
        let goal = match wait.until {
            Until::Started => Goal::Started,
            Until::Converged => Goal::Converged,
            // `execute` waits for removed services.
            Until::Removed => return Ok(None),
        };
        match self.watch.until(&wait.service, goal).await? {
            // All stored changes start at once when scheduling resumes, so a release would not wait for its migration.
            Outcome::Deferred if goal == Goal::Converged => {
                let cause = format!(
                    "cannot wait for service \"{}\" while scheduling is paused, so this deploy stops",
                    wait.service
                );
                Err(CliError::Failed(cause)
                    .with_help("run `swarmctl update --scheduling resume`, then deploy again"))
            }
            Outcome::Converged | Outcome::Deferred => {
                self.check_not_overtaken(&wait.service).await?;
                Ok(None)
            }
            Outcome::Failed => Ok(Some(wait.service.as_str())),
        }
    }

    async fn note_done(&mut self, step: &'e Step) -> Result<(), CliError> {
        if step.is_release() {
            self.released.insert(&step.name);
        } else {
            self.released.remove(step.name.as_str());
        }
        if matches!(step.action, Action::CreateService(_) | Action::UpdateService { .. }) {
            self.watch.expect_hook(&step.name);
        }
        let is_awaited_later = self.versions.contains_key(step.name.as_str());
        if is_awaited_later && !matches!(step.action, Action::RemoveService { .. }) {
            let version = self.version(&step.name).await?;
            self.versions.insert(&step.name, version);
        }
        Ok(())
    }

    /// Fails if a concurrent deploy has changed this dependency. Continuing could roll out older code after the other deploy's migration.
    async fn check_not_overtaken(&self, name: &str) -> Result<(), CliError> {
        let current = self.version(name).await?;
        if self.versions.get(name) == Some(&current) {
            return Ok(());
        }
        Err(CliError::Failed(format!(
            "another command changed service \"{name}\" during the deploy, so this deploy stops"
        )))
    }

    async fn version(&self, name: &str) -> Result<Option<u64>, CliError> {
        Ok(through_outage(|| self.client.services(name)).await?.first().map(|service| service.version))
    }

    fn skip(&mut self, step: &'e Step, failed: &'e str) {
        let is_first_skip = self.skipped.insert(&step.name, failed).is_none();
        if is_first_skip && step.action != Action::KeepService {
            let verb = if self.released.contains(step.name.as_str()) { "updated further" } else { "changed" };
            say(&format!("\"{}\" was not {verb}, because service \"{failed}\" failed", step.name));
        }
    }

    async fn execute(&mut self, step: &Step) -> Result<(), CliError> {
        let Some(request) = self.requests.of(step)? else { return Ok(()) };
        if matches!(request, Request::CreateService(_) | Request::UpdateService(_)) {
            self.wait_for_removals().await?;
            self.wait_for_storage(step).await?;
        }
        let warnings = self.send(step, request).await.map_err(|error| {
            print_error(&error);
            // The default target of a rollback changes with each release.
            let retry = self.plan.restores.map_or_else(
                || "run the same command again".to_owned(),
                |number| format!("roll back again with `--to {number}`"),
            );
            say(&format!("note: the deploy stopped at {}; {retry} to continue", step.object()));
            CliError::Reported(error.exit_code())
        })?;
        for warning in warnings.iter().filter(|warning| !self.printed.contains(*warning)) {
            say(&format!("warning: {}: {warning}", step.object()));
        }
        Ok(())
    }

    /// Returns the manager's warnings.
    async fn send(&mut self, step: &Step, request: Request) -> Result<Vec<String>, CliError> {
        let mut control = self.client.control();
        match request {
            Request::CreateNetwork(request) => Ok(call(control.create_network(request)).await?.warnings),
            Request::CreateService(request) => Ok(call(control.create_service(request)).await?.warnings),
            Request::UpdateService(request) => Ok(call(control.update_service(request)).await?.warnings),
            Request::CreateFile(request) => {
                let created = call(control.create_file(request)).await?;
                self.requests.note_created(step, &created.id);
                Ok(Vec::new())
            }
            Request::UpdateFile(request) => {
                call(control.update_file(request)).await?;
                Ok(Vec::new())
            }
            Request::RemoveService(request) => {
                call(control.remove_service(request)).await?;
                self.stopping.extend(self.cluster.services.get(&step.name));
                Ok(Vec::new())
            }
            Request::RemoveFile(request) => call(control.remove_file(request)).await.map(|_| Vec::new()),
            Request::RemoveNetwork(request) => {
                call(control.remove_network(request)).await.map(|_| Vec::new())
            }
        }
    }

    async fn wait_for_storage(&self, step: &Step) -> Result<(), CliError> {
        let writers = self.plan.new_writers.iter();
        for writer in writers.filter(|writer| writer.service == step.name && !step.is_release()) {
            through_outage(|| wait_for_predecessors(self.client, self.plan, writer)).await?;
        }
        Ok(())
    }

    async fn wait_for_removals(&mut self) -> Result<(), CliError> {
        let services = take(&mut self.stopping);
        let may_have_leftovers = take(&mut self.may_have_leftovers);
        if may_have_leftovers || !services.is_empty() {
            let (client, stack) = (self.client, self.plan.stack.as_str());
            through_outage(|| wait_until_removed(client, stack, &services, DownNodes::Warn)).await?;
        }
        Ok(())
    }
}

/// The services that exist after the deploy, in the order of their steps.
fn services(plan: &Plan) -> Vec<&str> {
    let stays = |step: &&Step| {
        matches!(step.action, Action::CreateService(_) | Action::UpdateService { .. } | Action::KeepService)
    };
    let mut seen = BTreeSet::new();
    let mut names = Vec::new();
    for step in plan.steps.iter().filter(stays) {
        if seen.insert(step.name.as_str()) {
            names.push(step.name.as_str());
        }
    }
    names
}
