//! Tests the store on a temporary directory.

use super::*;
use futures::{StreamExt, stream};
use prost::bytes::Bytes;
use std::io::Write;
use std::time::Duration;
use swarm_model::ImageSettings;
use tempfile::TempDir;
use tonic::{Code, Status};

const FREE: u64 = 1 << 40;
const HOUR: Duration = Duration::from_secs(3_600);

async fn open(dir: &TempDir) -> Arc<BlobStore> {
    BlobStore::open(dir.path().join("images"), FreeSpace::from_fn(|_| Ok(FREE))).await
}

fn gzip(content: &[u8]) -> Bytes {
    let mut encoder = swarm_images::compress(Vec::new());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap().into()
}

async fn put(store: &Arc<BlobStore>, content: &[u8]) -> Result<Blob, ReceiveError> {
    store.lease().receive(swarm_images::sha256(content), stream::iter([Ok(gzip(content))])).await
}

async fn read(store: &Arc<BlobStore>, digest: Digest) -> Result<Vec<u8>, Code> {
    let (mut reader, mut bytes) = (store.reader(digest).map_err(|e| e.code())?, Vec::new());
    while let Some(chunk) = reader.next_chunk().await.map_err(|e| e.code())? {
        bytes.extend_from_slice(&chunk);
    }
    Ok(bytes)
}

fn files(store: &BlobStore) -> Vec<PathBuf> {
    list(&store.dir).unwrap()
}

fn needs(after: Duration, recorded: &[Blob]) -> Needs {
    let recorded = recorded.iter().map(|blob| blob.digest).collect();
    Needs { at: Instant::now() + after, recorded, settings: ImageSettings::default() }
}

async fn wait_for_files(store: &BlobStore, count: usize) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while files(store).len() != count {
        assert!(Instant::now() < deadline, "{:?}", files(store));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn blob_received_twice_at_once_is_one_file_after_a_restart() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (first, second) = tokio::join!(put(&store, b"layer"), put(&store, b"layer"));
    let blob = first.unwrap();
    assert_eq!((second.unwrap(), blob.size), (blob, 5));
    fs::write(store.dir.join("left.partial"), "x").unwrap();
    let store = open(&dir).await;
    assert_eq!((store.find(blob.digest), files(&store).len()), (Some(blob), 1));
    assert_eq!(read(&store, blob.digest).await.unwrap(), gzip(b"layer").to_vec());
}

#[tokio::test]
async fn rejected_blob_leaves_no_file() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (lease, digest) = (store.lease(), swarm_images::sha256(b"layer"));
    let other = lease.receive(digest, stream::iter([Ok(gzip(b"other"))])).await;
    assert!(matches!(other, Err(ReceiveError::Invalid(_))));
    let padding = stream::repeat(gzip(b"")).take(100);
    let padded = lease.receive(digest, stream::iter([gzip(b"layer")]).chain(padding).map(Ok)).await;
    assert!(matches!(padded, Err(ReceiveError::Padded)));
    let broken = lease.receive(digest, stream::iter([Ok(gzip(b"layer")), Err(Status::aborted(""))])).await;
    assert!(matches!(broken, Err(ReceiveError::Source(_))));
    store.set_raft_reserve(FREE - headroom(store.disk_bytes()) - 3);
    assert!(matches!(put(&store, b"layer").await, Err(ReceiveError::DiskFull { .. })));
    assert!(files(&store).is_empty());
}

#[tokio::test]
async fn canceled_transfer_leaves_no_file() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (lease, chunks) = (store.lease(), stream::iter([Ok(gzip(b"layer"))]).chain(stream::pending()));
    tokio::select! {
        result = lease.receive(swarm_images::sha256(b"layer"), chunks) => panic!("{result:?}"),
        () = wait_for_files(&store, 1) => {}
    }
    wait_for_files(&store, 0).await;
}

#[tokio::test]
async fn damaged_truncated_or_deleted_file_is_forgotten() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let blob = put(&store, b"layer").await.unwrap();
    let path = files(&store).remove(0);
    fs::write(&path, vec![0; blob.stored_size as usize]).unwrap();
    assert_eq!(read(&store, blob.digest).await, Err(Code::DataLoss));
    assert_eq!((store.find(blob.digest), files(&store).len()), (None, 0));
    store.wait_for_loss().await;

    put(&store, b"layer").await.unwrap();
    fs::write(&path, "").unwrap();
    store.rescan().await;
    assert_eq!((store.find(blob.digest), files(&store).len()), (None, 0));

    put(&store, b"layer").await.unwrap();
    fs::remove_dir_all(&store.dir).unwrap();
    assert_eq!(read(&store, blob.digest).await, Err(Code::NotFound));
    assert_eq!(store.find(blob.digest), None);
}

#[tokio::test]
async fn file_stays_for_its_record_lease_hold_or_retention() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (recorded, leased) = (put(&store, b"a").await.unwrap(), put(&store, b"b").await.unwrap());
    let (removed, interrupted) = (put(&store, b"c").await.unwrap(), put(&store, b"d").await.unwrap());
    let (lease, earlier) = (store.lease(), store.lease());
    assert_eq!((lease.keep(leased.digest), earlier.keep(leased.digest)), (Some(leased), Some(leased)));
    drop(earlier);
    assert!(!store.review(&needs(Duration::ZERO, &[recorded, removed])));
    assert!(!store.review(&needs(Duration::ZERO, &[recorded])));
    store.remove_expired(needs(HOLD, &[recorded])).await.unwrap();
    assert_eq!((store.find(removed.digest), store.find(interrupted.digest)), (None, Some(interrupted)));
    store.remove_expired(needs(HOUR, &[recorded])).await.unwrap();
    assert_eq!((store.find(interrupted.digest), files(&store).len()), (None, 2));
}

#[tokio::test]
async fn unrecorded_files_beyond_the_storage_limit_expire_early() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (old, new) = (put(&store, b"a").await.unwrap(), put(&store, b"b").await.unwrap());
    let settings = ImageSettings { storage_bytes: new.stored_size, ..ImageSettings::default() };
    store.remove_expired(Needs { settings, ..needs(HOLD, &[]) }).await.unwrap();
    assert_eq!((store.find(old.digest), store.find(new.digest)), (None, Some(new)));
}

#[tokio::test]
async fn unusable_directory_fails_only_the_write() {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("images"), "").unwrap();
    assert!(matches!(put(&open(&dir).await, b"layer").await, Err(ReceiveError::Io(_))));
}

#[tokio::test]
async fn smaller_copy_replaces_a_larger_one_and_stays() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (lease, content) = (store.lease(), vec![0_u8; 50_000]);
    let in_pieces = || stream::iter(content.chunks(100).map(|piece| Ok(gzip(piece))).collect::<Vec<_>>());
    let large = lease.receive(swarm_images::sha256(&content), in_pieces()).await.unwrap();
    let small = Blob { stored_size: gzip(&content).len() as u64, ..large };
    assert!(store.has_fitting_copy(&large) && !store.has_fitting_copy(&small));
    assert_eq!(put(&store, &content).await.unwrap(), small);
    assert_eq!(lease.receive(small.digest, in_pieces()).await.unwrap(), small);
    assert_eq!(
        (read(&store, small.digest).await.unwrap(), files(&store).len()),
        (gzip(&content).to_vec(), 1)
    );
}

#[tokio::test]
async fn leftovers_expire_early_after_a_rejection_or_a_full_disk() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir).await;
    let (rejected, interrupted) = (put(&store, b"a").await.unwrap(), put(&store, b"b").await.unwrap());
    let lease = store.lease();
    lease.keep(rejected.digest);
    lease.abandon();
    drop(lease);
    store.remove_expired(needs(HOLD, &[])).await.unwrap();
    assert_eq!(store.digests(), [interrupted.digest]);
    store.check_room(FREE).await.unwrap_err();
    store.remove_expired(needs(HOLD, &[])).await.unwrap();
    assert!(files(&store).is_empty());
}

#[test]
fn headroom_grows_with_the_disk_within_bounds() {
    assert_eq!([200 << 20, 20 << 30, 1 << 40].map(headroom), [32 << 20, 1 << 30, 2 << 30]);
}
