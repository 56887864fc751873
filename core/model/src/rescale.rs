//! Reads from a stack's history which replica counts a rollback undoes.

use crate::{DnsName, Rescale, ServiceMode, StackHistory};

impl Rescale {
    /// `None` unless both modes are replicated, and their counts differ.
    pub fn between(before: ServiceMode, after: ServiceMode) -> Option<Self> {
        (before != after).then_some(Self { from: replicas(before)?, to: replicas(after)? })
    }
}

impl StackHistory {
    /// How a rollback to release `target` scales a service. It undoes the counts that later releases have set, back to the last count
    /// that an operator has set.
    pub fn rollback_rescale(&self, target: u32, service: &DnsName, current: ServiceMode) -> Option<Rescale> {
        let recorded = self.release(target)?.services.get(service)?.spec.mode;
        let from = replicas(current)?;
        let mut count = from;
        let later = self.releases.iter().rev().take_while(|release| release.number > target);
        for rescale in later.filter_map(|release| release.rescaled.get(service)) {
            // The count is `rescale.from` already if the service was rolled back.
            if count != rescale.to && count != rescale.from {
                break;
            }
            count = rescale.from;
        }
        match count {
            _ if count == from => None,
            // An operator had stopped the service before a deploy, and does not want it stopped again.
            0 => Rescale::between(current, recorded),
            to => Some(Rescale { from, to }),
        }
    }
}

fn replicas(mode: ServiceMode) -> Option<u32> {
    match mode {
        ServiceMode::Replicated { replicas } => Some(replicas),
        ServiceMode::Global | ServiceMode::ReplicatedJob { .. } | ServiceMode::GlobalJob => None,
    }
}
