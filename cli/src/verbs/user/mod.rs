//! Commands about users.

mod create;
mod identity_file;
mod ls;
mod renew;
mod rm;
mod update;

use crate::args::user::{UserCommand, UserRoleArg};
use crate::client::{Client, Target, call};
use crate::error::CliError;
use swarm_proto::v1;

pub async fn dispatch(target: &Target, command: UserCommand) -> Result<(), CliError> {
    match command {
        UserCommand::Create(args) => create::run(target, args).await,
        UserCommand::Renew(args) => renew::run(target, args).await,
        UserCommand::Update(args) => update::run(target, args).await,
        UserCommand::Ls(args) => ls::run(target, args).await,
        UserCommand::Rm(args) => rm::run(target, args).await,
    }
}

async fn list(client: &Client) -> Result<Vec<v1::User>, CliError> {
    Ok(call(client.control().list_users(v1::ListUsersRequest {})).await?.users)
}

/// The user whose identity this connection uses.
fn own_user(client: &Client, users: &[v1::User]) -> Option<v1::User> {
    let id = client.identity()?.user().user;
    users.iter().find(|user| user.id == id.as_str()).cloned()
}

impl From<UserRoleArg> for v1::UserRole {
    fn from(arg: UserRoleArg) -> Self {
        match arg {
            UserRoleArg::Viewer => Self::Viewer,
            UserRoleArg::Operator => Self::Operator,
            UserRoleArg::Admin => Self::Admin,
            UserRoleArg::Deployer => Self::Deployer,
        }
    }
}
