//! The commit of a release, and other commands while the leader carries it out.

use super::builders::*;
use super::releases::{app, history_change, new_release};
use super::secrets_and_configs::{file, used};
use super::services::*;
use crate::*;
use alloc::string::ToString;
use alloc::vec::Vec;
use alloc::{format, vec};
use swarm_model::*;

pub(super) fn deploy(n: u64, spec: StoredSpec) -> StagedStep {
    let step = ReleaseStep { group: Some(0), ..ReleaseStep::new(format!("s{n}"), StepKind::Deploy) };
    StagedStep { step, command: Some(change(n, spec)), depends_on: Vec::new() }
}

pub(super) fn keep(n: u64) -> StagedStep {
    StagedStep {
        step: ReleaseStep::new(format!("s{n}"), StepKind::Keep),
        command: None,
        depends_on: Vec::new(),
    }
}

/// `s1` and `s2` are stable, and each has a running task.
pub(super) fn stack() -> Log {
    let mut log = Log::with_engines();
    for n in 1..3 {
        log.ask(service(n, app(n, 1)));
        log.place(n, n, (1, 1));
        log.report(1, n, TaskState::Running);
        log.end_rollout(n, Verdict::Good);
    }
    log
}

impl Log {
    pub(super) fn planned(&self, request: u64, steps: Vec<StagedStep>) -> Command {
        let services = self.state.services().map(|service| (service.id, service.revision)).collect();
        let commit = CommitRelease {
            release: new_release(&[], &[]),
            last_steps: StageSteps { stage: id(request), after: 0, steps },
            basis: PlanBasis { services, ..PlanBasis::default() },
            request: id(request),
            user: None,
            requested_ms: request,
        };
        history_change(HistoryChange::Commit(commit.into()))
    }

    pub(super) fn open_run(&self) -> &ReleaseRun {
        self.state.history("stack0").unwrap().running().unwrap().1
    }

    pub(super) fn decided(&self, change: RunStep) -> Command {
        let number = self.state.history("stack0").unwrap().last_number;
        let seen = self.state.revision();
        Command::AdvanceRelease(AdvanceRelease { stack: "stack0".into(), number, seen, change }.into())
    }

    pub(super) fn taking(&self, step: usize) -> Command {
        let command = self.state.stage(&self.open_run().stage).unwrap().steps[step].command.clone().unwrap();
        self.decided(RunStep::Take { step, command: command.into() })
    }

    fn promotion(&self, n: u64) -> Command {
        Command::Promote(Promote { service: id(n), version: self.state.service(&id(n)).unwrap().version })
    }
}

#[test]
fn commit_joins_or_supersedes_the_open_release() {
    let mut log = stack();
    assert_eq!(log.ask(log.planned(1, vec![keep(1), keep(2)])), Reply::Done);
    let first = log.planned(2, vec![deploy(1, app(1, 2)), deploy(2, app(2, 2))]);
    let outdated = log.planned(3, vec![keep(1), keep(2)]);
    log.ask(first.clone());
    log.ask(log.taking(0));
    assert_eq!(log.ask(first), Reply::Release(1));
    assert!(matches!(log.refused(outdated), Refusal::PlanOutdated(_)));
    assert!(matches!(log.refused(log.planned(1, vec![keep(1)])), Refusal::NewerRelease { .. }));
    assert_eq!(log.ask(log.planned(4, vec![keep(1), deploy(2, app(2, 2))])), Reply::Release(1));
    let late = log.taking(1);
    assert_eq!(log.ask(log.planned(5, vec![keep(1), deploy(2, app(2, 3))])), Reply::Release(2));
    assert_eq!(log.refused(late), Refusal::StepOutdated);
    assert_eq!(log.open_run().steps[0].state, StepState::Running);
    assert_eq!(log.state.stages().count(), 1);
}

#[test]
fn release_keeps_a_scaling_notes_a_rollback_and_yields_to_an_update() {
    let mut log = stack();
    log.ask(log.planned(1, vec![deploy(1, app(1, 2))]));
    let late = log.taking(0);
    let mode = ServiceMode::Replicated { replicas: 5 };
    log.ask(change(1, StoredSpec { mode, ..app(1, 1) }));
    assert_eq!(log.refused(late), Refusal::StepOutdated);
    log.ask(log.taking(0));
    let spec = &log.state.service(&id(1)).unwrap().spec;
    assert_eq!((spec.mode, &spec.template), (mode, &app(1, 2).template));
    log.ask(back(1));
    log.ask(change(2, app(2, 3)));
    assert_eq!(log.open_run().steps[0].undo, Undo::Done);
    log.ask(change(1, app(1, 3)));
    assert_eq!(log.state.history("stack0").unwrap().releases[0].result, Some(ReleaseResult::Superseded));
}

/// The canaries of `s1` are stable, and those of `s2` are not yet.
fn stack_with_canaries() -> Log {
    let mut log = stack();
    let staged =
        |n| deploy(n, StoredSpec { canaries: 1, mode: ServiceMode::Replicated { replicas: 1 }, ..app(n, 2) });
    log.ask(log.planned(1, vec![staged(1), staged(2)]));
    log.ask(log.taking(0));
    log.ask(log.taking(1));
    log.end_rollout(1, Verdict::CanariesStable);
    log
}

#[test]
fn group_is_promoted_whole_or_not_at_all() {
    let mut log = stack_with_canaries();
    assert!(log.refused(log.promotion(1)).to_string().contains("not stable yet"));
    log.end_rollout(2, Verdict::CanariesStable);
    assert_eq!(log.ask(log.promotion(1)), Reply::Done);
    assert!(!log.state.services().any(Service::is_gated));
    assert_eq!(log.ask(log.promotion(2)), Reply::Done);
}

#[test]
fn canaries_of_a_failed_release_are_not_promoted() {
    let mut log = stack_with_canaries();
    log.ask(back(2));
    assert!(log.refused(log.promotion(1)).to_string().contains("s2 has failed in release 1"));
}

#[test]
fn prepared_service_keeps_a_hook_that_has_not_run() {
    let mut log = stack();
    let idle = StoredSpec { hook_steps: 1, mode: ServiceMode::Replicated { replicas: 0 }, ..app(1, 2) };
    for holds_start in [true, false] {
        let Command::UpdateService(mut update) = change(1, idle.clone()) else { panic!() };
        update.is_redeploy = true;
        update.release = ReleasePart { holds_start, skips_hook: !holds_start, ..ReleasePart::default() };
        log.ask(Command::UpdateService(update));
    }
    let service = log.state.service(&id(1)).unwrap();
    assert!(service.awaits_hook() && !service.gates.is_start_held);
}

#[test]
fn deploy_without_changes_outranks_an_older_one() {
    let mut log = stack();
    log.ask(log.planned(1, vec![deploy(1, app(1, 2))]));
    log.now_ms += 10_000;
    assert_eq!(log.ask(log.planned(5_000, vec![deploy(1, app(1, 2))])), Reply::Release(1));
    assert!(matches!(
        log.refused(log.planned(2_000, vec![deploy(1, app(1, 3))])),
        Refusal::NewerRelease { .. }
    ));
    assert_eq!(log.ask(log.planned(6_000, vec![deploy(1, app(1, 3))])), Reply::Release(2));
}

#[test]
fn unproven_service_needs_no_further_release_after_a_success() {
    let mut log = stack();
    log.ask(service(3, app(3, 1)));
    assert_eq!(log.ask(log.planned(1, vec![keep(3)])), Reply::Release(1));
    log.ask(log.decided(RunStep::End(ReleaseResult::Succeeded)));
    assert_eq!(log.ask(log.planned(2, vec![keep(3)])), Reply::Done);
}

#[test]
fn other_commands_do_not_interrupt_a_transfer() {
    let mut log = stack();
    log.ask(service(3, app(3, 1)));
    let step = ReleaseStep::new("s3".into(), StepKind::Remove);
    let removal =
        StagedStep { step, command: Some(Command::RemoveService { service: id(3) }), depends_on: Vec::new() };
    log.ask(log.planned(1, vec![removal, deploy(1, app(1, 2)), keep(2)]));
    log.ask(log.taking(0));
    assert!(log.refused(change(1, app(1, 3))).to_string().contains("is replacing service \"s3\""));
    log.ask(Command::RemoveService { service: id(2) });
    assert!(log.open_run().steps[1].is_pending());
}

#[test]
fn group_of_a_superseded_release_is_not_promoted() {
    let mut log = stack_with_canaries();
    log.ask(change(2, app(2, 3)));
    assert!(log.refused(log.promotion(1)).to_string().contains("another command has changed s2"));
}

#[test]
fn restored_secret_is_current_for_a_service_that_still_has_it() {
    let mut log = stack();
    log.ask(file(5, SecretOrConfigKind::Secret, "key", 1));
    log.ask(change(1, StoredSpec { files: [used(SecretOrConfigKind::Secret, 5)].into(), ..app(1, 1) }));
    for (request, data, outdated) in [(1, b"y", 1), (2, b"x", 0)] {
        let data = Some(SecretOrConfigData(data.to_vec()).into());
        let update =
            UpdateFile { file: id(5), document: "{}".into(), data, if_revision: None, deferred: vec![id(1)] };
        let step = ReleaseStep::new("key".into(), StepKind::Provide);
        log.ask(log.planned(
            request,
            vec![StagedStep { step, command: Some(Command::UpdateFile(update)), depends_on: Vec::new() }],
        ));
        log.ask(log.taking(0));
        assert_eq!(log.state.outdated_files(log.state.service(&id(1)).unwrap()).count(), outdated);
    }
}

#[test]
fn removed_service_returns_with_its_id_and_secret_after_a_failed_fix() {
    let mut log = stack();
    log.ask(file(5, SecretOrConfigKind::Secret, "key", 1));
    log.ask(service(3, StoredSpec { files: [used(SecretOrConfigKind::Secret, 5)].into(), ..app(3, 1) }));
    let spec = log.state.service(&id(3)).unwrap().spec.clone();
    let data = Some(SecretOrConfigData(b"y".to_vec()).into());
    let update =
        UpdateFile { file: id(5), document: "{}".into(), data, if_revision: None, deferred: vec![id(3)] };
    log.ask(Command::UpdateFile(update));
    let mut removal = StagedStep { command: Some(Command::RemoveService { service: id(3) }), ..keep(3) };
    removal.step = ReleaseStep::new("s3".into(), StepKind::Remove);
    let mut taker = deploy(1, app(1, 2));
    taker.step.takes_from.push("s3".into());
    log.ask(log.planned(1, vec![removal, taker]));
    log.ask(log.taking(0));
    log.ask(log.taking(1));
    assert_eq!(log.ask(log.planned(2, vec![keep(2), deploy(1, app(1, 3))])), Reply::Release(2));
    log.ask(log.taking(2));
    assert_eq!(log.open_run().steps[2].takes_from, ["s3"]);
    assert!(log.refused(change(1, app(1, 4))).to_string().contains("is transferring a port"));
    for (step, way) in [(2, Reversal::Rollback), (0, Reversal::Recreation)] {
        let ways = vec![Reversal::Removal, way];
        let reversal = log.decided(RunStep::HandBack { step, failed: "s1".into(), ways });
        log.ask(reversal.clone());
        assert_eq!(log.open_run().steps[step].handback, Handback::Done(way));
        assert_eq!(log.refused(reversal), Refusal::StepOutdated);
    }
    assert_eq!(log.state.service(&id(3)).unwrap().spec, spec);
}
