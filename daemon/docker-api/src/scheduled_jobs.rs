//! Keeps Docker's client from waiting for a scheduled job.
//!
//! After a create or an update, the client polls the job's tasks with the internal filter `_up-to-date` until all are complete, which
//! would take until the next run. So that query gets completed placeholders, whose text the client prints.

use serde_json::{Value, json};
use swarm_model::ServiceMode;
use swarm_proto::v1 as pb;
use swarm_spec::ServiceSpec;

/// The client reads the iteration once. That of a scheduled job must therefore not change when a run starts.
pub fn iteration(service: &pb::Service) -> u64 {
    if service.schedule().is_some() { service.revision } else { service.version }
}

pub struct Placeholders {
    count: u32,
    iteration: u64,
}

impl Placeholders {
    /// `None` unless the service is a scheduled job.
    pub fn of(service: &pb::Service, spec: &ServiceSpec) -> Option<Self> {
        let count = match spec.mode.resolve() {
            Some(ServiceMode::ReplicatedJob { completions, .. }) => completions,
            _ => 1,
        };
        service.schedule().map(|_| Self { count, iteration: iteration(service) })
    }

    pub fn tasks(&self, service: &str) -> Vec<Value> {
        let task = |slot: u32| {
            json!({
                "ServiceID": service,
                "Slot": slot,
                "NodeID": "all nodes",
                "JobIteration": { "Index": self.iteration },
                "DesiredState": "complete",
                "Status": { "State": "complete", "Err": "not run now: the job has a schedule (see swarmctl job ls)" },
            })
        };
        (0..self.count).map(task).collect()
    }
}
