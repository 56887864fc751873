//! Keeps this host's certificate valid, and the root CAs it trusts the same as the cluster's. `decide` says when something is due.
//!
//! Every node, managers too, gets a list of trusted root CAs with its assignment. The last one in the list issues certificates. So
//! a node can see from the list whether its own certificate was issued by an older root. Age and validity are measured by the
//! manager's clock. The session reports how far this host's own clock differs from it. A certificate that is valid only in the
//! future was issued while a clock was far ahead, and is treated as expired.

mod decide;
mod request;
mod warnings;

use crate::daemon::Daemon;
use crate::node::running::RunningNode;
use decide::{CertificateStatus, Due, Step, next_step};
use request::renew_for_same_role;
pub use request::{RenewedCertificate, other_managers, refusal_reason, renew};
use std::sync::Arc;
use std::time::Duration;
use swarm_identity::{CaDigest, random, renew_at};
use swarm_model::Backoff;
use tonic::Status;
pub use warnings::{clock_warning, warnings};

/// Time until the next attempt, doubled after each failure.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// The longest wait before checking again. A host's clock can be set, or the host suspended, while this waits.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// The shortest time between two renewals that are due because of the certificate's age or validity.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// Failures in a row before they are reported to the cluster. Fewer are normal while the leader changes.
const REPORTED_AFTER: u32 = 3;

/// Runs until this host leaves or stops.
pub async fn maintain(daemon: Arc<Daemon>, running: Arc<RunningNode>) {
    let stop = running.stop.clone();
    stop.run_until_cancelled(CertificateKeeper { daemon, running, seed: seed(), last_renewal: None }.run())
        .await;
}

struct CertificateKeeper {
    daemon: Arc<Daemon>,
    running: Arc<RunningNode>,
    /// Chooses the moment of the next renewal at random between the earliest and the latest possible one.
    seed: u32,
    last_renewal: Option<tokio::time::Instant>,
}

fn seed() -> u32 {
    u32::from_ne_bytes(random::bytes())
}

impl CertificateKeeper {
    async fn run(mut self) {
        let mut roots_watch = self.running.worker.watch_roots();
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let issuing_root = self.running.credentials.issuing_root();
            self.running.worker.set_trusted(issuing_root.map(|root| *root.as_bytes()));
            let cluster_roots = roots_watch.borrow_and_update().clone();
            let step = next_step(&self.status(&cluster_roots));
            let result = match step {
                Step::Wait { for_ms } => {
                    if backoff.failures() > 0 {
                        // Nothing is due any more, for example because this host's clock is right again.
                        backoff.reset();
                        self.clear_error();
                    }
                    let wait = Duration::from_millis(for_ms).min(MAX_WAIT);
                    tokio::select! {
                        () = tokio::time::sleep(wait) => {}
                        changed = roots_watch.changed() => if changed.is_err() { return },
                    }
                    continue;
                }
                Step::TrustRoots => self.trust(&cluster_roots).await,
                Step::Renew { due } => self.renew(due, last_root(&cluster_roots)).await,
            };
            let Err(status) = result else {
                backoff.reset();
                self.clear_error();
                continue;
            };
            let pause = backoff.next_wait();
            self.report_failure(step, &status, backoff.failures());
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                changed = roots_watch.changed() => if changed.is_err() { return },
            }
        }
    }

    fn report_failure(&self, step: Step, status: &Status, failures: u32) {
        tracing::warn!(?step, reason = status.message(), "this node's certificate could not be updated yet");
        self.running.renewals.add_failure(status.message());
        if failures >= REPORTED_AFTER {
            self.running
                .worker
                .set_trouble(format!("its certificate cannot be renewed: {}", status.message()));
        }
    }

    /// Stops reporting a failed renewal, both on this host and to the cluster.
    fn clear_error(&self) {
        self.running.renewals.clear_error();
        self.running.worker.set_trouble(String::new());
    }

    fn status<'a>(&self, cluster_roots: &'a str) -> CertificateStatus<'a> {
        let credentials = &self.running.credentials;
        let validity = credentials.validity();
        CertificateStatus {
            now_ms: cluster_time_ms(&self.running),
            renew_at_ms: renew_at(validity, self.seed),
            from_ms: validity.from_ms,
            until_ms: validity.until_ms,
            renewed_recently: self.last_renewal.is_some_and(|at| at.elapsed() < MIN_RENEWAL_INTERVAL),
            cluster_roots,
            trusted: credentials.root_ca_pem(),
            issuing: credentials.issuing_root(),
            cluster_issuing: last_root(cluster_roots),
        }
    }

    /// Trusts the given root CAs (PEM) from now on. The certificate stays the same.
    async fn trust(&self, roots: &str) -> Result<(), Status> {
        let _guard = self.daemon.lock_membership().await;
        let unusable =
            |e: String| Status::failed_precondition(format!("cannot use the cluster's root CAs: {e}"));
        let identity = self.running.credentials.with_roots(roots).map_err(|e| unusable(e.to_string()))?;
        self.running.replace_identity(&self.daemon.state, identity)?;
        tracing::info!("updated this node's trusted root CAs");
        Ok(())
    }

    /// `wanted`: the root CA that should issue the new certificate.
    async fn renew(&mut self, due: Due, wanted: Option<CaDigest>) -> Result<(), Status> {
        let guard = self.daemon.lock_membership().await;
        let is_expired = due == Due::OutOfTime;
        let RenewedCertificate { identity, .. } = renew_for_same_role(&self.running, is_expired).await?;
        let role_differs = self.running.credentials.peer().role != identity.peer().role;
        // `upkeep/role` changes the role. Only a worker without a valid certificate takes one for another role here.
        let may_change_role = is_expired && !self.running.is_manager();
        if role_differs && !may_change_role {
            return Err(Status::aborted("waiting for this node's role change to complete"));
        }
        self.running.replace_identity(&self.daemon.state, identity)?;
        drop(guard);
        self.running.renewals.add_renewal();
        self.seed = seed();
        self.last_renewal = Some(tokio::time::Instant::now());
        tracing::info!(?due, "renewed this node's certificate");
        check_new_root(due, wanted, self.running.credentials.issuing_root())
    }
}

/// Fails if a renewal was due because of a new root CA, but another root issued the certificate. The failure causes a pause, without
/// which this host would request certificates in a tight loop until the new root issues them.
fn check_new_root(due: Due, wanted: Option<CaDigest>, issued: Option<CaDigest>) -> Result<(), Status> {
    match due {
        Due::Root if wanted != issued => {
            Err(Status::aborted("the certificate was renewed, but not yet issued by the new root CA"))
        }
        Due::Root | Due::Age | Due::OutOfTime => Ok(()),
    }
}

/// The current time by the clock of the manager with which this host had its last session.
fn cluster_time_ms(running: &RunningNode) -> u64 {
    let ahead = running.worker.status().clock_ahead_ms.unwrap_or(0);
    swarm_os::now_ms().saturating_add_signed(ahead.saturating_neg())
}

/// The root that issues certificates: the last one in the list.
fn last_root(roots: &str) -> Option<CaDigest> {
    const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
    CaDigest::of_pem(roots.get(roots.rfind(BEGIN)?..)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renewal_by_the_wrong_root_counts_as_failed() {
        let (one, other) = (CaDigest::from_bytes([1; 32]), CaDigest::from_bytes([2; 32]));
        assert!(check_new_root(Due::Root, Some(one), Some(one)).is_ok());
        assert!(check_new_root(Due::Age, Some(one), Some(other)).is_ok());
        for issued in [Some(other), None] {
            assert!(check_new_root(Due::Root, Some(one), issued).is_err());
        }
    }
}
