//! `info`: shows this node and the cluster. The part about the node needs no manager.

use crate::args::swarm::InfoArgs;
use crate::client::{Client, Target, call, within};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::info::{InfoObject, is_manager};
use crate::stdio::print;
use std::time::Duration;
use swarm_proto::v1;

/// Time for the cluster's part. A manager without a quorum responds late, and this node's own part must not wait for it.
const CLUSTER_DEADLINE: Duration = Duration::from_secs(3);

pub async fn run(target: &Target, args: InfoArgs) -> Result<(), CliError> {
    let printer = Printer::<InfoObject>::one(&args.output)?;
    let client = Client::connect(target).await?;
    if !target.is_one_daemon() {
        let cluster = call(client.control().get_cluster(v1::GetClusterRequest {})).await?;
        return print(&printer.object(InfoObject::of_cluster(cluster))?);
    }
    let info = call(client.membership()?.info(v1::InfoRequest {})).await?;
    if !is_manager(info.state, info.role) {
        return print(&printer.object(InfoObject::new(info, None))?);
    }
    let response = within(CLUSTER_DEADLINE, client.control().get_cluster(v1::GetClusterRequest {})).await;
    let cluster = response.map(tonic::Response::into_inner).map_err(|e| e.to_string());
    print(&printer.object(InfoObject::new(info, Some(cluster)))?)
}
