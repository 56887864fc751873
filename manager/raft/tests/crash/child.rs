//! The process that the crash tests kill. It writes to a log as fast as it can and prints what was acknowledged.

use std::collections::VecDeque;
use std::io::Write;
use std::path::PathBuf;

use openraft::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::vote::RaftLeaderId;
use swarm_raft::StoreKey;
use swarm_raft::log::{Journal, LogStore, Sizes, SledEngine};
use swarm_raft::types::{Entry, LogId, Types, Vote};

use crate::model::{ID, KEY, command, mark};
use crate::rig::{DIR, Random, SEED};

/// Limit for appends that wait for the disk.
const MAX_UNACKNOWLEDGED: usize = 6;
/// Entries kept when purging.
const KEPT: u64 = 150;

type Receiver = openraft::alias::OneshotReceiverOf<Types, std::io::Result<()>>;

/// Prints a line with one write, so that it appears completely or not at all.
pub fn print_line(line: &str) {
    std::io::stdout().write_all(format!("@{line}\n").as_bytes()).unwrap();
    std::io::stdout().flush().unwrap();
}

/// The directory and the random numbers for this child process, after it has printed its process ID. `None` in an
/// ordinary run.
pub fn begin_child() -> Option<(PathBuf, Random)> {
    let dir = std::env::var_os(DIR)?;
    let seed = std::env::var(SEED).unwrap().parse().unwrap();
    print_line(&format!("pid {}", std::process::id()));
    Some((dir.into(), Random(seed)))
}

/// Started by the crash tests. Does nothing in an ordinary run.
#[test]
fn log_child() {
    run_writer(async |writer| writer.step().await);
}

/// Writes votes but no entries. A flush for an entry would sync earlier votes too, and so hide a vote that was not
/// synced. Does nothing in an ordinary run.
#[test]
fn vote_child() {
    run_writer(async |writer| writer.vote().await);
}

fn run_writer(step: impl AsyncFn(&mut Writer) -> std::io::Result<()>) {
    let Some((dir, mut random)) = begin_child() else { return };
    // Half of the runs use a small journal, so that its files change often and records move to sled all the time.
    let sizes = match random.below(2) {
        0 => Sizes { segment: 512 << 10, move_bytes: 16 << 10 },
        _ => Sizes::default(),
    };
    let engine = Journal::open(SledEngine::open(&dir).unwrap(), &dir, sizes).unwrap();
    let log = LogStore::open(Box::new(engine), &mark(&dir), &StoreKey::new(KEY), ID).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let work = async {
        let mut writer = Writer::open(log, random).await?;
        loop {
            step(&mut writer).await?;
        }
    };
    let ended: std::io::Result<()> = runtime.block_on(work);
    if let Err(error) = ended {
        print_line(&format!("failed {error}"));
    }
}

struct Writer {
    log: LogStore,
    random: Random,
    term: u64,
    first: u64,
    next: u64,
    /// First index, last index and term of each unacknowledged append.
    waiting: VecDeque<(u64, u64, u64, Receiver)>,
}

fn id(term: u64, index: u64) -> LogId {
    LogId::new(openraft::alias::LeaderIdOf::<Types>::new(term, ID).to_committed(), index)
}

impl Writer {
    async fn open(mut log: LogStore, random: Random) -> std::io::Result<Self> {
        let state = log.get_log_state().await?;
        let first = state.last_purged_log_id.map_or(0, |id| id.index + 1);
        let next = state.last_log_id.map_or(0, |id| id.index + 1);
        let term = state.last_log_id.map_or(0, |id| id.committed_leader_id().term);
        let mut writer = Self { log, random, term, first, next, waiting: VecDeque::new() };
        let vote = openraft::RaftLogReader::read_vote(&mut writer.log.get_log_reader().await).await?;
        writer.term = vote.map_or(writer.term, |vote| vote.leader_id.term.max(writer.term));
        writer.vote().await?;
        print_line("open");
        Ok(writer)
    }

    async fn step(&mut self) -> std::io::Result<()> {
        // The ranges are percentages.
        match self.random.below(100) {
            0..4 => self.vote().await,
            4..7 => self.truncate().await,
            7..12 if self.next > self.first + 2 * KEPT => self.purge().await,
            _ => self.append().await,
        }
    }

    async fn vote(&mut self) -> std::io::Result<()> {
        self.term += 1;
        self.log.save_vote(&Vote::new_committed(self.term, ID)).await?;
        print_line(&format!("vote {}", self.term));
        Ok(())
    }

    async fn append(&mut self) -> std::io::Result<()> {
        let last = self.next + self.random.below(6);
        let entry = |index| Entry {
            log_id: id(self.term, index),
            payload: EntryPayload::Normal(command(self.term, index)),
        };
        let entries: Vec<Entry> = (self.next..=last).map(entry).collect();
        let (sender, receiver) = Types::oneshot();
        self.log.append(entries, IOFlushed::signal(sender)).await?;
        self.waiting.push_back((self.next, last, self.term, receiver));
        self.next = last + 1;
        self.wait_for_appends(MAX_UNACKNOWLEDGED).await
    }

    /// Waits until at most `left` appends are unacknowledged.
    async fn wait_for_appends(&mut self, left: usize) -> std::io::Result<()> {
        while self.waiting.len() > left {
            let Some((first, last, term, receiver)) = self.waiting.pop_front() else { break };
            receiver.await.map_err(std::io::Error::other)??;
            print_line(&format!("acked {first} {last} {term}"));
        }
        Ok(())
    }

    async fn truncate(&mut self) -> std::io::Result<()> {
        // Up to eight entries are removed, and the entry before them must exist.
        let entries_in_log = self.next - self.first;
        if entries_in_log < 10 {
            return Ok(());
        }
        self.wait_for_appends(0).await?;
        let from = self.next - 1 - self.random.below(8);
        let mut reader = self.log.get_log_reader().await;
        let before = openraft::RaftLogReader::try_get_log_entries(&mut reader, from - 1..from).await?;
        print_line(&format!("truncating {from}"));
        self.log.truncate_after(before.last().map(|entry| entry.log_id)).await?;
        self.next = from;
        self.vote().await
    }

    async fn purge(&mut self) -> std::io::Result<()> {
        let end = self.next - KEPT;
        let mut reader = self.log.get_log_reader().await;
        let last = openraft::RaftLogReader::try_get_log_entries(&mut reader, end - 1..end).await?;
        let Some(last) = last.last() else { return Ok(()) };
        print_line(&format!("purging {end}"));
        self.log.purge(last.log_id).await?;
        self.first = end;
        Ok(())
    }
}
