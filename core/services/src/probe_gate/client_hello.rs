//! Reads what a TLS client asks for (RFC 8446, section 4.1.2). The message may be cut off, because browsers send it in two segments.

use swarm_model::SiteName;

const SERVER_NAME: usize = 0;
const ALPN: usize = 16;
/// The headers of the record and of the message, the version, and the random bytes.
const FIXED_BYTES: usize = 5 + 4 + 2 + 32;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ClientHello {
    pub(super) host: Option<SiteName>,
    pub(super) offers_http: bool,
}

impl ClientHello {
    /// Leaves out whatever is missing or invalid.
    pub(super) fn read(record: &[u8]) -> Self {
        let mut hello = Self::default();
        let mut rest = extensions(record).unwrap_or_default();
        while let Some((kind, data)) = number(&mut rest, 2).zip(field(&mut rest, 2)) {
            match kind {
                SERVER_NAME => hello.host = host(data),
                ALPN => hello.offers_http = offers_http(data),
                _ => {}
            }
        }
        hello
    }
}

fn extensions(record: &[u8]) -> Option<&[u8]> {
    let mut rest = record.get(FIXED_BYTES..)?;
    // The session, the cipher suites, and the compression methods.
    for length_bytes in [1, 2, 1] {
        field(&mut rest, length_bytes)?;
    }
    rest.get(2..)
}

fn host(extension: &[u8]) -> Option<SiteName> {
    // The length of the list, and the type of its only entry.
    let mut rest = extension.get(3..)?;
    let host: SiteName = core::str::from_utf8(field(&mut rest, 2)?).ok()?.parse().ok()?;
    (!host.is_wildcard()).then_some(host)
}

fn offers_http(extension: &[u8]) -> bool {
    let mut rest = extension.get(2..).unwrap_or_default();
    core::iter::from_fn(|| field(&mut rest, 1)).any(|protocol| protocol == b"http/1.1")
}

fn number(rest: &mut &[u8], bytes: usize) -> Option<usize> {
    Some(rest.split_off(..bytes)?.iter().fold(0, |high, low| high << 8 | usize::from(*low)))
}

/// Takes a length, and then so many bytes.
fn field<'a>(rest: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let length = number(rest, length_bytes)?;
    rest.split_off(..length)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use alloc::vec::Vec;

    fn with_length(length_bytes: usize, data: &[u8]) -> Vec<u8> {
        [&data.len().to_be_bytes()[size_of::<usize>() - length_bytes..], data].concat()
    }

    /// Ends with a large key share.
    pub fn hello(host: &str, protocol: &str) -> Vec<u8> {
        let extension = |kind: u8, data: &[u8]| [&[0, kind][..], &with_length(2, data)].concat();
        let names = [&[0][..], &with_length(2, host.as_bytes())].concat();
        let protocols = [with_length(1, b"h2"), with_length(1, protocol.as_bytes())].concat();
        let extensions = [
            extension(0, &with_length(2, &names)),
            extension(16, &with_length(2, &protocols)),
            extension(51, &[7; 1200]),
        ];
        let choices = [with_length(1, &[9; 32]), with_length(2, &[0x13, 1]), with_length(1, &[0])].concat();
        let body = [&[3; 34][..], &choices, &with_length(2, &extensions.concat())].concat();
        [&[0x16, 3, 1][..], &with_length(2, &[&[1][..], &with_length(3, &body)].concat())].concat()
    }

    #[test]
    fn hello_that_is_cut_off_yields_its_whole_extensions() {
        let whole = hello("Shop.test", "http/1.1");
        let mut seen = Vec::from_iter((0..=whole.len()).map(|end| ClientHello::read(&whole[..end])));
        let read = |offers_http| ClientHello { host: "shop.test".parse().ok(), offers_http };
        assert_eq!(seen[200], read(true));
        seen.dedup();
        assert_eq!(seen, [ClientHello::default(), read(false), read(true)]);
    }

    #[test]
    fn only_a_host_name_can_get_into_a_request() {
        for host in ["a.test\r\nX: y", "*.a.test", "10.0.0.1", ""] {
            assert_eq!(ClientHello::read(&hello(host, "imap")), ClientHello::default());
        }
        let whole = hello("shop.test", "http/1.1");
        for (at, byte) in (0..130).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut damaged = whole.clone();
            damaged[at] = byte;
            let host = ClientHello::read(&damaged).host;
            assert!(host.is_none_or(|host| host.as_str().bytes().all(|byte| byte.is_ascii_graphic())));
        }
    }
}
