//! Carries the next step for a failed call in its metadata. The message stays one line, so a name in it cannot forge a `help:` line.

use tonic::Status;
use tonic::metadata::MetadataValue;

const KEY: &str = "swarm-error-help-bin";

pub trait ErrorHelp {
    #[must_use]
    fn with_help(self, help: &str) -> Self;
    fn help(&self) -> Option<String>;
}

impl ErrorHelp for Status {
    fn with_help(mut self, help: &str) -> Self {
        self.metadata_mut().insert_bin(KEY, MetadataValue::from_bytes(help.as_bytes()));
        self
    }

    fn help(&self) -> Option<String> {
        let bytes = self.metadata().get_bin(KEY)?.to_bytes().ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    }
}
