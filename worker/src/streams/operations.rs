//! The operations that a stream can run on this node.

use crate::context::WorkerContext;
use futures::future::BoxFuture;
use std::sync::Arc;
use swarm_proto::stream::{Frame, Operation, Stream, unexpected_frame};
use swarm_proto::v1;
use tonic::Status;

pub(super) fn run<'a>(
    host: &'a Arc<WorkerContext>,
    stream: &'a mut Stream,
) -> BoxFuture<'a, Result<v1::StreamEnd, Status>> {
    Box::pin(async move {
        let Frame::Open(open) = stream.rx.next().await? else { return Err(unexpected_frame()) };
        let unsupported = || {
            Status::unimplemented(format!(
                "{} does not support this request; upgrade it",
                host.config.hostname
            ))
        };
        let task = open.task.as_str();
        match open.operation.ok_or_else(unsupported)? {
            Operation::Exec(request) => super::exec::serve(host, task, request, stream).await,
            Operation::PortForward(request) => super::port_forward::serve(host, task, request, stream).await,
            Operation::AttachOneOff(request) => super::one_off::serve(host, task, request, stream).await,
            Operation::ServiceLogs(request) => super::service_logs::serve(host, request, stream).await,
            Operation::ContainerCall(request) => {
                super::container_call::serve(host, task, request, stream).await
            }
            Operation::NodeVolume(request) => super::volumes::serve(host, request, stream).await,
            Operation::NodeBackup(request) => super::volumes::backups::serve(host, request, stream).await,
            // Managers serve these.
            Operation::RunOneOff(_)
            | Operation::Volume(_)
            | Operation::Backups(_)
            | Operation::PushImage(_) => Err(unsupported()),
        }
    })
}
