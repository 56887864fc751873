//! `join`: makes this host a member of a cluster.

use crate::args::swarm::{JoinArgs, TokenArgs};
use crate::client::{Client, Target, call_as_typed};
use crate::error::{CliError, split_next_step};
use crate::stdio::{print, print_warnings, say};
use std::future::Future;
use std::io::IsTerminal;
use std::path::Path;
use std::time::Duration;
use swarm_identity::{FileError, GivenFile, read_bounded};
use swarm_model::pasted::JOIN_TOKEN;
use swarm_model::text::decode;
use swarm_proto::v1;

pub async fn run(target: &Target, args: JoinArgs) -> Result<(), CliError> {
    let request = v1::JoinRequest {
        token: token(args.token)?,
        remote_addrs: args.managers,
        advertise_addr: args.addresses.advertise_addr.unwrap_or_default(),
        listen_addr: args.addresses.listen_addr.unwrap_or_default(),
        data_path_addr: args.addresses.data_path_addr.unwrap_or_default(),
        data_path_advertise_addr: args.addresses.data_path_advertise_addr.unwrap_or_default(),
        availability: v1::Availability::from(args.addresses.availability).into(),
        labels: args.addresses.labels.into_iter().collect(),
    };
    let client = Client::connect(target).await?;
    let mut local = client.membership()?;
    let response = wait_with_notice(call_as_typed(local.join(request))).await?;
    if response.pending {
        return Err(pending(&response.message));
    }
    print_warnings(&response.warnings);
    match v1::Role::try_from(response.role) {
        Ok(v1::Role::Manager) => print("This node joined a swarm as a manager.\n"),
        _ => print("This node joined a swarm as a worker.\n"),
    }
}

fn pending(last_error: &str) -> CliError {
    let why =
        if last_error.is_empty() { "no manager responded in time" } else { last_error.trim_end_matches('.') };
    let firewall =
        "if no manager responds, check the address and that firewalls allow its TCP port (2377 by default)";
    let (cause, step) = split_next_step(why).unwrap_or((why, firewall));
    CliError::Unavailable(format!("{cause}. The attempt to join continues in the background"))
        .with_next_steps(step)
        .with_help("`swarmctl info` shows the attempt's status, and `swarmctl leave` cancels it")
}

fn token(args: TokenArgs) -> Result<String, CliError> {
    let malformed = |e| CliError::NotPermitted(format!("join token is malformed: {e}"));
    let Some(path) = args.token_file else {
        return JOIN_TOKEN.find(&args.token.unwrap_or_default()).map_err(malformed);
    };
    let failed = |e| CliError::Failed(format!("cannot read the token from {}: {e}", path.display()));
    JOIN_TOKEN.find(&read(&path).map_err(failed)?).map_err(malformed)
}

fn read(path: &Path) -> Result<String, FileError> {
    if path.as_os_str() == "-" {
        return Ok(decode(&read_bounded(std::io::stdin())?)?.into_owned());
    }
    let file = GivenFile::open(path)?;
    if let Some(mode) = file.exposed_mode() {
        say(&exposed(path, mode));
    }
    Ok(decode(&file.read()?)?.into_owned())
}

/// The warning about a token file that others can read. Unlike an identity file, such a token file is not rejected, because a token can be
/// rotated or revoked.
fn exposed(path: &Path, mode: u32) -> String {
    format!(
        "warning: the token in {} can be read by other users (mode {mode:04o}); set the mode to 0600, and rotate or revoke the token if someone \
         else may have read it",
        path.display()
    )
}

/// Waits for the response, and prints a message at a terminal if that takes more than a second.
async fn wait_with_notice<T>(request: impl Future<Output = T>) -> T {
    let mut request = std::pin::pin!(request);
    if std::io::stderr().is_terminal() {
        match tokio::time::timeout(Duration::from_secs(1), &mut request).await {
            Ok(response) => return response,
            Err(_) => say("waiting for the cluster to respond…"),
        }
    }
    request.await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_file_that_others_can_read_gives_a_warning() {
        let said = exposed(Path::new("/etc/token"), 0o644);
        assert!(
            said.contains("/etc/token") && said.contains("mode 0644") && said.contains("revoke"),
            "{said}"
        );
    }
}
