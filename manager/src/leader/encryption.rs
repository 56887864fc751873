//! Leads a switch of encryption through its phases. `swarm_health::tunnels::SwitchWatch` decides.

use crate::encryption::switch_facts;
use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_health::tunnels::{SwitchVerdict, SwitchWatch};
use swarm_state::{AdvanceEncryption, Command, State};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until stopped.
pub async fn switch_encryption(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    stop.run_until_cancelled(run(&ctx)).await;
}

async fn run(ctx: &ManagerContext) {
    loop {
        tokio::time::sleep(IDLE_INTERVAL).await;
        let started = Instant::now();
        let mut watch = SwitchWatch::default();
        while ctx.replica.read(|state| state.running_switch().is_some())
            && leader_now(&ctx.raft) == Leader::Here
        {
            if let Some(advance) = ctx.replica.read(|state| next_step(state, &mut watch, started.elapsed())) {
                propose(ctx, advance).await;
            }
            tokio::time::sleep(INTERVAL).await;
        }
    }
}

fn next_step(state: &State, watch: &mut SwitchWatch, elapsed: Duration) -> Option<AdvanceEncryption> {
    let facts = switch_facts(state)?;
    let failure = match watch.judge(&facts, u64::try_from(elapsed.as_millis()).ok()?) {
        SwitchVerdict::Wait => return None,
        SwitchVerdict::Advance => Vec::new(),
        SwitchVerdict::GiveUp(problems) => problems,
    };
    Some(AdvanceEncryption { step: state.encryption().step, turns_on: facts.switch.turns_on, failure })
}

async fn propose(ctx: &ManagerContext, advance: AdvanceEncryption) {
    let phase = ctx.replica.read(State::encryption).phase;
    let cause = advance.failure.first().map(|problem| problem.what.clone());
    match (ctx.write_own(Command::AdvanceEncryption(advance)).await, cause) {
        (Ok(_), None) => tracing::info!(?phase, "the nodes have confirmed a phase of encryption"),
        (Ok(_), Some(cause)) => tracing::warn!(?phase, cause, "gave up switching encryption"),
        (Err(reason), _) => tracing::debug!(reason, "could not continue switching encryption yet"),
    }
}
