//! Reads a user's identity, and explains why a manager does not accept it.
//!
//! The file holds a certificate and its private key. `swarmctl user create` creates the key on the host where it runs, and never sends it.
//! A file that others can read is rejected.

use crate::error::CliError;
use crate::render::time::{Time, ago};
use crate::stdio::say;
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};
use swarm_identity::{DialError, DialErrorKind, GivenFile, UserIdentity, Validity, renew_at};
use swarm_model::text::decode;

#[derive(Debug, Clone)]
pub enum Identity {
    /// The file is read for each connection, so that a running `ui` picks up a new one.
    File(PathBuf),
    Loaded(Arc<UserIdentity>),
}

impl Identity {
    pub fn load(&self) -> Result<Arc<UserIdentity>, CliError> {
        const KIND: &str = "identity file";
        match self {
            Self::Loaded(identity) => Ok(identity.clone()),
            Self::File(path) => {
                let identity = UserIdentity::from_pem(&read_private(path, KIND)?);
                identity.map(Arc::new).map_err(|e| unusable(path, KIND, &e))
            }
        }
    }
}

pub fn warn_before_expiry(identity: &UserIdentity) {
    if let Some(warning) = expiry_warning(identity.validity(), swarm_os::now_ms()) {
        // The warning is printed only once, because `ui` connects again after each failure.
        static ONCE: Once = Once::new();
        ONCE.call_once(|| say(&warning));
    }
}

/// A warning if the certificate is so old that a node would renew its own at that age. Users' certificates are not renewed automatically.
fn expiry_warning(validity: Validity, now_ms: u64) -> Option<String> {
    // Nodes renew at a random time. `u32::MAX` in place of the random number gives the latest of these times.
    let latest_renewal_ms = renew_at(validity, u32::MAX);
    if !(latest_renewal_ms..validity.until_ms).contains(&now_ms) {
        return None;
    }
    Some(format!(
        "warning: this identity expires {}; an admin can renew it with `swarmctl user renew`",
        Time(validity.until_ms).relative_to(now_ms)
    ))
}

/// Reads a text file with a private key. `kind` names the file in errors.
pub fn read_private(path: &Path, kind: &str) -> Result<String, CliError> {
    let file = GivenFile::open(path).map_err(|e| unusable(path, kind, &e))?;
    if let Some(mode) = file.exposed_mode() {
        return Err(CliError::NotPermitted(format!(
            "{kind} \"{}\" is accessible by other users (mode {mode:04o}); run `chmod 0600` on it if you \
             are sure that nobody has read it, otherwise remove the user and create a new one",
            path.display()
        )));
    }
    let bytes = file.read().map_err(|e| unusable(path, kind, &e))?;
    Ok(decode(&bytes).map_err(|e| unusable(path, kind, &e))?.into_owned())
}

fn unusable(path: &Path, kind: &str, cause: &dyn Display) -> CliError {
    CliError::Failed(format!("cannot use {kind} \"{}\": {cause}", path.display()))
}

pub fn dial_error(addr: &str, error: &DialError) -> CliError {
    let message = match error {
        _ if error.has_other_root() => format!(
            "the manager at {addr} and this identity have different root CAs: either the cluster's root CA was replaced since the \
             identity was issued, or that address is not a manager of this cluster; check the address and port, or ask an admin for a new identity \
             (`swarmctl user rm` and `user create`)"
        ),
        DialError::OwnExpired { since_s } => format!(
            "the identity's certificate expired {} according to this host's clock; ask an admin for a new one",
            ago(since_s.saturating_mul(1_000))
        ),
        DialError::ExpiredThere { .. } => {
            format!(
                "the manager at {addr} rejected the identity's certificate: it has expired according to the manager's clock"
            )
        }
        other => other.to_string(),
    };
    match error.kind() {
        DialErrorKind::Usage => CliError::from_message(CliError::Usage, &message),
        DialErrorKind::Unreachable => CliError::from_message(CliError::Unavailable, &message),
        DialErrorKind::Untrusted | DialErrorKind::Refused => {
            CliError::from_message(CliError::NotPermitted, &message)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_that_expires_soon_gives_a_warning() {
        const DAY_MS: u64 = 86_400_000;
        let made_ms = 20_000 * DAY_MS;
        let validity = Validity::starting(made_ms, 90 * DAY_MS);
        assert_eq!(expiry_warning(validity, made_ms + 71 * DAY_MS), None);
        let said = expiry_warning(validity, made_ms + 73 * DAY_MS).unwrap();
        assert!(said.contains("expires in 17 days") && said.contains("user renew"), "{said}");
        // An expired certificate gives no warning here, because connecting fails with an error.
        assert_eq!(expiry_warning(validity, made_ms + 91 * DAY_MS), None);
    }

    #[test]
    fn identity_of_a_replaced_root_is_explained() {
        let addr = || "192.0.2.1:2377".to_owned();
        for error in [
            DialError::ForeignCa { addr: addr() },
            DialError::BadCertificate { addr: addr(), why: "PathLenConstraintViolated".into() },
            DialError::Refused { addr: addr(), why: "it was not issued by that cluster's CA".into() },
        ] {
            let said = dial_error("192.0.2.1:2377", &error);
            assert_eq!(said.exit_code(), 5);
            let said = said.to_string();
            assert!(said.contains("replaced since") && said.contains("user create"), "{said}");
            assert!(!said.contains("PathLen"), "{said}");
        }
        let expired = DialError::ExpiredThere { addr: addr() };
        let said = dial_error("192.0.2.1:2377", &expired);
        assert!(said.to_string().contains("expired") && said.exit_code() == 5, "{said}");
    }
}
