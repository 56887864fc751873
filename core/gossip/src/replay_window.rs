//! Remembers which frames of a sender were accepted, so that each is accepted only once. This is a sliding window as in
//! RFC 4303 §3.4.3. It covers the newest counter and the 127 before it.

const WIDTH: u64 = 128;

/// Counters begin at 1, so 0 counts as accepted from the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ReplayWindow {
    newest: u64,
    /// Bit `n` is set if the counter `newest - n` was accepted.
    accepted: u128,
}

impl ReplayWindow {
    /// A window that accepts nothing.
    pub(crate) fn closed() -> Self {
        Self { newest: u64::MAX, accepted: u128::MAX }
    }

    /// False also for a counter that is too old to be remembered.
    pub(crate) fn is_new(&self, counter: u64) -> bool {
        if counter > self.newest {
            return true;
        }
        let behind = self.newest - counter;
        counter > 0 && behind < WIDTH && self.accepted & (1 << behind) == 0
    }

    pub(crate) fn accept(&mut self, counter: u64) {
        if counter > self.newest {
            let ahead = counter - self.newest;
            self.accepted = if ahead < WIDTH { self.accepted << ahead } else { 0 };
            self.newest = counter;
        }
        let behind = self.newest - counter;
        if behind < WIDTH {
            self.accepted |= 1 << behind;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReplayWindow;

    #[test]
    fn each_counter_is_accepted_once_in_any_order() {
        let mut window = ReplayWindow::default();
        for counter in [1, 3, 2, 130, 10, 5, 1_000, 999] {
            assert!(window.is_new(counter), "{counter}");
            window.accept(counter);
            assert!(!window.is_new(counter), "{counter}");
        }
    }

    #[test]
    fn counter_below_the_window_is_rejected() {
        let mut window = ReplayWindow::default();
        window.accept(500);
        assert!(window.is_new(500 - 127) && !window.is_new(500 - 128));
        assert!(!window.is_new(0) && !ReplayWindow::default().is_new(0));
        assert!(window.is_new(u64::MAX));
        assert!([1, 500, u64::MAX].iter().all(|counter| !ReplayWindow::closed().is_new(*counter)));
        window.accept(u64::MAX);
        assert!(!window.is_new(u64::MAX) && window.is_new(u64::MAX - 1));
    }
}
