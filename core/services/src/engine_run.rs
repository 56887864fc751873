//! Finds out whether a container was stopped with its engine. Its exit code does not show that, because most programs exit with 0 when
//! they are told to stop.

use alloc::format;
use alloc::string::String;

/// The container label that identifies the engine run that started the container.
pub const ENGINE_RUN_LABEL: &str = "swarm.engine-run";
const LIVE_RESTORE: &str = " live-restore";

/// An engine, from its start until it stops.
#[derive(Debug, Clone)]
pub struct EngineRun {
    /// Changes with each start of the engine.
    pub id: String,
    /// True if the engine leaves its containers running when it stops, and takes them over when it starts.
    pub has_live_restore: bool,
}

impl EngineRun {
    /// The value of [`ENGINE_RUN_LABEL`] for containers that this engine starts.
    pub fn label(&self) -> String {
        format!("{}{}", self.id, if self.has_live_restore { LIVE_RESTORE } else { "" })
    }

    /// True if a container with this label cannot have survived until this run. It survives a restart only if the engine has live restore
    /// before and after it.
    pub fn has_outlived(&self, label: &str) -> bool {
        match label.strip_suffix(LIVE_RESTORE) {
            Some(id) => id != self.id && !self.has_live_restore,
            None => label != self.id,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_survives_only_between_runs_with_live_restore() {
        let run = |id: &str, has_live_restore| EngineRun { id: id.into(), has_live_restore };
        for (before, after) in [(false, false), (false, true), (true, false), (true, true)] {
            let label = run("1", before).label();
            assert_eq!(run("2", after).has_outlived(&label), !(before && after), "{before}, then {after}");
            // The setting can be changed without a restart.
            assert!(!run("1", after).has_outlived(&label), "{before}, then {after}");
        }
    }
}
