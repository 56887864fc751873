//! Deploys a stack through releases, with clients that get lost or compete, operators that interfere, and leaders that change.

mod checks;
mod client;
mod files;

use crate::app::{App, Behavior, Kind};
use crate::checks::{image_of, require};
use crate::world::{Checked, HOSTS, World};
use checks::ReleaseLedger;
use client::Client;
use files::Files;
use std::collections::BTreeMap;
use swarm_model::*;
use swarm_planner::{Now, plan_release, step_rejected};
use swarm_release::Patience;
use swarm_state::*;

pub const STACK: &str = "shop";
/// Several steps in a row may each stall for ten minutes.
const END_MS: u64 = 45 * 60_000;

/// These events must occur with the default seeds.
pub const EXPECTED: [&str; 17] = [
    "commit repeated",
    "group rolled back",
    "late step rejected",
    "older deploy rejected",
    "open release joined",
    "release failed: HookFailed",
    "release failed: TaskFailed",
    "release overtaken",
    "release superseded",
    "rollback succeeded",
    "rollout adopted",
    "scaled during a release",
    "stage abandoned",
    "started after two hooks",
    "step of an ended release rejected",
    "took Prune",
    "took Remove",
];
/// These must occur too in a run of many seeds.
pub const RARE: [&str; 4] =
    ["group promoted", "port handed back", "outdated plan rejected", "release failed: RolledBack"];

#[derive(Default)]
pub struct Releases {
    /// Empty in a simulation without releases.
    files: Files,
    /// Every version of every service, by its name and its image.
    versions: BTreeMap<(String, String), App>,
    last_tag: u64,
    /// They have planned, and may commit at any later time.
    clients: Vec<Client>,
    patience: BTreeMap<u32, Patience>,
    /// The proposals of former leaders.
    late: Vec<AdvanceRelease>,
    ledger: ReleaseLedger,
}

impl World {
    pub fn has_releases(&self) -> bool {
        !self.releases.files.is_empty()
    }

    pub fn begin_releases(&mut self) -> Checked {
        self.raise_level()?;
        self.write_files();
        self.deploy_files()?;
        if self.percent(80) { self.finish_release() } else { Ok(()) }
    }

    fn open_run(&self) -> Option<(&Release, &ReleaseRun)> {
        self.state.history(STACK)?.running()
    }

    /// Tells the scheduler's checks which version each service has now.
    pub fn follow_versions(&mut self, before: &State) {
        self.apps.retain(|id, _| self.state.service(id).is_some());
        for service in self.state.services().filter(|service| !is_step_job(&service.spec.labels)) {
            if before.service(&service.id).is_none_or(|old| old.spec != service.spec) {
                let key = (service.spec.name.to_string(), image_of(service, service.version));
                let mut app = self.releases.versions[&key].clone();
                if let ServiceMode::Replicated { replicas } = service.spec.mode {
                    app.replicas = replicas;
                }
                self.releases.ledger.note_version(&app);
                self.apps.insert(service.id, app);
                self.ledger.note_new_container(service.id);
            }
        }
    }

    pub fn random_release_action(&mut self) -> Checked {
        // Most releases get the time for a result.
        if self.open_run().is_some() && self.percent(60) {
            return self.promote_stack();
        }
        match self.below(100) {
            0..40 => {
                self.edit_files();
                self.start_client(self.releases.files.clone(), None)
            }
            40..50 => self.start_client(self.releases.files.clone(), None),
            50..58 => self.roll_stack_back(),
            58..72 => self.resume_client(),
            _ => self.interfere(),
        }
    }

    fn interfere(&mut self) -> Checked {
        let ids = Vec::from_iter(self.apps.keys().copied());
        if ids.is_empty() {
            return Ok(());
        }
        let id = self.pick(&ids);
        let mut app = self.apps[&id].clone();
        match self.below(100) {
            0..35 => {
                self.note(format!("roll {} back", app.name));
                self.update(id, ServiceChange::Back, false)?;
                // Undoing a change of the replica count is scaling too.
                return if self.apps[&id].tag == app.tag {
                    self.check_interference(id, &app)
                } else {
                    Ok(())
                };
            }
            35..75 if app.kind == Kind::Web => app.replicas = self.pick(&[0, 1, 3]),
            _ => app.tag = self.new_tag(),
        }
        self.note(format!("update {} to {} of {}", app.name, app.replicas, app.image()));
        let old = self.apps[&id].clone();
        let spec = self.spec_of(&app);
        self.update(id, ServiceChange::To(Box::new(spec)), false)?;
        self.check_interference(id, &old)
    }

    fn promote_stack(&mut self) -> Checked {
        let waiting = self.promotable();
        for service in &waiting {
            let before = self.promotable().len();
            self.ask(Command::Promote(Promote { service: service.id, version: service.version }))?;
            self.seen.extend((self.promotable().len() + 1 < before).then(|| "group promoted".into()));
        }
        Ok(())
    }

    fn decide(&mut self) -> Vec<AdvanceRelease> {
        let Some(number) = self.open_run().map(|(release, _)| release.number) else { return Vec::new() };
        let now = Now { wall_ms: self.wall_ms(), steady_ms: self.now_ms };
        plan_release(&self.state, STACK, now, self.releases.patience.entry(number).or_default(), &|_| true)
    }

    /// A leader is most likely to do harm if it is lost with proposals on their way.
    pub fn lead_release_with_faults(&mut self, is_new_leader: bool) -> Checked {
        if is_new_leader || self.percent(10) {
            let proposals = self.decide();
            if is_new_leader || !proposals.is_empty() {
                self.releases.late.extend(proposals);
                self.releases.patience.clear();
                return Ok(());
            }
        }
        if !self.releases.late.is_empty() && self.percent(5) {
            let index = self.below(self.releases.late.len());
            let late = self.releases.late.remove(index);
            if self.advance(&late)?.is_some() {
                self.seen.insert("late step rejected".into());
            }
        }
        if self.percent(70) { self.lead_release() } else { Ok(()) }
    }

    fn lead_release(&mut self) -> Checked {
        for _ in 0..50 {
            let proposals = self.decide();
            if proposals.is_empty() {
                return self.check_wait();
            }
            self.propose_all(&proposals)?;
        }
        Err("R1: the leader does not stop writing".into())
    }

    fn propose_all(&mut self, proposals: &[AdvanceRelease]) -> Checked {
        for proposal in proposals {
            if let Some(refusal) = self.advance(proposal)? {
                let record = step_rejected(&self.state, proposal, &refusal);
                return self.propose_all(record.as_slice());
            }
        }
        Ok(())
    }

    fn advance(&mut self, advance: &AdvanceRelease) -> Result<Option<Refusal>, String> {
        let before = self.state.clone();
        if let Reply::Refused(refusal) = self.ask(Command::AdvanceRelease(Box::new(advance.clone())))? {
            self.note(format!("a step of release {} is rejected: {refusal}", advance.number));
            return self.check_rejection(&before, advance).map(|()| Some(refusal));
        }
        self.check_advance(&before, advance).map(|()| None)
    }

    /// R1: the release needs no help, except for the promotion that it asks for.
    fn finish_release(&mut self) -> Checked {
        let began_ms = self.now_ms;
        while let Some((_, run)) = self.open_run() {
            let waited_ms = self.now_ms - began_ms;
            require(waited_ms < END_MS, || format!("R1: the release does not end: {:#?}", self.progress()))?;
            if run.wait == Some(ReleaseWait::Promotion) {
                self.promote_stack()?;
            }
            self.now_ms += if waited_ms < 120_000 { 900 } else { 4_000 };
            (0..HOSTS).try_for_each(|number| self.work(number))?;
            self.resolve_missing_volumes()?;
            self.lead(false)?;
            self.lead_release()?;
        }
        Ok(())
    }

    /// Whatever has happened, a deploy of good versions on repaired nodes succeeds.
    pub fn converge_releases(&mut self) -> Checked {
        self.repair_hosts()?;
        self.finish_release()?;
        let tag = self.new_tag();
        for app in &mut self.releases.files {
            app.tag = tag;
            app.behavior = App::good_behavior(app.kind);
            app.steps.fill(Behavior::Finishes);
        }
        self.deploy_files()?;
        self.finish_release()?;
        let result = &self.state.history(STACK).unwrap().releases.last().unwrap().result;
        require(*result == Some(ReleaseResult::Succeeded), || format!("a good release ends as {result:?}"))?;
        self.come_to_rest()?;
        self.check_at_rest()?;
        self.check_stages_expire()
    }
}
