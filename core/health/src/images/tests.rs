//! Tests the rule for departing managers, and the findings about images.

use super::*;
use crate::tests::codes;
use crate::{Finding, Severity};
use alloc::vec;
use swarm_model::{Blob, ClusterImage, Digest, Platform};

fn id(n: u8) -> NodeId {
    swarm_model::Id::from_random([n; 16])
}

fn reference() -> ImageRef {
    ImageRef::new(Some("shop"), "web", Digest([0xab; 32]))
}

/// Each letter is a manager, from `h1` on: it has the image (`y`), lacks it (`n`), is silent (`?`), or has it and is demoted (`d`).
fn copies(managers: &str) -> ImageCopies {
    let manager = |(letter, n): (char, u8)| ManagerCopies {
        node: id(n),
        hostname: format!("h{n}"),
        is_demoted: letter == 'd',
        missing: (letter != '?').then(|| (letter == 'n').then(reference).into_iter().collect()),
        obstacle: String::new(),
    };
    ImageCopies {
        images: vec![reference()],
        unused: BTreeSet::new(),
        managers: managers.chars().zip(1..).map(manager).collect(),
    }
}

fn image() -> ClusterImage {
    ClusterImage {
        reference: reference(),
        stack: Some("shop".into()),
        platform: Platform { os: "linux".into(), architecture: "amd64".into() },
        config: Blob { digest: reference().config(), size: 1, stored_size: 1 },
        layers: Vec::new(),
        is_kept: false,
        pushed_ms: 0,
        revision: 1,
    }
}

fn findings(copies: &ImageCopies, bytes: u64, now_ms: u64) -> Vec<Finding> {
    let image = image();
    let facts = ImageFacts { image: &image, services: vec!["shop_web"], is_current: true, is_used: true };
    image_findings(copies, &[facts], &[StorageFacts { stack: None, bytes, limit: 100 }], now_ms)
}

#[test]
fn lost_image_that_only_a_release_needs_is_a_risk() {
    let image = image();
    let facts = |is_used| [ImageFacts { image: &image, services: Vec::new(), is_current: false, is_used }];
    assert!(image_findings(&copies("n"), &facts(false), &[], 0).is_empty());
    let found = image_findings(&copies("n"), &facts(true), &[], 0);
    assert!(found[0].severity == Severity::Risk && found[0].breaks.contains("earlier release"), "{found:?}");
}

#[test]
fn manager_stays_until_a_majority_of_the_others_has_its_images() {
    for managers in ["yn", "yyn", "yy?", "yynn", "ddn"] {
        assert!(copies(managers).reason_to_stay(id(1), false).is_some(), "{managers}");
    }
    for managers in ["y", "yy", "yyy", "yyyn", "ddy", "nnn", "nyn"] {
        assert_eq!(copies(managers).reason_to_stay(id(1), true), None, "{managers}");
    }
}

#[test]
fn unused_image_delays_no_departure() {
    let copies = ImageCopies { unused: [reference()].into(), ..copies("yyn") };
    assert_eq!(copies.reason_to_stay(id(1), true), None);
}

#[test]
fn copies_are_safe_only_if_a_majority_of_the_others_confirms_them() {
    for (managers, is_safe) in
        [("y", false), ("y?", false), ("yy?", false), ("yd", false), ("yy", true), ("yyy?", true)]
    {
        assert_eq!(copies(managers).are_safe_without(id(1)), is_safe, "{managers}");
    }
}

#[test]
fn silent_manager_stays_only_if_it_is_known_to_run() {
    assert_eq!(copies("?yn").reason_to_stay(id(1), false), None);
    assert!(copies("?yn").reason_to_stay(id(1), true).is_some());
}

#[test]
fn image_without_copies_is_one_finding_that_names_its_services() {
    let found = findings(&copies("nn?"), 1, 999_000);
    assert_eq!(codes(&found), ["image-missing"]);
    assert_eq!(found[0].severity, Severity::Broken);
    assert_eq!(found[0].what, "No responding manager has a copy of image shop/web@abababababab.");
    assert!(found[0].breaks.contains("shop_web"), "{found:?}");
}

#[test]
fn missing_copy_of_a_new_image_is_reported_only_with_an_obstacle() {
    let mut copies = copies("yyn");
    assert!(findings(&copies, 1, 5_000).is_empty());
    assert_eq!(codes(&findings(&copies, 1, 60_000)), ["image-copies-missing"]);
    copies.managers[2].obstacle = "its disk is full".into();
    assert!(findings(&copies, 1, 5_000)[0].what.ends_with(": its disk is full."));
}

#[test]
fn waiting_demotion_and_nearly_full_storage_are_reported() {
    assert_eq!(codes(&findings(&copies("dn"), 89, 0)), ["demotion-waits-for-images"]);
    assert_eq!(codes(&findings(&copies("dy"), 90, 0)), ["image-storage-nearly-full"]);
}
