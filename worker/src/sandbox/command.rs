//! Keeps the commands of sandboxes in the runtime directory, which is in memory. Their arguments may be secret, so they
//! must not be written to disk.

use crate::WorkerConfig;
use crate::store::Store;
use std::io;
use std::path::Path;
use swarm_model::SandboxId;

const COMMAND: &str = "command";

/// Stores a command, so that it is still shown after a restart of the daemon. Only root can read it.
pub(crate) fn save(files: &Path, command: &[String]) -> io::Result<()> {
    std::fs::create_dir_all(files)?;
    let json = serde_json::to_vec(command).map_err(io::Error::other)?;
    swarm_os::write_atomically(&files.join(COMMAND), &json, 0o600)
}

fn load(files: &Path) -> Vec<String> {
    let bytes = std::fs::read(files.join(COMMAND)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Adds the commands to the list of sandboxes. Those that an earlier release has written to disk are stored here.
pub(crate) fn restore(config: &WorkerConfig, store: &Store) {
    let sandboxes: Vec<(SandboxId, Vec<String>)> = store.read(|contents| {
        let commands = contents.sandboxes.values().filter(|sandbox| sandbox.origin.has_command());
        commands.map(|sandbox| (sandbox.id, sandbox.command.clone())).collect()
    });
    for (id, from_disk) in sandboxes {
        let files = config.files_of(id);
        if from_disk.is_empty() {
            let command = load(&files);
            store.note(|contents| contents.sandboxes.get_mut(&id).map(|sandbox| sandbox.command = command));
        } else if let Err(e) = save(&files, &from_disk) {
            tracing::warn!("could not store the command of sandbox \"{}\": {e}", id.short());
        }
    }
}
