//! Makes one attempt to get a certificate. The attempt and the order are committed before they are used.

use super::steps::Certifier;
use crate::rpc::acknowledgements;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;
use swarm_acme::{CaError, CaErrorKind, CaSession};
use swarm_model::{
    AcmeAccount, CertificateOrder, HttpChallenge, IssuedCertificate, NodeId, NodeState, SiteCertificate,
};
use swarm_os::now_ms;
use swarm_planner::{OrderError, begin_attempt, record_failure, record_issue};
use swarm_state::State;
use tokio::time::{Instant, sleep, timeout};

/// A node may have to start its first proxy.
const ACKNOWLEDGE_DEADLINE: Duration = Duration::from_secs(8);
/// After this time the CA is asked although the leader's own check fails: many clusters cannot reach their own public address.
const CHECK_GRACE: Duration = Duration::from_secs(3);
const RECHECK: Duration = Duration::from_millis(500);

impl Certifier<'_> {
    /// Records the result. Fails only if a write fails.
    pub async fn attempt_order(&self, mut record: SiteCertificate) -> Result<(), String> {
        begin_attempt(&mut record, &self.settings, now_ms());
        self.put(record.clone()).await?;
        let mut attempt = Attempt { certifier: self, record, own_check: Vec::new() };
        match attempt.run().await {
            Ok(issued) => attempt.store_certificate(issued).await,
            Err(error) => attempt.store_failure(error).await,
        }
    }
}

struct Attempt<'a> {
    certifier: &'a Certifier<'a>,
    /// The record when the attempt began.
    record: SiteCertificate,
    own_check: Vec<String>,
}

impl Attempt<'_> {
    async fn run(&mut self) -> Result<IssuedCertificate, CaError> {
        let account = self.certifier.account(None).await?;
        match self.run_as(&account).await {
            Err(e) if e.kind == CaErrorKind::UnknownAccount => {
                // The order has belonged to the lost account.
                self.record.order = None;
                let account = self.certifier.account(Some(&account)).await?;
                self.run_as(&account).await
            }
            result => result,
        }
    }

    async fn run_as(&mut self, account: &AcmeAccount) -> Result<IssuedCertificate, CaError> {
        let session = self.certifier.sign_in(account).await?;
        let order = match self.record.order.clone() {
            Some(order) => order,
            None => self.create_order(&session).await?,
        };
        if let Some(challenge) = &order.challenge {
            self.wait_for_edge_nodes().await;
            self.own_check = self.check_with_grace(challenge).await;
        }
        session.finish(&self.record.host, &order).await
    }

    async fn create_order(&self, session: &CaSession) -> Result<CertificateOrder, CaError> {
        let host = &self.record.host;
        let order = session.order(host, self.record.issued.as_ref()).await?;
        let change = |record: &mut SiteCertificate| {
            record.order = Some(order.clone());
            self.is_current(record)
        };
        if let Err(e) = self.certifier.update(host, change).await {
            return Err(CaError::new(CaErrorKind::Unavailable, format!("could not store the order: {e}")));
        }
        tracing::info!(%host, directory = %order.directory, "ordered a certificate");
        Ok(order)
    }

    /// False once another leader has begun an attempt, or this one has a result.
    fn is_current(&self, stored: &SiteCertificate) -> bool {
        stored.attempts == self.record.attempts
    }

    /// Waits for each manager separately, so that a lost one does not end the wait for the others.
    async fn wait_for_edge_nodes(&self) {
        let ctx = self.certifier.ctx;
        let (revision, by_manager) =
            ctx.replica.read(|state| (state.revision(), connected_edge_nodes(state)));
        let mut waits = Vec::new();
        for nodes_of_manager in by_manager {
            waits.push(acknowledgements::wait_for_all(ctx, revision, BTreeMap::from([nodes_of_manager])));
        }
        let results = timeout(ACKNOWLEDGE_DEADLINE, join_all(waits)).await;
        if !results.is_ok_and(|results| results.iter().all(Result::is_ok)) {
            tracing::info!(host = %self.record.host, "an edge node has not acknowledged a challenge in time");
        }
    }

    async fn check_with_grace(&self, challenge: &HttpChallenge) -> Vec<String> {
        let deadline = Instant::now() + CHECK_GRACE;
        loop {
            let faults = self.certifier.own_check(&self.record.host, challenge).await;
            if faults.is_empty() || Instant::now() >= deadline {
                return faults;
            }
            sleep(RECHECK).await;
        }
    }

    /// If the write fails, the order stays in the record, and the next attempt downloads the certificate again.
    async fn store_certificate(&self, issued: IssuedCertificate) -> Result<(), String> {
        let change = |record: &mut SiteCertificate| {
            record_issue(record, issued.clone());
            true
        };
        self.certifier.update(&self.record.host, change).await?;
        tracing::info!(host = %self.record.host, issuer = %issued.issuer, "stored a new certificate");
        Ok(())
    }

    async fn store_failure(&self, error: CaError) -> Result<(), String> {
        let own_check = self.own_check.join("; ");
        tracing::warn!(host = %self.record.host, reason = %error, own_check, "could not get a certificate");
        let error = OrderError {
            directory: self.certifier.settings.directory.clone(),
            stage: error.stage(),
            keeps_order: error.is_temporary(),
            is_caa: error.is_caa,
            retry_after: error.retry_after,
            reason: error.reason,
            own_check: self.own_check.clone(),
        };
        let change = |record: &mut SiteCertificate| {
            let is_current = self.is_current(record);
            record_failure(record, error.clone(), now_ms());
            is_current
        };
        self.certifier.update(&self.record.host, change).await
    }
}

/// The nodes, by the manager that has their session.
fn connected_edge_nodes(state: &State) -> BTreeMap<NodeId, Vec<NodeId>> {
    let mut by_manager: BTreeMap<NodeId, Vec<NodeId>> = BTreeMap::new();
    for node in state.edge_nodes().filter(|node| node.status.state == NodeState::Ready) {
        if let Some(session) = state.session(&node.id) {
            by_manager.entry(session.manager).or_default().push(node.id);
        }
    }
    by_manager
}
