//! Rotates the cluster's secrets.
//!
//! The leader creates the next generation after 12 hours (a setting). After a node has left or was removed, and after a
//! recovery, it does so at once, because `apply` has marked the newest generation as exposed.
//! `core/model/src/secrets.rs` describes the two secrets of a generation.

use crate::rpc::ManagerContext;
use std::time::{Duration, Instant};
use swarm_identity::random;
use swarm_model::{FIRST_RELEASED_LEVEL, SecretBytes};
use swarm_os::now_ms;
use swarm_state::{AddKeyGeneration, Command, State};

/// The newest generation, and since when this leader has known it. The recorded time is not enough, because it may come
/// from a clock that was far ahead.
#[derive(Default)]
pub struct NewestGeneration(Option<(u64, Instant)>);

/// Creates another generation if it is due.
pub async fn rotate_if_due(ctx: &ManagerContext, seen: &mut NewestGeneration) {
    let Some(after) = ctx.replica.read(|state| generation_due(state, seen, now_ms())) else { return };
    let gossip = SecretBytes(random::bytes());
    let pairs = SecretBytes(random::bytes());
    match ctx.propose_own(Command::AddKeyGeneration(AddKeyGeneration { after, gossip, pairs })).await {
        Ok(_) => tracing::info!(generation = after + 1, "rotated the cluster's keys"),
        Err(e) => tracing::debug!(reason = %e, "could not rotate the cluster's keys yet"),
    }
}

/// The newest generation, if it has to be replaced.
fn generation_due(state: &State, seen: &mut NewestGeneration, now_ms: u64) -> Option<u64> {
    let cluster = state.cluster().filter(|cluster| cluster.feature_level >= FIRST_RELEASED_LEVEL)?;
    let (newest, interval_ms) = (cluster.ring.newest(), cluster.settings.key_rotation_ms);
    let since = match seen.0 {
        Some((generation, since)) if generation == newest => since,
        _ => Instant::now(),
    };
    seen.0 = Some((newest, since));
    let is_old = since.elapsed() >= Duration::from_millis(interval_ms);
    (is_old || cluster.ring.is_due(now_ms, interval_ms)).then_some(newest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::with_managers;
    use swarm_state::{Entry, apply};

    #[test]
    fn generation_is_due_at_first_and_after_each_interval() {
        let mut seen = NewestGeneration::default();
        let mut state = with_managers(&[1]);
        assert_eq!(generation_due(&state, &mut seen, 0), Some(0));
        let secret = || SecretBytes([1; 32]);
        let command =
            Command::AddKeyGeneration(AddKeyGeneration { after: 0, gossip: secret(), pairs: secret() });
        apply(&mut state, 1_000, &Entry { request: None, now_ms: 5_000, command });
        let every_ms = state.cluster().unwrap().settings.key_rotation_ms;
        assert_eq!(generation_due(&state, &mut seen, 5_000 + every_ms - 1), None);
        assert_eq!(generation_due(&state, &mut seen, 5_000 + every_ms), Some(1));
        seen.0 = Some((1, Instant::now().checked_sub(Duration::from_millis(every_ms)).unwrap()));
        assert_eq!(
            generation_due(&state, &mut seen, 0),
            Some(1),
            "the generation is old enough, although its recorded time is in the future"
        );
    }
}
