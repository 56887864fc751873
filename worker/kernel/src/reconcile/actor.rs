//! The actor that keeps one scope of the kernel in its desired state. It decides when to run a pass (`pass.rs`), and when to retry.

use super::handle::{Registry, Target};
use super::pass::{Failure, Report, pass};
use super::timing::{AuditBudget, Debounce};
use crate::notifications::inbox::{Inbox, listen};
use crate::{NetlinkScope, Source};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use swarm_overlay::{Event, Op, Scope, Segment, contradicts};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

const RETRY_FIRST: Duration = Duration::from_millis(250);
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(30);
/// A pass with this many operations can cause more notifications than the socket's buffer holds. So, for a while after such a pass, lost
/// notifications and changed rules count as effects of the pass, and large tables are not read again because of them. If another program
/// made a change in that time, the next periodic audit finds it.
const MANY_OPERATIONS: usize = 2048;
/// After such a pass, its notifications are expected for half the duration of the pass, but at least this long.
const OWN_EFFECTS: Duration = Duration::from_secs(1);
/// Operations named in one log line.
const MAX_NAMED: usize = 8;

/// The result of a scope's last pass.
#[derive(Debug, Clone, Default)]
pub struct PassOutcome {
    /// The generation of the target that was applied.
    pub generation: u64,
    pub failures: Vec<Failure>,
}

/// The configuration and channels of an actor.
pub struct ActorConfig {
    pub scope: Scope,
    pub netns_dir: PathBuf,
    pub audit_interval: Duration,
    pub targets: watch::Receiver<Target>,
    pub outcomes: watch::Sender<PassOutcome>,
    pub registry: Arc<Registry>,
    pub pass_permits: Arc<Semaphore>,
    pub cancel: CancellationToken,
}

struct Actor {
    config: ActorConfig,
    /// `None` while a pass uses it.
    netlink: Option<NetlinkScope>,
    /// The kernel's state, if known.
    known: Option<Arc<Segment>>,
    /// The target of the last pass, and its generation.
    last_target: Arc<Segment>,
    generation: u64,
    inbox: Arc<Inbox>,
    /// One task for each event socket of the scope's own namespace.
    event_tasks: JoinSet<()>,
    /// `None` unless the last pass failed.
    retry: Option<Retry>,
    next_audit: Instant,
    debounce: Debounce,
    budget: AuditBudget,
    /// Until this time, lost notifications and changed rules count as effects of our own operations.
    own_effects_until: Instant,
}

#[derive(Clone, Copy)]
struct Retry {
    at: Instant,
    /// The time between the failed pass and `at`.
    pause: Duration,
}

/// The reason for a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    Target,
    Notification,
    Audit,
    Retry,
}

pub async fn run(config: ActorConfig) {
    let inbox = Arc::<Inbox>::default();
    let netlink = NetlinkScope::new(config.scope, &config.netns_dir, &config.registry.shared, inbox.clone());
    let now = Instant::now();
    let mut actor = Actor {
        next_audit: now + config.audit_interval,
        debounce: Debounce::default(),
        budget: AuditBudget::new(now),
        own_effects_until: now,
        netlink: Some(netlink),
        known: None,
        last_target: Arc::default(),
        generation: 0,
        inbox,
        event_tasks: JoinSet::new(),
        retry: None,
        config,
    };
    while let Some(cause) = actor.next().await {
        actor.handle(cause).await;
        if actor.finish_if_unneeded() {
            break;
        }
    }
}

impl Actor {
    /// Waits for the next reason for a pass; `None` when the actor must end.
    async fn next(&mut self) -> Option<Cause> {
        let wake_at = self.retry.map_or(self.next_audit, |retry| retry.at.min(self.next_audit));
        loop {
            if self.debounce.is_overdue(Instant::now()) {
                return Some(Cause::Notification);
            }
            if self.config.targets.borrow_and_update().generation != self.generation {
                return Some(Cause::Target);
            }
            tokio::select! {
                () = self.config.cancel.cancelled() => return None,
                changed = self.config.targets.changed() => return changed.ok().map(|()| Cause::Target),
                () = self.inbox.wait() => self.debounce.notified(Instant::now()),
                () = sleep_until_some(self.debounce.due()) => return Some(Cause::Notification),
                () = sleep_until(wake_at) => {
                    let is_retry_due = self.retry.is_some_and(|retry| retry.at <= Instant::now());
                    return Some(if is_retry_due { Cause::Retry } else { Cause::Audit });
                }
                // An event task whose socket failed has left `Notification::Lost` in the inbox.
                Some(_) = self.event_tasks.join_next() => self.debounce.notified(Instant::now()),
            }
        }
    }

    async fn handle(&mut self, cause: Cause) {
        match cause {
            Cause::Notification => self.check_notifications().await,
            Cause::Target | Cause::Audit | Cause::Retry => self.pass(cause).await,
        }
    }

    /// Runs a pass if a notification contradicts the target.
    async fn check_notifications(&mut self) {
        self.debounce.clear();
        let Some(netlink) = &self.netlink else { return };
        let events = self.inbox.take();
        let translated =
            events.iter().filter_map(|(source, notification)| netlink.translate(source, notification));
        let expects_own_effects = Instant::now() < self.own_effects_until;
        let is_own_effect = |e: &Event| expects_own_effects && matches!(e, Event::Lost | Event::Rules);
        let needs_pass = |e: &Event| contradicts(e, &self.last_target) && !is_own_effect(e);
        let Some(event) = translated.into_iter().find(needs_pass) else { return };
        if event == Event::Lost {
            self.config.registry.count(|c| c.lost += 1);
        }
        tracing::debug!(scope = %self.config.scope, ?event, "kernel state changed");
        let allowed_at = self.budget.next_allowed();
        tokio::select! {
            () = sleep_until(allowed_at) => self.pass(Cause::Notification).await,
            // A new target is applied without this wait. The known state may be outdated, so the pass reads the kernel first.
            _ = self.config.targets.changed() => {
                self.known = None;
                self.config.targets.mark_changed();
            }
        }
    }

    /// Applies the newest target. Reads the kernel first, unless the cause is a new target and the kernel's state is known.
    async fn pass(&mut self, cause: Cause) {
        let target = self.config.targets.borrow_and_update().clone();
        let known = if cause == Cause::Target { self.known.clone() } else { None };
        let started = Instant::now();
        let report = self.run_pass(known, target.segment.clone()).await;
        self.update_event_tasks();
        let same_target = target.generation == self.generation;
        self.generation = target.generation;
        self.last_target = target.segment.clone();
        let now = Instant::now();
        self.debounce.postpone(now);
        if report.audits > 0 {
            self.budget.spend(report.read_time, now);
            let pause = self.config.registry.audit_times.lock().note(self.config.scope, report.read_time);
            self.next_audit = now + self.config.audit_interval.max(pause);
        }
        if cause == Cause::Target && report.ops.len() >= MANY_OPERATIONS {
            self.own_effects_until = now + OWN_EFFECTS.max((now - started) / 2);
        }
        // If the kernel matched this target after the last pass, every operation of this pass repairs a change by someone else.
        let matched_after_last_pass = same_target && self.known.is_some();
        let is_repair = matched_after_last_pass && cause != Cause::Retry;
        self.record(&report, &target, is_repair);
        if report.failures.is_empty() {
            self.config.registry.note_reached(self.config.scope, &target.segment);
            self.known = Some(target.segment);
            self.retry = None;
        } else {
            self.known = None;
            self.plan_retry();
        }
        self.config
            .outcomes
            .send_replace(PassOutcome { generation: self.generation, failures: report.failures });
    }

    /// Runs the pass on a thread that may block. The number of passes at a time is limited.
    async fn run_pass(&mut self, known: Option<Arc<Segment>>, want: Arc<Segment>) -> Report {
        let Some(mut netlink) = self.netlink.take() else { return Report::default() };
        let _permit = self.config.pass_permits.clone().acquire_owned().await;
        let worked = tokio::task::spawn_blocking(move || {
            let report = pass(&mut netlink, known.as_ref(), &want);
            (netlink, report)
        });
        match worked.await {
            Ok((netlink, report)) => {
                self.netlink = Some(netlink);
                report
            }
            Err(error) => {
                // The pass panicked, and its open sockets are lost: start with new ones.
                let shared = &self.config.registry.shared;
                let (scope, netns_dir) = (self.config.scope, &self.config.netns_dir);
                self.netlink = Some(NetlinkScope::new(scope, netns_dir, shared, self.inbox.clone()));
                let message =
                    format!("the reconciler for {} exited unexpectedly: {error}", self.config.scope);
                Report { failures: vec![Failure { port: None, message }], ..Report::default() }
            }
        }
    }

    /// Starts a task for each event socket that a pass has opened. Stops the tasks of the previous namespace, because an open socket keeps
    /// its namespace alive.
    fn update_event_tasks(&mut self) {
        let Some(netlink) = &mut self.netlink else { return };
        let opened = netlink.take_event_sockets();
        if !opened.is_empty() || !netlink.is_open() {
            self.event_tasks.abort_all();
        }
        for socket in opened {
            let inbox = self.inbox.clone();
            self.event_tasks.spawn(listen(socket, move |all| inbox.put(&Source::Scope, all)));
        }
    }

    fn record(&self, report: &Report, target: &Target, is_repair: bool) {
        let steps = report.ops.len() as u64;
        self.config.registry.count(|c| {
            c.steps += steps;
            c.audits += report.audits;
            c.failures += report.failures.len() as u64;
            c.repairs += if is_repair { steps } else { 0 };
        });
        let place = &target.title;
        if is_repair && !report.ops.is_empty() {
            let repaired = describe(&report.ops);
            tracing::warn!(%place, steps, "repaired differences: {repaired}");
            self.config.registry.count(|c| c.last_repair = format!("{repaired} ({place})"));
        } else if !report.ops.is_empty() {
            tracing::debug!(%place, steps, "{}", describe(&report.ops));
        }
        for failure in &report.failures {
            tracing::warn!(%place, "{}", failure.message);
        }
    }

    fn plan_retry(&mut self) {
        let pause = self.retry.map_or(RETRY_FIRST, |last| (last.pause * 2).min(MAX_RETRY_PAUSE));
        self.retry = Some(Retry { at: Instant::now() + pause, pause });
    }

    /// Removes this actor from the registry if nothing is desired in its scope, nothing is left of it in the kernel, and there is no newer
    /// target. Returns true if the actor must end.
    fn finish_if_unneeded(&self) -> bool {
        let is_empty = self.known.as_ref().is_some_and(|known| **known == Segment::default());
        is_empty && self.config.registry.remove_if_current(self.config.scope, self.generation)
    }
}

/// Sleeps until the given time; forever if there is none.
async fn sleep_until_some(then: Option<Instant>) {
    match then {
        Some(then) => sleep_until(then).await,
        None => std::future::pending().await,
    }
}

fn describe(ops: &[Op]) -> String {
    let named: Vec<String> = ops.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    let more =
        if ops.len() > MAX_NAMED { format!("; and {} more", ops.len() - MAX_NAMED) } else { String::new() };
    format!("{}{more}", named.join("; "))
}
