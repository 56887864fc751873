//! Generates ordinary requests, each with a response.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

const VERSIONS: &[&str] = &["--http1.0", "--http1.1", "--http1.1", HTTP2, HTTP2];
const HTTP2: &str = "--http2-prior-knowledge";
const METHODS: &[&str] =
    &["GET", "GET", "HEAD", "POST", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND"];
const TARGET: &str =
    r#"(/([a-zA-Z0-9_~:@!$&'()*+,;=|^\[\]{}<>"`-]|a\.b|%20|%2F|%C3%A4){0,6}){1,4}(\?([!"$-~]|ä|%26){0,30})?"#;
const CUSTOM_FIELD: &str = "X-[a-cA-C]{1,2}: [!-~]([ -~ä\t]{0,30}[!-~])?";
const BODY_SIZES: &[usize] = &[0, 1, 100, 16_384, 70_000, 1_500_000];
const STATUSES: &[u16] = &[200, 200, 200, 201, 204, 206, 299, 301, 304, 400, 401, 404, 418, 429, 500, 503];

const REQUEST_FIELDS: &[&str] = &[
    "Authorization: Bearer a.b.c",
    "Accept-Encoding: gzip, br",
    "Accept-Language: de, en;q=0.5",
    "Cookie: a=1; b=\"2\"",
    "content-type: application/json",
    "Cache-Control: no-cache",
    "If-None-Match: W/\"a\"",
    "Range: bytes=0-",
    "Origin: https://b.test",
    "SOAPAction: \"urn:a\"",
    "DNT: 1",
    "Via: 1.1 cdn",
    "api_key: 1",
    // This is how curl is told to send an empty value.
    "X-Empty;",
    "X-Forwarded-For: 192.0.2.1",
    "TE: trailers",
    "Expect: 100-continue",
];

const RESPONSE_FIELDS: &[&str] = &[
    "Content-Type: text/html; charset=utf-8",
    "Content-Encoding: gzip",
    "Content-Disposition: attachment; filename=\"ä.txt\"",
    "Set-Cookie: a=1; Expires=Wed, 21 Oct 2099 07:28:00 GMT",
    "Set-Cookie: b=2",
    "ETag: \"b\"",
    "Last-Modified: Wed, 21 Oct 2015 07:28:00 GMT",
    "Location: http://a.test/b?c",
    "WWW-Authenticate: Basic realm=\"a\"",
    "cache-control: private",
    "Vary: Origin",
    "Vary: Cookie",
    "Keep-Alive: timeout=5",
    "X-Empty:",
    "X-Tight:a",
    "X-Loose:   a  ",
    "x_underscore: a",
];

#[derive(Debug, Clone)]
pub struct Case {
    /// An option of curl.
    pub version: &'static str,
    pub method: &'static str,
    pub target: String,
    pub fields: Vec<String>,
    pub body_bytes: Option<usize>,
    pub is_chunked: bool,
    pub response: Response,
}

#[derive(Debug, Clone)]
pub struct Response {
    pub status: u16,
    pub reason: &'static str,
    pub fields: Vec<String>,
    pub line_end: &'static str,
    pub framing: Framing,
    pub body_bytes: usize,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Framing {
    Length,
    Chunks,
    Close,
}

impl Case {
    pub fn is_http2(&self) -> bool {
        self.version == HTTP2
    }
}

pub fn body(bytes: usize) -> Vec<u8> {
    (0..=250).cycle().take(bytes).collect()
}

fn fields(usual: &'static [&'static str]) -> impl Strategy<Value = Vec<String>> {
    let custom = prop_oneof![9 => vec(CUSTOM_FIELD, 0..4), 1 => vec(CUSTOM_FIELD, 120)];
    let both = (subsequence(usual, 0..8), custom);
    both.prop_map(|(usual, custom)| usual.into_iter().map(String::from).chain(custom).collect::<Vec<_>>())
        .prop_shuffle()
}

prop_compose! {
    fn responses()(
        status in select(STATUSES),
        reason in select(&[" OK", " Some Reason", " ", ""]),
        fields in fields(RESPONSE_FIELDS),
        line_end in select(&["\r\n", "\r\n", "\n"]),
        framing in select(&[Framing::Length, Framing::Chunks, Framing::Close]),
        body_bytes in select(BODY_SIZES),
    ) -> Response {
        Response { status, reason, fields, line_end, framing, body_bytes }
    }
}

prop_compose! {
    pub fn cases()(
        version in select(VERSIONS),
        method in select(METHODS),
        target in TARGET,
        mut fields in fields(REQUEST_FIELDS),
        body_bytes in prop::option::of(select(BODY_SIZES)),
        is_chunked in any::<bool>(),
        response in responses(),
    ) -> Case {
        let body_bytes = body_bytes.filter(|_| method != "HEAD");
        let is_chunked = is_chunked && body_bytes.is_some() && version != "--http1.0";
        fields.retain(|field| !field.starts_with("Expect") || (version == "--http1.1" && body_bytes > Some(0)));
        Case { version, method, target, fields, body_bytes, is_chunked, response }
    }
}
