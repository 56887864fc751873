//! Follows work that the cluster carries out by itself, such as a move or a restore, through the restart of a manager.

use crate::client::{DEADLINE, OUTAGE_TIMEOUT, Target, within};
use crate::error::{CliError, exit};
use crate::signals::Signals;
use crate::verbs::poller::Poller;
use std::ops::ControlFlow;
use std::time::Duration;
use swarm_proto::stream::Stream;

const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

pub trait Follower {
    type Progress: prost::Message + Default;

    async fn open(&self, target: &Target) -> Result<Stream, CliError>;
    fn show(&mut self, progress: Self::Progress) -> Result<ControlFlow<()>, CliError>;
    /// From then on, the manager reports every second, and the stream may be opened again.
    fn has_begun(&self) -> bool;
}

/// Returns when the work has ended. A signal gives `exit::INTERRUPTED`.
pub async fn follow(target: &Target, follower: &mut impl Follower) -> Result<(), CliError> {
    let mut signals = Signals::catch()?;
    tokio::select! {
        result = follow_streams(target, follower) => result,
        _ = signals.next() => Err(CliError::Reported(exit::INTERRUPTED)),
    }
}

async fn follow_streams(target: &Target, follower: &mut impl Follower) -> Result<(), CliError> {
    let mut poller = Poller::every(RECONNECT_PAUSE);
    loop {
        match follow_one_stream(target, follower, &mut poller).await {
            Err(e) if follower.has_begun() && poller.may_retry(&e, OUTAGE_TIMEOUT) => poller.pause().await,
            result => return result,
        }
    }
}

async fn follow_one_stream(
    target: &Target,
    follower: &mut impl Follower,
    poller: &mut Poller,
) -> Result<(), CliError> {
    let mut stream = follower.open(target).await?;
    loop {
        let received = match follower.has_begun() {
            true => within(DEADLINE, stream.rx.message()).await?,
            false => stream.rx.message().await?,
        };
        let Some(progress) = received else { return Ok(()) };
        if follower.show(progress)?.is_break() {
            return Ok(());
        }
        poller.note_progress();
    }
}
