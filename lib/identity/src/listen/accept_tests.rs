//! Tests how long the accept loop pauses after errors.

use super::pause_after;
use nix::errno::Errno;
use std::io;
use std::time::Duration;

#[test]
fn aborted_connection_causes_no_pause() {
    let aborted = io::Error::from(Errno::ECONNABORTED);
    assert_eq!(pause_after(&aborted, 5), Duration::ZERO);
}

#[test]
fn exhausted_host_causes_growing_bounded_pauses() {
    for errno in [Errno::EMFILE, Errno::ENFILE, Errno::ENOBUFS, Errno::ENOMEM] {
        let error = io::Error::from(errno);
        let pauses: Vec<_> = (0..100).map(|failures| pause_after(&error, failures)).collect();
        assert_eq!(pauses.first(), Some(&Duration::from_millis(10)), "{errno}");
        assert!(pauses.is_sorted(), "{errno}: {pauses:?}");
        assert_eq!(pauses.last(), Some(&Duration::from_millis(500)), "{errno}");
    }
}
