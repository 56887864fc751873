//! The part that a deploy and a rollback share: computes a plan, has a manager validate it, prints it, uploads the images, and executes it.

use super::built::{BuiltImages, at_risk_from};
use super::execute::{Cleanup, Execution};
use super::requests::Requests;
use super::{ServiceLogins, Shipment, anonymous, check, deployed, record};
use crate::client::{Client, Target};
use crate::error::{CliError, exit};
use crate::stdio::{print, print_error, say};
use crate::verbs::image::{claim, keep_alive};
use crate::verbs::route::wait::until_planned_routes_work;
use crate::verbs::stack::cluster::Cluster;
use std::collections::BTreeSet;
use swarm_model::RELEASES_LEVEL;
use swarm_stack::Stack;
use swarm_stack::plan::{Deployed, Plan, plan};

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
    pub target: &'d Target,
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
        plan(self.options.name, self.stack, self.deployed, self.options.prune).map_err(|conflicts| {
            for conflict in &conflicts {
                let text = Stack::show(&self.stack.sources, conflict);
                print_error(&CliError::from_message(CliError::Failed, &text));
            }
            CliError::Reported(exit::FAILED)
        })
    }

    pub async fn apply(&self, plan: &Plan, built: BuiltImages<'_>) -> Result<(), CliError> {
        let Self { target, client, cluster, stack, options, .. } = self;
        let planned = [built.planned.clone(), self.files.planned(options.name)].concat();
        let warnings = check::validate(client, plan, self.requests(plan), &stack.sources, &planned).await?;
        self.files.print_notes();
        self.print_plan(plan)?;
        if plan.restores.is_none() {
            plan.gate_notes(self.deployed).iter().for_each(|note| say(&format!("note: {note}")));
        }
        let mut cleanup = Cleanup::Done;
        if !options.dry_run {
            let mut references: Vec<_> =
                built.references.iter().cloned().chain(self.files.references()).collect();
            let at_risk = at_risk_from(&references, stack);
            claim(client, &at_risk).await;
            references.extend(at_risk);
            let roll_out = async {
                built.upload(client, options.name).await?;
                self.files.upload(client, options.name).await?;
                if !references.is_empty() {
                    deployed::check_plan_is_current(client, options.name, cluster).await?;
                }
                self.execute(plan, warnings).await
            };
            // No spec names an image while later ones upload, or while its service waits for a dependency.
            cleanup = tokio::select! {
                result = roll_out => result?,
                never = keep_alive(client, &references), if !references.is_empty() => match never {},
            };
        }
        // After a failed deploy, services may still use these objects.
        if cleanup == Cleanup::Done {
            plan.unused.iter().for_each(|unused| say(&format!("note: {}", unused.note(&target.command))));
        }
        if options.dry_run || options.detach {
            return Ok(());
        }
        deployed::check_unchanged(client, stack).await?;
        until_planned_routes_work(client, stack, plan).await
    }

    /// Executes the plan, as a release if it changes something.
    async fn execute(&self, plan: &Plan, warnings: BTreeSet<String>) -> Result<Cleanup, CliError> {
        let mut execution =
            Execution::new(self.client, self.cluster, plan, self.requests(plan), warnings.clone()).await?;
        if !plan.has_changes() || self.deployed.feature_level < RELEASES_LEVEL {
            return execution.run(self.options.detach).await;
        }
        let number = record::begin(self.client, plan, self.options.message.unwrap_or_default()).await?;
        execution.set_release(number);
        let result = execution.run(self.options.detach).await;
        anonymous::print_notices(self.client, plan, &warnings).await;
        if let Some(reason) = execution.failure_reason() {
            record::fail(self.client, &plan.stack, number, reason).await;
        }
        result
    }

    fn requests(&self, plan: &Plan) -> Requests<'_> {
        Requests::new(self.deployed, plan, self.logins)
    }

    pub fn print_plan(&self, plan: &Plan) -> Result<(), CliError> {
        let Self { target, stack, deployed, .. } = self;
        for warning in &plan.warnings {
            say(&format!("warning: {}", Stack::show(&stack.sources, warning)));
        }
        if plan.has_updates() && !deployed.can_redeploy() {
            say(&format!(
                "warning: the cluster is at feature level {}, so any update may replace containers and rerun jobs; a changed secret or config first \
                 updates all services that use it, even those that are not in the plan",
                deployed.feature_level
            ));
            say("help: upgrade all managers to avoid that");
        }
        // A rollback has its own notes about the jobs that it leaves.
        for name in plan.inactive.iter().filter(|_| plan.restores.is_none()) {
            say(&format!(
                "note: service \"{name}\" keeps running unchanged, because its profile is not active; `{} service rm {name}` removes it",
                target.command
            ));
        }
        if self.options.message.is_some() && !plan.has_changes() {
            say("note: the message was not recorded, because there is no change and so no release");
        }
        plan.lines().iter().try_for_each(|line| print(&format!("{line}\n")))
    }
}
