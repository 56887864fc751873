//! Network policies: decides who may connect to an endpoint, and derives the elements that enforce it on the endpoint's host.

mod decision;
mod element;
mod index;
pub mod table;

pub use decision::{Identity, Verdict, decide};
pub use element::{PolicyElement, RuleId};

pub(crate) use index::{AllowedCallers, PolicyIndex};
