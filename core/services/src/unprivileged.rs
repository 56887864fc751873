//! Explains why a node that runs only unprivileged tasks rejects a task.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_spec::TaskTemplate;

const MAX_NAMED: usize = 3;

/// Names the fields that give the task access to the host. `None` for an unprivileged task, and for a text that is not a task template,
/// from which no container can be created.
pub fn describe_host_access(template: &str) -> Option<String> {
    let found = TaskTemplate::parse(template).ok()?.host_access();
    let mut named: Vec<String> = found.iter().take(MAX_NAMED).map(ToString::to_string).collect();
    if found.len() > MAX_NAMED {
        named.push(format!("and {} more", found.len() - MAX_NAMED));
    }
    (!named.is_empty()).then(|| named.join(", "))
}
