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
    /// Trust the cluster's current root CAs.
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
    /// The cluster's root CAs (PEM); empty until a manager has sent them.
    pub cluster_roots: &'a str,
    pub trusted: String,
    /// The root that issued the current certificate, if it is trusted.
    pub issuing: Option<CaDigest>,
    /// The root that issues new certificates.
    pub cluster_issuing: Option<CaDigest>,
}

pub fn next_step(status: &CertificateStatus<'_>) -> Step {
    // Roots come first: a certificate of a new root can only be used by a node that trusts that root.
    let has_new_roots = !status.cluster_roots.is_empty() && status.cluster_roots != status.trusted;
    if has_new_roots {
        return Step::TrustRoots;
    }
    if !(status.from_ms..status.until_ms).contains(&status.now_ms) {
        return renew_unless_just_renewed(status, Due::OutOfTime);
    }
    if status.cluster_issuing.is_some() && status.cluster_issuing != status.issuing {
        return Step::Renew { due: Due::Root };
    }
    if status.now_ms >= status.renew_at_ms {
        return renew_unless_just_renewed(status, Due::Age);
    }
    Step::Wait { for_ms: status.renew_at_ms - status.now_ms }
}

fn renew_unless_just_renewed(status: &CertificateStatus<'_>, due: Due) -> Step {
    // `u64::MAX` does not mean forever: the caller limits each wait and then asks again.
    if status.renewed_recently { Step::Wait { for_ms: u64::MAX } } else { Step::Renew { due } }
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
            cluster_roots: "",
            trusted: "old".into(),
            issuing: OLD,
            cluster_issuing: None,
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
            cluster_roots: "old+new",
            cluster_issuing: NEW,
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
