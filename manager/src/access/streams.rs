//! Decides which kind of caller may open which stream.

use super::Method;
use super::authorize::{CallerRole, permits, permits_details};
use swarm_model::UserRole;
use swarm_proto::stream::Operation;
use swarm_proto::v1::backups_request::Action;

pub fn permits_stream(operation: &Operation, caller_role: CallerRole) -> bool {
    match operation {
        Operation::Exec(exec) if exec.privileged => permits_host_access(caller_role),
        // A command can read the service's secrets, and databases often trust connections from localhost.
        Operation::Exec(_) | Operation::PortForward(_) | Operation::RunOneOff(_) => {
            permits(Method::CreateService, caller_role)
        }
        Operation::ServiceLogs(_) => permits_details(caller_role),
        Operation::ContainerCall(_) | Operation::Volume(_) => permits_host_access(caller_role),
        Operation::PushImage(_) => permits(Method::ReuseImage, caller_role),
        Operation::Backups(request) => match request.action {
            Some(Action::Configure(_) | Action::Replace(_)) => permits_host_access(caller_role),
            // A user who may deploy can already mount the volumes. The handlers confine a deployer to its own stack.
            Some(
                Action::BackUp(_)
                | Action::List(_)
                | Action::Restore(_)
                | Action::Cancel(_)
                | Action::Follow(_),
            )
            | None => permits(Method::CreateService, caller_role),
        },
        Operation::NodeVolume(_) | Operation::NodeBackup(_) | Operation::AttachOneOff(_) => false,
    }
}

/// Whether this kind of caller may reach a host through a container or a volume on it.
pub fn permits_host_access(caller_role: CallerRole) -> bool {
    matches!(caller_role, CallerRole::LocalOperator | CallerRole::Manager | CallerRole::User(UserRole::Admin))
}
