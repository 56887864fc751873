//! `volume adopt`: gives a node the volumes of a former node.

use crate::args::volume::VolumeAdoptArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::stdio::{print, print_warnings};
use swarm_proto::v1;

pub async fn run(target: &Target, args: VolumeAdoptArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::AdoptVolumesRequest {
        node: args.node,
        from: args.from.unwrap_or_default(),
        request_id: request_id()?,
    };
    let adopted = call(client.control().adopt_volumes(request)).await?;
    print_warnings(&adopted.warnings);
    let line = |name: &String| format!("Node {} adopted volume {name}.\n", adopted.hostname);
    print(&adopted.names.iter().map(line).collect::<String>())
}
