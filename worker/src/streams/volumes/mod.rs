//! Measures, reads, replaces and deletes the engine's local volumes.
//!
//! A request that destroys data first locks the volume, and then waits until its manager has confirmed it against current records. So a
//! delayed request of a former leader cannot take effect after a later one.

pub(super) mod backups;
mod delete;
mod directory;
mod local;
mod measure;
mod pack;
mod space;
mod staging;
mod unpack;

pub(crate) use staging::keep_removing_staged;

use super::engine::engine;
use crate::context::WorkerContext;
use local::LocalVolume;
use std::time::Duration;
use swarm_archive::Checksum;
use swarm_engine::client::DockerClient;
use swarm_proto::stream::{Stream, broken};
use swarm_proto::v1::{self, node_volume_request::Action};
use tokio::time::timeout;
use tonic::Status;

/// Chunks between the thread that works on the files and the stream.
const QUEUED_CHUNKS: usize = 8;
const CONFIRMATION_DEADLINE: Duration = Duration::from_secs(60);

pub(super) async fn serve(
    host: &WorkerContext,
    request: v1::NodeVolumeRequest,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let hostname = &host.config.hostname;
    let docker = engine_for_volumes(host)?;
    let volume = LocalVolume { host, docker: &docker, name: &request.name };
    let reserve_bytes = request.reserve_bytes;
    match request.action {
        Some(Action::Measure(request)) => {
            stream.tx.message(&measure::sizes(host, &docker, request.names).await).await
        }
        Some(Action::CheckSource(_)) => stream.tx.message(&measure::check_source(volume).await?).await,
        Some(Action::CheckTarget(request)) => unpack::check_target(volume, request, reserve_bytes).await,
        Some(Action::Pack(request)) => pack::serve(volume, request, &stream.tx).await,
        Some(Action::Unpack(request)) => unpack::serve(volume, request, reserve_bytes, stream).await,
        Some(Action::Delete(_)) => delete::serve(volume, stream).await,
        None => Err(Status::unimplemented(format!("{hostname} does not support this request; upgrade it"))),
    }?;
    Ok(v1::StreamEnd::default())
}

fn engine_for_volumes(host: &WorkerContext) -> Result<DockerClient, Status> {
    let hostname = &host.config.hostname;
    // A task can mount any volume, so only a node that takes tasks has trusted the managers with them.
    if !host.task_board.takes_tasks {
        return Err(Status::permission_denied(format!(
            "{hostname} does not run services, so its volumes are private"
        )));
    }
    engine(host)
}

async fn await_confirmation(stream: &mut Stream) -> Result<(), Status> {
    let received =
        timeout(CONFIRMATION_DEADLINE, stream.rx.message::<v1::Proceed>()).await.map_err(|_| broken())?;
    received?.map(drop).ok_or_else(broken)
}

fn checksum_message(Checksum { entries, bytes, crc }: Checksum) -> v1::VolumeChecksum {
    v1::VolumeChecksum { entries, bytes, crc, warnings: Vec::new() }
}
