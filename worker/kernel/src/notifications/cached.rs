//! Keeps what was read about the host's links, addresses and routes until the kernel reports a change.
//!
//! Regular checks use this, because a reading takes longer with every container on the host.

use super::receive::EventSocket;
use crate::KernelError;

pub struct CachedReading<T> {
    /// The reading, and a socket that was opened before it.
    last: Option<(T, EventSocket)>,
}

impl<T> Default for CachedReading<T> {
    fn default() -> Self {
        Self { last: None }
    }
}

impl<T: Clone> CachedReading<T> {
    /// Returns the last reading, or calls `read` if a link, address or route of the calling thread's namespace has changed since.
    pub fn get(&mut self, read: impl FnOnce() -> Result<T, KernelError>) -> Result<T, KernelError> {
        if let Some((reading, events)) = &self.last
            && events.is_quiet()
        {
            return Ok(reading.clone());
        }
        self.last = None;
        // Subscribe before reading, so that no change is missed in between.
        let events = EventSocket::for_interfaces_and_next_hops()?;
        let reading = read()?;
        self.last = Some((reading.clone(), events));
        Ok(reading)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use std::time::{Duration, Instant};
    use swarm_netns::NetNs;

    #[test]
    fn host_is_read_again_only_after_a_change() {
        let story = || {
            let (mut cached, mut readings) = (CachedReading::default(), 0);
            let mut count = || {
                let read = || {
                    readings += 1;
                    Ok(readings)
                };
                cached.get(read).unwrap()
            };
            assert_eq!([count(), count()], [1, 1]);
            let changes = [
                "link add br0 type bridge",
                "address add 192.0.2.1/24 dev br0",
                "address add 2001:db8::1/64 dev br0 nodad",
                "route add 198.51.100.0/24 dev lo",
                "route add 2001:db8:1::/64 dev lo",
                "nexthop add id 1 dev lo",
                "route add 203.0.113.0/24 nhid 1",
                "nexthop del id 1",
            ];
            for change in changes {
                let before = count();
                assert!(Command::new("ip").args(change.split(' ')).status().unwrap().success(), "{change}");
                // The kernel announces a `nodad` address from a work queue, possibly after `ip` has exited.
                let limit = Duration::from_secs(if change.ends_with("nodad") { 60 } else { 0 });
                let begun = Instant::now();
                while count() == before {
                    assert!(begun.elapsed() < limit, "{change}");
                    std::thread::yield_now();
                }
            }
        };
        NetNs::unnamed().unwrap().run(story).unwrap();
    }
}
