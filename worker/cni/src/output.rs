//! The plugin's output to the calling runtime.

use serde_json::Value;
use std::io;
use std::io::Write;
use swarm_model::Escaped;

/// The JSON to print: a result or an error. `None` for commands without a result.
pub type Answer = Result<Option<Value>, Value>;

/// Runtimes pass standard error on to their user.
pub fn warn(message: &str) {
    let _ = writeln!(io::stderr(), "swarm-cni: warning: {}", Escaped(message));
}
