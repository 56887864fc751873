//! Backs up the engine's local volumes, and restores them. `docs/development/design/backups.md` has the design.

mod capture;
mod mirrors;
mod restore;

use super::local::LocalVolume;
use crate::context::WorkerContext;
use mirrors::Mirrors;
use swarm_engine::client::DockerClient;
use swarm_model::is_plain_volume_name;
use swarm_proto::required;
use swarm_proto::stream::Stream;
use swarm_proto::v1::{self, node_backup_request::Action};
use swarm_restic::Restic;
use tonic::Status;

/// The context of one request.
#[derive(Clone, Copy)]
struct BackupCall<'a> {
    host: &'a WorkerContext,
    docker: &'a DockerClient,
    reserve_bytes: u64,
}

pub(in crate::streams) async fn serve(
    host: &WorkerContext,
    request: v1::NodeBackupRequest,
    stream: &mut Stream,
) -> Result<v1::StreamEnd, Status> {
    let docker = super::engine_for_volumes(host)?;
    let call = BackupCall { host, docker: &docker, reserve_bytes: request.reserve_bytes };
    let restic = || Restic::new(request.repository.unwrap_or_default().into(), &host.config.state_dir);
    match required("action", request.action)? {
        Action::Capture(request) => {
            let stored = capture::serve(call, &restic()?, request, stream).await?;
            stream.tx.message(&stored).await?
        }
        Action::Fetch(request) => restore::serve(call, &restic()?, request, stream).await?,
        Action::CheckFetch(request) => restore::check(call, &restic()?, &request).await?,
        Action::DropMirrors(request) => {
            Mirrors::lock(call).await?.remove(&call.volumes(&request.names)?).await?
        }
    }
    Ok(v1::StreamEnd::default())
}

impl<'a> BackupCall<'a> {
    /// The name becomes a part of paths.
    fn volume(self, name: &'a str) -> Result<LocalVolume<'a>, Status> {
        if !is_plain_volume_name(name) {
            return Err(Status::invalid_argument(format!("{name:?} is not a valid volume name")));
        }
        Ok(LocalVolume { host: self.host, docker: self.docker, name })
    }

    fn volumes(self, names: impl IntoIterator<Item = &'a String>) -> Result<Vec<LocalVolume<'a>>, Status> {
        names.into_iter().map(|name| self.volume(name)).collect()
    }
}
