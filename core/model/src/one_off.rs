//! Marks the temporary jobs of `swarmctl service run`.

use crate::{DnsName, Labels, NodeId, ServiceId};
use core::fmt;

/// Only managers set this label. It is a label, and not a field, so that Docker's clients can tell these jobs from others.
pub const ONE_OFF_LABEL: &str = "swarm.one-off";

/// The value of [`ONE_OFF_LABEL`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OneOff {
    /// The service that the job is derived from.
    pub service_name: DnsName,
    pub service: ServiceId,
    /// The manager that carries the client's stream.
    pub manager: NodeId,
}

impl OneOff {
    pub fn of(labels: &Labels) -> Option<Self> {
        let (service_name, ids) = labels.get(ONE_OFF_LABEL)?.split_once(' ')?;
        let (service, manager) = ids.split_once(' ')?;
        Some(Self {
            service_name: service_name.parse().ok()?,
            service: service.parse().ok()?,
            manager: manager.parse().ok()?,
        })
    }
}

impl fmt::Display for OneOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.service_name, self.service, self.manager)
    }
}

pub fn is_one_off(labels: &Labels) -> bool {
    OneOff::of(labels).is_some()
}
