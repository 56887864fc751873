//! The location of a restic repository, with its credentials.
//!
//! Nodes run restic as root with these values. Locations and variables that would make it run other programs are rejected, because a
//! node may allow its managers only unprivileged tasks.

use crate::{KeyText, is_control_character};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use serde::{Deserialize, Serialize};

const PASSWORD_VARIABLE: &str = "RESTIC_PASSWORD";
pub const SSH_KEY_VARIABLE: &str = "SSH_PRIVATE_KEY";
pub const SSH_KNOWN_HOSTS_VARIABLE: &str = "SSH_KNOWN_HOSTS";

const LOCATION_PREFIXES: [&str; 8] = ["/", "s3:", "sftp:", "rest:", "b2:", "azure:", "gs:", "swift:"];
const VARIABLE_PREFIXES: [&str; 7] = ["AWS_", "B2_", "AZURE_", "GOOGLE_", "OS_", "ST_", "RESTIC_REST_"];
const VARIABLES: [&str; 9] = [
    PASSWORD_VARIABLE,
    SSH_KEY_VARIABLE,
    SSH_KNOWN_HOSTS_VARIABLE,
    "RESTIC_COMPRESSION",
    "RESTIC_PACK_SIZE",
    "SSL_CERT_FILE",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
];
const MAX_BYTES: usize = 32 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    /// As for restic's `--repo`. A URL may have a password.
    pub location: KeyText,
    pub environment: BTreeMap<String, KeyText>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RepositoryError {
    #[error(
        "invalid backup repository; use an absolute path, or begin it with s3:, sftp:, rest:, b2:, azure:, gs: or swift:"
    )]
    Location,
    #[error("invalid SFTP repository; write it as sftp:USER@HOST:/PATH or sftp://USER@HOST:PORT//PATH")]
    Sftp,
    #[error(
        "the backup credentials need RESTIC_PASSWORD, with one line of 8 to 1024 bytes; `openssl rand -hex 20` prints a good one"
    )]
    Password,
    #[error(
        "the backup credentials cannot have the variable {0:?}; set only RESTIC_PASSWORD and those of the storage, such as AWS_ACCESS_KEY_ID"
    )]
    Variable(String),
    #[error(
        "SSH_PRIVATE_KEY and SSH_KNOWN_HOSTS work only together, and only for an sftp: repository; `ssh-keyscan HOST` prints the known hosts"
    )]
    Ssh,
    #[error("the backup credentials are larger than {} bytes", MAX_BYTES)]
    TooLarge,
}

impl Repository {
    pub fn check(&self) -> Result<(), RepositoryError> {
        let location = self.location.0.as_str();
        let bytes: usize = self.environment.iter().map(|(name, value)| name.len() + value.0.len()).sum();
        if bytes + location.len() > MAX_BYTES {
            return Err(RepositoryError::TooLarge);
        }
        let has_prefix = |prefix: &&str| location.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty());
        if !LOCATION_PREFIXES.iter().any(has_prefix) || location.contains(is_control_character) {
            return Err(RepositoryError::Location);
        }
        let is_sftp = location.starts_with("sftp:");
        if is_sftp && self.ssh_destination().is_none() {
            return Err(RepositoryError::Sftp);
        }
        if let Some(name) = self.environment.keys().find(|name| !is_allowed(name)) {
            return Err(RepositoryError::Variable(name.clone()));
        }
        if !(8..=1024).contains(&self.password().len()) || self.password().contains(['\r', '\n']) {
            return Err(RepositoryError::Password);
        }
        match [SSH_KEY_VARIABLE, SSH_KNOWN_HOSTS_VARIABLE].map(|name| self.environment.contains_key(name)) {
            [false, false] => Ok(()),
            [true, true] if is_sftp => Ok(()),
            _ => Err(RepositoryError::Ssh),
        }
    }

    pub fn password(&self) -> &str {
        self.environment.get(PASSWORD_VARIABLE).map_or("", |password| &password.0)
    }

    pub fn is_directory(&self) -> bool {
        self.location.0.starts_with('/')
    }

    /// `ssh://[USER@]HOST[:PORT]` for an SFTP repository.
    pub fn ssh_destination(&self) -> Option<String> {
        let rest = self.location.0.strip_prefix("sftp:")?;
        let (login, _) =
            rest.strip_prefix("//").map_or_else(|| rest.split_once(':'), |url| url.split_once('/'))?;
        let is_plain = login.chars().all(|c| c.is_ascii_alphanumeric() || "@.-_:[]".contains(c));
        let has_names = login.split('@').all(|name| !name.is_empty() && !name.starts_with('-'));
        (is_plain && has_names).then(|| format!("ssh://{login}"))
    }

    /// The location without a password.
    pub fn shown(&self) -> String {
        self.without_url_password(&self.location.0)
    }

    /// Removes the credentials from a message.
    pub fn redact(&self, text: &str) -> String {
        let is_secret =
            |name: &str| ["PASSWORD", "KEY", "SECRET", "TOKEN", "SAS"].iter().any(|word| name.contains(word));
        let secrets = self.environment.iter().filter(|(name, value)| is_secret(name) && !value.0.is_empty());
        secrets.fold(self.without_url_password(text), |text, (_, value)| text.replace(&value.0, "***"))
    }

    fn without_url_password(&self, text: &str) -> String {
        let login = self.location.0.split_once("://").and_then(|(_, url)| url.rsplit_once('@'));
        match login.and_then(|(login, _)| login.split_once(':')) {
            Some((_, password)) => text.replace(&format!(":{password}@"), ":***@"),
            None => text.to_string(),
        }
    }
}

/// The files of AWS's tools can name a program that supplies the credentials.
fn is_allowed(name: &str) -> bool {
    let is_of_storage =
        VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) && !name.ends_with("_FILE");
    (VARIABLES.contains(&name) || is_of_storage)
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn repository(location: &str, more: &[(&str, &str)]) -> Repository {
        let variables = [(PASSWORD_VARIABLE, "long enough")].iter().chain(more);
        let environment =
            variables.map(|(name, value)| (name.to_string(), KeyText(value.to_string()))).collect();
        Repository { location: KeyText(location.into()), environment }
    }

    #[test]
    fn nothing_that_runs_another_program_is_accepted() {
        assert_eq!(repository("s3:host/bucket", &[("AWS_ACCESS_KEY_ID", "a")]).check(), Ok(()));
        for name in ["LD_PRELOAD", "PATH", "RESTIC_PASSWORD_COMMAND", "AWS_SHARED_CREDENTIALS_FILE"] {
            assert_eq!(
                repository("/srv", &[(name, "a")]).check(),
                Err(RepositoryError::Variable(name.into()))
            );
        }
        assert_eq!(repository("rclone:a:b", &[]).check(), Err(RepositoryError::Location));
        for location in ["sftp:-oa:/b", "sftp:a b:/c", "sftp:a@-b:/c", "sftp:host"] {
            assert_eq!(repository(location, &[]).check(), Err(RepositoryError::Sftp));
        }
    }

    #[test]
    fn both_forms_of_sftp_give_a_destination() {
        assert_eq!(repository("sftp:a@b:/c", &[]).ssh_destination().unwrap(), "ssh://a@b");
        assert_eq!(repository("sftp://a@[::1]:23//c", &[]).ssh_destination().unwrap(), "ssh://a@[::1]:23");
    }

    #[test]
    fn messages_have_no_credentials() {
        let repository = repository("rest:https://me:hunter2@host/", &[("AWS_DEFAULT_REGION", "eu")]);
        assert_eq!(repository.shown(), "rest:https://me:***@host/");
        assert_eq!(repository.redact("me:hunter2@host, long enough, eu"), "me:***@host, ***, eu");
    }
}
