//! Decides what this host's certificate needs next. Pure functions.

use swarm_identity::CaDigest;

/// Why a certificate is renewed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Another root CA issues certificates now.
    Root,
    /// The certificate is old enough.
    Age,
    /// The certificate has expired, or is not valid yet because it was issued while a clock was far ahead. TLS does not accept it,
    /// but managers still accept a request that is signed with its key.
    OutOfTime,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Wait {
        for_ms: u64,
    },
    /// Trust the roots that a manager named.
    TrustRoots,
    Renew {
        due: Due,
    },
}

pub struct CertificateStatus<'a> {
    /// The time by the manager's clock.
    pub now_ms: u64,
    pub renew_at_ms: u64,
    /// The certificate's validity.
    pub from_ms: u64,
    pub until_ms: u64,
    /// While this is true, a renewal that is due because of the certificate's age or validity waits. Otherwise a wrong clock would
    /// cause endless renewals.
    pub renewed_recently: bool,
    /// The roots that a manager named (PEM); empty if none did.
    pub named: &'a str,
    pub trusted: String,
    /// The root that issued the current certificate, if it is trusted.
    pub issuing: Option<CaDigest>,
    /// The root that issues new certificates.
    pub named_issuing: Option<CaDigest>,
}

pub fn next_step(status: &CertificateStatus<'_>) -> Step {
    let out_of_time = !(status.from_ms..status.until_ms).contains(&status.now_ms);
    // Roots come first: a certificate of a new root can only be used by a node that trusts that root.
    if !status.named.is_empty() && status.named != status.trusted {
        return Step::TrustRoots;
    }
    if status.named_issuing.is_some() && status.named_issuing != status.issuing && !out_of_time {
        return Step::Renew { due: Due::Root };
    }
    // `u64::MAX` does not mean forever: the caller limits each wait and then asks again.
    match status.renew_at_ms.saturating_sub(status.now_ms) {
        0 if status.renewed_recently => Step::Wait { for_ms: u64::MAX },
        _ if out_of_time && status.renewed_recently => Step::Wait { for_ms: u64::MAX },
        _ if out_of_time => Step::Renew { due: Due::OutOfTime },
        0 => Step::Renew { due: Due::Age },
        for_ms => Step::Wait { for_ms },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Option<CaDigest> = Some(CaDigest::from_bytes([1; 32]));
    const NEW: Option<CaDigest> = Some(CaDigest::from_bytes([2; 32]));

    fn at(now_ms: u64) -> CertificateStatus<'static> {
        CertificateStatus {
            now_ms,
            renew_at_ms: 60,
            from_ms: 5,
            until_ms: 100,
            renewed_recently: false,
            named: "",
            trusted: "old".into(),
            issuing: OLD,
            named_issuing: None,
        }
    }

    #[test]
    fn certificate_is_renewed_when_due() {
        assert_eq!(next_step(&at(10)), Step::Wait { for_ms: 50 });
        assert_eq!(next_step(&at(60)), Step::Renew { due: Due::Age });
        assert_eq!(next_step(&at(100)), Step::Renew { due: Due::OutOfTime });
        assert!(matches!(
            next_step(&CertificateStatus { renewed_recently: true, ..at(60) }),
            Step::Wait { .. }
        ));
        assert!(matches!(
            next_step(&CertificateStatus { renewed_recently: true, ..at(2) }),
            Step::Wait { .. }
        ));
        // The certificate was issued while a clock was years ahead.
        assert_eq!(next_step(&at(2)), Step::Renew { due: Due::OutOfTime });
    }

    #[test]
    fn new_root_is_trusted_before_the_renewal() {
        let rotating = |trusted: &str, issuing| CertificateStatus {
            named: "old+new",
            named_issuing: NEW,
            trusted: trusted.into(),
            issuing,
            ..at(10)
        };
        assert_eq!(next_step(&rotating("old", OLD)), Step::TrustRoots);
        assert_eq!(next_step(&rotating("old+new", OLD)), Step::Renew { due: Due::Root });
        assert_eq!(next_step(&rotating("old+new", NEW)), Step::Wait { for_ms: 50 });
        // A second rotation replaced the first before it was complete.
        assert_eq!(next_step(&rotating("old+new", None)), Step::Renew { due: Due::Root });
        assert_eq!(
            next_step(&CertificateStatus { now_ms: 100, ..rotating("old+new", OLD) }),
            Step::Renew { due: Due::OutOfTime }
        );
    }
}
