//! Shows the progress of a root CA rotation, as one line that is updated in place at a terminal.

use crate::error::CliError;
use crate::render::plain;
use crate::render::words::{rotation_progress, some_of};
use crate::stdio::say;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};
use swarm_proto::v1::RootRotation;

/// Without a terminal, waiting ends after this long without progress, because nobody can see the progress or press Ctrl-C.
const MAX_STALL: Duration = Duration::from_secs(30);
/// The same limit if none of the remaining nodes is connected.
const MAX_STALL_ALL_AWAY: Duration = Duration::from_secs(5);

pub struct Progress {
    terminal: bool,
    quiet: bool,
    shown: String,
    renewed: Option<u32>,
    /// When `renewed` last changed.
    changed_at: Instant,
}

impl Progress {
    pub fn new(quiet: bool) -> Self {
        let terminal = std::io::stderr().is_terminal();
        Self { terminal, quiet, shown: String::new(), renewed: None, changed_at: Instant::now() }
    }

    /// # Errors
    /// There is no terminal, and there was no progress for too long. The message names the missing nodes.
    pub fn show(&mut self, rotation: &RootRotation) -> Result<(), CliError> {
        if self.renewed != Some(rotation.renewed) {
            self.renewed = Some(rotation.renewed);
            self.changed_at = Instant::now();
        }
        self.write(format!("Root rotation {}", rotation_progress(rotation)));
        if self.terminal || self.changed_at.elapsed() < max_stall(rotation) {
            return Ok(());
        }
        Err(CliError::Unavailable(stall_message(rotation)).with_help("`swarmctl ca` shows its progress"))
    }

    pub fn done(&mut self) {
        self.write("rotated: every node has a certificate from the new root CA".to_owned());
        self.end_line();
    }

    /// Called after Ctrl-C, which ends the wait but not the rotation.
    pub fn interrupted(&self) {
        self.end_line();
        say("The rotation continues in the background. `swarmctl ca` and `swarmctl info` show its progress.");
    }

    fn write(&mut self, line: String) {
        if self.terminal && !self.quiet && self.shown != line {
            // A failure to write to the terminal is ignored.
            let _ = write!(std::io::stderr(), "\r\x1b[K{}", plain::line(&line));
            self.shown = line;
        }
    }

    fn end_line(&self) {
        if !self.shown.is_empty() {
            say("");
        }
    }
}

fn max_stall(rotation: &RootRotation) -> Duration {
    let are_all_away = rotation.waiting.is_empty() && !rotation.away.is_empty();
    if are_all_away { MAX_STALL_ALL_AWAY } else { MAX_STALL }
}

fn stall_message(rotation: &RootRotation) -> String {
    let mut reasons = Vec::new();
    if !rotation.away.is_empty() {
        let them = if rotation.away.len() == 1 { "it" } else { "them" };
        reasons.push(format!(
            "not connected: {} (start {them} again, or remove {them} with `swarmctl node rm`)",
            some_of(&rotation.away)
        ));
    }
    if !rotation.waiting.is_empty() {
        reasons.push(format!(
            "connected, but without a new certificate: {} (see `swarmctl info` there)",
            some_of(&rotation.waiting)
        ));
    }
    format!(
        "the rotation continues in the background, and both root CAs are valid until it finishes. {} of {} nodes have a new certificate; {}",
        rotation.renewed,
        rotation.nodes,
        reasons.join("; ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rotation(waiting: &[&str], away: &[&str]) -> RootRotation {
        let owned = |hosts: &[&str]| hosts.iter().map(|host| (*host).to_owned()).collect::<Vec<_>>();
        RootRotation {
            nodes: 5,
            renewed: 5 - u32::try_from(waiting.len() + away.len()).unwrap(),
            waiting: owned(waiting),
            away: owned(away),
            ..RootRotation::default()
        }
    }

    #[test]
    fn missing_nodes_are_named() {
        assert_eq!(rotation_progress(&rotation(&["h2"], &[])), "in progress: 4 of 5 nodes, missing: h2");
        let both = rotation(&["h2"], &["h4", "h5"]);
        assert_eq!(
            rotation_progress(&both),
            "in progress: 2 of 5 nodes, missing: h2, h4 (not connected), h5 (not connected)"
        );
        let said = stall_message(&both);
        assert!(said.contains("not connected: h4, h5 (start them again"), "{said}");
        assert!(said.contains("without a new certificate: h2 (see"), "{said}");
        assert!(stall_message(&rotation(&[], &["h5"])).contains("h5 (start it again"));
    }

    #[test]
    fn wait_for_absent_nodes_ends_without_a_terminal() {
        let long_ago = Instant::now().checked_sub(MAX_STALL_ALL_AWAY + Duration::from_secs(1)).unwrap();
        let waits = |terminal, rotation: &RootRotation| {
            let renewed = Some(rotation.renewed);
            let shown = String::new();
            Progress { terminal, quiet: true, shown, renewed, changed_at: long_ago }.show(rotation).is_ok()
        };
        let absent = rotation(&[], &["h5"]);
        assert!(waits(true, &absent) && !waits(false, &absent));
        assert!(
            waits(false, &rotation(&["h2"], &["h5"])),
            "the wait ended although a connected node can still renew"
        );
    }
}
