//! `volume move`: begins or cancels a move, and shows its progress. The move itself does not depend on this client.

use super::open;
use crate::args::volume::VolumeMoveArgs;
use crate::client::{DEADLINE, Target, request_id, within};
use crate::error::{CliError, exit, list_help};
use crate::render::volume::{move_plan, move_stage};
use crate::signals::Signals;
use crate::stdio::{print, say};
use crate::verbs::poller::Poller;
use std::time::Duration;
use swarm_proto::stream::Stream;
use swarm_proto::v1::{self, volume_request::Action};

/// How long the manager may be unreachable, for example while it restarts.
const RECONNECT_FOR: Duration = Duration::from_secs(120);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub async fn run(target: &Target, args: VolumeMoveArgs) -> Result<(), CliError> {
    let (name, from) = (&args.name, args.from.as_deref());
    let Some(node) = args.node.clone().filter(|_| !args.cancel) else {
        open(target, name, from, Action::CancelMove(v1::CancelMove {}))
            .await?
            .rx
            .data()
            .await
            .map_err(super::failure)?;
        return print(&format!("Canceled the move of volume {name}.\n"));
    };
    let request = v1::MoveVolume { target: node, dry_run: args.dry_run, request_id: request_id()? };
    let mut follower = Follower { args: &args, request, last: None, poller: Poller::every(RECONNECT_PAUSE) };
    let help = format!("repeat the command to follow it, or run `swarmctl volume move --cancel {name}`");
    let mut signals = Signals::catch()?;
    let result = tokio::select! {
        result = follower.follow(target) => result,
        _ = signals.next() => {
            say(&format!("A move that has begun continues; {help}."));
            return Err(CliError::Reported(exit::INTERRUPTED));
        }
    };
    match (result, follower.last) {
        (Err(e), _) if e.exit_code() == exit::UNAVAILABLE && !args.dry_run => {
            Err(e.with_help(format!("a move that has begun continues\n{help}")))
        }
        (Err(e), _) => Err(e.with_help_if_not_found(list_help::VOLUMES)),
        (Ok(()), Some(v1::MoveProgress { volumes, from, to, .. })) if !args.detach && !args.dry_run => {
            print(&format!(
                "Moved {} to {to}. To delete the outdated data on {from}, run `swarmctl volume rm --outdated {}`.\n",
                volumes.join(", "),
                volumes.join(" ")
            ))
        }
        (Ok(()), _) => Ok(()),
    }
}

struct Follower<'a> {
    args: &'a VolumeMoveArgs,
    request: v1::MoveVolume,
    last: Option<v1::MoveProgress>,
    poller: Poller,
}

impl Follower<'_> {
    async fn follow(&mut self, target: &Target) -> Result<(), CliError> {
        loop {
            match self.follow_one_stream(target).await {
                Err(e) if self.last.is_some() && self.poller.may_retry(&e, RECONNECT_FOR) => {
                    self.poller.pause().await;
                }
                result => return result,
            }
        }
    }

    async fn follow_one_stream(&mut self, target: &Target) -> Result<(), CliError> {
        let args = self.args;
        let mut stream =
            open(target, &args.name, args.from.as_deref(), Action::MoveTo(self.request.clone())).await?;
        while let Some(progress) = self.next(&mut stream).await? {
            if self.last.is_none() {
                print(&format!(
                    "{} {}\n",
                    if args.dry_run { "Would move" } else { "Moving" },
                    move_plan(&progress)
                ))?;
                if !progress.followers.is_empty() {
                    say(&format!("note: these linked services move too: {}", progress.followers.join(", ")));
                }
                let from = &progress.from;
                progress
                    .left_behind
                    .iter()
                    .for_each(|data| say(&format!("warning: the data in {data} stays on {from}")));
            }
            if args.detach {
                break;
            }
            if !progress.return_reason.is_empty()
                && self.last.as_ref().is_none_or(|last| last.return_reason.is_empty())
            {
                say(&format!("warning: {}; moving back to {}", progress.return_reason, progress.to));
            }
            let stage = move_stage(&progress);
            if !args.dry_run && self.last.as_ref().is_none_or(|last| move_stage(last) != stage) {
                say(&stage);
            }
            self.request.request_id.clone_from(&progress.id);
            self.last = Some(progress);
            self.poller.note_progress();
        }
        Ok(())
    }

    /// The manager limits the checks before the first report, and then reports every second.
    async fn next(&self, stream: &mut Stream) -> Result<Option<v1::MoveProgress>, CliError> {
        match self.last {
            None => Ok(stream.rx.message().await?),
            Some(_) => within(DEADLINE, stream.rx.message()).await,
        }
    }
}
