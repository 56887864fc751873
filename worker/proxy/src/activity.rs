//! Records what a client's connection is waiting for. Requests only update counters, which the connection samples at each tick.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

#[derive(Debug, Default)]
pub struct Activity {
    /// The number of requests and tunnels, and of those that are blocked.
    requests: AtomicU32,
    blocked: AtomicU32,
    /// An upload can outlast its response.
    uploads: AtomicU32,
    /// Also counts the uploads that were abandoned.
    partial_bodies: AtomicU32,
    /// It grows with each request and each frame of a response, and wraps around.
    progress: AtomicU32,
    has_partial_head: AtomicBool,
    /// There was no progress during the last tick.
    is_quiet: AtomicBool,
    is_probe_due: AtomicBool,
    /// The sum of `requests` over all connections from the same address group.
    group_requests: Arc<AtomicU32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Idle,
    /// Bytes have arrived, but no whole head.
    Head,
    Busy,
    /// Every request has a response that waits until the client reads.
    Blocked,
}

impl Activity {
    pub fn in_group(group_requests: Arc<AtomicU32>) -> Self {
        Self { group_requests, ..Self::default() }
    }

    pub fn group_requests(&self) -> u32 {
        self.group_requests.load(Relaxed)
    }

    pub fn begin(self: &Arc<Self>) -> Busy {
        self.requests.fetch_add(1, Relaxed);
        self.group_requests.fetch_add(1, Relaxed);
        self.progress.fetch_add(1, Relaxed);
        self.expect_head();
        Busy { activity: self.clone(), is_upload: false, is_blocked: false }
    }

    pub fn begin_upload(self: &Arc<Self>) -> Busy {
        self.uploads.fetch_add(1, Relaxed);
        self.partial_bodies.fetch_add(1, Relaxed);
        Busy { activity: self.clone(), is_upload: true, is_blocked: false }
    }

    /// The bytes so far were not part of the next head.
    pub fn expect_head(&self) {
        self.has_partial_head.store(false, Relaxed);
    }

    pub fn note_input(&self) {
        if self.is_idle() {
            self.has_partial_head.store(true, Relaxed);
        }
    }

    pub fn is_idle(&self) -> bool {
        self.requests.load(Relaxed) == 0 && self.uploads.load(Relaxed) == 0
    }

    /// True if the next input of an HTTP/1 connection belongs to a head.
    pub fn is_between_messages(&self) -> bool {
        self.requests.load(Relaxed) == 0 && self.partial_bodies.load(Relaxed) == 0
    }

    pub fn phase(&self) -> Phase {
        match self.is_idle() {
            true if self.has_partial_head.load(Relaxed) => Phase::Head,
            true => Phase::Idle,
            false if self.blocked.load(Relaxed) >= self.requests.load(Relaxed).max(1) => Phase::Blocked,
            false => Phase::Busy,
        }
    }

    pub fn progress(&self) -> u32 {
        self.progress.load(Relaxed)
    }

    pub fn is_quiet(&self) -> bool {
        self.is_quiet.load(Relaxed)
    }

    pub fn set_quiet(&self, is_quiet: bool) {
        self.is_quiet.store(is_quiet, Relaxed);
        self.is_probe_due.store(is_quiet && self.phase() == Phase::Busy, Relaxed);
    }

    /// True once after each tick that a request spent waiting for its task.
    pub fn take_probe(&self) -> bool {
        self.is_probe_due.load(Relaxed) && self.is_probe_due.swap(false, Relaxed)
    }
}

/// A request, an upload or a tunnel holds this while it uses the connection.
#[derive(Debug)]
pub struct Busy {
    activity: Arc<Activity>,
    is_upload: bool,
    is_blocked: bool,
}

impl Busy {
    pub fn note_whole_body(&self) {
        self.activity.partial_bodies.fetch_sub(1, Relaxed);
    }

    /// The client has something new to read.
    pub fn wait_for_client(&mut self) {
        self.activity.progress.fetch_add(1, Relaxed);
        if !std::mem::replace(&mut self.is_blocked, true) {
            self.activity.blocked.fetch_add(1, Relaxed);
        }
    }

    pub fn stop_waiting(&mut self) {
        if std::mem::take(&mut self.is_blocked) {
            self.activity.blocked.fetch_sub(1, Relaxed);
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.stop_waiting();
        if self.is_upload {
            self.activity.uploads.fetch_sub(1, Relaxed);
        } else {
            self.activity.requests.fetch_sub(1, Relaxed);
            self.activity.group_requests.fetch_sub(1, Relaxed);
        }
    }
}

/// An IPv6 client usually has a whole /64.
pub fn group_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_blocked_only_if_all_its_requests_are() {
        let activity = Arc::<Activity>::default();
        let (mut paused, _its_upload, other) = (activity.begin(), activity.begin_upload(), activity.begin());
        paused.wait_for_client();
        assert_eq!(activity.phase(), Phase::Busy);
        drop(other);
        assert_eq!(activity.phase(), Phase::Blocked);
        drop(paused);
        assert_eq!(activity.phase(), Phase::Busy);
    }
}
