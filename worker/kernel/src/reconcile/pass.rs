//! One pass over one scope: reads the scope if necessary, compares it with the desired state, and executes the operations that remove the
//! differences. Blocks.

use crate::{FailedOp, KernelError, NetlinkScope};
use std::sync::Arc;
use std::time::{Duration, Instant};
use swarm_overlay::{Act, Op, PortName, Segment, diff_segment};

/// The maximum number of attempts in one pass. After a failure the scope is read again, because it may differ from what
/// was assumed.
const MAX_ATTEMPTS: usize = 2;

/// The result of a pass.
#[derive(Debug, Default)]
pub struct Report {
    /// The operations that were executed.
    pub ops: Vec<Op>,
    /// How often the kernel was read.
    pub audits: u64,
    /// How long reading and comparing took.
    pub read_time: Duration,
    /// The differences that remain.
    pub failures: Vec<Failure>,
}

/// One reason why a scope does not match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The port it concerns; `None` for the whole scope.
    pub port: Option<PortName>,
    pub message: String,
}

/// Makes the kernel's state equal to `want`. `known` is the kernel's state, if it is known. With `None` the pass reads it.
pub fn pass(netlink: &mut NetlinkScope, known: Option<&Arc<Segment>>, want: &Segment) -> Report {
    let mut report = Report::default();
    let mut known = known;
    for _ in 0..MAX_ATTEMPTS {
        // Only the first attempt can rely on the known state.
        let planned = match known.take() {
            Some(have) => Ok(diff_segment(netlink.scope, have, want)),
            None => audit(netlink, want, &mut report),
        };
        let ops = match planned {
            Ok(ops) => ops,
            Err(error) => {
                report.failures = vec![Failure { port: None, message: error.to_string() }];
                return report;
            }
        };
        let failed = netlink.execute(&ops);
        report.failures = failed.iter().map(explain).collect();
        if ops.iter().any(|op| matches!(op.act, Act::DeletePort(_))) {
            netlink.close_unneeded(want);
        }
        report.ops.extend(ops);
        if report.failures.is_empty() {
            break;
        }
    }
    report
}

/// Reads the scope and returns the operations that it needs. Counts the reading in `report`.
fn audit(netlink: &mut NetlinkScope, want: &Segment, report: &mut Report) -> Result<Vec<Op>, KernelError> {
    report.audits += 1;
    let started = Instant::now();
    let ops = netlink.observe(want).map(|have| diff_segment(netlink.scope, &have, want));
    report.read_time += started.elapsed();
    ops
}

fn explain(failed: &FailedOp) -> Failure {
    tracing::debug!(op = %failed.op, error = %failed.error, "a step failed");
    Failure { port: failed.op.act.port(), message: failed.error.to_string() }
}
