//! Takes an order from its creation to the certificate (RFC 8555), and asks when to renew (RFC 9773).

use crate::account::CaSession;
use crate::certificate::{leaf, read_certificate};
use crate::error::{CaError, CaErrorKind};
use instant_acme::{
    AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Identifier, NewOrder, Order,
    OrderStatus, RetryPolicy,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use std::ops::Range;
use std::time::Duration;
use swarm_model::{CertificateOrder, HttpChallenge, IssuedCertificate, KeyText, SiteName, pem};

const MAX_URL_BYTES: usize = 1_024;
const MAX_TOKEN_BYTES: usize = 256;
/// The CA's `Retry-After` replaces these pauses.
const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.3).timeout(Duration::from_secs(90));

impl CaSession {
    /// Creates an order and its key. The CA validates nothing until [`Self::finish`] is called.
    pub async fn order(
        &self,
        host: &SiteName,
        replaces: Option<&IssuedCertificate>,
    ) -> Result<CertificateOrder, CaError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(CaError::rejected)?;
        let replaces = replaces.filter(|old| old.directory == self.directory).and_then(identifier);
        let created = self.create_order(host, replaces).await;
        let mut order = self.check_account_after(created).await?;
        if order.url().len() > MAX_URL_BYTES {
            return Err(CaError::rejected("the CA's order URL is too long"));
        }
        Ok(CertificateOrder {
            directory: self.directory.clone(),
            url: order.url().to_owned(),
            key: KeyText(key.serialize_pem()),
            challenge: http_challenge(&mut order).await?,
            started_ms: swarm_os::now_ms(),
        })
    }

    async fn create_order(
        &self,
        host: &SiteName,
        replaces: Option<CertificateIdentifier<'static>>,
    ) -> Result<Order, CaError> {
        let names = [Identifier::Dns(host.to_string())];
        if let Some(replaces) = replaces {
            match self.account.new_order(&NewOrder::new(&names).replaces(replaces)).await {
                Ok(order) => return Ok(order),
                Err(e) => {
                    let error = CaError::from(e);
                    if error.kind == CaErrorKind::RateLimited || error.retry_after.is_some() {
                        return Err(error);
                    }
                    tracing::debug!(%host, reason = %error, "ordering without naming the previous certificate");
                }
            }
        }
        Ok(self.account.new_order(&NewOrder::new(&names)).await?)
    }

    /// Continues an order in any state, and downloads the certificate. The challenge must be served by now.
    pub async fn finish(
        &self,
        host: &SiteName,
        stored: &CertificateOrder,
    ) -> Result<IssuedCertificate, CaError> {
        let result = self.continue_order(host, stored).await;
        self.check_account_after(result).await
    }

    async fn continue_order(
        &self,
        host: &SiteName,
        stored: &CertificateOrder,
    ) -> Result<IssuedCertificate, CaError> {
        let mut order = self.account.order(stored.url.clone()).await?;
        if order.state().status == OrderStatus::Pending {
            order = self.validate(order).await?;
        }
        if order.state().status == OrderStatus::Ready {
            order.finalize_csr(&signing_request(host, &stored.key).map_err(CaError::rejected)?).await?;
        }
        let chain = match order.state().status {
            OrderStatus::Invalid => return Err(why_invalid(&mut order).await),
            OrderStatus::Valid => order.certificate().await?.unwrap_or_default(),
            _ => order.poll_certificate(&POLLING).await?,
        };
        issued_certificate(host, stored, &chain)
    }

    /// Returns the order once it is no longer pending.
    async fn validate(&self, mut order: Order) -> Result<Order, CaError> {
        request_validation(&mut order).await?;
        let polled = order.poll_ready(&POLLING).await;
        if let Err(e) = polled
            && order.state().status == OrderStatus::Pending
        {
            return Err(e.into());
        }
        // `order` has cached its authorization from before the validation.
        Ok(self.account.order(order.url().to_owned()).await?)
    }

    /// The times, in ms, at which the CA suggests the renewal. `None` if the CA does not support ARI.
    pub async fn renewal_window(&self, issued: &IssuedCertificate) -> Result<Option<Range<u64>>, CaError> {
        let Some(identifier) = identifier(issued) else { return Ok(None) };
        let window = match self.account.renewal_info(&identifier).await {
            Ok((info, _)) => info.suggested_window,
            Err(instant_acme::Error::Unsupported(_)) => return Ok(None),
            Err(e) => return Err(e.into()),
        };
        let [start, end] =
            [window.start, window.end].map(|time| crate::certificate::to_ms(time.unix_timestamp()));
        Ok(Some(start..end))
    }
}

fn identifier(issued: &IssuedCertificate) -> Option<CertificateIdentifier<'static>> {
    CertificateIdentifier::try_from(&leaf(&issued.pem.0)?).ok().map(CertificateIdentifier::into_owned)
}

/// `None` if the CA needs no validation. An order has one name, and so one authorization.
async fn http_challenge(order: &mut Order) -> Result<Option<HttpChallenge>, CaError> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(None) };
    if authorization.status != AuthorizationStatus::Pending {
        return Ok(None);
    }
    let challenge = authorization.challenge(ChallengeType::Http01);
    let challenge = challenge.ok_or_else(|| CaError::rejected("the CA offers no HTTP-01 challenge"))?;
    let is_base64url =
        challenge.token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if !is_base64url || !(1..=MAX_TOKEN_BYTES).contains(&challenge.token.len()) {
        return Err(CaError::rejected("the CA's challenge has an invalid token"));
    }
    let response = challenge.key_authorization().as_str().to_owned();
    Ok(Some(HttpChallenge { token: challenge.token.clone(), response }))
}

/// Does nothing if an earlier attempt has requested it.
async fn request_validation(order: &mut Order) -> Result<(), CaError> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else { return Ok(()) };
    let challenge = authorization.challenge(ChallengeType::Http01);
    let Some(mut challenge) = challenge.filter(|challenge| challenge.status == ChallengeStatus::Pending)
    else {
        return Ok(());
    };
    match challenge.set_ready().await {
        // Some CAs respond with the validation's error, or reject a second request. The order's status shows the result.
        Err(instant_acme::Error::Api(problem)) if !CaError::from(&problem).is_temporary() => {
            tracing::debug!(reason = %CaError::from(&problem), "the CA did not accept a challenge");
            Ok(())
        }
        other => Ok(other?),
    }
}

async fn why_invalid(order: &mut Order) -> CaError {
    let of_order = order.state().error.as_ref().map(CaError::from);
    let of_order = of_order.unwrap_or_else(|| CaError::rejected("the CA has canceled the order"));
    let mut authorizations = order.authorizations();
    let of_validation = match authorizations.next().await {
        Some(Ok(authorization)) => {
            let of_challenge = authorization.challenges.iter().find_map(|c| c.error.as_ref());
            let is_invalid = authorization.status == AuthorizationStatus::Invalid;
            of_challenge.map(CaError::from).or_else(|| is_invalid.then(|| of_order.clone()))
        }
        Some(Err(e)) => return e.into(),
        None => None,
    };
    match of_validation {
        Some(error) => CaError { kind: CaErrorKind::ValidationFailed, ..error },
        None => CaError { kind: CaErrorKind::Rejected, ..of_order },
    }
}

fn signing_request(host: &SiteName, key: &KeyText) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([host.to_string()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&KeyPair::from_pem(&key.0)?)?.der().to_vec())
}

fn issued_certificate(
    host: &SiteName,
    order: &CertificateOrder,
    chain: &str,
) -> Result<IssuedCertificate, CaError> {
    let pem = pem::certificates(chain) + &order.key.0;
    let info = read_certificate(pem.as_bytes())
        .map_err(|e| CaError::rejected(format!("the CA has issued an unusable certificate: {e}")))?;
    if !info.covers(host) {
        return Err(CaError::rejected("the CA has issued a certificate for another name"));
    }
    let lifetime_ms = info.not_after_ms.saturating_sub(info.not_before_ms);
    Ok(IssuedCertificate {
        pem: KeyText(pem),
        directory: order.directory.clone(),
        issuer: info.issuer,
        not_before_ms: info.not_before_ms,
        not_after_ms: info.not_after_ms,
        renew_at_ms: info.not_after_ms - lifetime_ms / 3,
    })
}
