//! Tests how a deploy commits a release, and reports the cluster's verdict.

use crate::daemon::Daemon;
use crate::service_data;
use swarm_proto::ErrorReason;
use swarm_proto::v1::{self, FailureCause, ReleaseState, ReleaseWait, ServicePhase};
use tonic::Status;

const ROLLBACK: &str = "stack rollback --to 2 shop";

#[derive(Default)]
pub struct Leader {
    /// The responses to the next commits, the first one last.
    rejections: Vec<Status>,
    request_ids: Vec<String>,
    verdict: Option<v1::ReleaseProgress>,
}

impl Leader {
    pub fn commit(
        &mut self,
        messages: &[v1::CommitReleaseRequest],
    ) -> Result<v1::CommitReleaseResponse, Status> {
        let header = messages[0].header.as_ref().unwrap();
        assert_eq!(header.steps as usize, messages.len() - 1);
        self.request_ids.push(header.request_id.clone());
        let number = if messages.iter().any(|message| message.change.is_some()) { 5 } else { 0 };
        self.rejections.pop().map_or(Ok(v1::CommitReleaseResponse { number, warnings: Vec::new() }), Err)
    }

    pub fn progress(&self) -> v1::ReleaseProgress {
        self.verdict.clone().unwrap_or_else(|| verdict(ReleaseState::Succeeded, ReleaseWait::Unspecified))
    }
}

fn verdict(state: ReleaseState, wait: ReleaseWait) -> v1::ReleaseProgress {
    let release = v1::Release { number: 5, state: state.into(), wait: wait.into(), ..Default::default() };
    let failure = v1::ServiceProgress {
        name: "shop_web".into(),
        phase: ServicePhase::Failed.into(),
        cause: FailureCause::TaskFailed.into(),
        text: "task failed".into(),
        details: "no table".into(),
        ..Default::default()
    };
    v1::ReleaseProgress {
        release: Some(release),
        services: Vec::from_iter((state == ReleaseState::Failed).then_some(failure)),
        ..Default::default()
    }
}

fn daemon() -> Daemon {
    let daemon = Daemon::manager();
    daemon.change(service_data::add_services, None);
    daemon
}

#[tokio::test]
async fn lost_commit_is_repeated_and_an_outdated_one_is_planned_again() {
    let daemon = daemon();
    let outdated = ErrorReason::OutOfSequence.attach(Status::failed_precondition("changed"));
    daemon.leader.lock().unwrap().rejections = vec![outdated, Status::unavailable("no leader")];
    let outcome = daemon.run(ROLLBACK).await;
    assert_eq!((outcome.code, outcome.out.matches("~ service").count()), (0, 1), "{outcome:?}");
    let ids = daemon.leader.lock().unwrap().request_ids.clone();
    assert!(ids.len() == 3 && ids[0] == ids[1] && ids[1] != ids[2], "{ids:?}");
    assert_eq!(daemon.count_asked("UpdateService"), 0);
}

#[tokio::test]
async fn exit_code_is_the_verdict_of_the_cluster() {
    let daemon = daemon();
    for (state, wait, code, expected) in [
        (ReleaseState::Succeeded, ReleaseWait::Unspecified, 0, "total time"),
        (ReleaseState::AwaitingPromotion, ReleaseWait::Promotion, 0, "stack promote shop"),
        (ReleaseState::Deploying, ReleaseWait::SchedulingPaused, 0, "--scheduling resume"),
        (ReleaseState::Superseded, ReleaseWait::Unspecified, 1, "stack wait shop"),
        (
            ReleaseState::Failed,
            ReleaseWait::Unspecified,
            1,
            "\"shop_web\": task failed\ndetails: no table\nhelp: ",
        ),
    ] {
        daemon.leader.lock().unwrap().verdict = Some(verdict(state, wait));
        let outcome = daemon.run(ROLLBACK).await;
        assert!(outcome.code == code && outcome.err.contains(expected), "{outcome:?}");
    }
}

#[tokio::test]
async fn rollback_without_changes_is_committed_and_not_followed() {
    let daemon = daemon();
    let outcome = daemon.run("stack rollback --to 3 shop").await;
    assert!(outcome.code == 0 && outcome.out.contains("shop_web   2 of 2 running"), "{outcome:?}");
    assert_eq!(["CommitRelease", "GetReleaseProgress"].map(|kind| daemon.count_asked(kind).min(1)), [1, 0]);
}

#[tokio::test]
async fn wait_reports_the_result_of_a_release_of_an_older_client() {
    let daemon = daemon();
    for (stack, code) in [("new", 0), ("shop", 1), ("blog", 3)] {
        let outcome = daemon.run(&format!("stack wait {stack}")).await;
        assert_eq!(outcome.code, code, "{outcome:?}");
    }
}
