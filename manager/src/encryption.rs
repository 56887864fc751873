//! Collects the facts about a switch of encryption, for the leader and for clients.

use swarm_health::tunnels::SwitchFacts;
use swarm_planner::Presence;
use swarm_state::State;

/// `None` if encryption was never switched.
pub fn switch_facts(state: &State) -> Option<SwitchFacts<'_>> {
    let cluster = state.cluster()?;
    let switch = cluster.encryption_switch.as_ref()?;
    let away =
        state.nodes().filter(|node| Presence::recorded(state, node).lacks_daemon()).map(|node| node.id);
    let unattended = away.filter(|node| state.tasks_on(node).any(|task| task.wanted && task.is_running()));
    Some(SwitchFacts::new(&cluster.settings, switch, state.nodes(), unattended.collect()))
}
