//! The warnings for a service that was created or updated.

use swarm_model::{Id, ServiceMode, ServiceSpec, UpdateOrder, volume_name};
use swarm_state::State;

/// Reasons why the cluster starts no tasks.
pub fn cluster_warnings(state: &State) -> Vec<String> {
    let no_engine = state.nodes().all(|node| node.engine.is_none()).then_some(
        "no node accepts tasks; a node needs a Docker engine, and a node that joined before services were supported also \
         needs `services = \"on\"` in its settings",
    );
    let paused = state.is_scheduling_paused().then_some(
        "scheduling is paused; no task is started or replaced until you run `swarmctl update --scheduling resume`",
    );
    no_engine.into_iter().chain(paused).map(str::to_owned).collect()
}

pub fn spec_warnings(spec: &ServiceSpec) -> impl Iterator<Item = String> {
    stop_first_warning(spec).into_iter().chain(separate_copies_warning(spec))
}

/// A warning if new tasks cannot start before old ones have stopped, although the service asks for that.
fn stop_first_warning(spec: &ServiceSpec) -> Option<String> {
    if spec.update.order != UpdateOrder::StartFirst {
        return None;
    }
    if let Some(volume) = spec.local_volumes.first() {
        return Some(format!(
            "updates stop the old task first, because only one task at a time can use volume \"{volume}\""
        ));
    }
    let port = spec.fixed_host_ports().next()?;
    Some(format!(
        "updates stop the old task first unless another node has host port {port} free, because only one task at a time can use that port"
    ))
}

/// A warning if several replicas mount a local volume by the same name, which looks like shared storage.
fn separate_copies_warning(spec: &ServiceSpec) -> Option<String> {
    let ServiceMode::Replicated { replicas: 2.. } = spec.mode else { return None };
    let name = |source: &str, slot| volume_name(source, &spec.name, Id::from_random([0; 16]), slot);
    // The name is the same in every slot unless it is a template that depends on the slot.
    let is_shared = |source: &&String| name(source, 1).is_some() && name(source, 1) == name(source, 2);
    let volume = spec.local_volumes.iter().find(is_shared)?;
    Some(format!(
        "volume \"{volume}\" is local to each node, so replicas on different nodes each have their own copy; for one volume per \
         replica, put `{{{{.Task.Slot}}}}` in its name"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{apply, with_managers};
    use swarm_model::SettingsChange;
    use swarm_services::read_service;
    use swarm_state::Command;

    fn warns(replicas: u32, source: &str) -> bool {
        let document = format!(
            r#"{{"Name": "db", "Mode": {{"Replicated": {{"Replicas": {replicas}}}}}, "TaskTemplate": {{"ContainerSpec":
                {{"Image": "db", "Mounts": [{{"Type": "volume", "Source": "{source}", "Target": "/data"}}]}}}}}}"#
        );
        let accepted = read_service(&document, None, &"db".parse().unwrap(), None, &|_| None).unwrap();
        separate_copies_warning(&accepted.spec).is_some()
    }

    #[test]
    fn replicas_with_one_volume_name_get_a_warning() {
        assert!(warns(2, "data") && warns(2, "{{.Service.Name}}"));
        assert!(!warns(1, "data") && !warns(2, "data-{{.Task.Slot}}") && !warns(2, "{{.Task.ID}}"));
    }

    #[test]
    fn paused_cluster_gets_a_warning() {
        let warns = |state: &State| cluster_warnings(state).iter().any(|text| text.contains("is paused"));
        let mut state = with_managers(&[1]);
        assert!(!warns(&state));
        let pause = SettingsChange { is_scheduling_paused: Some(true), ..SettingsChange::default() };
        apply(&mut state, Command::UpdateSettings(pause));
        assert!(warns(&state));
    }
}
