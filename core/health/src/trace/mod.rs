//! `swarmctl trace`: follows packets from a sandbox to their destination, and says at which step they are lost, why,
//! and what to do about it.
//!
//! The worker sends the packets and looks for them at several points on the path. The functions here turn what it saw
//! into the steps that are shown.

mod destination;
mod listeners;
mod name;
mod outside;
mod packet;
mod path;
mod policy;
mod port;
mod published;
mod route;
mod rules;
mod size;
mod step;

pub use destination::{Destination, Known, Pair, balanced, nobody_has};
pub use listeners::{Listening, listening};
pub use name::{Lookup, NAME_SERVER, NameAnswer};
pub use outside::OutsidePath;
pub use packet::{Encapsulation, Flow, Instruction, PacketPattern, TracePacket, echo_reply, echo_request};
pub use path::{CapturePoint, HostView, Path, PathProblem, Underlay, is_answered};
pub use policy::policy_step;
pub use port::{PortTest, Reply};
pub use published::{Caller, Chosen, PublishedConnection};
pub use route::{RouteAnswer, RouteLookup, Way};
pub use rules::{dropping_rule, end_ingress_rules, end_trace_rules, ingress_rules, trace_rules};
pub use size::{SizeSearch, SizedPath, round_trip};
pub use step::{End, Failure, Report, Rule, Step, StepName, Stopped};

#[cfg(test)]
mod tests {
    use super::{End, Step};
    use alloc::format;

    pub fn end(name: &str, host: &str) -> End {
        End { name: name.into(), host: host.into(), netns: format!("/run/swarmd/netns/{name}") }
    }

    pub fn cause(step: &Step) -> &str {
        step.failure.as_ref().map(|failure| failure.cause.as_str()).unwrap()
    }

    pub fn fix(step: &Step) -> &str {
        step.failure.as_ref().map(|failure| failure.fix.as_str()).unwrap()
    }
}
