//! Removes one-off jobs whose streams are gone. A manager knows that of its own jobs, and the leader covers for lost managers.

use crate::peers::{Leader, leader_now};
use crate::rpc::ManagerContext;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use swarm_model::{NodeState, OneOff, Service, ServiceId};
use swarm_state::{Command, State};
use tokio_util::sync::CancellationToken;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// The jobs whose streams this manager carries.
#[derive(Default)]
pub struct LiveOneOffs(Mutex<BTreeSet<ServiceId>>);

pub struct OneOffLease<'a>(&'a LiveOneOffs, ServiceId);

impl LiveOneOffs {
    /// Call this before the job is created.
    pub fn lease(&self, job: ServiceId) -> OneOffLease<'_> {
        self.0.lock().insert(job);
        OneOffLease(self, job)
    }
}

impl Drop for OneOffLease<'_> {
    fn drop(&mut self) {
        let Self(live, job) = self;
        live.0.lock().remove(job);
    }
}

/// Runs until stopped.
pub async fn remove_abandoned_one_offs(ctx: Arc<ManagerContext>, stop: CancellationToken) {
    let work = async {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            let leads = leader_now(&ctx.raft) == Leader::Here;
            for service in ctx.replica.read(|state| abandoned(&ctx, state, leads)) {
                if let Err(reason) = ctx.write_own(Command::RemoveService { service }).await {
                    tracing::debug!(%service, reason, "could not remove a one-off job yet");
                }
            }
        }
    };
    stop.run_until_cancelled(work).await;
}

fn abandoned(ctx: &ManagerContext, state: &State, leads: bool) -> Vec<ServiceId> {
    let is_abandoned = |job: &&Service| match OneOff::of(&job.spec.labels) {
        None => false,
        Some(origin) if origin.manager == ctx.me().node => !ctx.streams.one_offs.0.lock().contains(&job.id),
        Some(origin) => {
            let manager = state.node(&origin.manager).filter(|node| node.manager.is_some());
            leads && manager.is_none_or(|node| node.status.state == NodeState::Down)
        }
    };
    state.services().filter(is_abandoned).map(|job| job.id).collect()
}
