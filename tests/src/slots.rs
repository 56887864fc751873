//! Limits how many worlds run at the same time.
//!
//! Some tests keep the CPUs busy, and others mostly wait for a timeout. A fixed limit would either overload the machine or leave it idle,
//! so worlds beyond the first few start one by one, and only while CPU time is spare.

use parking_lot::{Condvar, Mutex};
use std::time::{Duration, Instant};

/// The maximum number of worlds. Tests that wait may all become busy at once.
pub const ALL_SLOTS: usize = 6;
/// These slots do not depend on the load.
const GUARANTEED_SLOTS: usize = 3;
/// The load is measured over this time, which begins after the last world has started.
const WINDOW: Duration = Duration::from_secs(2);
const MIN_IDLE_PERCENT: u64 = 25;
/// A test that needs all slots blocks one of the test threads while it waits. Once this many wait, they all go first.
const EXCLUSIVE_BATCH: usize = 3;

static USAGE: Mutex<Usage> =
    Mutex::new(Usage { slots: 0, window_start: None, exclusive_waiters: 0, is_draining: false });
static FREED: Condvar = Condvar::new();

struct Usage {
    slots: usize,
    window_start: Option<CpuTimes>,
    exclusive_waiters: usize,
    /// Only the exclusive waiters may start.
    is_draining: bool,
}

impl Usage {
    fn has_room_for(&mut self, slots: usize) -> bool {
        match slots {
            0 => true,
            ALL_SLOTS => self.slots == 0,
            _ if self.is_draining => false,
            _ => self.slots < GUARANTEED_SLOTS || (self.slots < ALL_SLOTS && self.has_spare_cpu()),
        }
    }

    fn has_spare_cpu(&mut self) -> bool {
        let Some(start) = self.window_start.filter(|start| start.at.elapsed() >= WINDOW) else {
            return false;
        };
        self.window_start = CpuTimes::read();
        self.window_start.is_some_and(|end| {
            end.idle.saturating_sub(start.idle) * 100
                >= end.total.saturating_sub(start.total) * MIN_IDLE_PERCENT
        })
    }
}

/// The time of all CPUs since boot, in clock ticks.
#[derive(Clone, Copy)]
struct CpuTimes {
    at: Instant,
    idle: u64,
    total: u64,
}

impl CpuTimes {
    fn read() -> Option<Self> {
        let stat = std::fs::read_to_string("/proc/stat").ok()?;
        // user, nice, system, idle, iowait, irq, softirq, steal
        let fields = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        Some(Self { at: Instant::now(), idle: *ticks.get(3)?, total: ticks.iter().sum() })
    }
}

/// The slots of one world. Dropping it frees them.
pub struct Slot(usize);

impl Slot {
    /// Waits until the world may start. `slots` is 0, 1 or [`ALL_SLOTS`].
    pub fn take(slots: usize) -> Self {
        let mut usage = USAGE.lock();
        let exclusive = usize::from(slots == ALL_SLOTS);
        usage.exclusive_waiters += exclusive;
        usage.is_draining |= usage.exclusive_waiters >= EXCLUSIVE_BATCH;
        while !usage.has_room_for(slots) {
            FREED.wait_for(&mut usage, WINDOW / 4);
        }
        usage.exclusive_waiters -= exclusive;
        usage.is_draining &= usage.exclusive_waiters > 0;
        usage.slots += slots;
        usage.window_start = CpuTimes::read();
        Self(slots)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        USAGE.lock().slots -= self.0;
        FREED.notify_all();
    }
}
