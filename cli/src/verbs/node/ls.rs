//! `node ls`: lists the nodes of the cluster.

use crate::args::node::NodeLsArgs;
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale};
use crate::error::CliError;
use crate::render::{Printer, node::NodeRow, sort::natural};
use crate::stdio::{print, print_warnings, say};
use crate::verbs::filter;
use std::collections::BTreeMap;
use swarm_proto::v1;

pub async fn run(target: &Target, args: NodeLsArgs) -> Result<(), CliError> {
    let printer = Printer::<NodeRow>::list(&args.output)?;
    let client = Client::connect(target).await?;
    let mut control = client.control();
    let (nodes, own_id) = tokio::try_join!(
        call_allowing_stale(control.list_nodes(allowing_stale(v1::ListNodesRequest {}))),
        own_id(&client)
    )?;
    shared_address_warnings(&nodes.nodes).iter().for_each(|warning| say(warning));
    if !args.output.quiet {
        print_warnings(&nodes.warnings);
    }
    let rows = nodes.nodes.into_iter().map(|node| NodeRow::new(node, &own_id));
    let mut rows: Vec<_> = rows.filter(|row| filter::node(row, &args.output.filters)).collect();
    rows.sort_by(|a, b| natural(&a.hostname, &b.hostname).then_with(|| a.id.cmp(&b.id)));
    print(&printer.rows(&rows)?)?;
    // Problems go on standard error, because a new column would break scripts that parse the table.
    let with_problems: Vec<&str> =
        rows.iter().filter(|row| row.problems > 0).map(|row| row.hostname.as_str()).collect();
    if !with_problems.is_empty() && !args.output.quiet {
        say(&format!("! problems on {}; run `swarmctl doctor` for details", with_problems.join(", ")));
    }
    Ok(())
}

/// The id of this node; empty if a manager is asked over the network.
async fn own_id(client: &Client) -> Result<String, CliError> {
    match client.manager() {
        Some(_) => Ok(String::new()),
        None => Ok(call(client.local()?.info(v1::InfoRequest {})).await?.node),
    }
}

/// A warning for each data-path address that several running nodes use.
fn shared_address_warnings(nodes: &[v1::Node]) -> Vec<String> {
    let is_ready_with_address = |node: &&v1::Node| {
        let state = node.status.as_ref().map(v1::NodeStatus::state);
        state == Some(v1::NodeState::Ready) && !node.data_path_addr.is_empty()
    };
    let mut owners: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for node in nodes.iter().filter(is_ready_with_address) {
        owners.entry(&node.data_path_addr).or_default().push(&node.hostname);
    }
    owners.retain(|_, owners| owners.len() > 1);
    let warning = |(address, mut owners): (&str, Vec<&str>)| {
        owners.sort_by(|a, b| natural(a, b));
        format!(
            "warning: nodes {} advertise the same data-path address {address}, so traffic for one of them goes to another; on all but one, leave \
             the swarm and join again with a unique `--data-path-addr`",
            owners.join(", ")
        )
    };
    owners.into_iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(hostname: &str, address: &str, state: v1::NodeState) -> v1::Node {
        v1::Node {
            hostname: hostname.into(),
            data_path_addr: address.into(),
            status: Some(v1::NodeStatus { state: state.into(), ..v1::NodeStatus::default() }),
            ..v1::Node::default()
        }
    }

    #[test]
    fn running_nodes_with_the_same_address_give_a_warning() {
        use v1::NodeState::{Down, Ready};
        let mut nodes = vec![
            node("n10", "192.0.2.1", Ready),
            node("n2", "192.0.2.1", Ready),
            node("n3", "192.0.2.3", Ready),
            node("n4", "192.0.2.3", Down),
        ];
        let warnings = shared_address_warnings(&nodes);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings.iter().all(|w| w.contains("n2, n10") && w.contains("192.0.2.1")), "{warnings:?}");
        nodes.remove(0);
        assert!(shared_address_warnings(&nodes).is_empty());
    }
}
