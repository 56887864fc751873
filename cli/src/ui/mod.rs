//! `ui`: a page that shows the cluster in a browser on this host.
//!
//! The page reads the cluster through this command, with the connection and the permissions that the command has. Managers need no port for it.

mod gate;
mod logs;
mod releases;
mod site;

use crate::args::ui::UiArgs;
use crate::client::Target;
use crate::error::CliError;
use crate::live::{
    Follower, INTERVAL, Model, Rates, SharedModel, Traffic, TrafficReader, poll_hosts, poll_site_traffic,
    poll_usage,
};
use crate::stdio::print;
use site::Site;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use swarm_proto::v1::NodeState;
use tokio::time::{MissedTickBehavior, interval};

/// Serves the page until the command is interrupted.
pub async fn run(target: &Target, args: &UiArgs) -> Result<(), CliError> {
    let model = Arc::new(SharedModel::new(Model::new(target.name()).with_history()));
    let follower = Follower::start(target, &model).await?;
    let site = Site::bind(args.port, model.clone()).await?;
    print(&format!(
        "Open this URL in a browser on this host. It works once.\n    {}\nPress Ctrl-C to stop.\n",
        site.address()
    ))?;
    tokio::select! {
        never = follower.run(target) => match never {},
        never = site.serve() => match never {},
        never = poll_usage(&model, || model.has_subscribers()) => match never {},
        never = releases::poll_releases(&model) => match never {},
        never = poll_site_traffic(&model) => match never {},
        never = poll_hosts(&model) => match never {},
        never = read_traffic(&model) => match never {},
    }
}

/// Polls the nodes for their traffic while a page is open.
async fn read_traffic(model: &SharedModel) -> Infallible {
    let (mut traffic, mut seconds) = (TrafficReader::default(), interval(INTERVAL));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            Some(()) = traffic.next() => {}
            _ = seconds.tick() => match model.client() {
                Some(client) if model.has_subscribers() => {
                    let (nodes, rates) =
                        model.read(|model| (nodes_to_poll(model), active_rates(model, &traffic.rates)));
                    model.change(|model| model.set_traffic(rates));
                    traffic.poll(&client, nodes);
                }
                // While no page is open, nothing is polled, and earlier readings are dropped.
                _ => traffic = TrafficReader::default(),
            },
        }
    }
}

/// The nodes that are ready and have endpoints.
fn nodes_to_poll(model: &Model) -> BTreeSet<String> {
    let is_ready = |id: &&String| {
        let status = model.nodes.get(*id).and_then(|node| node.status.as_ref());
        status.is_some_and(|status| status.state() == NodeState::Ready)
    };
    model.endpoints.values().map(|endpoint| &endpoint.node).filter(is_ready).cloned().collect()
}

fn active_rates(model: &Model, rates: &Rates) -> Traffic {
    let mut active = Traffic::new();
    for (id, endpoint) in &model.endpoints {
        if let Some(rate) = rates.of(&endpoint.node, id)
            && rate.bytes() > 0
        {
            active.insert(id.clone(), [rate.bytes_in, rate.bytes_out]);
        }
    }
    active
}
