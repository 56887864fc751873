//! A model of `stack deploy` and `stack rollback`, up to the commit.

use super::STACK;
use super::files::{DB, Files, JOB, PROXIES, WEB, WORKER, is_in_group};
use crate::app::{App, Kind};
use crate::world::{Checked, World};
use swarm_model::*;
use swarm_state::*;

#[derive(Clone)]
pub struct Client {
    pub files: Files,
    /// With all steps.
    pub commit: CommitRelease,
}

fn wait(service: &str, until: Until) -> StepWait {
    StepWait { service: service.into(), until, is_required: true }
}

fn step_of(app: &App, kind: StepKind) -> ReleaseStep {
    let after = match app.name.as_str() {
        WEB => vec![wait(DB, Until::Converged), wait(WORKER, Until::Migrated)],
        WORKER if app.canaries == 0 && kind != StepKind::Prepare => vec![wait(WEB, Until::Promoted)],
        WORKER => vec![wait(DB, Until::Started), wait(WEB, Until::Migrated)],
        JOB => vec![wait(WEB, Until::Started)],
        _ => Vec::new(),
    };
    let rollback = match app.kind {
        Kind::Web if app.failure_action == "rollback" => GroupRollback::Asks,
        Kind::Web => GroupRollback::Follows,
        _ => GroupRollback::Never,
    };
    ReleaseStep {
        after,
        rollback,
        group: is_in_group(app).then_some(0),
        ..ReleaseStep::new(app.name.clone(), kind)
    }
}

impl World {
    pub(super) fn deploy_files(&mut self) -> Checked {
        let client = self.plan_files(self.releases.files.clone(), None);
        self.commit(&client)
    }

    pub(super) fn roll_stack_back(&mut self) -> Checked {
        let Some(last) = self.releases.ledger.successes.len().checked_sub(1) else { return Ok(()) };
        let index = last.saturating_sub(self.below(2));
        let (number, files) = self.releases.ledger.successes[index].clone();
        self.start_client(files, Some(number))
    }

    pub(super) fn start_client(&mut self, files: Files, restores: Option<u32>) -> Checked {
        let client = self.plan_files(files, restores);
        match self.below(100) {
            0..8 => {
                self.seen.insert("stage abandoned".into());
                return self.change_history(HistoryChange::Stage(client.commit.last_steps)).map(drop);
            }
            8..25 => {}
            // The reply is lost.
            25..40 => self.commit(&client)?,
            _ => return self.commit(&client),
        }
        self.releases.clients.push(client);
        Ok(())
    }

    pub(super) fn resume_client(&mut self) -> Checked {
        self.releases.clients.pop().map_or(Ok(()), |client| self.commit(&client))
    }

    fn change_history(&mut self, change: HistoryChange) -> Result<Reply, String> {
        self.ask(Command::ChangeHistory(Box::new(ChangeHistory { stack: STACK.into(), change })))
    }

    fn commit(&mut self, client: &Client) -> Checked {
        let before = self.state.clone();
        let mut commit = client.commit.clone();
        let last = &mut commit.last_steps;
        last.stage = self.id();
        if self.percent(30) {
            last.after = 2;
            let steps = last.steps.drain(..last.after).collect();
            self.change_history(HistoryChange::Stage(StageSteps { stage: last.stage, after: 0, steps }))?;
        }
        let reply = self.change_history(HistoryChange::Commit(Box::new(commit)))?;
        let steps = client.commit.last_steps.steps.iter().map(|staged| (staged.step.kind, &staged.step.name));
        self.note(format!("commit {:?}: {reply:?}", Vec::from_iter(steps)));
        self.check_commit(&before, client, &reply)
    }

    fn needs_deploy(&self, app: &App) -> bool {
        self.state.service_of_stack(STACK, &app.name).is_none_or(|service| {
            let is_stuck =
                service.is_paused() || service.hook_failure().is_some() || service.gates.is_start_held;
            is_stuck || self.apps[&service.id].document() != app.document()
        })
    }

    fn plan_steps(&self, files: &Files) -> Vec<ReleaseStep> {
        let mut gone = Vec::from_iter(self.apps.values().map(|app| app.name.as_str()));
        gone.retain(|name| files.iter().all(|app| app.name != *name));
        let hooks = Vec::from_iter(files.iter().filter(|app| is_in_group(app) && !app.steps.is_empty()));
        let kind = |app, kind| if self.needs_deploy(app) { kind } else { StepKind::Keep };
        let mut steps = Vec::new();
        for app in files {
            if app.name == WEB && hooks.len() > 1 {
                steps.extend(hooks.iter().map(|app| step_of(app, kind(app, StepKind::Prepare))));
            }
            let mut step = step_of(app, kind(app, StepKind::Deploy));
            let rival = gone.iter().position(|name| app.has_host_port && PROXIES.contains(name));
            if let Some(old) = rival.filter(|_| step.kind == StepKind::Deploy).map(|index| gone.remove(index))
            {
                let after = vec![wait(&app.name, Until::Migrated)];
                steps.push(step_of(app, StepKind::Prepare));
                steps.push(ReleaseStep { after, ..ReleaseStep::new(old.into(), StepKind::Remove) });
                step.after.push(wait(old, Until::Finished));
                step.takeover = Some(Takeover::default());
                step.takes_from.push(old.into());
            }
            if step.kind != StepKind::Keep || steps.iter().all(|earlier| earlier.name != app.name) {
                steps.push(step);
            }
        }
        steps.extend(gone.into_iter().map(|name| ReleaseStep::new(name.into(), StepKind::Prune)));
        steps
    }

    fn command_for(&mut self, step: &ReleaseStep, client: &Client) -> Option<Command> {
        let earlier = client.commit.last_steps.steps.iter().find(|staged| staged.step.name == step.name);
        let existing = match earlier.and_then(|staged| staged.command.as_ref()) {
            Some(Command::CreateService(create)) => Some(create.id),
            _ => self.state.service_of_stack(STACK, &step.name).map(|service| service.id),
        };
        if step.is_removal() {
            return existing.map(|service| Command::RemoveService { service });
        }
        let app = client.files.iter().find(|app| app.name == step.name && step.kind != StepKind::Keep)?;
        let release = ReleasePart {
            is_rollback: client.commit.release.restores.is_some() && self.releases.ledger.has_migrated(app),
            holds_start: step.kind == StepKind::Prepare,
            skips_hook: earlier.is_some(),
            ..ReleasePart::default()
        };
        // A prepared service gets its port once the old one has made way.
        let spec =
            self.spec_of(&App { has_host_port: app.has_host_port && !release.holds_start, ..app.clone() });
        self.releases.versions.insert((app.name.clone(), app.image()), app.clone());
        Some(match existing {
            None => Command::CreateService(Box::new(CreateService { id: self.id(), spec, release })),
            Some(service) => Command::UpdateService(Box::new(UpdateService {
                service,
                change: ServiceChange::To(Box::new(spec)),
                if_revision: None,
                same_container: Vec::new(),
                is_redeploy: true,
                release,
            })),
        })
    }

    fn plan_files(&mut self, files: Files, restores: Option<u32>) -> Client {
        let steps = self.plan_steps(&files);
        let removals = steps.iter().filter(|step| step.is_removal());
        let release = NewRelease {
            user: "ann".into(),
            message: String::new(),
            restores,
            changes: Vec::new(),
            changed: Vec::new(),
            kept: Vec::new(),
            removed: removals.map(|step| step.name.parse().unwrap()).collect(),
            orphans: Vec::new(),
        };
        let basis = PlanBasis {
            known_release: self.state.history(STACK).map_or(0, |history| history.last_number),
            services: self.apps.keys().map(|id| (*id, self.state.service(id).unwrap().revision)).collect(),
            files: Vec::new(),
        };
        let last_steps = StageSteps { stage: self.id(), after: 0, steps: Vec::new() };
        let commit = CommitRelease {
            release,
            last_steps,
            basis,
            request: self.id(),
            user: None,
            requested_ms: self.wall_ms(),
        };
        let mut client = Client { files, commit };
        for step in steps {
            let command = self.command_for(&step, &client);
            client.commit.last_steps.steps.push(StagedStep { step, command, depends_on: Vec::new() });
        }
        client
    }
}
