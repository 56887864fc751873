//! An nftables table of family `ip`: as a value, as text for `nft -f`, and as the digest that the kernel shows if it
//! is intact.

pub mod flow;

pub use crate::typed_rule::{Action, Condition, FlowState, Hook, Object, Rule, Stage};

use crate::fnv::Fnv;
use crate::rules::{Expected, RulesDigest, comment, table_removal};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::Write;
use core::net::{Ipv4Addr, SocketAddrV4};
use flow::{Destination, Redirect};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    pub name: &'static str,
    /// The flows that the rules redirect. If a destination is listed twice, the first entry counts.
    pub redirects: Vec<Redirect>,
    /// Virtual IPs, and the targets of new connections to them.
    new_connections: BTreeSet<(Ipv4Addr, Ipv4Addr)>,
    retired: BTreeMap<Ipv4Addr, Retired>,
    pub objects: Vec<Object>,
    pub chains: Vec<Chain>,
}

/// A task's retired address that the rules redirect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retired {
    /// The virtual IP whose targets get the new connections.
    pub service: Ipv4Addr,
    /// The task's container has exited, so its connections are dead.
    pub has_exited: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chain {
    pub name: String,
    /// The kernel hook that runs the chain; `None` if only other chains lead to it.
    pub hook: Option<Hook>,
    pub rules: Vec<Rule>,
}

impl Table {
    pub fn new(name: &'static str) -> Self {
        Self {
            name,
            redirects: Vec::new(),
            new_connections: BTreeSet::new(),
            retired: BTreeMap::new(),
            objects: Vec::new(),
            chains: Vec::new(),
        }
    }

    /// Adds a named object that rules refer to.
    pub fn object(mut self, object: Object) -> Self {
        self.objects.push(object);
        self
    }

    /// Adds a chain that is run by a kernel hook.
    pub fn hooked(mut self, name: &str, hook: Hook, rules: impl IntoIterator<Item: Into<Rule>>) -> Self {
        let rules = rules.into_iter().map(Into::into).collect();
        self.chains.push(Chain { name: name.into(), hook: Some(hook), rules });
        self
    }

    /// Like [`Self::hooked`], for rules that use a map, also through other chains. They must be safe to run twice.
    ///
    /// Replacing a table empties its old maps at once, so a packet that is passing the old rules at that moment matches none of them, and
    /// its connection is refused. The rules therefore also run one priority earlier. A packet that misses them there gets the new ones next.
    pub fn hooked_twice(self, name: &str, hook: Hook, rules: impl IntoIterator<Item: Into<Rule>>) -> Self {
        let rules: Vec<Rule> = rules.into_iter().map(Into::into).collect();
        let earlier = Hook { priority: hook.priority - 1, ..hook };
        self.hooked(&format!("early-{name}"), earlier, rules.clone()).hooked(name, hook, rules)
    }

    /// Adds a chain that other chains lead to.
    pub fn chain(mut self, name: String, rules: impl IntoIterator<Item: Into<Rule>>) -> Self {
        let rules = rules.into_iter().map(Into::into).collect();
        self.chains.push(Chain { name, hook: None, rules });
        self
    }

    /// Notes where the rules send new connections to a virtual IP.
    pub fn with_new_connections(mut self, to: Ipv4Addr, targets: &[Ipv4Addr]) -> Self {
        self.new_connections.extend(targets.iter().map(|target| (to, *target)));
        self
    }

    /// Notes the retired addresses that the rules redirect.
    pub fn with_retired(mut self, retired: BTreeMap<Ipv4Addr, Retired>) -> Self {
        self.retired = retired;
        self
    }

    /// True if both tables redirect the same destinations, and new connections can still get every target that they had
    /// with `other`.
    pub fn only_adds_targets_to(&self, other: &Self) -> bool {
        let service_of = |(ip, retired): (&Ipv4Addr, &Retired)| (*ip, retired.service);
        self.new_connections.is_superset(&other.new_connections)
            && other.retired.iter().map(service_of).eq(self.retired.iter().map(service_of))
            && other
                .redirects
                .iter()
                .map(|redirect| redirect.to)
                .eq(self.redirects.iter().map(|redirect| redirect.to))
    }

    /// Notes the targets that the rules give to new flows. Without targets, nothing is noted.
    pub fn with_redirect(mut self, to: Destination, targets: impl IntoIterator<Item = SocketAddrV4>) -> Self {
        let targets: BTreeSet<SocketAddrV4> = targets.into_iter().collect();
        if !targets.is_empty() {
            self.redirects.push(Redirect { to, targets });
        }
        self
    }

    /// The digest and number of rules that an intact table shows in the kernel.
    pub fn expected(&self) -> Expected {
        let (mut digest, mut rules) = (Fnv::new(), 0);
        self.objects.iter().for_each(|object| digest.add(object.to_string().as_bytes()));
        for chain in &self.chains {
            digest.add(chain.name.as_bytes());
            digest.add(chain.hook.map(|hook| hook.to_string()).unwrap_or_default().as_bytes());
            for rule in &chain.rules {
                digest.add(rule.to_string().as_bytes());
                rules += 1;
            }
        }
        Expected { digest: RulesDigest(digest.value()), rules }
    }

    /// The text that replaces the whole table in one transaction. Established connections keep their targets.
    pub fn text(&self) -> String {
        table_removal("ip", self.name) + &self.creation()
    }

    /// The text that creates the table where there is none.
    pub fn creation(&self) -> String {
        let digest = self.expected().digest;
        let (mut out, mut number) = (String::new(), 0);
        // Writing to a String cannot fail.
        let _ = writeln!(out, "table ip {} {{", self.name);
        for object in &self.objects {
            let _ = writeln!(out, "  {object}");
        }
        for chain in &self.chains {
            let _ = writeln!(out, "  chain {} {{", chain.name);
            if let Some(hook) = chain.hook {
                let _ = writeln!(out, "    {hook}; policy accept;");
            }
            for rule in &chain.rules {
                let _ = writeln!(out, "    {rule} comment \"{}\"", comment(digest, number));
                number += 1;
            }
            out.push_str("  }\n");
        }
        out.push_str("}\n");
        out
    }
}
