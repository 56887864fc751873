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
    let response = within(LEAVE_DEADLINE, client.membership()?.leave(request)).await?.into_inner();
    if !response.warning.is_empty() {
        say(&format!("warning: {}", response.warning));
    }
    if response.farewell() == LeaveNotice::NotTold {
        say(&format!(
            "warning: could not notify the cluster ({}); it lists this node as Down until you remove it with `swarmctl node rm`",
            response.reason
        ));
    }
    let ended = ended_sandboxes(&response.sandboxes);
    let disconnected = disconnected_containers(&response.containers);
    print(&format!("{ended}{disconnected}{}\n", result_message(response.farewell())))
}

fn ended_sandboxes(sandboxes: &[String]) -> String {
    match sandboxes {
        [] => String::new(),
        [name] => format!("Removed 1 sandbox: {name}\n"),
        names => format!("Removed {} sandboxes: {}\n", names.len(), some_of(names)),
    }
}

fn disconnected_containers(containers: &[String]) -> String {
    match containers {
        [] => String::new(),
        [name] => format!("Disconnected 1 Docker container from the cluster's networks: {name}\n"),
        names => {
            format!(
                "Disconnected {} Docker containers from the cluster's networks: {}\n",
                names.len(),
                some_of(names)
            )
        }
    }
}

fn result_message(notice: LeaveNotice) -> &'static str {
    match notice {
        LeaveNotice::Unspecified | LeaveNotice::Told | LeaveNotice::NotTold => "Node left the swarm.",
        LeaveNotice::RemovedBefore => "Node left the swarm, which had already removed it.",
        LeaveNotice::JoinCancelled => "The attempt to join was canceled. This host is not part of a swarm.",
        LeaveNotice::NotOurs => {
            "Another host is using this node's identity. Only the local files were removed, and that node stays in the swarm."
        }
    }
}
