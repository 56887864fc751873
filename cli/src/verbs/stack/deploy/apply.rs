//! The part that a deploy and a rollback share: computes a plan, has a manager validate it, prints it, uploads the images, and releases it.

use super::built::{BuiltImages, at_risk_from};
use super::check::Validation;
use super::drive::Driver;
use super::invocation::{Attempt, Invocation, Stage};
use super::requests::Requests;
use super::{ServiceLogins, Shipment, notices};
use crate::client::Client;
use crate::error::{CliError, exit};
use crate::render::gates::last_hook;
use crate::stdio::{print_error, print_warnings, say};
use crate::verbs::image::{claim, keep_alive};
use crate::verbs::route::wait::until_planned_routes_work;
use crate::verbs::stack::cluster::Cluster;
use crate::verbs::stack::follow::{Display, Follower, Report, Snapshot, announce};
use crate::verbs::stack::problems::report;
use std::collections::BTreeSet;
use swarm_model::RELEASE_RUNS_LEVEL;
use swarm_proto::v1::{self, ReleaseState, ServicePhase};
use swarm_stack::plan::{Deployed, Plan, PublicPorts, newly_public_ports, plan};
use swarm_stack::{Problem, Stack};

/// The arguments that both commands have.
pub struct Options<'o> {
    /// The stack's name.
    pub name: &'o str,
    pub dry_run: bool,
    pub prune: bool,
    pub detach: bool,
    pub message: Option<&'o str>,
}

pub struct Deployment<'d> {
    pub invocation: &'d Invocation<'d>,
    pub client: &'d Client,
    pub cluster: &'d Cluster,
    pub stack: &'d Stack,
    pub deployed: &'d Deployed,
    pub logins: &'d ServiceLogins,
    pub files: &'d Shipment,
    pub options: Options<'d>,
}

impl Deployment<'_> {
    /// Prints the conflicts if there is no plan.
    pub fn plan(&self) -> Result<Plan, CliError> {
        plan(self.options.name, self.stack, self.deployed, self.options.prune)
            .map_err(|conflicts| report_conflicts(self.stack, &conflicts))
    }

    pub async fn apply(&self, plan: &Plan, built: &mut BuiltImages<'_>) -> Result<Attempt, CliError> {
        let Self { invocation, client, stack, options, .. } = self;
        let planned = [built.planned.clone(), self.files.planned(options.name)].concat();
        let validation =
            client.persist(|| Validation::request(client, plan, self.requests(plan), &planned)).await?;
        if validation.has_errors() && self.is_outdated().await? {
            return Ok(Attempt::Outdated);
        }
        let warnings = validation.print(invocation, &stack.sources)?;
        self.print_plan(plan)?;
        if options.dry_run {
            self.note_unused(plan);
            return Ok(Attempt::Finished);
        }
        let mut references: Vec<_> =
            built.references.iter().cloned().chain(self.files.references()).collect();
        let at_risk = at_risk_from(&references, stack);
        claim(client, &at_risk).await;
        references.extend(at_risk);
        // No spec names an image while later ones upload, or while its service waits for a dependency.
        tokio::select! {
            result = self.upload_and_release(plan, built, &warnings) => result,
            never = keep_alive(client, &references), if !references.is_empty() => match never {},
        }
    }

    /// `warnings` are those of the validation.
    async fn upload_and_release(
        &self,
        plan: &Plan,
        built: &mut BuiltImages<'_>,
        warnings: &BTreeSet<String>,
    ) -> Result<Attempt, CliError> {
        built.upload(self.client, &plan.stack).await?;
        self.files.upload(self.client, &plan.stack).await?;
        let mut display = Display::start();
        for service in self.cluster.services_of(&plan.stack) {
            display.skip_hook_if_ended(&service.name, last_hook(service));
        }
        let progress = if self.deployed.feature_level < RELEASE_RUNS_LEVEL {
            self.drive(plan, warnings, &mut display).await?
        } else {
            self.invocation.stage.set(Stage::Committing);
            let Some(response) = self.commit(plan).await? else { return Ok(Attempt::Outdated) };
            print_warnings(&response.warnings);
            self.follow(response.number, &mut display).await?
        };
        match progress {
            Some(progress) => self.conclude(plan, progress, warnings, display).await?,
            None => self.note_unused(plan),
        }
        Ok(Attempt::Finished)
    }

    async fn drive(
        &self,
        plan: &Plan,
        warnings: &BTreeSet<String>,
        display: &mut Display,
    ) -> Result<Option<v1::ReleaseProgress>, CliError> {
        // These managers cannot tell which of two deploys is the newer one, so a new plan might undo that one.
        if !plan.has_changes() {
            self.note_lost_message();
        } else if self.is_outdated().await? {
            let cause = format!(
                "stack \"{}\" changed during the upload or the validation, so the plan was not applied",
                plan.stack
            );
            return Err(CliError::Failed(cause).with_help("deploy again; the cluster already has the images"));
        }
        self.invocation.stage.set(Stage::Driving);
        Driver::new(self, plan, warnings).run(display).await
    }

    /// Returns `None` with `--detach`. `number` is 0 if the cluster has nothing to do.
    async fn follow(
        &self,
        number: u32,
        display: &mut Display,
    ) -> Result<Option<v1::ReleaseProgress>, CliError> {
        let Options { name: stack, detach, .. } = self.options;
        if number <= self.invocation.known_release {
            self.note_lost_message();
        }
        if number == 0 {
            self.invocation.stage.set(Stage::Planning);
            return Ok((!detach).then(v1::ReleaseProgress::default));
        }
        self.invocation.stage.set(Stage::Committed(number));
        announce(stack, number);
        let follower = Follower { client: self.client, stack, number, is_committed: true };
        if detach {
            follower.until_first_steps().await;
            return Ok(None);
        }
        follower.until_verdict(display).await.map(Some)
    }

    async fn conclude(
        &self,
        plan: &Plan,
        mut progress: v1::ReleaseProgress,
        warnings: &BTreeSet<String>,
        mut display: Display,
    ) -> Result<(), CliError> {
        let Self { client, invocation, .. } = *self;
        let snapshot = &Snapshot::read_or_warn(client, &plan.stack).await;
        if progress.release.is_none() {
            let steps = Vec::from_iter(plan.release_steps().into_iter().map(|planned| planned.outline));
            progress.services =
                swarm_release::progress(&steps, &snapshot.facts()).into_iter().map(Into::into).collect();
            display.show(client, &progress.services).await?;
        }
        notices::print(plan, snapshot, warnings);
        self.warn_of_closed_ports(plan, &progress, snapshot);
        Report {
            command: client.command(),
            stack: &plan.stack,
            progress: &progress,
            snapshot,
            display: &display,
        }
        .print()?;
        // Until the release has succeeded, services may still use these objects.
        if progress.release.as_ref().is_none_or(|release| release.state() == ReleaseState::Succeeded) {
            self.note_unused(plan);
        }
        if !self.options.detach {
            invocation.stage.set(Stage::CheckingRoutes);
            let mut released = self.stack.clone();
            let is_queued = |name: &str| {
                snapshot.services.get(name).is_some_and(|service| !service.queued_routes.is_empty())
            };
            released
                .services
                .retain(|service| !is_left_out(&progress, &service.name) && !is_queued(&service.name));
            until_planned_routes_work(client, &released, plan).await?;
            say(&format!("total time: {:.1} s", invocation.began.elapsed().as_secs_f64()));
        }
        Ok(())
    }

    async fn is_outdated(&self) -> Result<bool, CliError> {
        let current = self.client.persist(|| Cluster::read(self.client)).await?;
        Ok(!current.has_same_stack(self.cluster, self.options.name))
    }

    fn warn_of_closed_ports(&self, plan: &Plan, progress: &v1::ReleaseProgress, snapshot: &Snapshot) {
        for name in plan.steps.iter().filter(|step| step.is_release()).map(|step| &step.name) {
            let versions = self.cluster.services.get(name).zip(snapshot.services.get(name));
            if is_left_out(progress, name) && versions.is_some_and(|(old, new)| old.document != new.document)
            {
                say(&format!(
                    "warning: service \"{name}\" has released ports or routes, and they stay closed until a deploy succeeds"
                ));
            }
        }
    }

    fn warn_of_public_ports(&self) {
        let Self { invocation, stack, deployed, .. } = self;
        for service in &stack.services {
            let before = deployed.services.get(&service.name).map(|known| &known.spec);
            for PublicPorts { warning, help } in newly_public_ports(&service.name, before, &service.spec) {
                let warning = Stack::show(&stack.sources, &Problem::new(service.at, warning));
                invocation.say_once(&format!("warning: {warning}"));
                invocation.say_once(&format!("help: {help}"));
            }
        }
    }

    fn note_unused(&self, plan: &Plan) {
        plan.unused.iter().for_each(|unused| say(&format!("note: {}", unused.note(self.client.command()))));
    }

    fn note_lost_message(&self) {
        if self.options.message.is_some() {
            say("note: the message was not recorded, because there is no change and so no new release");
        }
    }

    pub(super) fn requests(&self, plan: &Plan) -> Requests<'_> {
        Requests::new(self.deployed, plan, self.logins)
    }

    fn print_plan(&self, plan: &Plan) -> Result<(), CliError> {
        let Self { invocation, client, stack, deployed, .. } = self;
        if !invocation.has_printed_plan() {
            self.files.print_notes();
        }
        for warning in &plan.warnings {
            invocation.say_once(&format!("warning: {}", Stack::show(&stack.sources, warning)));
        }
        self.warn_of_public_ports();
        if plan.has_updates() && !deployed.can_redeploy() {
            invocation.say_once(&format!(
                "warning: the cluster is at feature level {}, so any update may replace containers and rerun jobs; a changed secret or config first \
                 updates all services that use it, even those that are not in the plan",
                deployed.feature_level
            ));
            invocation.say_once("help: upgrade all managers to avoid that");
        }
        // A rollback has its own notes about the jobs that it leaves.
        for name in plan.inactive.iter().filter(|_| plan.restores.is_none()) {
            invocation.say_once(&format!(
                "note: service \"{name}\" keeps running unchanged, because its profile is not active; `{} service rm {name}` removes it",
                client.command()
            ));
        }
        invocation.print_plan(&plan.lines())?;
        if plan.restores.is_none() {
            plan.gate_notes(deployed).iter().for_each(|note| invocation.say_once(&format!("note: {note}")));
        }
        Ok(())
    }
}

pub fn report_conflicts(stack: &Stack, conflicts: &[Problem]) -> CliError {
    print_error(&report(CliError::Failed, &stack.sources, conflicts));
    CliError::Reported(exit::FAILED)
}

/// True if the service's last step has not been taken.
fn is_left_out(progress: &v1::ReleaseProgress, name: &str) -> bool {
    let line = progress.services.iter().find(|line| line.name == name);
    line.is_some_and(|line| matches!(line.phase(), ServicePhase::Waiting | ServicePhase::Skipped))
}
