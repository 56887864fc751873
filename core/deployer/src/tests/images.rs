//! The images and the uploads of the deployer of `shop`.

use super::cluster::*;
use crate::{StackScope, UploadLedger};
use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec;
use serde_json::json;
use swarm_model::{Blob, ClusterImage, Digest, IMAGE_TURNOVER_LEVEL, IMAGES_LEVEL, ImageRef, Platform};
use swarm_state::{Command, Refusal};

const GIB: u64 = 1 << 30;

fn blob(number: u8, stored_size: u64) -> Blob {
    Blob { digest: Digest([number; 32]), size: stored_size, stored_size }
}

fn reference(stack: &str) -> ImageRef {
    ImageRef::new(Some(stack), "web", blob(0, 0).digest)
}

fn add_image(stack: &str) -> Command {
    Command::AddImage(Box::new(ClusterImage {
        reference: reference(stack),
        stack: Some(stack.into()),
        platform: Platform { os: "linux".into(), architecture: "amd64".into() },
        config: blob(0, 0),
        layers: vec![blob(1, 2 * GIB)],
        is_kept: false,
        pushed_ms: 0,
        revision: 0,
    }))
}

fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new();
    cluster.admin(Command::SetFeatureLevel { level: IMAGES_LEVEL, leader_records: None });
    cluster
}

fn use_image(cluster: &TestCluster, stack: &str) -> Command {
    cluster.update_web(&container("Image", json!(reference(stack).to_string())))
}

#[test]
fn image_of_another_stack_is_rejected_like_an_unknown_one() {
    let mut cluster = cluster();
    let unknown = cluster.apply(None, use_image(&cluster, "shop_a"));
    assert!(matches!(unknown, Err(Refusal::ImageNotFound(_))));
    assert_eq!(cluster.deployer(use_image(&cluster, "shop_a")), unknown);
    cluster.assert_denied(add_image("shop_a"), "not in your stack");
    cluster.admin(add_image("shop_a"));
    assert_eq!(cluster.deployer(use_image(&cluster, "shop_a")), unknown);
    let remove = Command::RemoveImage { reference: reference("shop_a"), if_revision: None };
    assert_eq!(cluster.deployer(remove), unknown);
}

#[test]
fn deployer_uses_its_own_images_and_those_that_the_service_has() {
    let mut cluster = cluster();
    cluster.admin(add_image("shop_a"));
    cluster.admin(use_image(&cluster, "shop_a"));
    cluster.deployer(use_image(&cluster, "shop_a")).unwrap();
    cluster.deployer(add_image("shop")).unwrap();
    cluster.deployer(use_image(&cluster, "shop")).unwrap();
}

#[test]
fn concurrent_and_abandoned_uploads_count_against_the_quota() {
    let (mut cluster, mut ledger) = (cluster(), UploadLedger::default());
    cluster.admin(add_image("shop_a"));
    let (state, scope) = (&cluster.state, &cluster.scope());
    ledger.reserve(state, scope, id("first"), 2 * GIB).unwrap();
    assert!(ledger.reserve(state, scope, id("second"), 4 * GIB).is_err());
    ledger.hold(scope, id("first"), blob(1, 2 * GIB));
    ledger.end(id("first"), 100);
    ledger.expire(99);
    let full = Refusal::ImageStorageFull { stack: Some("shop".into()), needed: 4 * GIB, room: 3 * GIB };
    assert_eq!(ledger.reserve(state, scope, id("second"), 4 * GIB), Err(full));
    let digest = blob(1, 0).digest;
    assert!(ledger.recent(scope, digest).is_some() && ledger.recent(&StackScope::Cluster, digest).is_none());
    ledger.expire(100);
    ledger.reserve(state, scope, id("second"), 5 * GIB).unwrap();
}

#[test]
fn spare_images_leave_their_room_to_an_upload() {
    let mut cluster = cluster();
    cluster.admin(Command::SetFeatureLevel { level: IMAGE_TURNOVER_LEVEL, leader_records: None });
    cluster.admin(add_image("shop"));
    let mut ledger = UploadLedger::default();
    ledger.reserve(&cluster.state, &cluster.scope(), id("first"), 4 * GIB).unwrap_err();
    ledger.expire(u64::MAX);
    ledger.reserve(&cluster.state, &cluster.scope(), id("first"), 4 * GIB).unwrap();
}

#[test]
fn only_own_ended_uploads_are_abandoned_and_they_count_until_they_expire() {
    let cluster = cluster();
    let scope = &cluster.scope();
    let mut ledger = UploadLedger::default();
    ledger.hold(scope, id("first"), blob(1, 3 * GIB));
    ledger.end(id("first"), u64::MAX);
    ledger.hold(&StackScope::Cluster, id("admin"), blob(2, GIB));
    ledger.end(id("admin"), u64::MAX);
    ledger.hold(scope, id("second"), blob(3, GIB));
    assert_eq!(ledger.abandon_leftovers(&cluster.state, scope, 100), [blob(1, 0).digest].into());
    ledger.reserve(&cluster.state, scope, id("second"), 4 * GIB).unwrap_err();
    ledger.expire(100);
    ledger.reserve(&cluster.state, scope, id("second"), 4 * GIB).unwrap();
}
