//! Repeats requests through an election, the loss of a manager, or a restart of the local daemon.

use super::{Client, local};
use crate::args::connection::Host;
use crate::error::{CliError, exit};
use crate::stdio::say;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long the cluster may be unavailable.
pub const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_millis(400);

impl Client {
    /// `attempt` must be safe to repeat after an unknown result.
    pub async fn persist<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, CliError>
    where
        F: Future<Output = Result<T, CliError>>,
    {
        let mut deadline = None;
        loop {
            let error = match attempt().await {
                Err(error) if error.exit_code() == exit::UNAVAILABLE => error,
                result => return result,
            };
            if deadline.is_none() {
                say(&format!("note: {}; retrying", error.clone().without_help()));
            }
            if Instant::now() > *deadline.get_or_insert(Instant::now() + OUTAGE_TIMEOUT) {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
            self.reconnect().await;
        }
    }

    pub async fn reconnect(&self) {
        let Host::Socket(socket) = &self.target.host else {
            self.fail_over().await;
            return;
        };
        if let Ok(channel) = local(socket).await {
            self.current().0 = channel;
        }
    }
}
