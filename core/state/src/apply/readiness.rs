//! Sets which endpoints should get new connections, and which cannot get any over IPv6.

use super::Step;
use crate::limits::MAX_READINESS_PER_COMMAND;
use crate::{Refusal, Reply, SetReadiness};

pub fn set(step: &mut Step<'_>, set: &SetReadiness) -> Result<Reply, Refusal> {
    if set.endpoints.len() + set.ipv6_disabled.len() > MAX_READINESS_PER_COMMAND {
        return Err(Refusal::TooMany { what: "endpoints".into(), limit: MAX_READINESS_PER_COMMAND });
    }
    let mut changed = set.endpoints.clone();
    changed.retain(|(id, readiness)| step.state.is_readiness_change(set.node, id, *readiness));
    for (id, readiness) in changed {
        step.state.set_readiness(id, readiness, &mut step.events);
    }
    for (id, is_disabled) in &set.ipv6_disabled {
        if step.state.is_ipv6_change(set.node, id, *is_disabled) {
            step.state.set_ipv6_disabled(*id, *is_disabled, &mut step.events);
        }
    }
    Ok(Reply::Done)
}
