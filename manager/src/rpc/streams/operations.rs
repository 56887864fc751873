//! Says for each operation where it runs, and what the audit log records about it.

use super::Opener;
use crate::access::Authorized;
use crate::audit::{AuditSummary, StreamKind};
use crate::rpc::{ManagerContext, Records};
use std::sync::Arc;
use swarm_proto::stream::{Operation, Stream};
use swarm_proto::v1;
use tonic::Status;

pub enum Scope {
    /// Runs on the node of `StreamOpen::task`.
    Task,
    /// Runs on `StreamOpen::node`.
    Node,
    /// Runs in [`serve_here`].
    Manager,
}

pub fn scope(operation: &Operation) -> Scope {
    match operation {
        Operation::Exec(_) | Operation::PortForward(_) | Operation::AttachOneOff(_) => Scope::Task,
        Operation::ContainerCall(_) => Scope::Task,
        Operation::ServiceLogs(_) => Scope::Node,
        Operation::RunOneOff(_) | Operation::Volume(_) | Operation::Backups(_) | Operation::PushImage(_) => {
            Scope::Manager
        }
        Operation::NodeVolume(_) | Operation::NodeBackup(_) => Scope::Node,
    }
}

pub fn authorizing_records(open: &v1::StreamOpen) -> Records {
    match &open.operation {
        Some(Operation::Volume(request)) if super::volumes::accepts_stale(request) => Records::LastKnown,
        _ => Records::Recovered,
    }
}

/// `None` if the operation is not audited.
pub fn audit_text(operation: &Operation) -> Option<String> {
    match operation {
        Operation::Exec(exec) => Some(format!("exec {}", describe_process(exec))),
        Operation::PortForward(forward) => Some(format!("forward port {}", forward.port)),
        Operation::RunOneOff(run) => {
            let mut process = run.process.clone().unwrap_or_default();
            process.command.splice(..0, run.entrypoint.clone().filter(|program| !program.is_empty()));
            let release = run.release.map(|number| format!(" in release {number}")).unwrap_or_default();
            Some(format!("run {} from service {}{release}", describe_process(&process), run.service))
        }
        Operation::AttachOneOff(_) => Some("attach".to_owned()),
        Operation::Volume(request) => Some(super::volumes::audit_text(request)),
        Operation::NodeVolume(request) => Some(format!("access volume {}", request.name)),
        Operation::Backups(request) => super::backups::audit_text(request),
        Operation::NodeBackup(_) => Some("access backups".to_owned()),
        Operation::ServiceLogs(logs) => Some(format!("read the logs of service {}", logs.service)),
        Operation::ContainerCall(call) => call.kind.as_ref().and_then(describe_call),
        Operation::PushImage(push) => Some(super::push_image::audit_text(push)),
    }
}

pub async fn serve_here(
    ctx: &Arc<ManagerContext>,
    permit: &Authorized<()>,
    operation: Operation,
    client: &mut Stream,
    opener: Opener,
) -> Result<v1::StreamEnd, Status> {
    match operation {
        Operation::RunOneOff(request) => {
            super::one_off::run(ctx, permit.scope(), request, client, opener).await
        }
        Operation::Volume(request) => super::volumes::serve(ctx, permit, request, client).await,
        Operation::Backups(request) => super::backups::serve(ctx, permit, request, &client.tx).await,
        Operation::PushImage(request) => super::push_image::serve(ctx, permit, request, client).await,
        _ => Err(Status::internal("this operation runs on a node")),
    }
}

fn describe_call(kind: &v1::container_call::Kind) -> Option<String> {
    use v1::container_call::Kind;
    match kind {
        Kind::Logs(_) => Some("read the log".to_owned()),
        Kind::Top(_) => Some("list processes".to_owned()),
        Kind::ReadArchive(path) => Some(format!("copy from {path:?}")),
        Kind::WriteArchive(write) => Some(format!("copy to {:?}", write.path)),
        // Monitors repeat these, and Docker's client sends them before the others.
        Kind::Inspect(_) | Kind::Stats(_) | Kind::StatPath(_) => None,
    }
}

/// Names only the program, because arguments and variables often hold passwords. So may a first word that is really a whole command line.
fn describe_process(exec: &v1::Exec) -> String {
    let program =
        exec.command.first().and_then(|word| word.split(|c: char| c.is_whitespace() || c == '=').next());
    let user = if exec.user.is_empty() { String::new() } else { format!(" as {:?}", exec.user) };
    let privileged = if exec.privileged { " (privileged)" } else { "" };
    format!("{}{user}{privileged}", program.unwrap_or("the default command"))
}

impl AuditSummary for v1::StreamOpen {
    fn audit_summary(&self) -> String {
        let what = self.operation.as_ref().and_then(audit_text).unwrap_or_default();
        match (self.task.as_str(), self.node.as_str()) {
            ("", "") => what,
            ("", node) => format!("{what} on node {node}"),
            (task, _) => format!("{what} in {task}"),
        }
    }

    fn stream_kind(&self) -> Option<StreamKind> {
        use v1::container_call::Kind;
        Some(match self.operation.as_ref()? {
            Operation::Exec(_) | Operation::RunOneOff(_) | Operation::AttachOneOff(_) => StreamKind::Command,
            Operation::PortForward(_) => StreamKind::Forward,
            Operation::ContainerCall(call)
                if matches!(call.kind, Some(Kind::ReadArchive(_) | Kind::WriteArchive(_))) =>
            {
                StreamKind::Copy
            }
            Operation::ServiceLogs(_) | Operation::ContainerCall(_) => StreamKind::Read,
            Operation::Volume(_)
            | Operation::NodeVolume(_)
            | Operation::Backups(_)
            | Operation::NodeBackup(_) => StreamKind::Volume,
            Operation::PushImage(_) => StreamKind::Image,
        })
    }
}

#[cfg(test)]
#[test]
fn audit_record_of_exec_has_no_arguments_or_variables() {
    for (command, expected) in [
        (&["mysql", "-phunter2"][..], "exec mysql"),
        (&["mysql -phunter2"], "exec mysql"),
        (&["PASSWORD=hunter2", "mysql"], "exec PASSWORD"),
    ] {
        let command = command.iter().map(|word| (*word).to_owned()).collect();
        let exec = v1::Exec { command, env: vec!["A=hunter2".into()], ..v1::Exec::default() };
        assert_eq!(audit_text(&Operation::Exec(exec)).unwrap(), expected);
    }
}
