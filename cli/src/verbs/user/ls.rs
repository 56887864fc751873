//! `user ls`: lists the users.

use crate::args::user::UserLsArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, access::UserRow};
use crate::stdio::print;
use crate::verbs::filter;
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserLsArgs) -> Result<(), CliError> {
    let printer = Printer::<UserRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let response =
        call_allowing_stale(client.control().list_users(allowing_stale(v1::ListUsersRequest {}))).await?;
    let users = response.users.into_iter().filter(|user| filter::user(user, &args.output.filters));
    let rows: Vec<_> = users.map(UserRow::new).collect();
    print(&printer.rows(&rows)?)
}
