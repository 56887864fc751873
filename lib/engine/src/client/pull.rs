//! Pulls an image, and tells a stalled pull from a slow one.
//!
//! The engine waits forever for a download that has stalled. Silence does not prove a stall: the engine says nothing while a layer is queued,
//! and may say nothing while it extracts one. Output does not prove progress: the containerd image store repeats each layer's last line.

use super::{DockerClient, Version};
use crate::api::null_as_default;
use crate::transport::{DockerError, request_without_body};
use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// Longer than the engine needs to give up on an unreachable registry and its mirrors.
const REGISTRY_SILENCE: Duration = Duration::from_secs(120);
/// A caching registry may fetch a whole layer before it responds, and the containerd image store does not report a layer's first MiB.
const FIRST_BYTES_SILENCE: Duration = Duration::from_secs(300);
/// A queued pull waits for the whole downloads of other clients.
const ENGINE_SILENCE: Duration = Duration::from_secs(3600);
/// From this version on, the containerd image store may queue any request of a pull behind other pulls, and does not report that.
const QUEUES_SILENTLY: Version = (1, 55);

impl DockerClient {
    /// Pulls an image from its registry. `login`: the value of `X-Registry-Auth`. `begin_within` shortens the wait for the registry's first
    /// response.
    pub async fn pull_image(
        &self,
        image: &str,
        login: Option<&str>,
        begin_within: Option<Duration>,
    ) -> Result<(), DockerError> {
        // Without a tag the engine would pull all tags.
        let last_segment = image.rsplit('/').next().unwrap_or(image);
        let has_tag_or_digest = last_segment.contains([':', '@']);
        let tag = if has_tag_or_digest { "" } else { "&tag=latest" };
        let image = utf8_percent_encode(image, NON_ALPHANUMERIC);
        let path = self.path(&format!("/images/create?fromImage={image}{tag}"));
        self.transport.while_alive(self.follow_pull(&path, login, begin_within)).await
    }

    async fn follow_pull(
        &self,
        path: &str,
        login: Option<&str>,
        begin_within: Option<Duration>,
    ) -> Result<(), DockerError> {
        let queues_silently = self.newest_offered >= QUEUES_SILENTLY;
        // The engine sends the head of its response with the first line.
        let head = self.transport.exchange_lines(request_without_body(Method::POST, path, login)?);
        let silence = begin_within.unwrap_or(Stage::Resolving.max_silence(queues_silently));
        let mut lines = timeout(silence, head).await.map_err(|_| Stage::Resolving.stalled(silence))??;
        let (mut progress, mut advanced_at) = (Progress::default(), Instant::now());
        loop {
            let stage = progress.stage();
            let silence = stage.max_silence(queues_silently);
            let next = timeout_at(advanced_at + silence, lines.next()).await;
            let Some(line) = next.map_err(|_| stage.stalled(silence))?? else { return Ok(()) };
            if progress.advances(&line)? {
                advanced_at = Instant::now();
            }
        }
    }
}

/// What a pull or a layer waits for. The order is from the shortest wait to the longest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// No layer is known yet.
    Resolving,
    Downloading,
    /// No data has arrived yet.
    Requested,
    /// Queued, being extracted, or complete.
    InEngine,
}

impl Stage {
    fn of_layer(status: &str) -> Self {
        match status {
            "Downloading" => Self::Downloading,
            "Pulling fs layer" => Self::Requested,
            _ if status.starts_with("Retrying") => Self::Requested,
            _ => Self::InEngine,
        }
    }

    fn max_silence(self, queues_silently: bool) -> Duration {
        match self {
            Self::Resolving | Self::Requested if queues_silently => ENGINE_SILENCE,
            Self::Resolving | Self::Downloading => REGISTRY_SILENCE,
            Self::Requested => FIRST_BYTES_SILENCE,
            Self::InEngine => ENGINE_SILENCE,
        }
    }

    fn stalled(self, silence: Duration) -> DockerError {
        let cause = match self {
            Self::Resolving => "the registry did not respond",
            Self::Downloading | Self::Requested => "the download stalled: the registry sent no data",
            Self::InEngine => "the pull stalled: the engine did not download or extract a layer",
        };
        DockerError::Stalled { cause, silence }
    }
}

/// The last line about each layer and the layer's stage, by the layer's ID.
#[derive(Default)]
struct Progress(BTreeMap<String, (Line, Stage)>);

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Line {
    id: String,
    status: String,
    #[serde(deserialize_with = "null_as_default")]
    progress_detail: ProgressDetail,
    #[serde(deserialize_with = "null_as_default")]
    error_detail: ErrorDetail,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
struct ProgressDetail {
    current: i64,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default)]
struct ErrorDetail {
    message: String,
}

/// Reads a line of the response to a pull or a load. The engine has responded with 200 already, so an error arrives as the last line.
pub(super) fn parse_line(line: &[u8]) -> Result<Option<Line>, DockerError> {
    match serde_json::from_slice::<Line>(line) {
        Ok(line) if !line.error_detail.message.is_empty() => {
            Err(DockerError::Refused { status: 500, message: line.error_detail.message })
        }
        parsed => Ok(parsed.ok()),
    }
}

impl Progress {
    /// Notes a line of the engine's response. True if it says something new.
    fn advances(&mut self, line: &[u8]) -> Result<bool, DockerError> {
        let Some(line) = parse_line(line)? else { return Ok(false) };
        // The ID of the first line is the tag.
        if line.id.is_empty() || line.status.starts_with("Pulling from") {
            return Ok(true);
        }
        let previous = self.0.get(&line.id).map(|(previous, _)| previous);
        if previous == Some(&line) {
            return Ok(false);
        }
        let has_same_status = previous.is_some_and(|previous| previous.status == line.status);
        let stage = match Stage::of_layer(&line.status) {
            // The containerd image store reports the bytes of an interrupted pull at once, even while the layer is queued.
            Stage::Downloading if !has_same_status => Stage::Requested,
            stage => stage,
        };
        self.0.insert(line.id.clone(), (line, stage));
        Ok(true)
    }

    fn stage(&self) -> Stage {
        self.0.values().map(|(_, stage)| *stage).min().unwrap_or(Stage::Resolving)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn line(id: &str, status: &str, current: i64) -> Vec<u8> {
        json!({ "id": id, "status": status, "progressDetail": { "current": current } }).to_string().into()
    }

    #[test]
    fn only_a_pull_that_waits_for_the_registry_stalls_within_minutes() {
        for (layers, expected_minutes) in [
            (&[][..], [2, 60]),
            (&["Already exists", "Pulling fs layer"], [5, 60]),
            (&["Already exists", "Waiting"], [60, 60]),
            (&["Extracting", "Download complete"], [60, 60]),
            (&["Pull complete", "Downloading", "Waiting"], [2, 2]),
        ] {
            let mut progress = Progress::default();
            progress.advances(&line("latest", "Pulling from app", 0)).unwrap();
            for (id, status) in layers.iter().copied().enumerate() {
                progress.advances(&line(&id.to_string(), "Pulling fs layer", 0)).unwrap();
                progress.advances(&line(&id.to_string(), status, 0)).unwrap();
                progress.advances(&line(&id.to_string(), status, 1)).unwrap();
            }
            let minutes = |queues_silently| progress.stage().max_silence(queues_silently).as_secs() / 60;
            assert_eq!([false, true].map(minutes), expected_minutes, "{layers:?}");
        }
    }

    #[test]
    fn bytes_of_an_interrupted_pull_do_not_start_the_download() {
        let mut progress = Progress::default();
        let stages = [5, 5, 6].map(|bytes| {
            progress.advances(&line("a", "Downloading", bytes)).unwrap();
            progress.stage()
        });
        assert_eq!(stages, [Stage::Requested, Stage::Requested, Stage::Downloading]);
    }

    #[test]
    fn repeated_line_is_no_progress() {
        let mut progress = Progress::default();
        let lines = [("a", 1), ("b", 1), ("a", 1), ("b", 1), ("a", 2)];
        let advances = lines.map(|(id, bytes)| progress.advances(&line(id, "Downloading", bytes)).unwrap());
        assert_eq!(advances, [true, true, false, false, true]);
    }

    #[test]
    fn last_line_can_fail_the_pull() {
        let line = br#"{"errorDetail":{"message":"write /data: no space left on device"}}"#;
        assert!(Progress::default().advances(line).unwrap_err().is_out_of_space());
    }
}
