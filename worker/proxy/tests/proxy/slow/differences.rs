//! The ways in which a route differs from nginx, each with its reason.

use super::generate::Case;
use super::observe::Observed;
use std::collections::BTreeSet;

pub fn unexplained(case: &Case, ours: &Observed, theirs: &Observed) -> Vec<String> {
    let mut found = Vec::new();
    for aspect in ours.keys().chain(theirs.keys()).collect::<BTreeSet<_>>() {
        let [our, their] = [ours, theirs].map(|observed| observed.get(aspect).map(String::as_str));
        if our != their && !is_intended(case, aspect, our, their) {
            let Case { version, method, response, .. } = case;
            found.push(format!(
                "{aspect}: {our:?}, but {their:?} with nginx ({version} {method} {})",
                response.status
            ));
        }
    }
    found
}

fn is_intended(case: &Case, aspect: &str, ours: Option<&str>, theirs: Option<&str>) -> bool {
    match (aspect, ours, theirs) {
        // These describe one connection, not the message.
        ("request connection" | "response connection", ..) => true,
        // hyper responds in the client's version.
        ("version", Some("HTTP/1.0"), _) => case.version == "--http1.0",
        // The space before an empty reason is required.
        ("reason", Some(""), None) => true,
        // The crate `http` cannot represent these characters, so they are percent-encoded.
        ("request line", Some(ours), Some(theirs)) => escape(ours) == escape(theirs),
        // A route streams an upload, while nginx stores it first and then knows its length.
        ("request transfer-encoding", Some("chunked"), None) | ("request content-length", None, _) => {
            case.is_chunked
        }
        // Like Traefik, a route states an empty body, because some servers insist on that.
        ("request content-length", Some("0"), None) => matches!(case.method, "POST" | "PUT" | "PATCH"),
        // A route passes trailers on, and so the task may send them.
        ("request te", Some("trailers"), None) => true,
        // Like Traefik, a route keeps this field, which S3 clients include in their signatures.
        ("request expect", Some("100-continue"), None) => true,
        // These responses have no body, and some HTTP/2 clients would wait for one.
        ("response content-length", None, _) => matches!(case.response.status, 204 | 304),
        // nginx drops these from a 204, and a route has no reason to.
        ("response content-type" | "response last-modified", _, None) => case.response.status == 204,
        // A missing field is already a difference in its value.
        (_, None, _) | (_, _, None) => aspect.contains(" spelling of "),
        // HTTP/2 has only lowercase names. Like Traefik, a route gives them their usual case.
        _ => case.is_http2() && aspect.starts_with("request spelling of "),
    }
}

fn escape(line: &str) -> String {
    line.replace('"', "%22").replace('<', "%3C").replace('>', "%3E").replace('`', "%60")
}
