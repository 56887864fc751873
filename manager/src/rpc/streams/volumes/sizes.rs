//! Asks nodes for the sizes of the volumes in a list.

use super::node::{NodeVolume, receive};
use crate::access::Authorized;
use crate::rpc::ManagerContext;
use crate::rpc::streams::budget::Holder;
use futures::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use swarm_model::is_plain_volume_name;
use swarm_proto::v1::{self, VolumeStatus, node_volume_request::Action};
use tokio::time::{Instant, timeout_at};

const DEADLINE: Duration = Duration::from_secs(4);
const PARALLEL_NODES: usize = 64;

/// The volumes of a node that does not respond in time get no size.
pub async fn add_sizes(
    ctx: &ManagerContext,
    permit: &Authorized<v1::ListVolumesRequest>,
    volumes: &mut [v1::Volume],
) {
    let holder = Holder::of(permit.caller(), permit.caller_role());
    let mut by_node: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for volume in volumes
        .iter()
        .filter(|volume| !matches!(volume.status(), VolumeStatus::NodeDown | VolumeStatus::NodeGone))
    {
        by_node.entry(volume.node.clone()).or_default().insert(volume.name.clone());
    }
    let deadline = Instant::now() + DEADLINE;
    let requests: Vec<_> =
        by_node.into_iter().map(|(node, names)| measure(ctx, holder, node, names)).collect();
    let mut responses = futures::stream::iter(requests).buffer_unordered(PARALLEL_NODES);
    let mut measured: BTreeMap<String, v1::VolumeSizes> = BTreeMap::new();
    while let Ok(Some(response)) = timeout_at(deadline, responses.next()).await {
        measured.extend(response);
    }
    for volume in volumes {
        let Some(of_node) = measured.get(&volume.node) else { continue };
        volume.size = of_node.sizes.get(&volume.name).copied();
        // Only its node can fill in the placeholders of a name.
        let is_missing = of_node.missing.contains(&volume.name) && is_plain_volume_name(&volume.name);
        if is_missing && volume.status() == VolumeStatus::Unused {
            volume.set_status(VolumeStatus::Missing);
        }
    }
}

async fn measure(
    ctx: &ManagerContext,
    holder: Holder,
    node: String,
    names: BTreeSet<String>,
) -> Option<(String, v1::VolumeSizes)> {
    let request = Action::Measure(v1::MeasureVolumes { names: names.into_iter().collect() });
    let mut stream =
        NodeVolume { ctx, node: node.parse().ok()?, name: "" }.open_as(holder, request).await.ok()?;
    Some((node, receive(&mut stream).await.ok()?))
}
