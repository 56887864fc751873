//! Checks R1 to R7 against what the clients asked for and what the engines ran. The checks trust neither the states of the steps nor
//! the scheduler's verdicts.

use super::STACK;
use super::client::Client;
use super::files::{Files, is_in_group};
use crate::app::{App, Kind};
use crate::checks::require;
use crate::host::Attempt;
use crate::world::{Checked, HOSTS, World};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::*;
use swarm_planner::stack_facts;
use swarm_state::*;

const MONITOR_MS: u64 = 5_000;

#[derive(Default)]
pub struct ReleaseLedger {
    pub successes: Vec<(u32, Files)>,
    /// The only release that may write.
    open: Option<Open>,
    numbers: BTreeMap<RequestId, u32>,
    /// The services that were deployed with one image, by its tag.
    groups: BTreeMap<u64, Files>,
    names: BTreeMap<ServiceId, String>,
    /// The names and images that have run for `monitor`, as far as their host could tell.
    stable: BTreeSet<(String, String)>,
    /// The names and images that have exited with 0. A step has the name of its service.
    finished: BTreeSet<(String, String)>,
    /// The names and tags that were scaled to 0 or were global without a usable node, and so had nothing to prove.
    idle: BTreeSet<(String, u64)>,
    inspected_ms: [u64; HOSTS],
}

struct Open {
    number: u32,
    client: Client,
    /// With an operator's scaling.
    changed: Files,
    /// The stable service that it has removed for its port.
    holder: Option<String>,
}

impl ReleaseLedger {
    pub fn note_version(&mut self, app: &App) {
        self.idle.extend((app.replicas == 0).then(|| (app.name.clone(), app.tag)));
    }

    pub fn has_migrated(&self, app: &App) -> bool {
        (0..app.steps.len()).all(|index| self.finished.contains(&(app.name.clone(), app.step_image(index))))
    }

    fn was_idle(&self, app: &App) -> bool {
        self.idle.contains(&(app.name.clone(), app.tag))
    }
}

impl World {
    /// Call this before the host looks at its containers.
    pub fn note_inspection(&mut self, host: usize) {
        self.note_containers(host);
        self.releases.ledger.inspected_ms[host] = self.now_ms;
    }

    /// Call this before a fault removes a container, which may have run for long enough since the last inspection.
    pub fn note_containers(&mut self, host: usize) {
        let ledger = &mut self.releases.ledger;
        for container in self.hosts[host].containers.values() {
            let Some(name) = ledger.names.get(&container.step_of.unwrap_or(container.service)) else {
                continue;
            };
            let key = || (name.clone(), container.image.clone());
            if !container.is_running(ledger.inspected_ms[host]) {
                continue;
            }
            let has_finished = !container.is_running(self.now_ms) && matches!(container.exit, Some((_, 0)));
            ledger.finished.extend(has_finished.then(key));
            ledger.stable.extend((self.now_ms >= container.started_ms + MONITOR_MS).then(key));
        }
    }

    /// R4.
    pub fn check_migrations(&mut self, Attempt { task, container, .. }: &Attempt) -> Checked {
        let Some(container) = container.as_ref().filter(|new| new.step_of.is_none()) else { return Ok(()) };
        let ledger = &self.releases.ledger;
        let app = &self.releases.versions[&(task.service_name.to_string(), container.image.clone())];
        let group = ledger.groups.get(&app.tag).filter(|_| is_in_group(app)).map_or(&[][..], Vec::as_slice);
        if group.iter().filter(|member| !member.steps.is_empty()).count() > 1 {
            self.seen.insert("started after two hooks".into());
        }
        group.iter().filter(|member| !ledger.was_idle(member)).chain([app]).try_for_each(|member| {
            require(ledger.has_migrated(member), || {
                format!(
                    "R4: {} starts {} before the hook of {} has succeeded",
                    app.name, container.image, member.name
                )
            })
        })
    }

    /// R6.
    pub(super) fn check_commit(&mut self, before: &State, client: &Client, reply: &Reply) -> Checked {
        require(before.services().eq(self.state.services()), || "R6: a commit has changed a service".into())?;
        let history = before.history(STACK);
        let known = self.releases.ledger.numbers.get(&client.commit.request);
        let event = match (reply, known.and_then(|number| history?.release(*number))) {
            (Reply::Release(number), Some(first)) if *number == first.number => "commit repeated",
            (_, Some(_)) => return Err(format!("R6: a repeated commit gets {reply:?}")),
            (Reply::Release(number), _) if history.is_none_or(|history| *number > history.last_number) => {
                return self.note_release(*number, client);
            }
            (Reply::Release(_), _) => "open release joined",
            (Reply::Done, _) => "nothing to deploy",
            (Reply::Refused(Refusal::NewerRelease { .. }), _) => "older deploy rejected",
            (Reply::Refused(Refusal::PlanOutdated(_)), _) => "outdated plan rejected",
            (Reply::Refused(Refusal::OpenTransfer { .. }), _) if client.commit.release.restores.is_none() => {
                "deploy rejected during a transfer"
            }
            _ => return Err(format!("a commit gets {reply:?}")),
        };
        self.seen.insert(event.into());
        let [old, new] = [history, self.state.history(STACK)].map(|history| Some(&history?.releases));
        require(old == new, || format!("R6: {event}, but the history has changed"))
    }

    fn note_release(&mut self, number: u32, client: &Client) -> Checked {
        let mut changed = Files::new();
        for app in &client.files {
            let mut specs = client.commit.last_steps.steps.iter().filter_map(StagedStep::spec);
            if specs.any(|spec| spec.name.as_str() == app.name) {
                changed.push(app.clone());
                continue;
            }
            let kept = self
                .state
                .service_of_stack(STACK, &app.name)
                .filter(|kept| self.apps[&kept.id].tag == app.tag);
            let kept = kept.ok_or_else(|| format!("R6: the plan for {} is outdated", app.name))?;
            if kept.update.as_ref().is_some_and(|update| update.phase == UpdatePhase::Updating) {
                self.seen.insert("rollout adopted".into());
            }
        }
        let ledger = &mut self.releases.ledger;
        let group: Files = client.files.iter().filter(|app| is_in_group(app)).cloned().collect();
        ledger.groups.insert(group[0].tag, group);
        ledger.numbers.insert(client.commit.request, number);
        if ledger.open.replace(Open { number, client: client.clone(), changed, holder: None }).is_some() {
            self.seen.insert("release superseded".into());
        }
        Ok(())
    }

    /// R3, after an operator has tried to update or scale a service.
    pub(super) fn check_interference(&mut self, id: ServiceId, old: &App) -> Checked {
        let is_open = self.open_run().is_some();
        let new = &self.apps[&id];
        let mut changed = self.releases.ledger.open.iter_mut().flat_map(|open| &mut open.changed);
        let Some(asked) = changed.find(|app| app.name == new.name) else { return Ok(()) };
        if new.tag != old.tag {
            self.releases.ledger.open = None;
            self.seen.insert("release overtaken".into());
            return require(!is_open, || format!("R3: the release outlasts an update of {}", new.name));
        }
        if new.replicas != old.replicas && is_open {
            asked.replicas = new.replicas;
            self.seen.insert("scaled during a release".into());
        }
        Ok(())
    }

    pub(super) fn check_rejection(&mut self, before: &State, advance: &AdvanceRelease) -> Checked {
        if self.releases.ledger.open.as_ref().is_none_or(|open| open.number != advance.number) {
            self.seen.insert("step of an ended release rejected".into());
        }
        let is_same =
            before.services().eq(self.state.services()) && before.history(STACK) == self.state.history(STACK);
        require(is_same, || "R3: a rejected step has changed the stack".into())
    }

    /// For a command that the cluster has accepted.
    pub(super) fn check_advance(
        &mut self,
        before: &State,
        AdvanceRelease { number, change, .. }: &AdvanceRelease,
    ) -> Checked {
        let ledger = &mut self.releases.ledger;
        ledger.names.extend(self.apps.iter().map(|(id, app)| (*id, app.name.clone())));
        let open = ledger.open.as_mut().filter(|open| open.number == *number);
        let open = open.ok_or_else(|| format!("R3: release {number} writes after its end"))?;
        if let RunStep::Take { step, .. } = change {
            let (_, run) = before.history(STACK).and_then(StackHistory::running).unwrap();
            let ReleaseStep { kind, name, .. } = run.steps[*step].clone();
            let is_idle = |old: &Service| old.spec.mode == ServiceMode::Replicated { replicas: 0 };
            if kind == StepKind::Remove
                && before.service_of_stack(STACK, &name).is_some_and(|old| old.is_good && !is_idle(old))
            {
                open.holder = Some(name.clone());
            }
            self.note(format!("release {number} takes {kind:?} {name}"));
            self.seen.insert(format!("took {kind:?}"));
            return if kind == StepKind::Prune { self.check_success("R5") } else { Ok(()) };
        }
        let is_usable =
            |node: &Node| node.availability == Availability::Active && node.status.state == NodeState::Ready;
        if !self.state.nodes().any(is_usable) {
            let global = open.changed.iter().filter(|app| app.kind == Kind::Agent);
            ledger.idle.extend(global.map(|app| (app.name.clone(), app.tag)));
        }
        self.note(format!("release {number}: {change:?}"));
        self.seen.extend(matches!(change, RunStep::RollBack { .. }).then(|| "group rolled back".into()));
        if let RunStep::End(result) = change { self.check_end(result) } else { Ok(()) }
    }

    fn check_end(&mut self, result: &ReleaseResult) -> Checked {
        if *result == ReleaseResult::Succeeded {
            self.check_success("R2")?;
            let Open { number, client, .. } = self.releases.ledger.open.take().unwrap();
            require(self.apps.len() == client.files.len(), || "R2: a service was not pruned".into())?;
            self.seen.extend(client.commit.release.restores.map(|_| "rollback succeeded".into()));
            self.releases.ledger.successes.push((number, client.files));
            return Ok(());
        }
        self.check_handback()?;
        self.releases.ledger.open = None;
        let run = self.state.history(STACK).and_then(|history| history.releases.last()?.run.as_ref());
        let (_, failure) = run.and_then(ReleaseRun::failure).ok_or("R1: a failure has no cause")?;
        self.seen.insert(format!("release failed: {:?}", failure.cause));
        Ok(())
    }

    /// R7.
    fn check_handback(&mut self) -> Checked {
        (0..HOSTS).for_each(|host| self.note_containers(host));
        let ledger = &self.releases.ledger;
        let Some(holder) = ledger.open.as_ref().and_then(|open| open.holder.as_ref()) else { return Ok(()) };
        let mut owners = self.apps.values().filter(|app| app.has_host_port);
        let is_back = owners.clone().any(|app| app.name == *holder);
        self.seen.extend(is_back.then(|| "port handed back".into()));
        let has_served =
            |app: &App| ledger.stable.contains(&(app.name.clone(), app.image())) || ledger.was_idle(app);
        require(is_back || owners.any(has_served), || format!("R7: nothing serves the port of {holder}"))
    }

    fn check_success(&mut self, invariant: &str) -> Checked {
        (0..HOSTS).for_each(|host| self.note_containers(host));
        let ledger = &self.releases.ledger;
        for asked in ledger.open.iter().flat_map(|open| &open.changed) {
            let key = (asked.name.clone(), asked.image());
            let has_spec =
                self.apps.values().any(|app| app.name == asked.name && app.document() == asked.document());
            require(has_spec, || {
                format!("{invariant}: the stack does not have {} of {key:?}", asked.replicas)
            })?;
            let proven = if asked.kind == Kind::Job { &ledger.finished } else { &ledger.stable };
            require(proven.contains(&key) || ledger.was_idle(asked), || {
                format!("{invariant}: {key:?} has never run stably")
            })?;
        }
        Ok(())
    }

    pub(super) fn progress(&self) -> Vec<ServiceProgress> {
        let Some((_, run)) = self.open_run() else { return Vec::new() };
        swarm_release::progress(&run.steps, &stack_facts(&self.state, STACK, run, self.wall_ms()))
    }

    /// R1, while the leader has nothing to do. A sample is enough, because waits last.
    pub(super) fn check_wait(&mut self) -> Checked {
        use ServicePhase::*;
        if self.open_run().is_none() || self.percent(80) {
            return Ok(());
        }
        let mut lines = self.progress();
        lines
            .retain(|line| !matches!(line.phase, Done | Unchanged | Removed | Skipped | RolledBack | Halted));
        require(!lines.is_empty() && lines.iter().all(|line| !line.text.is_empty()), || {
            format!("R1: the release waits without a reason: {:#?}", self.progress())
        })
    }

    /// R6.
    pub(super) fn check_stages_expire(&mut self) -> Checked {
        for _ in 0..4 {
            self.now_ms += 50_000;
            self.ask(Command::NoOp)?;
        }
        require(self.state.stages().next().is_none(), || "R6: a stage is left".into())
    }
}
