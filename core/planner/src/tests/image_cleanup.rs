//! The leader removes the records of unused images.

use super::*;

const MINUTE_MS: u64 = 60_000;

fn push(cluster: &mut Cluster, n: u8, stored_size: u64, is_kept: bool) -> ImageRef {
    let config = Blob { digest: Digest([n; 32]), size: 1, stored_size: 1 };
    let reference = ImageRef::new(None, "web", config.digest);
    let reply = cluster.ask(Command::AddImage(Box::new(ClusterImage {
        reference: reference.clone(),
        stack: None,
        platform: Platform { os: "linux".into(), architecture: "amd64".into() },
        config,
        layers: vec![Blob { digest: Digest([!n; 32]), size: stored_size, stored_size }],
        is_kept,
        pushed_ms: 0,
        revision: 0,
    })));
    assert_eq!(reply, Reply::Done);
    reference
}

/// Returns the number of images that remain.
fn clean(cluster: &mut Cluster, cleanup: &mut ImageCleanup, minute: u64) -> usize {
    for command in cleanup.plan(&cluster.state, minute * MINUTE_MS) {
        assert_eq!(cluster.ask(command), Reply::Done);
    }
    cluster.state.images().len()
}

#[test]
fn unused_image_goes_an_hour_after_its_push_and_a_kept_one_stays() {
    let (mut cluster, mut cleanup) = (Cluster::new(), ImageCleanup::default());
    push(&mut cluster, 1, 100, true);
    push(&mut cluster, 2, 100, false);
    assert_eq!([0, 59].map(|minute| clean(&mut cluster, &mut cleanup, minute)), [2, 2]);
    push(&mut cluster, 2, 100, false);
    assert_eq!([60, 119, 120, 999].map(|minute| clean(&mut cluster, &mut cleanup, minute)), [2, 2, 1, 1]);
}

#[test]
fn use_of_an_image_restarts_its_retention() {
    let (mut cluster, mut cleanup) = (Cluster::new(), ImageCleanup::default());
    let image = push(&mut cluster, 1, 100, false);
    assert_eq!(clean(&mut cluster, &mut cleanup, 0), 1);
    let unused = cluster.state.clone();
    cluster.create(1, StoredSpec { images: vec![image], ..replicated(0) });
    assert_eq!(clean(&mut cluster, &mut cleanup, 100), 1);
    cluster.state = unused;
    assert_eq!([101, 160, 161].map(|minute| clean(&mut cluster, &mut cleanup, minute)), [1, 1, 0]);
}

#[test]
fn half_full_storage_shortens_the_retention_to_five_minutes() {
    let (mut cluster, mut cleanup) = (Cluster::new(), ImageCleanup::default());
    push(&mut cluster, 1, 11 << 30, false);
    assert_eq!([0, 4, 5].map(|minute| clean(&mut cluster, &mut cleanup, minute)), [1, 1, 0]);
}
