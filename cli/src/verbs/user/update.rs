//! `user update`: changes what a deployer may use. The identity stays the same.

use crate::args::user::UserUpdateArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::words::changed;
use crate::stdio::{print, say};
use crate::verbs::level;
use swarm_model::{Grants, USER_UPDATE_LEVEL};
use swarm_proto::v1;

pub async fn run(target: &Target, args: UserUpdateArgs) -> Result<(), CliError> {
    let added = Grants {
        stack: String::new(),
        exec: args.allow_exec,
        networks: args.allow_network.into_iter().collect(),
        ports: args.allow_port.into_iter().collect(),
        volumes: args.allow_volume.into_iter().collect(),
        hosts: args.allow_host.into_iter().collect(),
    };
    let revoked = Grants {
        stack: String::new(),
        exec: args.revoke_exec,
        networks: args.revoke_network.into_iter().collect(),
        ports: args.revoke_port.into_iter().collect(),
        volumes: args.revoke_volume.into_iter().collect(),
        hosts: args.revoke_host.into_iter().collect(),
    };
    let client = Client::connect(target).await?;
    level::require(&client, USER_UPDATE_LEVEL, "`user update`").await?;
    let request = v1::UpdateUserRequest {
        reference: args.name.clone(),
        added: Some((&added).into()),
        revoked: Some((&revoked).into()),
        request_id: request_id()?,
    };
    let response = call(client.control().update_user(request)).await;
    let user =
        response.map_err(|error| error.with_help_if_not_found(list_help::USERS))?.user.unwrap_or_default();
    if (Grants { exec: false, ..revoked }) != Grants::default() {
        say("note: running services keep what they use; the change applies to the deployer's next deploy");
    }
    print(&format!("{}\n", changed(&user.name, &user.id, &args.name)))
}
