//! Loads and reads nftables tables, and deletes conntrack entries.

pub mod admissions;
pub mod conntrack;
mod expressions;
pub mod filter;
pub mod guard_loader;
pub mod guard_sets;
pub mod isolation;
pub mod nft;
pub mod owned_redirects;
pub mod policy_counts;
pub mod redirect;
pub mod rule_trace;
pub mod stalled_targets;
pub mod tables;
mod transaction;
pub mod translation;
mod typed;
