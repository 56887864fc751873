//! Tracks the bounds of the log and keeps its newest entries in memory.
//!
//! An entry can be read as soon as it is appended; the writer puts it on disk later. Until then the entry must stay in
//! memory. Afterwards it stays in memory while there is space, because most reads are for the newest entries.

use std::collections::BTreeMap;

use openraft::EntryPayload;

use crate::types::{Entry, LogId, next_index};

/// Entries that are on disk leave memory, oldest first, while the entries in memory exceed this size.
const MAX_WRITTEN_BYTES: usize = 1024 * 1024;
/// Estimated size of an entry without its payload.
const OVERHEAD_BYTES: usize = 64;
/// Estimated size of one member in a membership entry.
const BYTES_PER_MEMBER: usize = 128;

/// Which part of a range to read from disk, and the entries that are in memory.
#[derive(Debug, PartialEq)]
pub struct ReadPlan {
    /// First existing index in the range.
    pub first: u64,
    /// Index of the first entry in `memory`. The entries before it, `first..from_memory`, are on disk.
    pub from_memory: u64,
    pub memory: Vec<Entry>,
}

/// Bounds and newest entries of the log.
#[derive(Debug, Default)]
pub struct Tail {
    purged: Option<LogId>,
    last: Option<LogId>,
    /// Index of the first entry. Our logs begin at 0; openraft's conformance suite begins anywhere.
    first: u64,
    /// The newest entries, and their total size.
    entries: BTreeMap<u64, Entry>,
    bytes: usize,
    /// Entries below this index are on disk.
    written: u64,
    /// Number of truncations. After a truncation, an index can belong to another entry than before.
    generation: u64,
}

impl Tail {
    /// For a log that is completely on disk.
    pub fn new(purged: Option<LogId>, last: Option<LogId>) -> Self {
        Self { first: next_index(&purged), written: next_index(&last), purged, last, ..Self::default() }
    }

    pub fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub fn last(&self) -> Option<LogId> {
        self.last
    }

    /// Index of the first entry, and index after the last one.
    pub fn range(&self) -> (u64, u64) {
        (self.first, next_index(&self.last))
    }

    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Adds an entry. Returns false if it does not follow the last one.
    pub fn append(&mut self, entry: Entry) -> bool {
        if self.last.is_none() {
            self.first = entry.log_id.index;
            self.written = self.first;
        } else if entry.log_id.index != next_index(&self.last) {
            return false;
        }
        self.bytes += size(&entry);
        self.last = Some(entry.log_id);
        self.entries.insert(entry.log_id.index, entry);
        true
    }

    /// Removes everything after `last`, which must be an entry of the log or the last purged one. Does nothing if
    /// `last` is beyond the end.
    pub fn truncate_after(&mut self, last: Option<LogId>) {
        if next_index(&last) >= next_index(&self.last) {
            return;
        }
        let removed = self.entries.split_off(&next_index(&last));
        self.bytes -= removed.values().map(size).sum::<usize>();
        self.written = self.written.min(next_index(&last));
        self.last = last;
        self.generation += 1;
    }

    /// Removes everything up to `through`, which may lie beyond the last entry if a snapshot was installed.
    pub fn purge(&mut self, through: LogId) {
        if next_index(&self.purged) > through.index {
            return;
        }
        self.purged = Some(through);
        self.first = through.index + 1;
        if next_index(&self.last) <= through.index {
            self.last = Some(through);
        }
        self.written = self.written.max(through.index + 1);
        while self.oldest_in_memory().is_some_and(|index| index <= through.index) {
            self.drop_oldest_from_memory();
        }
    }

    /// Records that everything up to `last` is on disk, unless the log was truncated since `generation`. Then drops old
    /// entries from memory.
    pub fn set_written(&mut self, generation: u64, last: u64) {
        if generation != self.generation {
            return;
        }
        self.written = self.written.max(last + 1);
        while self.bytes > MAX_WRITTEN_BYTES
            && self.oldest_in_memory().is_some_and(|index| index < self.written)
        {
            self.drop_oldest_from_memory();
        }
    }

    /// Plans how to read the existing part of `first..end`.
    pub fn plan_read(&self, first: u64, end: u64) -> ReadPlan {
        let first = first.max(self.first);
        let end = end.min(next_index(&self.last)).max(first);
        let from_memory = self.oldest_in_memory().unwrap_or(end).clamp(first, end);
        let memory = self.entries.range(from_memory..end).map(|(_, entry)| entry.clone()).collect();
        ReadPlan { first, from_memory, memory }
    }

    fn oldest_in_memory(&self) -> Option<u64> {
        self.entries.keys().next().copied()
    }

    fn drop_oldest_from_memory(&mut self) {
        if let Some((_, entry)) = self.entries.pop_first() {
            self.bytes -= size(&entry);
        }
    }
}

/// Approximate size of an entry in memory. All limits in bytes use this size.
pub fn size(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Normal(command) => command.0.len(),
        EntryPayload::Blank => 0,
        EntryPayload::Membership(membership) => BYTES_PER_MEMBER * membership.nodes().count(),
    };
    payload + OVERHEAD_BYTES
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId;
    use proptest::prelude::*;

    use super::*;
    use crate::types::{Command, Types};

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, 1).to_committed(), index)
    }

    fn entry(term: u64, index: u64, bytes: usize) -> Entry {
        Entry { log_id: id(term, index), payload: EntryPayload::Normal(Command(vec![7; bytes].into())) }
    }

    #[derive(Debug, Clone)]
    enum Step {
        Append(usize),
        Written(u64),
        Truncate(u64),
        Purge(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0usize..400_000).prop_map(Step::Append),
            3 => (0u64..4).prop_map(Step::Written),
            1 => (0u64..6).prop_map(Step::Truncate),
            1 => (0u64..6).prop_map(Step::Purge),
        ]
    }

    proptest! {
        /// Compares the tail with a plain list. Memory and disk together must always hold the whole log, and no entry
        /// may leave memory before it is on disk.
        #[test]
        fn memory_and_disk_together_hold_the_whole_log(steps in prop::collection::vec(step(), 1..60)) {
            let (mut tail, mut term) = (Tail::default(), 1);
            let mut all: Vec<LogId> = Vec::new();
            let (mut first, mut disk) = (0u64, 0u64);
            for step in steps {
                let next = first + all.len() as u64;
                match step {
                    Step::Append(bytes) => {
                        prop_assert!(tail.append(entry(term, next, bytes)));
                        prop_assert!(!tail.append(entry(term, next, bytes)));
                        all.push(id(term, next));
                    }
                    Step::Written(more) => {
                        disk = (disk + more).min(next);
                        if disk > 0 {
                            tail.set_written(tail.generation(), disk - 1);
                            // A report from another generation must be ignored.
                            tail.set_written(tail.generation() + 1, u64::MAX - 1);
                        }
                    }
                    Step::Truncate(back) => {
                        let keep = all.len().saturating_sub(back as usize);
                        if keep > 0 {
                            all.truncate(keep);
                            term += 1;
                            tail.truncate_after(all.last().copied());
                            disk = disk.min(first + keep as u64);
                        }
                    }
                    Step::Purge(more) => {
                        let gone = (more as usize).min(all.len().saturating_sub(1));
                        if gone > 0 {
                            tail.purge(all[gone - 1]);
                            all.drain(..gone);
                            first += gone as u64;
                            disk = disk.max(first);
                        }
                    }
                }
                let plan = tail.plan_read(0, u64::MAX);
                prop_assert_eq!(plan.first, first);
                prop_assert!(plan.from_memory <= disk.max(first), "unwritten entries left memory");
                let in_memory: Vec<LogId> = plan.memory.iter().map(|e| e.log_id).collect();
                prop_assert_eq!(&all[(plan.from_memory - first) as usize..], &in_memory[..]);
                prop_assert_eq!(tail.last(), all.last().copied());
            }
        }
    }

    #[test]
    fn installed_snapshot_can_move_the_log_past_its_end() {
        let mut tail = Tail::default();
        assert!(tail.append(entry(1, 0, 10)));
        tail.purge(id(3, 40));
        assert_eq!((tail.purged(), tail.last()), (Some(id(3, 40)), Some(id(3, 40))));
        assert!(tail.append(entry(3, 41, 10)));
        assert_eq!(tail.plan_read(0, 100).memory.len(), 1);
    }
}
