//! `ca`: shows or replaces the root CA.

use super::check;
use super::progress::Progress;
use crate::args::ca::CaArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::error::exit::INTERRUPTED;
use crate::render::words;
use crate::stdio::{print, say};
use crate::verbs::confirm;
use std::path::Path;
use std::time::Duration;
use swarm_identity::{FileError, GivenFile, NodeKey, certificate_alone};
use swarm_model::SettingsChange;
use swarm_model::pem::certificates;
use swarm_proto::v1;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub async fn run(target: &Target, args: CaArgs) -> Result<(), CliError> {
    check(&SettingsChange { cert_expiry_ms: args.cert_expiry, ..SettingsChange::default() })?;
    let client = Client::connect(target).await?;
    if args.rotate {
        confirm_loss_of_access(&client).await?;
        let request = v1::RotateRootRequest {
            ca_cert: args.ca_cert.as_deref().map(certificate).transpose()?.unwrap_or_default(),
            ca_key: args.ca_key.as_deref().map(key).transpose()?.unwrap_or_default(),
            cert_expiry_ms: args.cert_expiry,
            request_id: request_id()?,
            ..Default::default()
        };
        call(client.control().rotate_root(request)).await?;
        if args.detach {
            say(
                "The rotation continues in the background. `swarmctl ca` and `swarmctl info` show its progress.",
            );
            return Ok(());
        }
        follow(&client, args.quiet).await?;
        describe_invalidated(&client).await?.lines().for_each(say);
    }
    let response = client.overview().await?;
    if let Some(rotation) = &response.rotation {
        say(&format!("Root rotation {}", words::rotation_progress(rotation)));
    }
    // A manager of an older release may send the key too. Only the certificates are printed.
    print(&certificates(&response.cluster.unwrap_or_default().root_ca_cert))
}

/// Scripts are only warned.
async fn confirm_loss_of_access(client: &Client) -> Result<(), CliError> {
    if client.identity().is_none() {
        return Ok(());
    }
    say(
        "warning: the rotation ends every identity, including yours; to create a new one, you need a login on a manager's host",
    );
    if confirm::is_possible() { confirm::to_continue().await } else { Ok(()) }
}

/// Describes the join tokens and users that became invalid with the old root CA.
async fn describe_invalidated(client: &Client) -> Result<String, CliError> {
    let mut control = client.control();
    let tokens = call(control.list_join_tokens(v1::ListJoinTokensRequest {})).await?.tokens;
    let users = call(control.list_users(v1::ListUsersRequest {})).await?.users;
    let tokens = tokens.iter().filter(|token| token.state() == v1::TokenState::OldRoot).count();
    let users = users.iter().filter(|user| user.state() == v1::TokenState::OldRoot).count();
    Ok(invalidated_message(tokens, users))
}

fn invalidated_message(tokens: usize, users: usize) -> String {
    let join_commands_line = "The old root CA was removed, so earlier join commands no longer work. Run `swarmctl join-token` to print new ones.";
    let tokens_line = match tokens {
        0 => String::new(),
        count => format!(
            "\nJoin tokens that no longer work: {count}; see `join-token ls`, then replace them with `join-token revoke` and `join-token create`."
        ),
    };
    let users_line = match users {
        0 => String::new(),
        count => format!(
            "\nUsers whose identities are rejected from now on: {count}; see `user ls`, then recreate them with `user rm` and `user create`."
        ),
    };
    format!("{join_commands_line}{tokens_line}{users_line}")
}

/// Waits until the old root CA is gone. Ends early on Ctrl-C, or without a terminal when there is no progress.
async fn follow(client: &Client, quiet: bool) -> Result<(), CliError> {
    let mut progress = Progress::new(quiet);
    tokio::select! {
        ended = watch(client, &mut progress) => return ended,
        _ = tokio::signal::ctrl_c() => {}
    }
    progress.interrupted();
    Err(CliError::Ended(INTERRUPTED))
}

async fn watch(client: &Client, progress: &mut Progress) -> Result<(), CliError> {
    loop {
        match client.overview().await?.rotation {
            None => {
                progress.done();
                return Ok(());
            }
            Some(rotation) => progress.show(&rotation)?,
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Reads a certificate from a file that may also hold its key.
pub(super) fn certificate(path: &Path) -> Result<String, CliError> {
    let file = GivenFile::open(path).and_then(GivenFile::read).map_err(|e| unreadable(path, &e))?;
    certificate_alone(&file).map_err(|e| unusable(path, &e))
}

/// Reads a key from a file, and returns it in the format that all releases read.
fn key(path: &Path) -> Result<String, CliError> {
    let file = GivenFile::open(path).and_then(GivenFile::read).map_err(|e| unreadable(path, &e))?;
    let key = NodeKey::from_pem(&file).and_then(|key| key.to_pem());
    key.map(|pem| pem.to_string()).map_err(|e| unusable(path, &e))
}

fn unreadable(path: &Path, error: &FileError) -> CliError {
    CliError::Failed(format!("cannot read {}: {error}", path.display()))
}

fn unusable(path: &Path, error: &dyn std::fmt::Display) -> CliError {
    CliError::Failed(format!("cannot use {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_and_key_are_read_from_one_file() {
        const CERT: &str = "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n";
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("both.pem");
        let secret = NodeKey::generate().unwrap().to_pem().unwrap();
        std::fs::write(&path, format!("\u{feff}{}{}", *secret, CERT.replace('\n', "\r\n"))).unwrap();
        assert_eq!(certificate(&path).unwrap(), CERT);
        assert_eq!(key(&path).unwrap(), *secret);
        std::fs::write(&path, "").unwrap();
        let said = certificate(&path).unwrap_err().to_string();
        assert!(said.contains("both.pem") && said.contains("empty"), "{said}");
    }

    #[test]
    fn invalid_tokens_and_users_are_counted() {
        assert!(
            invalidated_message(0, 0).contains("join-token") && !invalidated_message(0, 0).contains("Users")
        );
        let said = invalidated_message(2, 1);
        assert!(
            said.contains("no longer work: 2; see `join-token ls`")
                && said.contains("from now on: 1; see `user ls`")
        );
    }
}
