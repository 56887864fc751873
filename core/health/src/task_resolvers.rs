//! Reports tasks that still use a resolver that their host has given up.
//!
//! Only a task without a cluster network can have this problem, because swarmd does not see its queries. The check clears when the task is
//! replaced, or when the host names the resolver again.

use crate::commands::replace_tasks;
use crate::{Finding, NodeRef, Severity};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskResolvers {
    pub service: String,
    /// The host's resolvers when the task's container started.
    pub copied: Vec<IpAddr>,
}

impl TaskResolvers {
    /// `current`: the resolvers that the engine would copy now.
    pub fn finding(&self, node: &NodeRef, current: &[IpAddr]) -> Option<Finding> {
        // Without such a resolver, the engine gives a new container public ones.
        current.iter().find(|ip| ip.is_ipv4() && !ip.is_loopback())?;
        let outdated = self.copied.first().filter(|ip| !ip.is_loopback() && !current.contains(ip))?;
        let (service, host) = (&self.service, &node.hostname);
        Some(Finding {
            object: service.clone(),
            what: format!(
                "A task of service \"{service}\" still uses the DNS server {outdated}, which {host} no longer uses. Docker does not \
                 update it in a running container."
            ),
            breaks: format!("The task cannot resolve external names once {outdated} stops responding."),
            fix: format!(
                "Run `{}`. To prevent this, connect the service to an overlay network",
                replace_tasks(service)
            ),
            ..Finding::on(node, "task-resolver-outdated", Severity::Risk)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::node;

    fn is_reported(copied: &[&str], current: &[&str]) -> bool {
        let ips = |all: &[&str]| all.iter().map(|ip| ip.parse().unwrap()).collect::<Vec<_>>();
        TaskResolvers { service: "web".into(), copied: ips(copied) }.finding(&node(), &ips(current)).is_some()
    }

    #[test]
    fn task_is_reported_if_a_new_one_would_get_another_resolver() {
        assert!(is_reported(&["192.0.2.1"], &["192.0.2.2"]));
        assert!(!is_reported(&["192.0.2.1"], &["192.0.2.2", "192.0.2.1"]));
        assert!(!is_reported(&["192.0.2.1"], &[]), "the host's file is being written");
        assert!(!is_reported(&["8.8.8.8"], &["127.0.0.1"]), "a new task would get the same one");
        assert!(!is_reported(&["127.0.0.53"], &["192.0.2.2"]), "the stub follows the host");
        assert!(!is_reported(&[], &["192.0.2.2"]));
    }
}
