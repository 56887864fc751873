//! Records the changes that the leader makes for a release, in the name of its user.

use super::Audit;
use super::record::{CallerInfo, CallerKind, Outcome, Record};
use crate::access::Method;
use swarm_os::now_ms;
use swarm_state::{AdvanceRelease, Command, RunStep, State, reversal_command};

pub struct ReleaseChange {
    who: CallerInfo,
    method: Method,
    object: String,
}

impl ReleaseChange {
    /// `None` if the command only records progress.
    pub fn of(state: &State, advance: &AdvanceRelease) -> Option<Self> {
        let (step, method) = match &advance.change {
            RunStep::Take { step, command } => (*step, method_of(command)?),
            RunStep::RollBack { step, .. } => (*step, Method::UpdateService),
            RunStep::HandBack { step, ways, .. } => {
                let stage = state.stage(&state.history(&advance.stack)?.running()?.1.stage)?;
                (*step, method_of(&reversal_command(state, stage, *step, *ways.first()?)?)?)
            }
            RunStep::Mark { .. } | RunStep::Wait(_) | RunStep::End(_) | RunStep::SkipRestorePoint => {
                return None;
            }
        };
        let release = state.history(&advance.stack)?.release(advance.number)?;
        let run = release.run.as_ref()?;
        let (who, kind) = match run.user {
            Some(id) => (format!("user {} {id}", release.user), CallerKind::User),
            None => (release.user.clone(), CallerKind::Local),
        };
        let from = format!("release {} of stack {}", release.number, advance.stack);
        Some(Self {
            who: CallerInfo { who, from, person: None, via: None, kind },
            method,
            object: run.steps.get(step)?.name.clone(),
        })
    }
}

/// The method with which a client would make the change.
fn method_of(command: &Command) -> Option<Method> {
    Some(match command {
        Command::CreateNetwork(_) => Method::CreateNetwork,
        Command::CreateFile(_) => Method::CreateFile,
        Command::UpdateFile(_) => Method::UpdateFile,
        Command::CreateService(_) => Method::CreateService,
        Command::UpdateService(_) => Method::UpdateService,
        Command::RemoveService { .. } => Method::RemoveService,
        _ => return None,
    })
}

impl Audit {
    pub fn note_release(&self, change: ReleaseChange, rejection: Option<String>) {
        self.note(Record {
            at_ms: now_ms(),
            who: change.who,
            method: change.method.name(),
            what: change.object,
            object: None,
            outcome: if rejection.is_some() { Outcome::Refused } else { Outcome::Done },
            error: rejection,
            took_ms: 0,
            stream_kind: None,
        });
    }
}
