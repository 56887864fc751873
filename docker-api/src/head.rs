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
/// The first bytes of a connection that speaks HTTP/2 from the start.
const HTTP2: &[u8] = b"PRI * HTTP/2.0";
const END: &[u8] = b"\r\n\r\n";

/// The beginning of a connection.
#[derive(Debug, PartialEq)]
pub enum Begun {
    Http2(Vec<u8>),
    Request(Head),
}

/// The head of a request, with the bytes that arrived after it.
#[derive(Debug, PartialEq)]
pub struct Head {
    pub method: String,
    /// The path with its query.
    pub target: String,
    bytes: Vec<u8>,
    /// Where the head ends in `bytes`.
    end: usize,
}

/// `None` if the client has closed the connection.
pub async fn read(client: &mut UnixStream, arrival: &Arrival) -> Result<Option<Begun>, ApiError> {
    let mut bytes = Vec::new();
    while bytes.len() <= MAX_HEAD {
        // The end of the head may begin in the bytes that were searched before.
        let searched = bytes.len().saturating_sub(END.len());
        let Ok(received @ 1..) = client.read_buf(&mut bytes).await else { return Ok(None) };
        arrival.add_bytes(received);
        if bytes.starts_with(HTTP2) || find_end(bytes.get(searched..).unwrap_or_default()).is_some() {
            return Ok(parse(&bytes));
        }
    }
    let message = format!("the request headers exceed the limit of {MAX_HEAD} bytes");
    Err(ApiError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, message))
}

fn find_end(bytes: &[u8]) -> Option<usize> {
    Some(bytes.windows(END.len()).position(|four| four == END)? + END.len())
}

/// `None` while the head is incomplete.
fn parse(bytes: &[u8]) -> Option<Begun> {
    if bytes.starts_with(HTTP2) {
        return Some(Begun::Http2(bytes.to_vec()));
    }
    let end = find_end(bytes)?;
    let line = bytes.split(|byte| *byte == b'\r').next()?;
    let mut words = std::str::from_utf8(line).unwrap_or_default().split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let (method, target) = (method.to_owned(), target.to_owned());
    Some(Begun::Request(Head { method, target, bytes: bytes.to_vec(), end }))
}

impl Head {
    /// Everything that was read, unchanged.
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Everything that was read, with `close` added to the header `Connection`, so that the connection ends with the response.
    pub fn closing(&self) -> Vec<u8> {
        let (head, body) = self.bytes.split_at(self.end.saturating_sub(END.len()).min(self.bytes.len()));
        let (mut bytes, mut options) = (Vec::with_capacity(self.bytes.len() + 32), Vec::new());
        for (nth, line) in split_lines(head).enumerate() {
            if let Some(value) = value_of(line, b"connection") {
                options.extend_from_slice(value);
                options.extend_from_slice(b", ");
                continue;
            }
            if nth > 0 {
                bytes.extend_from_slice(b"\r\n");
            }
            bytes.extend_from_slice(line);
        }
        // An `Upgrade` must stay in the first header of this name, where engines look for it.
        let options = String::from_utf8_lossy(&options).replace("keep-alive, ", "");
        bytes.extend_from_slice(format!("\r\nConnection: {options}close").as_bytes());
        bytes.extend_from_slice(body);
        bytes
    }
}

fn split_lines(head: &[u8]) -> impl Iterator<Item = &[u8]> {
    head.split(|byte| *byte == b'\n').map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

/// The value of a header line with this name, which is given in lower case.
fn value_of<'a>(line: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let (found, value) = line.split_at(colon);
    found.eq_ignore_ascii_case(name).then(|| value.get(1..).unwrap_or_default().trim_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::route;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_head_is_passed_on_with_the_same_body(head in vec(any::<u8>(), 0..200), body in vec(any::<u8>(), 0..50)) {
            let sent = [head.as_slice(), END, &body].concat();
            if let Some(Begun::Request(read)) = parse(&sent) {
                let rest = &sent[read.end..];
                prop_assert!(read.closing().ends_with(&[END, rest].concat()));
                route(&read.method, &read.target);
            }
        }
    }

    fn request(text: &str) -> Head {
        match parse(text.as_bytes()) {
            Some(Begun::Request(head)) => head,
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
        assert_eq!(parse(b""), None);
        assert_eq!(parse(b"GET / HTTP/1.1\r\nHost: a\r\n"), None);
        assert!(matches!(parse(b"PRI * HTTP/2.0\r\n"), Some(Begun::Http2(_))));
        let head = request("DELETE /networks/a?force=1 HTTP/1.1\r\n\r\nrest");
        assert_eq!((head.method.as_str(), head.target.as_str()), ("DELETE", "/networks/a?force=1"));
        assert_eq!(request("\u{1}\r\n\r\n").target, "");
    }
}
