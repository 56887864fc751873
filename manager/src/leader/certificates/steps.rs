//! Carries out one step for a host, and writes its record.

use super::DueStep;
use crate::rpc::ManagerContext;
use std::ops::Range;
use std::time::Duration;
use swarm_acme::{CaError, fetch_challenge};
use swarm_model::{HttpChallenge, IssuedCertificate, SiteCertificate, SiteName};
use swarm_os::now_ms;
use swarm_planner::{AcmeSettings, CertificateStep, SiteWatch, renewal_time};
use swarm_state::Command;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::sleep;

/// Let's Encrypt limits the requests per second from one address.
const MAX_ORDERS: usize = 16;
const MAX_CHECKS: usize = 32;
const MAX_POLLS: usize = 4;
const MAX_WRITE_ATTEMPTS: u32 = 5;
/// The pause after a write has failed.
const RETRY: Duration = Duration::from_millis(500);

/// Lives as long as the leadership and the settings.
pub struct Certifier<'c> {
    pub ctx: &'c ManagerContext,
    pub settings: AcmeSettings,
    /// Held while the account is created or changed.
    pub account_lock: Mutex<()>,
    orders: Semaphore,
    checks: Semaphore,
    polls: Semaphore,
}

impl<'c> Certifier<'c> {
    pub fn new(ctx: &'c ManagerContext, settings: AcmeSettings) -> Self {
        Self {
            ctx,
            settings,
            account_lock: Mutex::new(()),
            orders: Semaphore::new(MAX_ORDERS),
            checks: Semaphore::new(MAX_CHECKS),
            polls: Semaphore::new(MAX_POLLS),
        }
    }

    pub(super) async fn run(&self, due: DueStep) -> (SiteName, SiteWatch) {
        let DueStep { step, record, watch, cancel } = due;
        let host = record.host.clone();
        match cancel.run_until_cancelled(self.take_step(step, record, watch)).await {
            Some(Ok(watch)) => return (host, watch),
            Some(Err(reason)) => {
                tracing::debug!(%host, reason, "could not record a certificate's progress yet");
                sleep(RETRY).await;
            }
            None => {}
        }
        (host, watch)
    }

    /// Fails only if a write fails.
    async fn take_step(
        &self,
        step: CertificateStep,
        record: SiteCertificate,
        watch: SiteWatch,
    ) -> Result<SiteWatch, String> {
        match step {
            CertificateStep::Order => {
                let _permit = self.orders.acquire().await;
                self.attempt_order(record).await.map(|()| SiteWatch::default())
            }
            CertificateStep::CheckSite => {
                let _permit = self.checks.acquire().await;
                let passed = self.resolves_to_cluster(&record.host).await;
                Ok(watch.after_check(passed, now_ms()))
            }
            CertificateStep::PollRenewal => {
                let _permit = self.polls.acquire().await;
                self.poll_renewal(record).await.map(|()| watch.after_poll(now_ms()))
            }
            CertificateStep::Put(kept) => self.put(*kept).await.map(|()| watch),
            CertificateStep::Remove => self.remove(record.host).await.map(|()| watch),
        }
    }

    async fn resolves_to_cluster(&self, host: &SiteName) -> bool {
        let Some(cluster) = self.ctx.replica.read(|state| state.cluster().map(|cluster| cluster.id)) else {
            return false;
        };
        self.own_check(host, &HttpChallenge::of_cluster(cluster)).await.is_empty()
    }

    /// Returns a sentence for each address that does not serve the challenge.
    pub async fn own_check(&self, host: &SiteName, challenge: &HttpChallenge) -> Vec<String> {
        let port = self.ctx.replica.read(|state| state.http_settings().http_port);
        let faults = fetch_challenge(host, port, challenge).await;
        faults.iter().map(ToString::to_string).collect()
    }

    async fn poll_renewal(&self, mut record: SiteCertificate) -> Result<(), String> {
        let Some(issued) = &mut record.issued else { return Ok(()) };
        let renew_at_ms = match self.renewal_window(issued).await {
            Ok(window) => window.map_or(issued.renew_at_ms, |window| renewal_time(issued, &window)),
            Err(e) => {
                tracing::debug!(host = %record.host, reason = %e, "could not ask the CA when to renew");
                return Ok(());
            }
        };
        if std::mem::replace(&mut issued.renew_at_ms, renew_at_ms) == renew_at_ms {
            return Ok(());
        }
        tracing::info!(host = %record.host, renew_at_ms, "the CA has moved the renewal of a certificate");
        self.put(record).await
    }

    async fn renewal_window(&self, issued: &IssuedCertificate) -> Result<Option<Range<u64>>, CaError> {
        let Some(account) = self.stored_account() else { return Ok(None) };
        self.sign_in(&account).await?.renewal_window(issued).await
    }

    async fn remove(&self, host: SiteName) -> Result<(), String> {
        self.ctx.write_own(Command::RemoveCertificate { host: host.clone() }).await?;
        let is_kept = self.ctx.replica.read(|state| state.certificate(&host).is_some());
        if is_kept { Err("a route needs the certificate".to_owned()) } else { Ok(()) }
    }

    /// Fails if the stored record has changed since `record` was read.
    pub async fn put(&self, record: SiteCertificate) -> Result<(), String> {
        self.ctx.write_own(Command::PutCertificate(Box::new(record))).await.map(drop)
    }

    /// Applies `change` to the current record, again after a concurrent write. `change` returns false to give up.
    pub async fn update(
        &self,
        host: &SiteName,
        change: impl Fn(&mut SiteCertificate) -> bool,
    ) -> Result<(), String> {
        let mut attempts = 1;
        loop {
            let stored = self.ctx.replica.read(|state| state.certificate(host).cloned());
            let mut record = stored.unwrap_or_else(|| SiteCertificate::new(host.clone()));
            if !change(&mut record) {
                return Err("another attempt has taken over".to_owned());
            }
            let written = self.put(record).await;
            if written.is_ok() || attempts == MAX_WRITE_ATTEMPTS {
                return written;
            }
            attempts += 1;
            sleep(RETRY).await;
        }
    }
}
