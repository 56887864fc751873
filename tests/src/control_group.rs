//! Removes the control group of a booted test host.

use crate::poll::DEFAULT_LIMIT;
use crate::run::{Output, run};
use std::process::Command;

/// A control group. The kernel keeps it after its processes have ended, so it is removed on drop.
pub struct ControlGroup(pub String);

impl Drop for ControlGroup {
    fn drop(&mut self) {
        let script = "mount -t cgroup2 cgroup2 /mnt && find \"/mnt/$GROUP\" -depth -type d -exec rmdir {} +";
        let mut remove = Command::new("unshare");
        remove.args(["--mount", "sh", "-c", script]).env("GROUP", &self.0);
        if let Err(e) = run(remove, DEFAULT_LIMIT).and_then(Output::ok) {
            eprintln!("control group {} is left: {e:#}", self.0);
        }
    }
}
