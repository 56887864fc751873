//! Checks that exit codes, the stack's history and the served editions agree.

use super::journal::clock;
use super::operator::{Command, Intent};
use super::source::Source;
use super::visitors::{Kind, Request};
use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    Deploying,
    #[serde(rename = "awaiting promotion")]
    AwaitingPromotion,
    Succeeded,
    Failed,
    Superseded,
}

/// A row of `stack history`.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Release {
    pub number: u32,
    pub result: Outcome,
    pub rollback_to: Option<u32>,
    message: String,
}

/// All releases that the history has ever shown, each with the source that it deploys.
#[derive(Default)]
pub struct History(BTreeMap<u32, (Release, Source)>);

impl History {
    /// Each new release must come from one of the commands, and no final result may change.
    pub fn update(&mut self, listed: Vec<Release>, commands: &[Command]) -> Result<()> {
        for release in listed {
            let source = match self.0.get(&release.number) {
                Some((known, source)) => {
                    let may_change = known.result == Outcome::AwaitingPromotion;
                    ensure!(may_change || known.result == release.result, "{known:?} became {release:?}");
                    *source
                }
                None => self.origin(&release, commands)?,
            };
            let is_false = source.flaw.is_some() && release.result == Outcome::Succeeded;
            ensure!(!is_false, "a broken release has succeeded: {release:?}");
            self.0.insert(release.number, (release, source));
        }
        Ok(())
    }

    fn origin(&self, release: &Release, commands: &[Command]) -> Result<Source> {
        ensure!(self.find(&release.message).is_none(), "one command has made a second release: {release:?}");
        let command = commands.iter().find(|command| message(command) == Some(&release.message));
        match (command.map(|command| &command.intent), release.rollback_to) {
            (Some(Intent::Deploy { source, .. }), None) => Ok(*source),
            (Some(Intent::Rollback { .. }), Some(target)) => Ok(self.0[&target].1),
            _ => bail!("no command has asked for {release:?}"),
        }
    }

    fn find(&self, message: &str) -> Option<&(Release, Source)> {
        self.0.values().find(|(release, _)| release.message == message)
    }

    pub fn with_result(&self, result: Outcome) -> impl Iterator<Item = u32> {
        self.0
            .values()
            .filter(move |(release, _)| release.result == result)
            .map(|(release, _)| release.number)
    }

    pub fn latest(&self) -> Result<&(Release, Source)> {
        self.0.values().next_back().context("the history is empty")
    }

    /// The source of the release that this command has made.
    pub fn source_of(&self, command: &Command) -> Option<Source> {
        Some(self.find(message(command)?)?.1)
    }

    pub fn check_exit_code(&self, command: &Command) -> Result<()> {
        let Some(message) = message(command) else { return Ok(()) };
        let result = self.find(message).map(|(release, _)| release.result);
        let agrees = match (command.output.code, &command.intent, result) {
            (0, Intent::Deploy { source, .. }, _) if source.flaw.is_some() => false,
            // The command has returned before the release ended.
            (0, Intent::Deploy { source, .. }, Some(_)) if source.has_canary => true,
            (0, _, _) => matches!(result, None | Some(Outcome::Succeeded)),
            (1, _, _) => matches!(result, None | Some(Outcome::Failed | Outcome::Superseded)),
            _ => true,
        };
        ensure!(agrees, "the history says {result:?}, but the exit code disagrees: {}", command.output);
        Ok(())
    }

    /// From the success of a deploy or rollback until the next one begins, only its edition may respond.
    pub fn check_editions(&self, commands: &[Command], requests: &[Request]) -> Result<()> {
        for command in commands.iter().filter(|command| command.output.code == 0) {
            let source = match &command.intent {
                Intent::Deploy { source, .. } => Some(*source).filter(|source| !source.has_canary),
                _ => self.source_of(command),
            };
            let Some(edition) = source.map(|source| source.edition()) else { continue };
            let end_ms = next_release_ms(command, commands);
            let is_after = |request: &&Request| {
                command.time_ms.end < request.time_ms.start && request.time_ms.end < end_ms
            };
            let differs = |request: &&Request| request.result.as_ref().is_ok_and(|served| *served != edition);
            if let Some(request) = requests.iter().filter(is_after).find(differs) {
                let time = clock(request.time_ms.start);
                bail!("another edition is served after the success of {edition}, at {time}: {request:?}");
            }
        }
        Ok(())
    }
}

/// The second service shares the canary's image, so it must not get that edition before a promotion.
pub fn check_canaries(commands: &[Command], requests: &[Request]) -> Result<()> {
    let promotions = commands.iter().filter(|command| matches!(command.intent, Intent::Promote));
    let promoted_ms = promotions.map(|command| command.time_ms.start).min().unwrap_or(u64::MAX);
    for command in commands {
        let Intent::Deploy { source: source @ Source { has_canary: true, .. }, .. } = &command.intent else {
            continue;
        };
        let end_ms = next_release_ms(command, commands).min(promoted_ms);
        let mut early =
            requests.iter().filter(|request| request.kind == Kind::Port && request.time_ms.end < end_ms);
        if let Some(request) = early.find(|request| request.result == Ok(source.edition())) {
            bail!("a deploy has not stopped at its canary: {request:?}");
        }
    }
    Ok(())
}

/// When the first command began that may have made a later release.
fn next_release_ms(command: &Command, commands: &[Command]) -> u64 {
    let rivals =
        commands.iter().filter(|other| message(other).is_some() && message(other) != message(command));
    let later = rivals.filter(|other| other.time_ms.end > command.time_ms.start);
    later.map(|other| other.time_ms.start).min().unwrap_or(u64::MAX)
}

fn message(command: &Command) -> Option<&str> {
    match &command.intent {
        Intent::Deploy { message, .. } | Intent::Rollback { message } => Some(message),
        Intent::Promote | Intent::Restore | Intent::Other => None,
    }
}
