//! `version`: prints the versions of the client and the daemon. As in Docker, the client's is printed even if the daemon is unreachable.

use crate::args::connection::Selection;
use crate::args::swarm::VersionArgs;
use crate::client::{Client, Target, call, within};
use crate::error::CliError;
use crate::render::Printer;
use crate::render::version::{ServerVersion, VersionObject};
use crate::stdio::print;
use std::time::Duration;
use swarm_proto::v1;

/// A manager without a quorum responds late, and the versions must not wait for the feature level.
const CLUSTER_DEADLINE: Duration = Duration::from_secs(3);

pub async fn run(selection: Selection, args: &VersionArgs) -> Result<(), CliError> {
    let printer = Printer::<VersionObject>::one(&args.output)?;
    let target = Target::resolve(selection);
    let context = target.iter().flat_map(|target| &target.context).map(ToString::to_string).collect();
    let (server, result) = match async { read_server(&target?).await }.await {
        Ok(server) => (Some(server), Ok(())),
        Err(error) => (None, Err(error)),
    };
    print(&printer.object(VersionObject::new(context, server))?)?;
    result
}

async fn read_server(target: &Target) -> Result<ServerVersion, CliError> {
    let client = Client::connect_for_display(target).await?;
    let (version, hostname) = if target.uses_identity() {
        let node = responding_manager(&client).await?;
        (node.version, node.hostname)
    } else {
        let info = call(client.daemon().info(v1::InfoRequest {})).await?;
        (info.version, info.hostname)
    };
    let overview = within(CLUSTER_DEADLINE, client.control().get_cluster(v1::GetClusterRequest {})).await;
    let cluster = overview.ok().and_then(|overview| overview.into_inner().cluster);
    Ok(ServerVersion { version, hostname, feature_level: cluster.map(|cluster| cluster.feature_level) })
}

/// A manager does not say which node it is. If the client uses another address than the advertised one, the leader stands in.
async fn responding_manager(client: &Client) -> Result<v1::Node, CliError> {
    let address = client.manager();
    let rank = |manager: &v1::ManagerInfo| {
        (Some(&manager.addr) == address.as_ref(), manager.reachability() == v1::Reachability::Leader)
    };
    let managers = client.nodes().await?.into_iter().filter(|node| node.role() == v1::Role::Manager);
    let best = managers.max_by_key(|node| node.manager.as_ref().map(rank));
    best.ok_or_else(|| CliError::Failed("the cluster lists no manager".into()))
}
