//! Finds out whether a container was stopped with its engine. Its exit code does not show that, because most programs exit with 0 when
//! they are told to stop.

use crate::work::ExitCause;
use alloc::format;
use alloc::string::String;

/// The container label that identifies the engine run that started the container.
pub const ENGINE_RUN_LABEL: &str = "swarm.engine-run";
const LIVE_RESTORE: &str = " live-restore";
/// Higher exit codes mean that a signal has ended the process, or that the engine has lost track of it.
const SIGNAL_BASE: i32 = 128;

/// An engine, from its start until it stops.
#[derive(Debug, Clone)]
pub struct EngineRun {
    /// Changes with each start of the engine. The part before a slash changes with each boot of the host.
    pub id: String,
    /// True if the engine leaves its containers running when it stops, and takes them over when it starts.
    pub has_live_restore: bool,
}

impl EngineRun {
    /// The value of [`ENGINE_RUN_LABEL`] for containers that this engine starts.
    pub fn label(&self) -> String {
        format!("{}{}", self.id, if self.has_live_restore { LIVE_RESTORE } else { "" })
    }

    /// True if the end of an earlier run explains the exit of a container with this label.
    pub fn explains_exit(&self, label: &str, exit_code: i32, cause: &ExitCause) -> bool {
        let was_stopped = exit_code == 0 || (exit_code > SIGNAL_BASE && *cause == ExitCause::Process);
        was_stopped && self.has_outlived(label)
    }

    /// True if a container with this label cannot have survived until this run. It survives a restart only if the engine has live restore
    /// before and after it, and never survives a reboot.
    fn has_outlived(&self, label: &str) -> bool {
        match label.strip_suffix(LIVE_RESTORE) {
            Some(id) => id != self.id && (!self.has_live_restore || boot_of(id) != boot_of(&self.id)),
            None => label != self.id,
        }
    }
}

fn boot_of(id: &str) -> Option<&str> {
    id.split_once('/').map(|(boot, _)| boot)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_of_the_engine_explains_only_exits_that_a_stop_causes() {
        let run = EngineRun { id: "2".into(), has_live_restore: false };
        let explained = [0, 1, 137, 143, 255].map(|code| run.explains_exit("1", code, &ExitCause::Process));
        assert_eq!(explained, [true, false, true, true, true]);
        assert!(!run.explains_exit("1", 137, &ExitCause::OutOfMemory));
        assert!(!run.explains_exit("2", 143, &ExitCause::Process));
    }

    #[test]
    fn container_survives_only_between_runs_with_live_restore() {
        let run = |id: &str, has_live_restore| EngineRun { id: id.into(), has_live_restore };
        for (before, after) in [(false, false), (false, true), (true, false), (true, true)] {
            let label = run("1", before).label();
            assert_eq!(run("2", after).has_outlived(&label), !(before && after), "{before}, then {after}");
            // The setting can be changed without a restart.
            assert!(!run("1", after).has_outlived(&label), "{before}, then {after}");
        }
        let label = run("monday/1", true).label();
        assert_eq!(["monday/2", "tuesday/1"].map(|id| run(id, true).has_outlived(&label)), [false, true]);
    }
}
