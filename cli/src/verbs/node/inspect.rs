//! `node inspect`: shows nodes in full.

use super::resolve;
use crate::args::node::NodeInspectArgs;
use crate::client::{Client, Target, allowing_stale, call_allowing_stale};
use crate::error::{CliError, list_help};
use crate::render::{Printer, node::NodeObject};
use crate::stdio::{ErrorReport, print};
use swarm_proto::v1;

pub async fn run(target: &Target, args: NodeInspectArgs) -> Result<(), CliError> {
    let printer = Printer::<NodeObject>::inspect(&args.output.flags, args.output.pretty)?;
    let client = Client::connect(target).await?;
    let (mut found, mut errors) = (Vec::new(), ErrorReport::with_not_found_help(list_help::NODES));
    for reference in args.nodes {
        if errors.should_stop() {
            break;
        }
        found.extend(errors.ok(get(&client, reference).await));
    }
    print(&printer.objects(&found)?)?;
    errors.finish()
}

async fn get(client: &Client, reference: String) -> Result<NodeObject, CliError> {
    let reference = resolve(client, &reference).await?;
    let response =
        call_allowing_stale(client.control().get_node(allowing_stale(v1::GetNodeRequest { reference })))
            .await?;
    Ok(NodeObject::new(response.node.unwrap_or_default(), response.endpoints))
}
