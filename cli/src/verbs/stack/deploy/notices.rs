//! Prints what the nodes report about the deployed tasks, although those have started.

use crate::stdio::print_warnings;
use crate::verbs::stack::follow::Snapshot;
use std::collections::BTreeSet;
use swarm_model::VolumeNotice;
use swarm_proto::v1;
use swarm_stack::plan::{Action, Plan, hook_output_warnings};

/// `printed`: the warnings that the manager gave before the deploy.
pub fn print(plan: &Plan, snapshot: &Snapshot, printed: &BTreeSet<String>) {
    let mut warnings = BTreeSet::new();
    for step in plan.steps.iter().filter(|step| !step.only_releases()) {
        let (Action::CreateService(spec) | Action::UpdateService { spec, .. }) = &step.action else {
            continue;
        };
        let Some(service) = snapshot.services.get(&step.name) else { continue };
        let own = Vec::from_iter(snapshot.tasks_of(service).iter().filter(|task| task.wanted));
        // Nobody knows the volumes of a new image until a node has it.
        let paths = own.iter().flat_map(|task| &task.status).flat_map(|status| &status.anonymous_paths);
        for warning in hook_output_warnings(spec, paths).difference(printed) {
            warnings.insert(format!("{}: {warning}", step.object()));
        }
        for task in own {
            let host = snapshot.nodes.hostname(&task.node);
            warnings.extend(of_volumes(task).map(|notice| notice.describe(&task.service_name, &host)));
        }
    }
    print_warnings(&Vec::from_iter(warnings));
}

fn of_volumes(task: &v1::Task) -> impl Iterator<Item = VolumeNotice> {
    task.status.iter().flat_map(|status| &status.volume_notices).filter_map(v1::VolumeNotice::to_model)
}
