//! Checks the filters for unparsed input.
#![cfg(test)]

use http::Uri;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_http::{FrameFilter, RequestLineFilter};

fn in_pieces(input: &[u8], size: usize, mut filter: impl FnMut(&[u8]) -> Option<Vec<u8>>) -> Vec<u8> {
    input.chunks(size).flat_map(|piece| filter(piece).unwrap_or(piece.into())).collect()
}

fn filter_line(input: &[u8], size: usize) -> Vec<u8> {
    let mut line = RequestLineFilter::default();
    in_pieces(input, size, |piece| line.filter(piece))
}

fn filter_frames(input: &[u8], size: usize) -> Vec<u8> {
    let mut frames = FrameFilter::default();
    in_pieces(input, size, |piece| frames.filter(piece))
}

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
}

#[test]
fn only_the_target_of_a_request_line_is_escaped() {
    let rest = b" HTTP/1.1\r\na: \"<\r\n\r\nGET /< HTTP/1.1\r\n";
    for size in [1, 5, 100] {
        let filtered = filter_line(&[b"POST /\"`<?\"`>\xe4".as_slice(), rest].concat(), size);
        assert_eq!(filtered, [b"POST /\"%60%3C?%22`%3E%E4".as_slice(), rest].concat());
        for middle_of_a_head in ["\r\nGET /<", "ETAG: <", "GET /\n\n<"] {
            assert_eq!(filter_line(middle_of_a_head.as_bytes(), size), middle_of_a_head.as_bytes());
        }
    }
}

#[test]
fn huffman_path_is_escaped_between_priority_and_padding() {
    let headers =
        |value: &[u8]| frame(1, 0x2c, &[b"\x02PRIO.\x82\x41\x01<\x04", value, b"\x86\0\0"].concat());
    let mut coded = Vec::new();
    httlib_huffman::encode(b"/?a=\"b\"", &mut coded).unwrap();
    coded.insert(0, 0x80 | coded.len() as u8);
    let data = frame(0, 0, &headers(&coded));
    let input = [headers(&coded), frame(0, 0, b""), data.clone(), frame(0, 1, b"")].concat();
    let expected = [headers(b"\x0b/?a=%22b%22"), data, frame(0, 1, b"")].concat();
    for size in [1, 7, 1000] {
        assert_eq!(filter_frames(&input, size), expected);
    }
}

#[test]
fn indexed_path_keeps_its_length_and_old_aliases_are_forgotten() {
    let mut filter = FrameFilter::default();
    let mut aliases = Vec::new();
    for number in 0..3000 {
        let input = frame(1, 4, format!("\x44\x06/<{number:04}").as_bytes());
        let output = filter.filter(&input).unwrap();
        assert_eq!(output[..11], input[..11]);
        aliases.push(Uri::builder().path_and_query(&output[11..]).build().unwrap());
    }
    assert!(aliases.iter().all(FrameFilter::is_alias));
    assert_eq!(filter.resolve(&aliases[2000]).unwrap(), "/%3C2000");
    assert_eq!(filter.resolve(&aliases[0]), None);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(78), failure_persistence: None, ..Default::default() })]

    #[test]
    fn any_printable_target_becomes_a_uri(target in vec(prop_oneof![0x21..0x7fu8, 0x80u8..], 0..40), size in 1..50usize) {
        let line = filter_line(&[b"GET /".as_slice(), &target].concat(), size);
        prop_assert!(Uri::try_from(&line[4..]).is_ok());
    }

    #[test]
    fn damaged_block_leaves_the_next_frame_alone(flags: u8, start in 0..3usize, noise in vec(any::<u8>(), 0..120), size in 1..50usize) {
        let starts: [&[u8]; 3] = [&[], &[0x04, 0x80 | noise.len() as u8], &[0x44, noise.len() as u8]];
        let next = frame(0, 1, b"<next>");
        let output = filter_frames(&[frame(1, flags, &[starts[start], &noise].concat()), next.clone()].concat(), size);
        let length = usize::from(u16::from_be_bytes([output[1], output[2]]));
        prop_assert_eq!(&output[9 + length..], next);
    }
}
