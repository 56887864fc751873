//! Chooses the media type of an event stream, and frames its events.

use hyper::body::Bytes;
use swarm_engine::client::Version;

const JSON_LINES: &str = "application/jsonl";
/// RFC 7464: each record begins with the ASCII record separator.
const JSON_SEQUENCE: &str = "application/json-seq";
const OFFERED: [&str; 3] = [JSON_LINES, "application/x-ndjson", JSON_SEQUENCE];
/// Older API versions call the same lines `application/json`.
const JSON_LINES_SINCE: Version = (1, 52);

#[derive(Debug, Clone, Copy)]
pub struct EventFormat {
    pub media_type: &'static str,
}

impl EventFormat {
    /// As in Docker, only a type that `accept` names counts, and a wildcard does not.
    pub fn negotiate(accept: &str, client: Version) -> Self {
        let default = if client < JSON_LINES_SINCE { "application/json" } else { JSON_LINES };
        let mut best = (default, 0.0);
        for offered in OFFERED {
            if let Some(quality) = quality(accept, offered).filter(|quality| *quality > best.1) {
                best = (offered, quality);
            }
        }
        Self { media_type: best.0 }
    }

    pub fn frame(self, event: &[u8]) -> Bytes {
        let separator: &[u8] = if self.media_type == JSON_SEQUENCE { b"\x1e" } else { b"" };
        [separator, event, b"\n"].concat().into()
    }
}

/// The weight that an `Accept` header gives to a media type, as in `application/jsonl;q=0.9`.
fn quality(accept: &str, media_type: &str) -> Option<f32> {
    accept.split(',').find_map(|entry| {
        let mut parts = entry.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(media_type))?;
        parts
            .find_map(|parameter| parameter.strip_prefix("q="))
            .map_or(Some(1.0), |weight| weight.parse().ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_gets_the_type_that_it_prefers() {
        for (accept, minor, media_type, frame) in [
            ("", 51, "application/json", "{}\n"),
            ("*/*, application/json-seq;q=0", 52, JSON_LINES, "{}\n"),
            ("application/json-seq;q=0.5,application/x-ndjson;q=0.9", 52, "application/x-ndjson", "{}\n"),
            ("application/jsonl; q=0.1, application/json-seq", 52, JSON_SEQUENCE, "\u{1e}{}\n"),
        ] {
            let format = EventFormat::negotiate(accept, (1, minor));
            assert_eq!(
                (format.media_type, format.frame(b"{}")),
                (media_type, Bytes::from(frame)),
                "{accept}"
            );
        }
    }
}
