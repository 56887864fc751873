//! Scheduled jobs.

use super::*;

const HOUR_MS: u64 = 3_600_000;
/// 2027-01-01T00:00:00Z.
const NEW_YEAR_MS: u64 = 1_798_761_600_000;
pub(super) const ONCE: ServiceMode = ServiceMode::ReplicatedJob { concurrent: 1, completions: 1 };

pub(super) fn schedule(cron: &str) -> Option<JobSchedule> {
    Some(JobSchedule {
        cron: Some(cron.into()),
        timezone: "Europe/Berlin".into(),
        timeout_ms: None,
        max_attempts: 3,
    })
}

impl Cluster {
    fn with_job(mode: ServiceMode, cron: &str) -> Self {
        let mut cluster = Self { now_ms: NEW_YEAR_MS, ..Self::new() };
        cluster.create(1, StoredSpec { schedule: schedule(cron), ..spec("dump", mode) });
        cluster.let_pass(0);
        assert!(cluster.live(1).is_empty() && cluster.reasons(1).is_empty());
        cluster
    }

    /// Moves the clock, and does everything that is due by then.
    pub(super) fn let_pass(&mut self, ms: u64) {
        self.now_ms += ms;
        assert!(
            (0..100).any(|_| [self.lead(), self.work()] == [false; 2]),
            "the cluster does not come to rest"
        );
    }

    fn complete_tasks(&mut self) {
        self.live(1).iter().for_each(|task| self.report(task.id, TaskState::Complete));
        self.let_pass(0);
    }

    fn run_results(&self) -> Vec<Option<RunResult>> {
        self.service(1).runs.recent.iter().map(|run| run.end.map(|end| end.result)).collect()
    }

    fn change_run(&mut self, change: RunChange) -> Reply {
        self.ask(Command::ChangeRun(ChangeRun { service: id(1), change }))
    }
}

#[test]
fn nightly_job_runs_once_a_day_for_a_year_of_leader_changes() {
    let mut cluster = Cluster::with_job(ONCE, "30 2 * * *");
    let mut starts = BTreeMap::<u64, u32>::new();
    for day in 0..365 {
        cluster.now_ms = cluster.due_ms.unwrap();
        assert_eq!((cluster.now_ms - NEW_YEAR_MS) / (24 * HOUR_MS), day);
        *starts.entry(cluster.now_ms / 60_000 % 1_440).or_default() += 1;
        let of_former_leader = cluster.plan(&cluster.service(1)).commands.remove(0);
        cluster.timers.clear();
        cluster.let_pass(0);
        assert_eq!(cluster.live(1).len(), 1);
        cluster.complete_tasks();
        cluster.ask(of_former_leader);
        // The next leader's clock is behind.
        cluster.now_ms -= 60_000;
        cluster.let_pass(0);
        assert_eq!(cluster.run_results().pop(), Some(Some(RunResult::Succeeded)));
    }
    // By the minute of the day in UTC: summer time, the day on which 02:30 does not exist, and winter time.
    assert_eq!(starts, BTreeMap::from([(30, 217), (60, 1), (90, 147)]));
    assert!(cluster.service(1).earlier.len() < 10 && cluster.state.tasks().len() < 10);
}

#[test]
fn due_times_missed_in_a_pause_or_a_long_run_share_one_run() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    let pause = |is_paused| {
        Command::UpdateSettings(SettingsChange {
            is_scheduling_paused: Some(is_paused),
            ..SettingsChange::default()
        })
    };
    cluster.ask(pause(true));
    cluster.let_pass(5 * HOUR_MS);
    assert_eq!(cluster.change_run(RunChange::Start), Reply::Refused(Refusal::SchedulingPaused));
    cluster.ask(pause(false));
    cluster.let_pass(0);
    cluster.let_pass(5 * HOUR_MS);
    assert!(matches!(cluster.change_run(RunChange::Start), Reply::Refused(Refusal::JobRunning(_))));
    assert_eq!(cluster.run_results(), [None]);
    cluster.complete_tasks();
    cluster.complete_tasks();
    assert_eq!(cluster.run_results(), [Some(RunResult::Succeeded); 2]);
}

#[test]
fn schedule_recovers_from_a_clock_that_was_far_ahead() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    cluster.let_pass(9_000 * HOUR_MS);
    cluster.complete_tasks();
    cluster.now_ms = NEW_YEAR_MS;
    cluster.let_pass(0);
    assert_eq!(cluster.due_ms, Some(NEW_YEAR_MS + HOUR_MS));
}

#[test]
fn update_and_rollback_neither_start_nor_disturb_a_run() {
    let mut cluster =
        Cluster::with_job(ServiceMode::ReplicatedJob { concurrent: 1, completions: 2 }, "@hourly");
    cluster.let_pass(HOUR_MS);
    let first = cluster.live(1);
    for template in ["2", "3"] {
        cluster.update(1, |spec| spec.template = template.into());
        cluster.let_pass(0);
    }
    assert_eq!(cluster.live(1), first);
    cluster.complete_tasks();
    assert!(cluster.has_template(&cluster.live(1)[0], "1"));
    cluster.complete_tasks();
    cluster.change(1, ServiceChange::Back);
    cluster.let_pass(0);
    assert_eq!((cluster.run_results(), cluster.started()), (vec![Some(RunResult::Succeeded)], 0));
    cluster.let_pass(HOUR_MS);
    assert!(cluster.has_template(&cluster.live(1)[0], "2"));
}

#[test]
fn failing_task_gives_up_without_stopping_the_others_or_later_runs() {
    let mut cluster = Cluster::with_job(ServiceMode::GlobalJob, "@hourly");
    cluster.let_pass(HOUR_MS);
    let failing = cluster.live(1)[0].id;
    for live in [5, 5, 4] {
        cluster.fail(failing);
        cluster.let_pass(0);
        assert_eq!(cluster.live(1).len(), live);
    }
    cluster.complete_tasks();
    assert!(cluster.service(1).runs.recent[0].error().unwrap().starts_with("exit code 3 on h"));
    cluster.let_pass(HOUR_MS);
    assert_eq!(cluster.live(1).len(), 5);
}

#[test]
fn run_that_times_out_has_exited_before_the_next_one_starts() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    cluster.update(1, |spec| spec.schedule.as_mut().unwrap().timeout_ms = Some(HOUR_MS));
    cluster.let_pass(HOUR_MS);
    // The task's `monitor` time is due first.
    cluster.let_pass(HOUR_MS / 2);
    cluster.now_ms = cluster.due_ms.unwrap();
    assert_eq!((cluster.now_ms - NEW_YEAR_MS) / 1000, 2 * 3600);
    while cluster.lead() {}
    assert_eq!((cluster.run_results(), cluster.live(1).len()), (vec![Some(RunResult::TimedOut), None], 0));
    cluster.let_pass(0);
    assert_eq!(cluster.live(1).len(), 1);
}

#[test]
fn started_task_on_a_lost_node_is_not_repeated() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    cluster.let_pass(HOUR_MS);
    let first = cluster.live(1);
    cluster.let_pass(20 * 60_000);
    cluster.lose_engine(cluster.node_of(1));
    cluster.let_pass(60_000);
    assert_eq!(cluster.live(1), first);
    cluster.let_pass(5 * 60_000);
    assert_eq!(cluster.run_results(), [Some(RunResult::NodeLost)]);
    cluster.let_pass(HOUR_MS);
    assert!(cluster.live(1)[0].is_running());
}

#[test]
fn adding_and_removing_the_schedule_keeps_a_running_task() {
    let mut cluster = Cluster::new();
    cluster.create(1, spec("dump", ONCE));
    cluster.let_pass(0);
    let first = cluster.live(1);
    for (schedule, runs) in [(schedule("@daily"), 1), (None, 0)] {
        cluster.update(1, |spec| spec.schedule = schedule);
        cluster.let_pass(0);
        assert_eq!((&cluster.live(1), cluster.run_results().len()), (&first, runs));
    }
    cluster.complete_tasks();
    assert!(matches!(cluster.change_run(RunChange::Start), Reply::Run(_)));
    cluster.let_pass(0);
    assert_eq!(cluster.live(1).len(), 1);
}

#[test]
fn drain_does_not_wait_for_the_next_run() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    cluster.update(1, |spec| spec.local_volumes = vec!["dumps".into()]);
    cluster.let_pass(0);
    cluster.let_pass(HOUR_MS);
    let (node, followed) = (cluster.node_of(1), [(id(1), 1)].into());
    cluster.set_availability(node, Availability::Drain);
    let status = |Cluster { state, now_ms, .. }: &Cluster| {
        drain_status(state, state.node(&id(node)).unwrap(), &followed, *now_ms)
    };
    assert_eq!(status(&cluster)[0].message, "waiting for the job to finish");
    cluster.complete_tasks();
    let idle = status(&cluster).remove(0);
    assert_eq!((idle.phase, idle.volumes), (DrainPhase::Done, vec!["dumps".to_string()]));
}

#[test]
fn run_that_succeeded_without_a_leader_does_not_time_out() {
    let mut cluster = Cluster::with_job(ONCE, "@hourly");
    cluster.update(1, |spec| spec.schedule.as_mut().unwrap().timeout_ms = Some(60_000));
    cluster.let_pass(HOUR_MS);
    cluster.timers.clear();
    cluster.let_pass(10 * 60_000);
    cluster.complete_tasks();
    assert_eq!(cluster.run_results(), [Some(RunResult::Succeeded)]);
}

#[test]
fn job_without_a_suitable_node_has_an_obstacle_between_its_runs() {
    let obstacle = |cluster: &Cluster| next_run_obstacle(&cluster.state, &cluster.service(1), cluster.now_ms);
    for mode in [ONCE, ServiceMode::GlobalJob] {
        let mut cluster = Cluster::with_job(mode, "30 2 * * *");
        assert_eq!(obstacle(&cluster), None);
        (0..NODES).for_each(|node| cluster.set_availability(node, Availability::Drain));
        assert_eq!(obstacle(&cluster).unwrap(), "no suitable node (h0, h1, h2 and 2 more are drained)");
        cluster.set_availability(3, Availability::Active);
        assert_eq!(obstacle(&cluster), None);
    }
    let mut suspended = Cluster::new();
    let manual = schedule("@daily").map(|daily| JobSchedule { cron: None, ..daily });
    suspended.create(1, StoredSpec { schedule: manual, ..spec("dump", ONCE) });
    (0..NODES).for_each(|node| suspended.set_availability(node, Availability::Drain));
    assert_eq!(obstacle(&suspended), None);
}
