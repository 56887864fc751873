//! Lists what the kernel holds of ours, and how it differs from the desired state, for bug reports.

use super::ReconcilerHandle;
use super::handle::Target;
use crate::NetlinkScope;
use crate::scope::open::SharedByScopes;
use std::fmt::Write;
use std::path::Path;
use std::sync::Arc;
use swarm_overlay::{Op, Scope, Segment, diff_segment};

/// The maximum number of operations in one list. A large network has one for each endpoint of other hosts.
const MAX_LISTED: usize = 300;

impl ReconcilerHandle {
    /// Reads all scopes again, and writes each object as the command that would make it. Encryption is not included, because its objects
    /// contain keys.
    pub async fn describe(&self) -> String {
        let (targets, shared, netns_dir) = self.scopes();
        let read = move || {
            let describe_target = |(scope, target)| describe_scope(scope, &target, &netns_dir, &shared);
            targets.into_iter().map(describe_target).collect()
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.unwrap_or_else(|error| format!("the kernel could not be read: {error}\n"))
    }
}

fn describe_scope(scope: Scope, target: &Target, netns_dir: &Path, shared: &SharedByScopes) -> String {
    let title = &target.title;
    let mut netlink = NetlinkScope::new(scope, netns_dir, shared, Arc::default());
    match netlink.observe(&target.segment) {
        Err(error) => format!("# {title}: cannot be read: {error}\n\n"),
        Ok(held) => {
            let (contents, differences) = (
                diff_segment(scope, &Segment::default(), &held),
                diff_segment(scope, &held, &target.segment),
            );
            format!(
                "# {title}: the kernel holds\n{}# {title}: the kernel differs by\n{}\n",
                list(&contents),
                list(&differences)
            )
        }
    }
}

fn list(ops: &[Op]) -> String {
    let mut text = String::new();
    for op in ops.iter().take(MAX_LISTED) {
        let _ = writeln!(text, "{op}");
    }
    match ops.len().saturating_sub(MAX_LISTED) {
        0 => text,
        more => format!("{text}and {more} more\n"),
    }
}
