//! `volume forget`: removes the record of which node holds a volume.

use crate::args::volume::VolumeForgetArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::stdio::print;
use swarm_proto::v1;

pub async fn run(target: &Target, args: VolumeForgetArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::ForgetVolumeRequest {
        name: args.name.clone(),
        node: args.node.unwrap_or_default(),
        request_id: request_id()?,
    };
    call(client.control().forget_volume(request))
        .await
        .map_err(|error| error.with_help_if_not_found(list_help::VOLUMES))?;
    print(&format!("Forgot volume {}. Its data was not deleted.\n", args.name))
}
