//! One step of a trace: its result, and if it failed, the cause and the fix.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

/// The steps in the order in which packets pass them. A trace leaves out steps that its packets do not pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StepName {
    Name,
    Published,
    Reached,
    /// The endpoint that gets a connection to a published port.
    PassedOn,
    VirtualAddress,
    Route,
    /// Shown only if the receiver has one.
    Policy,
    /// Shown only if it fails.
    Sent,
    SourceCheck,
    Forwarding,
    Leaves,
    Arrives,
    Guard,
    Delivered,
    Answered,
    Port,
    Size,
    RoundTrip,
}

impl StepName {
    /// Scripts match these words, so they never change.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Name => "name",
            Self::Published => "published",
            Self::Reached => "reached",
            Self::PassedOn => "passed on",
            Self::VirtualAddress => "virtual address",
            Self::Route => "route",
            Self::Policy => "policy",
            Self::Sent => "sent",
            Self::SourceCheck => "source check",
            Self::Forwarding => "forwarding",
            Self::Leaves => "leaves",
            Self::Arrives => "arrives",
            Self::Guard => "guard",
            Self::Delivered => "delivered",
            Self::Answered => "answered",
            Self::Port => "port",
            Self::Size => "size",
            Self::RoundTrip => "round trip",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub name: StepName,
    /// The observation at this step.
    pub result: String,
    pub failure: Option<Failure>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Failure {
    /// Why it failed, as a sentence without a period.
    pub cause: String,
    /// The command that fixes it, with the host to run it on, or a sentence if no command can.
    pub fix: String,
}

impl Step {
    pub fn passed(name: StepName, result: impl Into<String>) -> Self {
        Self { name, result: result.into(), failure: None }
    }

    pub fn failed(
        name: StepName,
        result: impl Into<String>,
        cause: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        let failure = Failure { cause: cause.into(), fix: fix.into() };
        Self { name, result: result.into(), failure: Some(failure) }
    }
}

/// The steps so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report(Vec<Step>);

/// A step has failed, so there is no next one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stopped;

impl Report {
    /// Adds steps up to the first one that failed.
    pub fn add(&mut self, steps: impl IntoIterator<Item = Step>) -> Result<(), Stopped> {
        for step in steps {
            let has_failed = step.failure.is_some();
            self.0.push(step);
            if has_failed {
                return Err(Stopped);
            }
        }
        Ok(())
    }

    pub fn into_steps(self) -> Vec<Step> {
        self.0
    }
}

/// One end of the path, as the steps name it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct End {
    /// The name of the sandbox.
    pub name: String,
    /// The name of its host.
    pub host: String,
    /// The path of its network namespace on that host; empty if it is not known.
    pub netns: String,
}

impl End {
    /// A command to run inside the sandbox, as it is typed on its host.
    pub fn inside(&self, command: &str) -> String {
        match self.netns.as_str() {
            "" => format!("inside {}: {command}", self.name),
            netns => self.on_host(&format!("nsenter --net={netns} {command}")),
        }
    }

    /// The fix if the host cannot be reached from others.
    pub(super) fn examine(&self) -> String {
        format!("start {0} if it is down; otherwise, on {0}: swarmctl doctor", self.host)
    }

    pub fn on_host(&self, command: &str) -> String {
        format!("on {}: {command}", self.host)
    }
}

/// The firewall rule that dropped a packet of the trace, as the kernel reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rule {
    /// Family and name, as in `ip filter`.
    pub table: String,
    pub chain: String,
    /// The rule as nft prints it; empty if it is the chain's policy.
    pub text: String,
    /// The rule is inside the sandbox, not on its host.
    pub is_inside: bool,
}

impl Rule {
    pub fn describe(&self) -> String {
        let Self { table, chain, text, .. } = self;
        match text.as_str() {
            "" => format!("the policy of chain {chain} in table {table} drops them"),
            text => format!("the rule `{text}` of chain {chain} in table {table} drops them"),
        }
    }

    /// The command that lets through what matches `packets`.
    pub fn accept(&self, packets: &str) -> String {
        format!("nft insert rule {} {} {packets} accept", self.table, self.chain)
    }

    /// The commands that allow sandbox traffic to an external address, and its replies. `has_gateway`: they go
    /// through the gateway bridge.
    pub(super) fn accept_both_ways(&self, target: IpAddr, has_gateway: bool) -> String {
        // A policy, or a rule without conditions, also drops the packets to all other addresses. So the fix allows all
        // traffic of the gateway bridge, if the sandbox uses it.
        let drops_everything = self.text.is_empty() || self.text == "drop";
        let (out, back) = if drops_everything && has_gateway {
            ("iifname swarm_gwbridge".into(), "oifname swarm_gwbridge".into())
        } else {
            (format!("ip daddr {target}"), format!("ip saddr {target}"))
        };
        format!("{} && {}", self.accept(&out), self.accept(&back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_ends_at_the_first_failed_step() {
        let mut report = Report::default();
        assert_eq!(report.add([Step::passed(StepName::Name, "b is 10.0.1.3")]), Ok(()));
        let steps =
            [Step::failed(StepName::Route, "none", "no route", "add one"), Step::passed(StepName::Size, "")];
        assert_eq!(report.add(steps), Err(Stopped));
        assert_eq!(report.into_steps().len(), 2);
    }

    #[test]
    fn commands_name_their_host() {
        let mut end = End { name: "a".into(), host: "h1".into(), netns: "/run/netns/a".into() };
        assert_eq!(end.inside("ip route"), "on h1: nsenter --net=/run/netns/a ip route");
        end.netns.clear();
        assert_eq!(end.inside("ip route"), "inside a: ip route");
    }
}
