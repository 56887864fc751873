//! Step `policy`: whether the receiver's network policy allows the traced packets.

use super::{Pair, Step, StepName};
use alloc::format;
use swarm_model::policy_decision::{Identity, Verdict, decide};
use swarm_model::{Callers, HostPort, PolicyRule};

/// `None` if the receiver has no policy. Without a port, the packets are pings.
pub fn policy_step(pair: &Pair, port: Option<HostPort>) -> Option<Step> {
    let policy = pair.other.policy()?;
    let (caller, receiver) = (Identity::of(&pair.own), Identity::of(&pair.other));
    Some(match decide(policy, &receiver, &caller, port) {
        Verdict::Allowed(rule) => Step::passed(StepName::Policy, format!("allowed by the rule \"{rule}\"")),
        Verdict::Audited => {
            Step::passed(StepName::Policy, "no rule matches, but the policy is in audit mode")
        }
        Verdict::Denied => {
            let (from, to) = (&caller.service, &receiver.service);
            let packets = port.map_or("pings".into(), |port| format!("connections to {port}"));
            let rule = PolicyRule { callers: Callers::Service(from.clone()), port };
            let hint = if port.is_some() { "" } else { ", or trace a port that a rule allows" };
            Step::failed(
                StepName::Policy,
                format!("{to} denies {packets} from {from}"),
                format!("no rule of its label swarm.allow-from=\"{}\" matches", policy.list()),
                format!("add \"{rule}\" to that label{hint}"),
            )
        }
    })
}
