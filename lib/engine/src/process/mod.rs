//! Identifies the process that serves the engine's socket.

#[cfg(target_os = "linux")]
mod search;

#[cfg(target_os = "linux")]
pub use search::EngineSearch;
use std::fs;
use std::path::PathBuf;

/// A running engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineProcess {
    pub socket: PathBuf,
    pub pid: i32,
    /// Differs for each start of an engine on this host, also across reboots.
    pub run: String,
    /// The engine's descriptor of the listening socket, as `/proc/PID/fd/N`.
    descriptor: PathBuf,
    /// The target of that path: `socket:[INODE]`.
    listener: PathBuf,
}

impl EngineProcess {
    /// False as soon as the engine begins to stop, because it closes its socket first.
    pub fn listens(&self) -> bool {
        fs::read_link(&self.descriptor).is_ok_and(|target| target == self.listener)
    }

    /// `/proc/PID/root`. `None` once the engine stops, because another process may get its PID.
    pub fn root(&self) -> Option<PathBuf> {
        self.listens().then_some(self.descriptor.parent()?.with_file_name("root"))
    }
}
