//! Rules for the history of a stack.
//!
//! A release is committed whole (`commit`), and the leader takes its steps and gives its result (`advance`). An older client instead
//! begins a release and tags its own changes, and the result follows from the state of the services (`result`).

mod advance;
mod commit;
mod handback;
mod inheritance;
mod interference;
mod logins;
mod promotion;
mod record;
mod result;
mod trim;

pub use advance::advance;
pub use interference::{check_change, check_not_superseded, check_rollback, note_change, note_removal};
pub use logins::note_stricter_logins;
pub use promotion::promote;

use super::Step;
use crate::limits::MAX_SERVICES;
use crate::{ChangeHistory, Command, Event, HistoryChange, NewRelease, Refusal, Reply, RunStep, State, size};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use swarm_model::{
    ImageRef, MAX_RELEASE_MESSAGE_BYTES, MAX_STACK_NAME, Release, ReleaseResult, ReleaseRun, RestorePoint,
    ServiceId, StackHistory,
};

pub fn change_history(step: &mut Step<'_>, command: &ChangeHistory) -> Result<Reply, Refusal> {
    let reply = change(step, command)?;
    step.events.push(Event::ReleasesChanged);
    Ok(reply)
}

fn change(step: &mut Step<'_>, command: &ChangeHistory) -> Result<Reply, Refusal> {
    let stack = command.stack.as_str();
    let stored = step.state.history(stack).cloned();
    match &command.change {
        HistoryChange::Begin(new) => return begin(step, stack, new),
        HistoryChange::Stage(steps) => return commit::stage(step, stack, steps),
        HistoryChange::Commit(release) => return commit::commit(step, stack, release),
        HistoryChange::ConfirmLogins { nodes, seen } => logins::confirm(step.state, stack, nodes, *seen),
        HistoryChange::Fail { number, reason } => {
            // The release may have been removed while its deploy ran.
            let Some(mut history) = stored else { return Ok(Reply::Done) };
            for release in history.releases.iter_mut().filter(|release| release.number == *number) {
                Arc::make_mut(release).end(ReleaseResult::Failed(record::plain_line(reason)));
            }
            store(step.state, history);
        }
        HistoryChange::Remove { number } => {
            let found = stored.filter(|history| history.release(*number).is_some());
            let mut history =
                found.ok_or_else(|| Refusal::ReleaseNotFound { stack: stack.into(), number: *number })?;
            if history.running().is_some_and(|(open, _)| open.number == *number) {
                return Err(Refusal::Invalid(format!(
                    "release {number} has no result yet; wait for it, or roll the stack back"
                )));
            }
            history.releases.retain(|release| release.number != *number);
            store(step.state, history);
        }
    }
    trim::drop_removed_stacks(step.state);
    Ok(Reply::Done)
}

fn begin(step: &mut Step<'_>, stack: &str, new: &NewRelease) -> Result<Reply, Refusal> {
    let mut history = history_for(step.state, stack, new)?;
    if new.restores.is_none() {
        step.state.check_no_open_transfer(stack)?;
    }
    for release in history.releases.iter_mut().filter(|release| release.result.is_none()) {
        result::give_way(step.state, Arc::make_mut(release), new);
    }
    let number = record::add_release(step, &mut history, new);
    trim::make_room_for_stack(step.state, stack);
    store(step.state, history);
    Ok(Reply::Release(number))
}

/// Checks a new release, and returns a copy of the history that gets it.
fn history_for(state: &State, stack: &str, new: &NewRelease) -> Result<StackHistory, Refusal> {
    if stack.is_empty() {
        return Err(Refusal::Invalid("a release needs the name of its stack".into()));
    }
    size::check_text("the name of the stack", stack, MAX_STACK_NAME)?;
    size::check_text("the message", &new.message, MAX_RELEASE_MESSAGE_BYTES)?;
    if new.changed.len() + new.kept.len() > MAX_SERVICES {
        return Err(Refusal::Limit { what: "services".into(), limit: MAX_SERVICES });
    }
    Ok(state.history(stack).cloned().unwrap_or_else(|| StackHistory {
        stack: stack.into(),
        last_number: 0,
        releases: Vec::new(),
        files: Vec::new(),
        bytes: 0,
        confirmed_ms: None,
        unconfirmed_logins: BTreeMap::new(),
    }))
}

pub fn note_restore_point(step: &mut Step<'_>, stack: &str, number: u32, point: &RestorePoint) {
    let Some(mut history) = step.state.history(stack).cloned() else { return };
    let release = history.releases.iter_mut().find(|release| release.number == number);
    if let Some(run) = release.and_then(|release| Arc::make_mut(release).run.as_mut()) {
        let error = point.error.as_deref().map(record::plain_line);
        run.restore_point = Some(RestorePoint { error, ..point.clone() });
        store(step.state, history);
        step.events.push(Event::ReleasesChanged);
    }
}

/// The run and the result of the stack's open release, for a change.
fn open_run<'s>(
    step: &'s mut Step<'_>,
    stack: &str,
) -> Option<(&'s mut ReleaseRun, &'s mut Option<ReleaseResult>)> {
    let history = step.state.tables.histories.get_mut(stack).filter(|history| history.running().is_some())?;
    let Release { run, result, .. } = Arc::make_mut(Arc::make_mut(history).releases.last_mut()?);
    step.events.push(Event::ReleasesChanged);
    Some((run.as_mut()?, result))
}

/// Updates the histories that an applied command concerns.
pub fn follow(step: &mut Step<'_>, command: &Command, reply: &Reply) {
    follow_histories(step, command, reply);
    commit::drop_unused_stages(step);
}

fn follow_histories(step: &mut Step<'_>, command: &Command, reply: &Reply) {
    if step.state.tables.histories.is_empty() {
        return;
    }
    let changed = match (release_of(command), reply) {
        (Some(number), Reply::Service { service, .. }) => record::with_change(step, *service, number),
        (Some(number), Reply::File(file)) => record::with_route_secret(step.state, *file, number),
        _ => None,
    };
    if let Some(history) = changed {
        store(step.state, history);
    }
    let state = &*step.state;
    let mut stacks: BTreeSet<Arc<str>> =
        step.events.iter().flat_map(|event| stacks_of(state, event)).collect();
    stacks.extend(stacks_decided_by_tasks(state, &step.events));
    // The image storage may have shrunk.
    if matches!(command, Command::UpdateSettings(_)) && step.events.contains(&Event::ImagesChanged) {
        stacks.extend(state.tables.histories.keys().cloned());
    }
    for stack in stacks {
        if let Some(history) = step.state.history(&stack).cloned() {
            store(step.state, history);
        }
    }
    if step.events.iter().any(|event| is_removal(step.state, event)) {
        trim::drop_removed_stacks(step.state);
    }
}

/// Drops the releases that need one of these images.
pub fn drop_using(state: &mut State, images: &BTreeSet<ImageRef>) {
    let is_affected = |release: &Arc<Release>| release.images().any(|image| images.contains(image));
    let affected = state.histories().filter(|history| history.releases.iter().any(is_affected));
    for mut history in affected.cloned().collect::<Vec<_>>() {
        history.releases.retain(|release| !is_affected(release));
        store(state, history);
    }
}

/// Derives the results and enforces the limits before it stores the history.
fn store(state: &mut State, mut history: StackHistory) {
    history.releases.iter_mut().for_each(|release| result::review(state, release));
    trim::trim(state, &mut history);
    state.tables.histories.insert(Arc::clone(&history.stack), Arc::new(history));
}

fn release_of(command: &Command) -> Option<u32> {
    match command {
        Command::Confined(confined) => release_of(&confined.command),
        Command::AdvanceRelease(advance) => {
            matches!(advance.change, RunStep::Take { .. }).then_some(advance.number)
        }
        Command::CreateService(create) => create.release.number,
        Command::UpdateService(update) => update.release.number,
        _ => None,
    }
}

/// The stacks whose history a changed service may affect. A removed service no longer names its stack.
fn stacks_of(state: &State, event: &Event) -> Vec<Arc<str>> {
    let Event::ServiceChanged(id) = event else { return Vec::new() };
    if let Some(service) = state.service(id) {
        return service.stack.iter().cloned().collect();
    }
    let affected = state.histories().filter(|history| history.is_open() || has_service(history, *id));
    affected.map(|history| Arc::clone(&history.stack)).collect()
}

/// The stacks with a release that ends because a slot has given up. Task reports are frequent, so they do no other work here.
fn stacks_decided_by_tasks(state: &State, events: &[Event]) -> Vec<Arc<str>> {
    let (mut stacks, mut has_removed_task) = (BTreeSet::new(), false);
    for event in events {
        let Event::TaskChanged { task, .. } = event else { continue };
        match state.task(task) {
            Some(task) if task.status.state.is_final() => stacks.extend(task.stack.clone()),
            Some(_) => {}
            None => has_removed_task = true,
        }
    }
    if stacks.is_empty() && !has_removed_task {
        return Vec::new();
    }
    let affected = state.histories().filter(|history| has_removed_task || stacks.contains(&history.stack));
    let decided =
        affected.filter(|history| history.releases.iter().any(|release| result::has_failure(state, release)));
    decided.map(|history| Arc::clone(&history.stack)).collect()
}

fn has_service(history: &StackHistory, id: ServiceId) -> bool {
    history.releases.iter().flat_map(|release| release.services.values()).any(|service| service.id == id)
}

fn is_removal(state: &State, event: &Event) -> bool {
    match event {
        Event::ServiceChanged(id) => state.service(id).is_none(),
        Event::FileChanged(id) => state.file(id).is_none(),
        Event::NetworkClosingChanged(_) | Event::NetworkRemoved { .. } => true,
        _ => false,
    }
}
