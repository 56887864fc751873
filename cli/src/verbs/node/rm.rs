//! `node rm`: removes nodes from the cluster.

use super::sites::Sites;
use crate::args::node::NodeRmArgs;
use crate::client::{Client, Target, call, request_id};
use crate::error::{CliError, list_help};
use crate::render::words::changed;
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1;

pub async fn run(target: &Target, args: NodeRmArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let mut errors = ErrorReport::with_not_found_help(list_help::NODES);
    for reference in &args.nodes {
        if errors.should_stop() {
            break;
        }
        if let Some(removed) = errors.ok(remove(&client, reference, args.force).await) {
            print(&format!("{}\n", changed(&removed.name, &removed.id, reference)))?;
        }
    }
    errors.finish()
}

async fn remove(client: &Client, reference: &str, force: bool) -> Result<v1::RemoveNodeResponse, CliError> {
    let reference = super::resolve(client, reference).await?;
    super::held_data::warn(client, &reference).await;
    let sites = Sites::of_node(client, &reference).await;
    let request = v1::RemoveNodeRequest { reference, force, request_id: request_id()? };
    let removed = call(client.control().remove_node(request)).await?;
    sites.iter().for_each(Sites::note_removal);
    Ok(removed)
}
