//! `volume move`: begins or cancels a move, and shows its progress. The move itself does not depend on this client.

use super::open;
use crate::args::volume::VolumeMoveArgs;
use crate::client::{Target, request_id};
use crate::error::{CliError, exit, list_help};
use crate::render::volume::{move_plan, move_stage};
use crate::stdio::{print, say};
use crate::verbs::progress::{Follower, follow};
use std::ops::ControlFlow;
use swarm_proto::stream::Stream;
use swarm_proto::v1::{self, volume_request::Action};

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
    let mut follower = Move { args: &args, request, last: None };
    let help = format!("repeat the command to follow it, or run `swarmctl volume move --cancel {name}`");
    match (follow(target, &mut follower).await, follower.last) {
        (Err(e), _) if e.exit_code() == exit::INTERRUPTED => {
            say(&format!("A move that has begun continues; {help}."));
            Err(e)
        }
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

struct Move<'a> {
    args: &'a VolumeMoveArgs,
    request: v1::MoveVolume,
    last: Option<v1::MoveProgress>,
}

impl Follower for Move<'_> {
    type Progress = v1::MoveProgress;

    async fn open(&self, target: &Target) -> Result<Stream, CliError> {
        open(target, &self.args.name, self.args.from.as_deref(), Action::MoveTo(self.request.clone())).await
    }

    fn show(&mut self, progress: v1::MoveProgress) -> Result<ControlFlow<()>, CliError> {
        if self.last.is_none() {
            show_plan(&progress, self.args.dry_run)?;
        }
        if self.args.detach {
            return Ok(ControlFlow::Break(()));
        }
        if !progress.return_reason.is_empty()
            && self.last.as_ref().is_none_or(|last| last.return_reason.is_empty())
        {
            say(&format!("warning: {}; moving back to {}", progress.return_reason, progress.to));
        }
        let stage = move_stage(&progress);
        if !self.args.dry_run && self.last.as_ref().is_none_or(|last| move_stage(last) != stage) {
            say(&stage);
        }
        self.request.request_id.clone_from(&progress.id);
        self.last = Some(progress);
        Ok(ControlFlow::Continue(()))
    }

    /// The manager limits the checks before its first report.
    fn has_begun(&self) -> bool {
        self.last.is_some()
    }
}

fn show_plan(progress: &v1::MoveProgress, is_dry_run: bool) -> Result<(), CliError> {
    print(&format!("{} {}\n", if is_dry_run { "Would move" } else { "Moving" }, move_plan(progress)))?;
    if !progress.followers.is_empty() {
        say(&format!("note: these linked services move too: {}", progress.followers.join(", ")));
    }
    for data in &progress.left_behind {
        say(&format!("warning: the data in {data} stays on {}", progress.from));
    }
    Ok(())
}
