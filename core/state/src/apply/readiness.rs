//! Sets which endpoints should get new connections.

use super::Step;
use crate::limits::MAX_READINESS_PER_COMMAND;
use crate::{Refusal, Reply, SetReadiness};
use alloc::vec::Vec;

pub fn set(step: &mut Step<'_>, set: &SetReadiness) -> Result<Reply, Refusal> {
    if set.endpoints.len() > MAX_READINESS_PER_COMMAND {
        return Err(Refusal::TooMany { what: "endpoints".into(), limit: MAX_READINESS_PER_COMMAND });
    }
    let is_change = |(id, readiness): &&(_, _)| step.state.is_readiness_change(set.node, id, *readiness);
    let changed: Vec<_> = set.endpoints.iter().filter(is_change).copied().collect();
    for (id, readiness) in changed {
        step.state.set_readiness(id, readiness, &mut step.events);
    }
    Ok(Reply::Done)
}
