//! Network policies: derives the elements that enforce an endpoint's policy on its host.

mod element;
mod index;
pub mod table;

pub use element::{PolicyElement, RuleId};

pub(crate) use index::{AllowedCallers, PolicyIndex};
