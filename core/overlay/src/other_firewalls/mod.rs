//! Adds rules to other programs' firewalls, so that they let the gateway's packets pass.
//!
//! A forwarded packet gets through only if no table drops it: a verdict to accept ends only the table it is in. So
//! our own rules are not enough on hosts where Docker, firewalld or a policy drops unknown packets. In each known
//! table we add a chain of our own and one jump to it. Both are written with `nft`, in the form that `iptables` uses,
//! so that both programs can read and save them.
//!
//! firewalld's zone `trusted` would also let the packets pass, but it would open the host's own services to
//! sandboxes.

mod acceptance;
mod listing;
mod position;

pub use listing::Listing;

use crate::names::{GATEWAY_BRIDGE, TABLE};
use crate::quote::quote;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use listing::{Rule, is_dropping};
use position::PositionFinder;
use swarm_model::Firewall;

/// The name of our chain in other programs' tables.
pub const CHAIN: &str = "SWARMD";

/// Another program's table that we know well enough to add a rule to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ForeignTable {
    pub table: &'static str,
    /// The chain that decides about forwarded packets.
    pub chain: &'static str,
    /// The chain reserved for users' rules. The program keeps it when it rebuilds its own chains.
    pub user_chain: Option<&'static str>,
}

pub const KNOWN_TABLES: [ForeignTable; 2] = [
    // Used by Docker, ufw, and everything that calls `iptables`.
    ForeignTable { table: "ip filter", chain: "FORWARD", user_chain: Some("DOCKER-USER") },
    ForeignTable { table: "inet firewalld", chain: "filter_FORWARD", user_chain: None },
];

/// Returns the text to load so that the gateway's packets pass; `None` if nothing has to change. If the table drops
/// nothing, the text removes our rules. `outs`: the interfaces that lead to the external network. Bridges of other
/// engines are not among them, because it is up to those engines who may reach their containers.
pub fn missing_rules(foreign: ForeignTable, listing: &Listing, outs: &BTreeSet<String>) -> Option<String> {
    if !may_drop(foreign, listing) {
        let has_our_chain = listing.chain(CHAIN).is_some();
        return has_our_chain.then(|| removal(foreign, listing));
    }
    let (chain, wanted) = (jump_chain(foreign, listing), wanted_rules(outs));
    let has_wanted_rules =
        listing.chain(CHAIN).is_some_and(|ours| ours.rules.iter().map(|rule| &rule.text).eq(&wanted));
    let positions = PositionFinder { listing, outs };
    if has_wanted_rules && has_right_jump(foreign, listing, chain, &positions) {
        return None;
    }
    let table = foreign.table;
    let add_with_counter = |rule: &String| {
        let (matches, verdict) = rule.rsplit_once(' ').unwrap_or_default();
        format!("add rule {table} {CHAIN} {matches} counter {verdict}\n")
    };
    let others: Vec<&Rule> = listing.rules_of(chain).iter().filter(|rule| !is_ours(rule)).collect();
    let add_jump = match positions.insert_before(&others) {
        Some(before) => format!("insert rule {table} {chain} handle {}", before.handle),
        None => format!("add rule {table} {chain}"),
    };
    Some(
        format!("add chain {table} {CHAIN}\nflush chain {table} {CHAIN}\n")
            + &wanted.iter().map(add_with_counter).collect::<String>()
            + &delete_jumps(foreign, listing)
            + &format!("{add_jump} counter jump {CHAIN} comment \"swarmd\"\n"),
    )
}

/// True if the table may drop forwarded packets, by its policy or by a rule that is not ours. Any such rule
/// counts, whatever its verdict.
fn may_drop(foreign: ForeignTable, listing: &Listing) -> bool {
    let forward = listing.chain(foreign.chain);
    forward.is_some_and(|chain| chain.drops || chain.rules.iter().any(|rule| !is_ours(rule)))
}

/// True if the rule is the jump to our chain.
fn is_ours(rule: &Rule) -> bool {
    rule.text.strip_prefix("jump ") == Some(CHAIN)
}

/// The chain that the jump belongs in: the users' chain, or the main chain if nothing leads to the users' chain
/// anymore, as after `iptables -F`.
fn jump_chain(foreign: ForeignTable, listing: &Listing) -> &'static str {
    let is_used = |user_chain: &&str| {
        let forward = listing.chain(foreign.chain);
        listing.chain(user_chain).is_some()
            && forward.is_some_and(|chain| chain.jumps(user_chain).next().is_some())
    };
    foreign.user_chain.filter(is_used).unwrap_or(foreign.chain)
}

/// True if there is exactly one jump to our chain, in this chain and at a suitable position.
fn has_right_jump(
    foreign: ForeignTable,
    listing: &Listing,
    chain: &str,
    positions: &PositionFinder<'_>,
) -> bool {
    let all: Vec<&Rule> = listing.rules_of(chain).iter().collect();
    let mut around_jump = all.split(|rule| is_ours(rule));
    let (Some(ahead), Some(behind)) = (around_jump.next(), around_jump.next()) else { return false };
    jumps(foreign, listing).count() == 1 && positions.is_good_position(ahead, behind)
}

/// Interfaces for which no rule can be added, because nft cannot express their names. Packets to them may be dropped.
pub fn interfaces_without_rule<'a>(
    foreign: ForeignTable,
    listing: &Listing,
    outs: &'a BTreeSet<String>,
) -> impl Iterator<Item = &'a String> {
    let may_drop = may_drop(foreign, listing);
    outs.iter().filter(move |out| may_drop && quote(out).is_none())
}

/// Returns the text that removes everything that [`missing_rules`] has added.
pub fn removal(foreign: ForeignTable, listing: &Listing) -> String {
    let table = foreign.table;
    let chain =
        listing.chain(CHAIN).map(|_| format!("flush chain {table} {CHAIN}\ndelete chain {table} {CHAIN}\n"));
    delete_jumps(foreign, listing) + &chain.unwrap_or_default()
}

/// Incoming packets are accepted here, because our own rules have checked them before.
fn wanted_rules(outs: &BTreeSet<String>) -> Vec<String> {
    let out = |out: &String| Some(format!("iifname \"{GATEWAY_BRIDGE}\" oifname {} accept", quote(out)?));
    outs.iter().filter_map(out).chain([format!("oifname \"{GATEWAY_BRIDGE}\" accept")]).collect()
}

/// All jumps to our chain, each with the chain it is in.
fn jumps(foreign: ForeignTable, listing: &Listing) -> impl Iterator<Item = (&'static str, &Rule)> {
    let chains = [Some(foreign.chain), foreign.user_chain].into_iter().flatten();
    chains.flat_map(|name| {
        listing.rules_of(name).iter().filter(|rule| is_ours(rule)).map(move |rule| (name, rule))
    })
}

fn delete_jumps(foreign: ForeignTable, listing: &Listing) -> String {
    let line = |(chain, rule): (&str, &Rule)| {
        format!("delete rule {} {chain} handle {}\n", foreign.table, rule.handle)
    };
    jumps(foreign, listing).map(line).collect()
}

/// The output of `nft list chains`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Chains {
    /// All chains, as pairs of table and chain. The other sets have the same form.
    all: BTreeSet<(String, String)>,
    dropping: BTreeSet<(String, String)>,
    source_nat: BTreeSet<(String, String)>,
    /// The filters that see the host's own packets.
    host_filters: BTreeSet<(String, String)>,
}

impl Chains {
    pub fn read(text: &str) -> Self {
        let (mut chains, mut table, mut chain) = (Self::default(), "", "");
        for line in text.lines().map(str::trim) {
            let name = |kind| line.strip_prefix(kind).and_then(|rest: &str| rest.strip_suffix(" {"));
            if let Some(named) = name("table ") {
                table = named;
            } else if let Some(named) = name("chain ") {
                chain = named;
                chains.all.insert((table.to_owned(), chain.to_owned()));
            } else if is_dropping(line) {
                chains.dropping.insert((table.to_owned(), chain.to_owned()));
            } else if line.starts_with("type nat hook postrouting ") {
                chains.source_nat.insert((table.to_owned(), chain.to_owned()));
            } else if line.starts_with("type filter hook ") && !line.starts_with("type filter hook forward ")
            {
                chains.host_filters.insert((table.to_owned(), chain.to_owned()));
            }
        }
        chains
    }

    pub fn has(&self, table: &str, chain: &str) -> bool {
        self.all.contains(&(table.to_owned(), chain.to_owned()))
    }

    /// Chains in unknown tables that drop forwarded packets by their policy, as pairs of table and chain.
    /// Their rules may still accept the packets of sandboxes: see [`Listing::accepts_sandboxes`].
    pub fn unknown(&self) -> impl Iterator<Item = (&str, &str)> {
        // firewalld has a second table for a moment while it reloads.
        let known = |table: &str| {
            KNOWN_TABLES.iter().any(|foreign| foreign.table == table) || table == "inet firewalld_policy_drop"
        };
        let dropping = self.dropping.iter().map(|(table, chain)| (table.as_str(), chain.as_str()));
        dropping.filter(move |(table, _)| is_foreign_ipv4(table) && !known(table))
    }

    /// The firewalls that filter the host's own packets. ufw writes its rules with iptables, so it counts instead of that.
    ///
    /// `None` if a table that we do not know may be the firewall. Beside ufw or firewalld, it is a program like fail2ban.
    pub fn firewalls(&self) -> Option<BTreeSet<Firewall>> {
        let tables =
            self.host_filters.iter().map(|(table, _)| table.as_str()).filter(|table| may_be_firewall(table));
        let found: BTreeSet<Option<Firewall>> = tables.map(|table| self.firewall_of(table)).collect();
        let is_managed = found.contains(&Some(Firewall::Ufw)) || found.contains(&Some(Firewall::Firewalld));
        (is_managed || !found.contains(&None)).then(|| found.into_iter().flatten().collect())
    }

    fn firewall_of(&self, table: &str) -> Option<Firewall> {
        match table.split_once(' ')? {
            (_, name) if name.starts_with("firewalld") => Some(Firewall::Firewalld),
            // This chain exists only while ufw is active.
            ("ip" | "ip6", "filter") if self.has("ip filter", "ufw-user-input") => Some(Firewall::Ufw),
            ("ip" | "ip6", "filter") => Some(Firewall::Iptables),
            ("inet", "filter") => Some(Firewall::Nftables),
            _ => None,
        }
    }

    /// The tables of other programs that can masquerade IPv4 packets.
    pub fn source_nat_tables(&self) -> BTreeSet<&str> {
        self.source_nat
            .iter()
            .map(|(table, _)| table.as_str())
            .filter(|table| is_foreign_ipv4(table))
            .collect()
    }
}

fn may_be_firewall(table: &str) -> bool {
    match table.split_once(' ') {
        // Docker has rules in such tables of iptables.
        Some(("ip" | "ip6", "raw" | "mangle" | "security")) | None => false,
        Some((_, name)) => !name.starts_with(TABLE) && !name.starts_with("docker"),
    }
}

/// True if the table belongs to another program and sees IPv4 packets.
fn is_foreign_ipv4(table: &str) -> bool {
    matches!(table.split_once(' '), Some(("ip" | "inet", name)) if !name.starts_with(TABLE))
}
