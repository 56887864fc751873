//! `leave`: takes this host out of its cluster, or cancels its join.

use crate::args::swarm::LeaveArgs;
use crate::client::{Client, LEAVE_DEADLINE, Target, within};
use crate::error::CliError;
use crate::render::words::some_of;
use crate::stdio::{print, say};
use swarm_proto::{LeaveNotice, v1};

pub async fn run(target: &Target, args: LeaveArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::LeaveRequest { force: args.force };
    let left = within(LEAVE_DEADLINE, client.local()?.leave(request)).await?.into_inner();
    if left.farewell() == LeaveNotice::NotTold {
        say(&format!(
            "warning: could not notify the cluster ({}); it lists this node as Down until you remove it with `swarmctl node rm`",
            left.reason
        ));
    }
    let ended = ended_sandboxes(&left.sandboxes);
    let disconnected = disconnected_containers(&left.containers);
    print(&format!("{ended}{disconnected}{}\n", sentence(left.farewell())))
}

fn ended_sandboxes(sandboxes: &[String]) -> String {
    match sandboxes {
        [] => String::new(),
        [one] => format!("Removed 1 sandbox: {one}\n"),
        more => format!("Removed {} sandboxes: {}\n", more.len(), some_of(more)),
    }
}

fn disconnected_containers(containers: &[String]) -> String {
    match containers {
        [] => String::new(),
        [one] => format!("Disconnected 1 Docker container from the cluster's networks: {one}\n"),
        more => {
            format!(
                "Disconnected {} Docker containers from the cluster's networks: {}\n",
                more.len(),
                some_of(more)
            )
        }
    }
}

fn sentence(notice: LeaveNotice) -> &'static str {
    match notice {
        LeaveNotice::Unspecified | LeaveNotice::Told | LeaveNotice::NotTold => "Node left the swarm.",
        LeaveNotice::RemovedBefore => "Node left the swarm, which had already removed it.",
        LeaveNotice::JoinCancelled => "The attempt to join was canceled. This host is not part of a swarm.",
        LeaveNotice::NotOurs => {
            "Another host is using this node's identity. Only the local files were removed, and that node stays in the swarm."
        }
    }
}
