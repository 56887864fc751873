//! Keeps the cluster's account with the CA. All hosts share it.

use super::steps::Certifier;
use std::time::Duration;
use swarm_acme::{Ca, CaError, CaErrorKind, CaSession};
use swarm_model::{AcmeAccount, Backoff};
use swarm_state::Command;
use tokio::time::{sleep, timeout};

/// Includes the wait for other hosts' attempts to register.
const REGISTER_DEADLINE: Duration = Duration::from_secs(20);
const FIRST_CONTACT_WAIT: Duration = Duration::from_secs(5);
const MAX_CONTACT_WAIT: Duration = Duration::from_secs(3_600);

impl Certifier<'_> {
    /// `None` also if the account belongs to another CA.
    pub fn stored_account(&self) -> Option<AcmeAccount> {
        let account = self.ctx.replica.read(|state| state.acme_account().cloned());
        account.filter(|account| account.directory == self.settings.directory)
    }

    pub async fn sign_in(&self, account: &AcmeAccount) -> Result<CaSession, CaError> {
        self.ca().await?.sign_in(account).await
    }

    async fn ca(&self) -> Result<Ca, CaError> {
        Ca::new(&self.settings.directory, &self.settings.root).await
    }

    /// Returns a committed account. Creates one if none is stored, or if the stored one is `unknown` to the CA.
    pub async fn account(&self, unknown: Option<&AcmeAccount>) -> Result<AcmeAccount, CaError> {
        let timed_out = |_| CaError::new(CaErrorKind::Unavailable, "no response from the CA: timed out");
        timeout(REGISTER_DEADLINE, self.find_or_register(unknown)).await.map_err(timed_out)?
    }

    async fn find_or_register(&self, unknown: Option<&AcmeAccount>) -> Result<AcmeAccount, CaError> {
        let is_known = |stored: &AcmeAccount| unknown.is_none_or(|old| old.credentials != stored.credentials);
        if let Some(account) = self.stored_account().filter(is_known) {
            return Ok(account);
        }
        let _guard = self.account_lock.lock().await;
        if let Some(account) = self.stored_account().filter(is_known) {
            return Ok(account);
        }
        let account = self.ca().await?.register(&self.settings.email).await?;
        self.store_account(Some(account.clone())).await?;
        tracing::info!(
            directory = %account.directory,
            terms = %account.terms,
            "created an ACME account, which accepts the CA's terms of service"
        );
        Ok(account)
    }

    /// Never returns. A rejected address does not hold up orders.
    pub async fn keep_contact_current(&self) {
        let mut changes = self.ctx.replica.watch_certificates();
        let mut backoff = Backoff::new(FIRST_CONTACT_WAIT, MAX_CONTACT_WAIT);
        loop {
            if let Err(e) = self.update_contact().await {
                tracing::warn!(reason = %e, "could not change the email of the ACME account");
                sleep(backoff.next_wait().max(e.retry_after.unwrap_or_default())).await;
            } else {
                // The replica holds the sender, so this does not fail.
                let _ = changes.changed().await;
            }
        }
    }

    async fn update_contact(&self) -> Result<(), CaError> {
        let _guard = self.account_lock.lock().await;
        let email = &self.settings.email;
        let Some(account) = self.stored_account().filter(|account| account.email != *email) else {
            return Ok(());
        };
        let changed = self.sign_in(&account).await?.set_email(email).await;
        let account = match changed {
            Ok(()) => Some(AcmeAccount { email: email.clone(), ..account }),
            Err(e) if e.kind == CaErrorKind::UnknownAccount => None,
            Err(e) => return Err(e),
        };
        self.store_account(account).await
    }

    async fn store_account(&self, account: Option<AcmeAccount>) -> Result<(), CaError> {
        let written = self.ctx.write_own(Command::SetAcmeAccount(account)).await;
        let failed =
            |e| CaError::new(CaErrorKind::Unavailable, format!("could not store the ACME account: {e}"));
        written.map(drop).map_err(failed)
    }
}
