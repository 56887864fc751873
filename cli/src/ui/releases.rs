//! Polls the releases of all stacks while a page is open.

use crate::client::{Client, DEADLINE, allowing_stale, within};
use crate::live::{INTERVAL, Model, SharedModel};
use crate::render::service::labels;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use swarm_model::{RELEASES_LEVEL, stack_name};
use swarm_proto::v1;
use tokio::time::sleep;

const MIN_PAUSE: Duration = Duration::from_secs(5);
/// Each stack costs a request, so a cluster with many stacks is polled less often.
const STACKS_PER_SECOND: usize = 10;

pub async fn poll_releases(model: &SharedModel) -> Infallible {
    loop {
        let Some(client) = model.client().filter(|_| model.has_subscribers()) else {
            sleep(INTERVAL).await;
            continue;
        };
        let stacks = model.read(stacks_with_history);
        let pause = Duration::from_secs((stacks.len() / STACKS_PER_SECOND) as u64).max(MIN_PAUSE);
        // After a failure the page keeps its lists. The follower reports a lost connection.
        if let Some(releases) = read_releases(&client, stacks).await {
            model.change(|model| model.set_releases(releases));
        }
        sleep(pause).await;
    }
}

/// Empty while a manager is too old to keep a history.
fn stacks_with_history(model: &Model) -> BTreeSet<String> {
    if model.cluster.cluster.as_ref().is_none_or(|cluster| cluster.feature_level < RELEASES_LEVEL) {
        return BTreeSet::new();
    }
    let stack_of = |service: &v1::Service| stack_name(&labels(&service.document)).map(str::to_owned);
    model.services.iter().filter_map(stack_of).collect()
}

async fn read_releases(
    client: &Client,
    stacks: BTreeSet<String>,
) -> Option<BTreeMap<String, Vec<v1::Release>>> {
    let (mut control, mut releases) = (client.control(), BTreeMap::new());
    for stack in stacks {
        let request = allowing_stale(v1::ListReleasesRequest { stack: stack.clone() });
        let response = within(DEADLINE, control.list_releases(request)).await.ok()?;
        releases.insert(stack, response.into_inner().releases);
    }
    Some(releases)
}
