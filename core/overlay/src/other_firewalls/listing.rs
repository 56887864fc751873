//! Reads another program's table as `nft` lists it.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::without_counters;

/// The chains of one table, as printed by `nft -a list table`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    chains: BTreeMap<String, Chain>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Chain {
    /// Its policy is to drop.
    pub(super) drops: bool,
    pub(super) rules: Vec<Rule>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// The number by which nft identifies the rule.
    pub(super) handle: u64,
    /// The rule without counters and comment.
    pub(super) text: String,
}

impl Listing {
    pub fn read(text: &str) -> Self {
        let mut chains: BTreeMap<String, Chain> = BTreeMap::new();
        let mut current = None;
        for line in text.lines().map(str::trim) {
            if let Some(name) = line.strip_prefix("chain ").and_then(|rest| rest.split(' ').next()) {
                chains.entry(name.to_owned()).or_default();
                current = Some(name);
            } else if line == "}" {
                current = None;
            } else if let Some(chain) = current.and_then(|name| chains.get_mut(name)) {
                chain.drops |= is_dropping(line);
                chain.rules.extend(Rule::read(line));
            }
        }
        Self { chains }
    }

    pub(super) fn chain(&self, name: &str) -> Option<&Chain> {
        self.chains.get(name)
    }

    /// Empty if there is no such chain.
    pub(super) fn rules_of(&self, chain: &str) -> &[Rule] {
        self.chain(chain).map(|chain| chain.rules.as_slice()).unwrap_or_default()
    }
}

impl Chain {
    /// Rules that send every packet to the chain `to`.
    pub(super) fn jumps(&self, to: &str) -> impl Iterator<Item = &Rule> {
        let jump = format!("jump {to}");
        self.rules.iter().filter(move |rule| rule.text == jump)
    }
}

impl Rule {
    fn read(line: &str) -> Option<Self> {
        let (text, handle) = line.rsplit_once("# handle ")?;
        let text = text.split(" comment \"").next().unwrap_or_default();
        Some(Self { handle: handle.trim().parse().ok()?, text: without_counters(text) })
    }
}

/// True if the line declares a chain on the hook `forward` with the policy `drop`.
pub(super) fn is_dropping(line: &str) -> bool {
    line.starts_with("type filter hook forward ") && line.contains("policy drop;")
}
