//! Writing and reading the assignment, and what stays off the disk.

use super::*;
use crate::cluster::assignment::saved::{self, AssignmentFiles, FileEncoder};
use crate::files::two_slots::TwoSlots;
use prost::Message;
use std::path::Path;
use swarm_model::{
    AssignedTask, Assignment, Change, GossipKey, Id, ManagerPeer, NodeAssignment, Pair, Peer, Role,
    SHARED_SPECS_LEVEL, SecretBytes, TaskId, WorkerSettings,
};
use swarm_proto::{AssignmentDecoder, v1};

fn load(path: &Path) -> (SavedAssignment, Option<NodeAssignment>) {
    saved::load(&files(path), false)
}

fn files(path: &Path) -> AssignmentFiles {
    let (gossip_keys, task_specs) = (path.with_extension("keys"), path.with_extension("specs"));
    AssignmentFiles { disk: path.to_owned(), gossip_keys, task_specs }
}

fn encode(assigned: &NodeAssignment) -> Vec<u8> {
    FileEncoder::default().whole(assigned)
}

fn decode(bytes: &[u8]) -> Result<NodeAssignment, String> {
    saved::decode(&mut AssignmentDecoder::default(), bytes)
}

fn task(number: u8) -> AssignedTask {
    let task = v1::AssignedTask {
        id: TaskId::from_random([number; 16]).to_string(),
        service: TaskId::from_random([9; 16]).to_string(),
        service_name: "web".into(),
        wanted: true,
        template: "s3cr3t-spec".into(),
        status: Some(v1::TaskStatus { output: "s3cr3t-output".into(), ..Default::default() }),
        ..Default::default()
    };
    task.try_into().unwrap()
}

/// Large enough that there is room for changes behind it.
fn with_task(feature_level: u32) -> NodeAssignment {
    NodeAssignment {
        managers: vec![assigned().managers[0].clone(); 500],
        settings: WorkerSettings { feature_level, ..WorkerSettings::default() },
        tasks: [(task(1).id, task(1))].into(),
        ..assigned()
    }
}

fn add_task() -> Assignment {
    Assignment::Incremental {
        applies_to: 42,
        results_in: 43,
        changes: vec![Change::PutTask(Box::new(task(2)))],
    }
}

fn count(bytes: &[u8], text: &str) -> usize {
    bytes.windows(text.len()).filter(|found| *found == text.as_bytes()).count()
}

#[tokio::test]
async fn spec_is_written_once_unless_an_older_release_may_read_the_file() {
    for (level, copies) in [(0, 2), (SHARED_SPECS_LEVEL, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("assignment");
        let held = Arc::new(Assignments::new(Id::from_random([1; 16]), None));
        let file = Arc::new(Mutex::new(load(&path).0));
        for message in [Assignment::Complete(with_task(level)), add_task()] {
            held.apply(message).unwrap();
            save(held.clone(), file.clone(), false).await.unwrap();
        }
        let saved = TwoSlots::load_with_records(path.clone()).unwrap().1.unwrap();
        assert_eq!(count(&[saved.contents, saved.records[0].clone()].concat(), "s3cr3t-spec"), copies);
        assert_eq!(load(&path).1.unwrap().tasks, held.read(|now| now.tasks.clone()));
    }
}

#[tokio::test]
async fn specs_leave_the_disk_while_the_manager_is_locked() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("assignment");
    let held = Arc::new(Assignments::new(Id::from_random([1; 16]), None));
    tokio::spawn(keep(held.clone(), load(&path).0, CancellationToken::new()));
    let set_locked = async |is_locked| {
        held.set_locked(is_locked);
        held.saved_as_locked.subscribe().wait_for(|saved| *saved == Some(is_locked)).await.map(drop).unwrap();
    };
    let secrets_on_disk = || count(&std::fs::read(&path).unwrap(), "s3cr3t");
    held.apply(Assignment::Complete(with_task(SHARED_SPECS_LEVEL))).unwrap();
    assert!(held.saved(42, Duration::from_secs(60)).await && secrets_on_disk() > 0);

    set_locked(true).await;
    held.apply(add_task()).unwrap();
    assert!(held.saved(43, Duration::from_secs(60)).await);
    assert_eq!(secrets_on_disk(), 0);
    let tasks = held.read(|now| now.tasks.clone());
    assert_eq!(saved::load(&files(&path), true).1.unwrap().tasks, tasks, "after a restart of the daemon");

    set_locked(false).await;
    assert!(!files(&path).task_specs.exists());
    assert_eq!(load(&path).1.unwrap().tasks, tasks);
}

fn assigned() -> NodeAssignment {
    let peer = ManagerPeer { node: Id::from_random([7; 16]), addr: "192.0.2.1:2377".parse().unwrap() };
    NodeAssignment { revision: 42, managers: vec![peer], ..NodeAssignment::default() }
}

#[test]
fn assignment_is_the_same_after_writing_and_reading() {
    assert_eq!(decode(&encode(&assigned())).unwrap(), assigned());
}

#[test]
fn root_key_in_old_file_is_gone_after_one_write() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("assignment");
    let mut old = v1::CompleteAssignment::from(&assigned());
    let roots = "-----BEGIN PRIVATE KEY-----\nMIG2\n-----END PRIVATE KEY-----\n";
    old.defaults.get_or_insert_default().roots = roots.to_owned();
    let mut file = TwoSlots::new(path.clone());
    (0..2).for_each(|_| file.write(&old.encode_to_vec()).unwrap());
    let (mut file, held) = load(&path);
    assert_eq!(held, Some(assigned()));
    file.write_whole(&Assignments::new(Id::from_random([1; 16]), held)).unwrap();
    let bytes = std::fs::read(&path).unwrap();
    assert!(!bytes.windows(11).any(|text| text == b"PRIVATE KEY"));
    assert_eq!(load(&path).1, Some(assigned()));
}

/// Both slots of the file, and a record, have keys: as an earlier release leaves them.
#[tokio::test]
async fn gossip_keys_move_from_the_disk_to_the_run_time_directory() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("assignment");
    let with_key = |secret: u8| WorkerSettings {
        gossip_keys: vec![GossipKey { generation: secret.into(), secret: SecretBytes([secret; 32]) }],
        ..WorkerSettings::default()
    };
    // Large enough that there is room for changes behind it.
    let assigned = || NodeAssignment { managers: vec![assigned().managers[0].clone(); 500], ..assigned() };
    let mut file = TwoSlots::new(path.clone());
    for secret in *b"AB" {
        let old = NodeAssignment { settings: with_key(secret), ..assigned() };
        file.write(&v1::CompleteAssignment::from(&old).encode_to_vec()).unwrap();
    }
    let changes = vec![(&Change::Settings(with_key(b'C'))).into()];
    let newest = v1::IncrementalAssignment { applies_to: 42, results_in: 43, changes };
    assert!(file.add_record(|| Ok(newest.encode_length_delimited_to_vec())).unwrap());
    let former = std::fs::File::open(&path).unwrap();
    let expected = NodeAssignment { revision: 43, settings: with_key(b'C'), ..assigned() };
    for _ in 0..2 {
        let (file, held) = load(&path);
        assert_eq!(held.as_ref(), Some(&expected));
        // No assignment arrives, as on a locked manager.
        let held = Arc::new(Assignments::new(Id::from_random([1; 16]), held));
        let stop = CancellationToken::new();
        stop.cancel();
        keep(held, file, stop).await;
        for bytes in [std::fs::read(&path).unwrap(), std::io::read_to_string(&former).unwrap().into()] {
            let has = |secret| bytes.windows(8).any(|found| found == [secret; 8]);
            assert!(!b"ABC".iter().copied().any(has), "a key is on the disk");
        }
    }
}

#[test]
fn small_files_are_written_at_once_and_large_ones_limited() {
    let mut debt = WriteDebt::default();
    for _ in 0..1_000 {
        assert_eq!(debt.pause(16 << 10, PAUSE), PAUSE);
    }
    let (mut debt, mut passed, mut files) = (WriteDebt::default(), Duration::ZERO, 0_u32);
    let mut pause = Duration::ZERO;
    while passed < Duration::from_secs(60) {
        pause = debt.pause(1 << 20, pause);
        passed += pause;
        files += 1;
    }
    assert!(files * (1 << 20) / 61 <= BYTES_PER_SECOND, "{files} files");
    // After a quiet time, a write does not wait because of earlier ones.
    assert_eq!(debt.pause(1 << 20, Duration::from_secs(1)), PAUSE);
}

#[tokio::test]
async fn assignment_is_written_on_stop_and_damaged_files_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("assignment");
    let (held, stop) = (Arc::new(Assignments::new(Id::from_random([1; 16]), None)), CancellationToken::new());
    let keeper = tokio::spawn(keep(held.clone(), load(&path).0, stop.clone()));
    held.apply(swarm_model::Assignment::Complete(assigned())).unwrap();
    stop.cancel();
    keeper.await.unwrap();
    assert_eq!(load(&path).1, Some(assigned()));
    for wrong in [&b"garbage"[..], &[0; 8192]] {
        std::fs::write(&path, wrong).unwrap();
        assert_eq!(load(&path).1, None);
    }
    TwoSlots::new(path.clone()).write(b"no assignment").unwrap();
    assert_eq!(load(&path).1, None);
}

#[tokio::test]
async fn changes_are_read_with_the_whole_and_without_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("assignment");
    let node = Id::from_random([1; 16]);
    let held = Arc::new(Assignments::new(node, None));
    let file = Arc::new(Mutex::new(load(&path).0));
    // Large enough that there is room for changes behind it.
    let managers = vec![assigned().managers[0].clone(); 500];
    held.apply(Assignment::Complete(NodeAssignment { managers, ..assigned() })).unwrap();
    save(held.clone(), file.clone(), false).await.unwrap();
    let peer = Peer {
        node: Id::from_random([2; 16]),
        hostname: "other".to_owned(),
        data_path_addr: "192.0.2.2".parse().unwrap(),
        is_drained: false,
        is_absent: false,
        answers_checks: true,
    };
    let pair = Pair { node: peer.node, incarnation: None, ring: swarm_model::PairRing::default() };
    let settings =
        WorkerSettings { roots: "a root".to_owned(), heartbeat_ms: 7, ..WorkerSettings::default() };
    let saved = || TwoSlots::load_with_records(path.clone()).unwrap().1.unwrap();
    let whole = saved().contents;
    for changes in [
        vec![Change::PutPeer(peer.clone()), Change::PutPair(pair)],
        vec![Change::Settings(settings), Change::Role(Role::Worker)],
    ] {
        let applies_to = held.revision().unwrap();
        held.apply(Assignment::Incremental { applies_to, results_in: applies_to + 1, changes }).unwrap();
        save(held.clone(), file.clone(), false).await.unwrap();
        assert_eq!(load(&path).1, held.read(|now| decode(&encode(now)).ok()));
    }
    assert!(saved().contents == whole && saved().records.len() == 2, "more than the changes was written");
    assert_eq!(load(&path).1.unwrap().peers, [(peer.node, peer)].into());
    // Another complete assignment replaces everything.
    held.apply(Assignment::Complete(assigned())).unwrap();
    save(held.clone(), file.clone(), false).await.unwrap();
    assert_eq!(load(&path).1, Some(assigned()));
}
