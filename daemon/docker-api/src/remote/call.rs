//! Sends a `ContainerCall` to a node, and passes on the response of its engine.

use super::lookup::RemoteContainer;
use super::{RemoteResponse, whole};
use crate::calls::Calls;
use crate::error::ApiError;
use crate::response;
use crate::version::{self, NEWEST};
use futures::stream::try_unfold;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::{Request, Response, StatusCode};
use swarm_engine::api::ContainerDetails;
use swarm_engine::client::Version;
use swarm_engine::client::container_call::PATH_STAT_HEADER;
use swarm_engine::transport::DockerError;
use swarm_proto::stream::{Operation, Stream, StreamReceiver, StreamSender, broken};
use swarm_proto::v1::{self as pb, container_call::Kind};
use tonic::Status;

/// A container's description repeats its arguments and environment, which Linux limits to 2 MiB.
const MAX_INSPECT_BYTES: usize = 8 << 20;

pub async fn respond(
    calls: &Calls,
    container: &RemoteContainer,
    kind: Kind,
    request: Request<Incoming>,
) -> Result<RemoteResponse, ApiError> {
    let version = version::split(request.uri().path()).0.unwrap_or(NEWEST);
    if let Kind::Inspect(options) = kind {
        let (details, text) = inspect(calls, container, options, version).await?;
        let text = show_cluster_ids(text, &details, &calls.networks().await?.networks);
        return Ok(whole(response::with_type(StatusCode::OK, "application/json", text.into())));
    }
    let (has_upload, mut body) = (matches!(kind, Kind::WriteArchive(_)), request.into_body());
    let Stream { tx, mut rx } = open(calls, container, kind, version).await?;
    let head = tokio::select! {
        head = read_head(&mut rx) => head,
        Err(error) = upload(&mut body, &tx), if has_upload => return Err(error),
    };
    // Most clients read the response only after they have sent everything.
    while let Some(Ok(_)) = body.frame().await {}
    let (status, head) = head?;
    let mut response = Response::builder().status(status);
    for (name, value) in [("content-type", head.content_type), (PATH_STAT_HEADER, head.path_stat)] {
        if !value.is_empty() {
            response = response.header(name, value);
        }
    }
    let frames = try_unfold(rx, |mut rx| async move {
        Ok::<_, Status>(rx.data().await?.map(|data| (Frame::data(data), rx)))
    });
    response.body(StreamBody::new(frames).boxed_unsync()).map_err(invalid_response)
}

/// Returns the container's description, parsed and as the engine has written it.
pub async fn inspect(
    calls: &Calls,
    container: &RemoteContainer,
    options: pb::InspectContainer,
    version: Version,
) -> Result<(ContainerDetails, String), ApiError> {
    let mut rx = open(calls, container, Kind::Inspect(options), version).await?.rx;
    let ((status, _), mut body) = (read_head(&mut rx).await?, Vec::new());
    while let Some(data) = rx.data().await? {
        body.extend_from_slice(&data);
        if body.len() > MAX_INSPECT_BYTES {
            return Err(invalid_response(DockerError::TooLong(MAX_INSPECT_BYTES)));
        }
    }
    if !status.is_success() {
        return Err(DockerError::refused(status, &body).into());
    }
    let details = serde_json::from_slice(&body).map_err(invalid_response)?;
    Ok((details, String::from_utf8(body).map_err(invalid_response)?))
}

/// Each engine has its own IDs for the cluster's networks. They have 64 digits.
fn show_cluster_ids(text: String, details: &ContainerDetails, networks: &[pb::Network]) -> String {
    networks.iter().fold(text, |text, network| {
        match network.spec.as_ref().and_then(|spec| details.network_settings.networks.get(&spec.name)) {
            Some(endpoint) if endpoint.network_id.len() == 64 => {
                text.replace(&endpoint.network_id, &network.id)
            }
            _ => text,
        }
    })
}

async fn open(
    calls: &Calls,
    container: &RemoteContainer,
    kind: Kind,
    (_, api_minor): Version,
) -> Result<Stream, ApiError> {
    let found = container.unique()?;
    let call = pb::ContainerCall { container: found.container.clone(), api_minor, kind: Some(kind) };
    let operation = Some(Operation::ContainerCall(call));
    Ok(calls
        .open_stream(pb::StreamOpen { task: found.task.clone(), operation, ..Default::default() })
        .await?
        .1)
}

async fn read_head(rx: &mut StreamReceiver) -> Result<(StatusCode, pb::ContainerResponse), ApiError> {
    let head: pb::ContainerResponse = rx.message().await?.ok_or_else(broken)?;
    let status =
        StatusCode::from_u16(head.status.try_into().unwrap_or_default()).map_err(invalid_response)?;
    Ok((status, head))
}

/// If the node stops reading, its response says why.
async fn upload(body: &mut Incoming, tx: &StreamSender) -> Result<(), ApiError> {
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|_| ApiError::bad_request("the request body is incomplete"))?;
        if tx.data(frame.into_data().unwrap_or_default()).await.is_err() {
            return Ok(());
        }
    }
    let _ = tx.eof().await;
    Ok(())
}

fn invalid_response(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(StatusCode::BAD_GATEWAY, format!("invalid response from the container's node: {error}"))
}
