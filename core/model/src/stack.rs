//! Stacks: services that share a label.

use crate::{DnsName, Labels, NetworkId, ServiceId};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// The label that Docker's clients put on every object of a stack.
pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// In bytes. No client deploys a longer name, because it begins the names of the services.
pub const MAX_STACK_NAME: usize = 63;

/// The stack that a service with these labels belongs to.
pub fn stack_name(labels: &Labels) -> Option<&str> {
    labels.get(STACK_LABEL).map(String::as_str).filter(|name| (1..=MAX_STACK_NAME).contains(&name.len()))
}

/// `web` for `shop_web` in the stack `shop`. `None` without that prefix, which never proves that the stack owns an object.
pub fn short_name<'n>(stack: &str, name: &'n str) -> Option<&'n str> {
    let (prefix, rest) = name.split_at_checked(stack.len())?;
    rest.strip_prefix('_').filter(|_| prefix.eq_ignore_ascii_case(stack))
}

/// A service of a stack on one network. Nodes get it even while the service has no endpoint, so that its aliases do not resolve to another
/// stack then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackService {
    pub network: NetworkId,
    pub id: ServiceId,
    pub name: DnsName,
    pub stack: String,
    pub aliases: Vec<DnsName>,
}
