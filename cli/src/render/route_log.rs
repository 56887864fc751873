//! The printed form of a request in `route logs`.

use super::{Object, View, plain};
use serde::Serialize;
use swarm_model::rfc3339;
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RequestObject {
    /// When the request ended.
    time: String,
    /// The hostname of the edge node.
    node: String,
    client: String,
    method: String,
    host: String,
    path: String,
    status: u32,
    duration_ms: f64,
    sent_bytes: u64,
    service: String,
    task: String,
    #[serde(rename = "TaskID")]
    task_id: String,
    cause: String,
}

impl RequestObject {
    pub fn new(entry: v1::RouteLogEntry) -> Self {
        let request = entry.request.unwrap_or_default();
        Self {
            time: rfc3339(request.ended_ns / 1_000_000),
            node: entry.edge_hostname,
            client: request.client,
            method: request.method,
            host: request.host,
            path: request.path,
            status: request.status,
            duration_ms: request.duration_us as f64 / 1_000.0,
            sent_bytes: request.sent_bytes,
            service: entry.service_name,
            task: entry.task_name,
            task_id: request.task.unwrap_or_default().id,
            cause: request.cause,
        }
    }
}

impl View for RequestObject {
    fn example() -> Self {
        Self::default()
    }
}

impl Object for RequestObject {
    fn id(&self) -> &str {
        &self.time
    }

    /// Nine fields without spaces, and then the cause.
    fn pretty(&self) -> String {
        let fields = [
            &self.time,
            &self.node,
            &self.client,
            &self.method,
            &format!("{}{}", self.host, self.path),
            &self.status.to_string(),
            &format!("{:.1}ms", self.duration_ms),
            &format!("{}B", self.sent_bytes),
            &self.task,
        ];
        let fields = fields.map(|field| if field.is_empty() { "-" } else { field.as_str() });
        plain::line(format!("{} {}", fields.join(" "), self.cause).trim_end()) + "\n"
    }
}
