//! `user rm`: removes users.

use crate::args::user::UserRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, exit, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::USERS);
    for reference in &args.users {
        if errors.should_stop() {
            break;
        }
        if let Some(removed) = errors.ok(remove(&client, reference, args.force).await) {
            print(&format!("{}\n", changed(&removed.name, &removed.id, reference)))?;
        }
    }
    errors.finish()
}

async fn remove(client: &Client, reference: &str, force: bool) -> Result<v1::RemoveUserResponse, CliError> {
    if !force && is_last_way_in(client, reference).await? {
        return Err(CliError::Failed(format!(
            "user \"{reference}\" is you and the last admin, so removing it would lock you out"
        ))
        .with_help("for a new identity, run `swarmctl user renew`")
        .with_help("if you can log in to a manager's host, use `--force`"));
    }
    let request = v1::RemoveUserRequest { reference: reference.to_owned(), request_id: request_id()? };
    call(client.control().remove_user(request)).await
}

async fn is_last_way_in(client: &Client, reference: &str) -> Result<bool, CliError> {
    if client.identity().is_none() {
        return Ok(false);
    }
    let users = match super::list(client).await {
        // The removal gets the same rejection, and is recorded in the audit log.
        Err(error) if error.exit_code() == exit::NOT_PERMITTED => return Ok(false),
        users => users?,
    };
    let Some(own) = super::own_user(client, &users) else { return Ok(false) };
    let admins = users
        .iter()
        .filter(|user| user.role() == v1::UserRole::Admin && user.state() == v1::TokenState::Valid);
    Ok(admins.eq([&own]) && (own.id == reference || own.name.eq_ignore_ascii_case(reference)))
}
