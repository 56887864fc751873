//! Posts a message in one request that Slack, Mattermost, Discord and ntfy all accept. Each of them ignores the parts for the others.

use super::ManagerContext;
use serde_json::json;
use swarm_health::alarms::as_delivered;
use swarm_model::chat_text::{for_discord, for_slack};
use swarm_model::{KeyText, Message};
use swarm_os::now_ms;

/// With the last two, ntfy shows the field `message` instead of the whole body.
const HEADERS: [(&str, &str); 3] =
    [("content-type", "application/json"), ("x-template", "yes"), ("x-message", "{{.message}}")];

/// `dropped`: the number of earlier messages that were never delivered. The error has no part of the URL.
pub async fn post(
    ctx: &ManagerContext,
    url: &KeyText,
    message: &Message,
    dropped: u64,
) -> Result<(), String> {
    let hostname = ctx.replica.read(|state| state.hostname(ctx.me().node));
    let text = as_delivered(message, &hostname, dropped, now_ms());
    let body = json!({
        "event": message.kind.as_str(),
        "id": message.written_ms.to_string() + "-" + &message.number.to_string(),
        "message": text,
        "text": for_slack(&text),
        "content": for_discord(&text),
        "allowed_mentions": { "parse": [] },
    });
    swarm_acme::post(&url.0, &HEADERS, body.to_string()).await
}
