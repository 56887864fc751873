//! Decides when a node probes the host of a doubted peer, and what follows. Times are monotonic.

use swarm_model::Avoidance;

/// A host can fail long after its daemon has.
const PAUSE_MS: u64 = 1_000;
const SILENT_PAUSE_MS: u64 = 5_000;
/// A silent host is lost when the data path has been silent for this many rounds in a row.
const ROUNDS_UNTIL_LOST: u32 = 5;

#[derive(Debug, Default)]
pub struct DoubtedHost {
    due_ms: u64,
    accepted_probes: u32,
    is_silent: bool,
    silent_rounds: u32,
}

impl DoubtedHost {
    /// A host that was silent before this daemon started.
    pub fn restored(is_lost: bool) -> Self {
        Self {
            is_silent: true,
            silent_rounds: if is_lost { ROUNDS_UNTIL_LOST } else { 0 },
            ..Self::default()
        }
    }

    /// True if a probe is due. No other is until its result is recorded.
    pub fn begin_probe(&mut self, now_ms: u64) -> bool {
        let is_due = now_ms >= self.due_ms;
        if is_due {
            self.due_ms = u64::MAX;
        }
        is_due
    }

    /// The probes of all nodes stay in a frozen daemon's accept queue, and a full queue would make the host silent for the leader too.
    /// So the pause grows with the cluster, and doubles each time.
    pub fn record_accepted(&mut self, now_ms: u64, cluster_size: usize) {
        let accepted_probes = self.accepted_probes + 1;
        let pause_ms = (PAUSE_MS * cluster_size as u64).saturating_mul(2u64.saturating_pow(accepted_probes));
        *self = Self { due_ms: now_ms.saturating_add(pause_ms), accepted_probes, ..Self::default() };
    }

    pub fn record_reset(&mut self, now_ms: u64) {
        *self = Self { due_ms: now_ms + PAUSE_MS, ..Self::default() };
    }

    pub fn record_silence(&mut self, now_ms: u64) {
        self.is_silent = true;
        self.due_ms = now_ms + SILENT_PAUSE_MS;
    }

    pub fn record_round(&mut self, is_data_path_silent: bool) {
        self.silent_rounds =
            if self.is_silent && is_data_path_silent { self.silent_rounds.saturating_add(1) } else { 0 };
    }

    pub fn avoidance(&self) -> Avoidance {
        match (self.is_silent, self.silent_rounds) {
            (false, _) => Avoidance::Doubted,
            (true, ROUNDS_UNTIL_LOST..) => Avoidance::Lost,
            (true, _) => Avoidance::Silent,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hour_of_probes_fills_under_half_of_an_accept_queue() {
        for cluster_size in [3, 33, 300, 1_000] {
            let mut host = DoubtedHost::default();
            let mut queued = 0;
            for now_ms in (0..3_600_000).step_by(1_000) {
                if host.begin_probe(now_ms) {
                    host.record_accepted(now_ms, cluster_size);
                    queued += cluster_size;
                }
            }
            assert!(queued < 2_048, "{queued} probes of {cluster_size} nodes");
        }
    }

    #[test]
    fn host_is_lost_only_while_both_paths_are_silent() {
        let mut host = DoubtedHost::default();
        (0..ROUNDS_UNTIL_LOST).for_each(|_| host.record_round(true));
        host.record_silence(0);
        assert_eq!(host.avoidance(), Avoidance::Silent);
        (0..ROUNDS_UNTIL_LOST).for_each(|_| host.record_round(true));
        assert_eq!(host.avoidance(), Avoidance::Lost);
        host.record_round(false);
        assert_eq!(host.avoidance(), Avoidance::Silent);
        host.record_reset(0);
        assert_eq!(host.avoidance(), Avoidance::Doubted);
    }
}
