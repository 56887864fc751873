//! Reads the beginning of a connection, up to the end of the first request's head.
//!
//! Each connection carries one request. The next request might need another route, so the client is told to open a new connection.

use crate::arrivals::Arrival;
use crate::error::ApiError;
use hyper::StatusCode;
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

/// The size limit of a head in bytes, the same as in Go's HTTP server. Clients send the logins for several registries in one header.
const MAX_HEAD: usize = 1 << 20;
/// Twice hyper's limit, which applies to the requests that swarmd serves itself.
const MAX_HEADERS: usize = 200;
/// The first bytes of a connection that speaks HTTP/2 from the start.
const HTTP2: &[u8] = b"PRI * HTTP/2.0";
const END: &[u8] = b"\r\n\r\n";

/// The beginning of a connection.
#[derive(Debug, PartialEq)]
pub enum Opening {
    Http2(Vec<u8>),
    Request(Head),
}

/// The head of a request, with the bytes that arrived after it.
#[derive(Debug, PartialEq)]
pub struct Head {
    pub method: String,
    /// The path with its query.
    pub target: String,
    minor_version: u8,
    headers: Vec<(String, Vec<u8>)>,
    bytes: Vec<u8>,
    /// Where the head ends in `bytes`.
    end: usize,
}

/// `None` if the client has closed the connection.
pub async fn read(client: &mut UnixStream, arrival: &Arrival) -> Result<Option<Opening>, ApiError> {
    let mut bytes = Vec::new();
    while bytes.len() <= MAX_HEAD {
        // The end of the head may begin in the bytes that were searched before.
        let searched = bytes.len().saturating_sub(END.len());
        let Ok(received @ 1..) = client.read_buf(&mut bytes).await else { return Ok(None) };
        arrival.add_bytes(received);
        let has_end = bytes.windows(END.len()).skip(searched).any(|window| window == END);
        if (has_end || bytes.starts_with(HTTP2))
            && let Some(opening) = parse(&bytes)?
        {
            return Ok(Some(opening));
        }
    }
    let message = format!("the request headers exceed the limit of {MAX_HEAD} bytes");
    Err(ApiError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, message))
}

/// `None` while the head is incomplete.
fn parse(bytes: &[u8]) -> Result<Option<Opening>, ApiError> {
    if bytes.starts_with(HTTP2) {
        return Ok(Some(Opening::Http2(bytes.to_vec())));
    }
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut request = httparse::Request::new(&mut headers);
    let status = request.parse(bytes).map_err(|error| {
        ApiError::new(StatusCode::BAD_REQUEST, format!("malformed HTTP request: {error}"))
    })?;
    let httparse::Status::Complete(end) = status else { return Ok(None) };
    Ok(Some(Opening::Request(Head {
        method: request.method.unwrap_or_default().to_owned(),
        target: request.path.unwrap_or_default().to_owned(),
        minor_version: request.version.unwrap_or_default(),
        headers: request
            .headers
            .iter()
            .map(|header| (header.name.to_owned(), header.value.to_vec()))
            .collect(),
        bytes: bytes.to_vec(),
        end,
    })))
}

impl Head {
    /// Everything that was read, unchanged.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Everything that was read, with `close` added to the header `Connection`, so that the connection ends with the response.
    pub fn closing(&self) -> Vec<u8> {
        let mut bytes =
            format!("{} {} HTTP/1.{}\r\n", self.method, self.target, self.minor_version).into_bytes();
        // Engines look for `Upgrade` only in the first `Connection` header, so all of them are merged into one.
        let mut connection = b"Connection: ".to_vec();
        for (name, value) in &self.headers {
            if !name.eq_ignore_ascii_case("connection") {
                bytes.extend([name.as_bytes(), b": ", value, b"\r\n"].concat());
                continue;
            }
            let options = value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
            for option in options.filter(|option| !option.eq_ignore_ascii_case(b"keep-alive")) {
                connection.extend([option, b", "].concat());
            }
        }
        [&bytes, &connection, &b"close"[..], END, self.bytes.get(self.end..).unwrap_or_default()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::route;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_head_is_passed_on_with_the_same_body(
            head in "[A-Z]{1,7} /[!-~]{0,40} HTTP/1\\.[01](\r\n([A-Za-z-]{1,12}|Connection):[ -~]{0,30}){0,5}",
            body in vec(any::<u8>(), 0..50),
        ) {
            if let Ok(Some(Opening::Request(read))) = parse(&[head.as_bytes(), END, &body].concat()) {
                let Ok(Some(Opening::Request(passed))) = parse(&read.closing()) else { panic!("{read:?}") };
                prop_assert_eq!((&passed.target, &passed.bytes[passed.end..]), (&read.target, &body[..]));
                route(&read.method, &read.target);
            }
        }
    }

    fn request(text: &str) -> Head {
        match parse(text.as_bytes()) {
            Ok(Some(Opening::Request(head))) => head,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn request_asks_for_its_connection_to_end() {
        for (sent, passed) in [
            (
                "GET /info HTTP/1.1\r\nHost: a\r\n\r\n",
                "GET /info HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
            ),
            (
                "POST /x HTTP/1.1\r\nconnection: keep-alive\r\nContent-Length: 2\r\n\r\n{}",
                "POST /x HTTP/1.1\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}",
            ),
            (
                "POST /exec/1/start HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n\r\n\r\n",
                "POST /exec/1/start HTTP/1.1\r\nUpgrade: tcp\r\nConnection: Upgrade, close\r\n\r\n\r\n\r\n",
            ),
        ] {
            assert_eq!(String::from_utf8(request(sent).closing()).unwrap(), passed);
        }
    }

    #[test]
    fn incomplete_head_needs_more_data_and_http2_is_recognized() {
        assert_eq!(parse(b"").unwrap(), None);
        assert_eq!(parse(b"GET / HTTP/1.1\r\nHost: a\r\n").unwrap(), None);
        assert!(matches!(parse(b"PRI * HTTP/2.0\r\n"), Ok(Some(Opening::Http2(_)))));
        let head = request("DELETE /networks/a?force=1 HTTP/1.1\r\n\r\nrest");
        assert_eq!((head.method.as_str(), head.target.as_str()), ("DELETE", "/networks/a?force=1"));
    }

    #[test]
    fn malformed_request_is_rejected() {
        assert!(parse(b"\x01\r\n\r\n").is_err());
    }
}
