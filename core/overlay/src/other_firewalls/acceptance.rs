//! Decides whether a chain of an unknown table accepts the packets of sandboxes, although its policy is to drop.
//!
//! A rule is assumed to match unless its conditions clearly select other packets. So a rule that is not
//! understood never causes a false alarm.

use super::listing::Listing;
use super::position::{Verdict, split, words};
use crate::names::GATEWAY_BRIDGE;
use alloc::collections::BTreeSet;
use alloc::string::String;

/// How many jumps in a row are followed. nft allows no more than 16.
const MAX_JUMPS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    /// From the gateway bridge to the external network.
    Out,
    /// Answers, and connections to published ports.
    In,
}

impl Listing {
    /// True if the chain accepts packets between the gateway bridge and the interfaces `outs`, in both directions.
    pub fn accepts_sandboxes(&self, chain: &str, outs: &BTreeSet<String>) -> bool {
        [Direction::Out, Direction::In]
            .into_iter()
            .all(|direction| Search { listing: self, outs, direction }.accepts(chain, 0))
    }
}

struct Search<'a> {
    listing: &'a Listing,
    outs: &'a BTreeSet<String>,
    direction: Direction,
}

impl Search<'_> {
    fn accepts(&self, chain: &str, jumps: usize) -> bool {
        if jumps > MAX_JUMPS {
            return false;
        }
        for rule in self.listing.rules_of(chain) {
            let words = words(&rule.text);
            // A verdict map is not followed. It counts as accepting if any of its verdicts can lead to `accept`.
            if words.contains(&"vmap") {
                let is_accepting =
                    |word: &&str| ["accept", "jump", "goto"].contains(&word.trim_end_matches(','));
                if self.covers_sandboxes(&words) && words.iter().any(is_accepting) {
                    return true;
                }
                continue;
            }
            let (conditions, verdict) = split(&words);
            if !self.covers_sandboxes(conditions) {
                continue;
            }
            match verdict {
                Verdict::Accept => return true,
                Verdict::Jump(to) | Verdict::Goto(to) if self.accepts(to, jumps + 1) => return true,
                Verdict::Drop | Verdict::Return | Verdict::Goto(_) if conditions.is_empty() => return false,
                // No other verdict decides about all of the packets.
                _ => {}
            }
        }
        false
    }

    /// True if the rule is assumed to apply to the sandboxes' packets in this direction. False if its conditions select
    /// other packets, or only a part of the sandboxes' packets, such as one protocol.
    fn covers_sandboxes(&self, conditions: &[&str]) -> bool {
        // A condition may begin at any word.
        (0..conditions.len())
            .all(|at| self.first_condition_covers_sandboxes(conditions.get(at..).unwrap_or_default()))
    }

    /// Like [`Self::covers_sandboxes`], for the one condition that begins with the first of these words.
    fn first_condition_covers_sandboxes(&self, words: &[&str]) -> bool {
        match words {
            ["iif" | "iifname", value @ ..] => self.matches_interface(value, Direction::Out),
            ["oif" | "oifname", value @ ..] => self.matches_interface(value, Direction::In),
            ["ct", "state", value @ ..] => {
                let is_listed =
                    |state: &str| value.iter().any(|word| word.split(',').any(|listed| listed == state));
                let is_reply = self.direction == Direction::In && is_listed("established");
                is_negated(value) || is_listed("new") || is_reply
            }
            // Only connections to published ports have their destination translated.
            ["ct", "status", ..] => self.direction == Direction::In,
            // An address is assumed to be that of the sandboxes: the source on the way out, the destination on the way in.
            ["saddr", value @ ..] => self.direction == Direction::Out || is_negated(value),
            ["daddr", value @ ..] => self.direction == Direction::In || is_negated(value),
            // A single protocol covers only some of the packets. A set or an exception may cover all that matter.
            ["l4proto" | "protocol" | "nexthdr", value @ ..] => matches!(value.first(), Some(&("{" | "!="))),
            // Before a field, as in `tcp dport`, the word selects one protocol. In a list of protocols it does not.
            ["tcp" | "udp" | "icmp" | "icmpv6" | "th", next, ..] => is_list_punctuation(next),
            _ => true,
        }
    }

    /// `bridge_direction`: the direction in which this interface is the gateway bridge. In the other one it leads to the
    /// external network.
    fn matches_interface(&self, value: &[&str], bridge_direction: Direction) -> bool {
        match self.direction == bridge_direction {
            true => holds_for_interface(value, GATEWAY_BRIDGE),
            false => self.outs.is_empty() || self.outs.iter().any(|out| holds_for_interface(value, out)),
        }
    }
}

/// True if a condition excludes its value. `value`: the words after its key.
fn is_negated(value: &[&str]) -> bool {
    value.first() == Some(&"!=")
}

/// True if the word continues or closes a list in braces.
fn is_list_punctuation(word: &str) -> bool {
    word.starts_with(['}', ','])
}

/// True if a condition on an interface holds for this one. `value`: the words after its key.
fn holds_for_interface(value: &[&str], interface: &str) -> bool {
    let (negated, value) = match value {
        ["!=", rest @ ..] => (true, rest),
        all => (false, all),
    };
    let is_named = |word: &&str| {
        let name = word.trim_matches('"');
        name == interface || name.strip_suffix('*').is_some_and(|begin| interface.starts_with(begin))
    };
    let holds = match value {
        ["{", set @ ..] => set.iter().take_while(|word| **word != "}").any(is_named),
        // The elements of named sets and maps are not listed.
        [set, ..] if set.starts_with('@') => return true,
        ["vmap", map @ ..] => map.iter().any(|word| word.starts_with('@') || is_named(word)),
        [name, ..] => is_named(name),
        [] => true,
    };
    holds != negated
}
