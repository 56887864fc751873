//! `user rm`: removes users.

use crate::args::user::UserRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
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
        let request = v1::RemoveUserRequest { reference: reference.clone(), request_id: request_id()? };
        if let Some(removed) = errors.ok(call(client.control().remove_user(request)).await) {
            print(&format!("{}\n", changed(&removed.name, &removed.id, reference)))?;
        }
    }
    errors.finish()
}
