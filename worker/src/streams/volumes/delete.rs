//! Deletes a volume, with the exited containers of tasks that keep the engine from doing so.

use super::await_confirmation;
use super::local::LocalVolume;
use crate::streams::engine::engine_status;
use swarm_engine::transport::DockerError;
use swarm_proto::stream::Stream;
use swarm_proto::v1;
use tonic::Status;

pub(super) async fn serve(volume: LocalVolume<'_>, stream: &mut Stream) -> Result<(), Status> {
    let lock = volume.lock().await?;
    if volume.find().await?.is_some_and(|found| found.driver != "local") {
        return Err(Status::failed_precondition(format!(
            "{volume} belongs to a volume plugin, so other nodes may use its data; run `docker volume rm` on that node"
        )));
    }
    let containers = volume.containers().await?;
    if let Some(user) =
        containers.iter().find(|container| container.is_active() || !volume.is_of_task(container))
    {
        return Err(volume.in_use(user));
    }
    stream.tx.message(&v1::Proceed {}).await?;
    await_confirmation(stream).await?;
    let (docker, name) = (volume.docker.clone(), volume.name.to_owned());
    // The engine continues if this request is canceled, so the lock has to stay.
    let deleting = tokio::spawn(async move {
        let _lock = lock;
        for container in containers {
            match docker.remove_container(&container.id).await {
                Ok(()) | Err(DockerError::Refused { status: 404, .. }) => {}
                Err(e) => return Err(e),
            }
        }
        docker.remove_volume(&name).await
    });
    deleting.await.map_err(|e| Status::unavailable(e.to_string()))?.map_err(engine_status)
}
