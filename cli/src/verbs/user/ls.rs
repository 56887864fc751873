//! `user ls`: lists the users.

use crate::args::user::UserLsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, access::UserRow};
use crate::stdio::print;
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserLsArgs) -> Result<(), CliError> {
    let printer = Printer::<UserRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let response =
        call_allowing_stale(client.control().list_users(allowing_stale(v1::ListUsersRequest {}))).await?;
    let rows: Vec<_> = response.users.into_iter().map(UserRow::new).collect();
    print(&printer.rows(&rows, true)?)
}
