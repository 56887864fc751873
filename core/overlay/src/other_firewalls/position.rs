//! Finds the position for our jump in another program's chain. Rules that drop particular packets stay before it, so
//! that they keep working. A rule that drops all remaining packets must come after it.

use super::listing::{Listing, Rule};
use crate::names::GATEWAY_BRIDGE;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// How many jumps in a row are followed. nft allows no more than 16.
const MAX_JUMPS: usize = 16;

/// Finds positions in the chains of one table. Only packets between the gateway bridge and the interfaces `outs` count.
pub(super) struct PositionFinder<'a> {
    pub(super) listing: &'a Listing,
    pub(super) outs: &'a BTreeSet<String>,
}

/// The effect of a rule or a chain on the packets between the gateway bridge and `outs`.
#[derive(Clone, Copy)]
struct Effect {
    /// It drops at least some of them.
    drops: bool,
    onward: Onward,
}

/// Where the packets go that are not dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Onward {
    /// At least some of them continue to the next rule.
    Next,
    /// None continue to the next rule. They return to the rule after the last jump.
    Back,
    /// None are checked any further in this table.
    Nowhere,
}

impl Effect {
    /// Turns the effect of a chain into that of the rule that calls it. Packets that return from the chain go to
    /// `destination`.
    fn returning_to(self, destination: Onward) -> Self {
        if self.onward == Onward::Back { Self { onward: destination, ..self } } else { self }
    }

    /// True if at least some packets reach the next rule.
    fn falls_through(&self) -> bool {
        self.onward == Onward::Next
    }

    /// True if no packet reaches the following rules.
    fn ends_chain(&self) -> bool {
        self.onward != Onward::Next
    }
}

pub(super) enum Verdict<'a> {
    Drop,
    Accept,
    Return,
    Jump(&'a str),
    Goto(&'a str),
    /// The rule only counts, logs or changes something, so the next rule decides.
    Continue,
}

impl PositionFinder<'_> {
    /// The rule before which the jump has to be inserted; `None` if it belongs at the end. `rules` must not contain our
    /// own.
    pub(super) fn insert_before<'r>(&self, rules: &[&'r Rule]) -> Option<&'r Rule> {
        rules.iter().find(|rule| self.effect(rule, 0).ends_chain()).copied()
    }

    /// True if a jump between the rules `ahead` and `behind` works as well as at the position that
    /// [`PositionFinder::insert_before`] returns. So the jump does not move when another program adds a rule that drops
    /// nothing.
    pub(super) fn is_good_position(&self, ahead: &[&Rule], behind: &[&Rule]) -> bool {
        let is_reached = ahead.iter().all(|rule| self.effect(rule, 0).falls_through());
        // The jump accepts packets, so it bypasses the rules behind it. That is intended only for the rule that ends the chain.
        let bypasses_a_drop = behind
            .iter()
            .map(|rule| self.effect(rule, 0))
            .take_while(|effect| effect.falls_through())
            .any(|effect| effect.drops);
        is_reached && !bypasses_a_drop
    }

    /// `jumps`: how many jumps have led to the rule's chain.
    fn effect(&self, rule: &Rule, jumps: usize) -> Effect {
        let words = words(&rule.text);
        let (conditions, verdict) = split(&words);
        let none = Effect { drops: false, onward: Onward::Next };
        if !self.can_match(conditions) {
            return none;
        }
        let effect = match verdict {
            Verdict::Drop => Effect { drops: true, onward: Onward::Nowhere },
            Verdict::Accept => Effect { drops: false, onward: Onward::Nowhere },
            Verdict::Return => Effect { drops: false, onward: Onward::Back },
            Verdict::Jump(to) => self.of_chain(to, jumps).returning_to(Onward::Next),
            Verdict::Goto(to) => self.of_chain(to, jumps).returning_to(Onward::Back),
            Verdict::Continue => none,
        };
        // A rule with conditions may not match all packets, so some continue to the next rule.
        if conditions.is_empty() { effect } else { Effect { onward: Onward::Next, ..effect } }
    }

    fn of_chain(&self, name: &str, jumps: usize) -> Effect {
        // Packets that reach the end of a chain return from it.
        let mut chain_effect = Effect { drops: false, onward: Onward::Back };
        if jumps >= MAX_JUMPS {
            return chain_effect;
        }
        for rule in self.listing.rules_of(name) {
            let effect = self.effect(rule, jumps + 1);
            chain_effect.drops |= effect.drops;
            if effect.ends_chain() {
                chain_effect.onward = effect.onward;
                break;
            }
        }
        chain_effect
    }

    /// True if packets between the gateway bridge and the interfaces `outs` can match these conditions. Only
    /// conditions on interfaces are considered.
    fn can_match(&self, conditions: &[&str]) -> bool {
        let interface_after = |keys: [&str; 2]| {
            conditions.windows(2).find_map(|pair| match pair {
                [key, name] if keys.contains(key) => name.strip_prefix('"')?.strip_suffix('"'),
                _ => None,
            })
        };
        // A name with a wildcard is assumed to match.
        let may_be_gateway = |name: &str| name == GATEWAY_BRIDGE || name.ends_with('*');
        let is_relevant = |name: &str| may_be_gateway(name) || self.outs.contains(name);
        match (interface_after(["iif", "iifname"]), interface_after(["oif", "oifname"])) {
            (None, None) => true,
            (Some(name), None) | (None, Some(name)) => is_relevant(name),
            (Some(from), Some(to)) => {
                let involves_gateway = may_be_gateway(from) || may_be_gateway(to);
                involves_gateway && is_relevant(from) && is_relevant(to)
            }
        }
    }
}

/// The words of a rule. Quoted text is one word.
pub(super) fn words(rule: &str) -> Vec<&str> {
    let (mut words, mut rest) = (Vec::new(), rule.trim_start());
    while !rest.is_empty() {
        let end = match rest.strip_prefix('"') {
            // The word includes both quotes.
            Some(quoted) => quoted.find('"').map(|at| at + 2),
            None => rest.find(' '),
        };
        let (word, more) = rest.split_at_checked(end.unwrap_or(rest.len())).unwrap_or((rest, ""));
        words.push(word);
        rest = more.trim_start();
    }
    words
}

/// The conditions of a rule and its verdict.
pub(super) fn split<'w, 'r>(words: &'w [&'r str]) -> (&'w [&'r str], Verdict<'r>) {
    for (number, word) in words.iter().enumerate() {
        let conditions = words.get(..number).unwrap_or_default();
        let next = |steps: usize| words.get(number + steps).copied().unwrap_or_default();
        let verdict = match *word {
            "drop" | "reject" => Verdict::Drop,
            "accept" => Verdict::Accept,
            "return" => Verdict::Return,
            "jump" => Verdict::Jump(next(1)),
            "goto" => Verdict::Goto(next(1)),
            // A target of `iptables` that nft cannot express itself.
            "xt" if next(1) == "target" && next(2) == "\"REJECT\"" => Verdict::Drop,
            "xt" if next(1) == "target" => Verdict::Continue,
            _ => continue,
        };
        return (conditions, verdict);
    }
    (words, Verdict::Continue)
}
