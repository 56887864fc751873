//! Raises the cluster's feature level, which permits the commands of newer releases, once every manager knows them.
//!
//! The command that raises the level also carries the leader's values of newer fields (`LeaderRecords`), and every
//! manager adopts them. A manager that was older until now did not know these fields and dropped them from its
//! snapshot. Without the leader's values, its replicated state would differ from that of the other managers.

use super::backoff::Backoff;
use crate::peers::survey;
use crate::rpc::ManagerContext;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;
use swarm_model::{GROWTH_LEVEL, Lineage, LineageRelation, Node, NodeId};
use swarm_raft::Status;
use swarm_state::{Command, LeaderRecords, State, routes_to_avoid};

/// The managers that respond, and the recorded feature level of each node that reads the log. While these stay the
/// same, asking the managers again seldom tells anything new.
pub type KnownLevels = (BTreeSet<NodeId>, BTreeMap<NodeId, u32>);

/// Proposes a higher level if all managers know it.
pub async fn raise(ctx: &ManagerContext, status: &Status, backoff: &mut Backoff<KnownLevels>) {
    let own_level = ctx.peers.features;
    let can_be_raised =
        ctx.replica.read(|state| state.cluster().is_some_and(|cluster| cluster.feature_level < own_level));
    if !can_be_raised {
        return;
    }
    let heard = crate::peers::voter_nodes(status, &status.heard);
    let recorded_levels = |state: &State| {
        state.nodes().filter(|node| node.reads_log()).map(|node| (node.id, node.features)).collect()
    };
    if !backoff.try_begin((heard.clone(), ctx.replica.read(recorded_levels)), Instant::now()) {
        return;
    }
    let me = ctx.me().node;
    // This manager reports only its level. `next_feature_level` reads its lineage from the state.
    let no_lineage = Lineage::default();
    let mut reports = vec![ManagerReport { node: me, lineage: no_lineage, features: own_level }];
    // Each manager is asked for its level, because this manager's record may be wrong. It is too low if this manager
    // had an older release until now, which dropped the field. It is too high if the other manager was rolled back.
    let responses = survey::survey_managers(&ctx.peers, |node| node != me && heard.contains(&node)).await;
    for (peer, response) in responses {
        reports.push(ManagerReport {
            node: peer.node,
            lineage: survey::lineage_of(&response),
            features: response.features,
        });
    }
    let Some((level, mut leader_records)) =
        ctx.replica.read(|state| next_feature_level(state, &reports, own_level))
    else {
        return;
    };
    let settings = ctx.replica.read(|state| state.cluster().map(|cluster| cluster.settings.clone()));
    if let Some(settings) = settings.filter(|_| level >= GROWTH_LEVEL) {
        leader_records.routes = routes_to_avoid(&(ctx.host_routes)(), &[], &settings);
    }
    match ctx.propose_own(Command::SetFeatureLevel { level, leader_records: Some(leader_records) }).await {
        Ok(_) => tracing::info!(level, "every manager supports this feature level"),
        Err(e) => tracing::debug!(level, reason = %e, "could not raise the feature level yet"),
    }
}

/// A manager's report about itself.
#[derive(Debug, Clone)]
pub struct ManagerReport {
    pub node: NodeId,
    pub lineage: Lineage,
    /// The manager's feature level. 0 if it did not report one.
    pub features: u32,
}

/// The next level and the values that all managers adopt with it. `own`: the level that this manager knows. Managers
/// that are still joining Raft count already, because they will have to read the log.
pub fn next_feature_level(
    state: &State,
    reports: &[ManagerReport],
    own: u32,
) -> Option<(u32, LeaderRecords)> {
    let cluster = state.cluster()?;
    let reported_levels: BTreeMap<NodeId, u32> = reports
        .iter()
        .filter(|report| report.features > 0)
        .map(|report| (report.node, report.features))
        .collect();
    let level_of = |node: &Node| reported_levels.get(&node.id).copied().unwrap_or(node.features);
    let lowest_level = state.nodes().filter(|node| node.reads_log()).map(level_of).min()?;
    let level = lowest_level.min(own);
    let Lineage { epoch, past } = latest_lineage(cluster.lineage(), reports);
    let features = state.nodes().map(|node| (node.id, level_of(node))).collect();
    (cluster.feature_level < level)
        .then_some((level, LeaderRecords { epoch, features, past, routes: Vec::new() }))
}

fn latest_lineage(own: Lineage, reports: &[ManagerReport]) -> Lineage {
    let mut latest = own;
    for report in reports {
        let report_is_later = latest.relation_to(&report.lineage) == LineageRelation::Later;
        if report_is_later {
            latest = report.lineage.clone();
        }
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::managers_below_level;
    use crate::testing::{node_id, of_level};
    use swarm_model::FEATURE_LEVEL;

    const NEW: u32 = FEATURE_LEVEL;
    const OLD: u32 = NEW - 1;

    fn report(number: u8, features: u32) -> ManagerReport {
        ManagerReport { node: node_id(number), lineage: Lineage::default(), features }
    }

    #[test]
    fn level_rises_only_when_every_voter_knows_it() {
        let state = of_level(OLD, &[(1, NEW), (2, NEW), (3, OLD)]);
        assert_eq!(next_feature_level(&state, &[report(1, NEW)], NEW), None);
        assert_eq!(managers_below_level(&state, &BTreeMap::new(), NEW), format!("n3 (level {OLD})"));
        assert_eq!(managers_below_level(&state, &[(node_id(3), NEW)].into(), NEW), "");
        // Reported after an upgrade, before the node has registered again.
        let (level, leader_records) =
            next_feature_level(&state, &[report(1, NEW), report(3, NEW)], NEW).unwrap();
        assert_eq!((level, leader_records.features[&node_id(3)]), (NEW, NEW));
        // The record names a newer release than the node runs: it was rolled back and has not registered
        // again.
        let state = of_level(OLD, &[(1, NEW), (2, NEW), (3, NEW)]);
        assert_eq!(next_feature_level(&state, &[report(1, NEW), report(2, OLD)], NEW), None);
        assert!(
            next_feature_level(&state, &[report(1, NEW), report(2, 0)], NEW).is_some(),
            "a report of level 0 is ignored, and the recorded level counts"
        );
        assert_eq!(
            next_feature_level(&state, &[report(1, NEW)], OLD),
            None,
            "this manager does not know the new level"
        );
        assert_eq!(next_feature_level(&of_level(NEW, &[(1, NEW)]), &[], NEW), None);
    }

    #[test]
    fn new_level_carries_the_newest_values() {
        let state = of_level(OLD, &[(1, 0), (2, NEW)]);
        let later = ManagerReport { lineage: Lineage::default().after_recovery(7), ..report(2, NEW) };
        let (_, leader_records) = next_feature_level(&state, &[report(1, NEW), later], NEW).unwrap();
        assert_eq!((leader_records.epoch.number(), leader_records.past.len()), (1, 1));
        assert_eq!(leader_records.features.into_values().collect::<Vec<_>>(), [NEW, NEW]);
    }
}
