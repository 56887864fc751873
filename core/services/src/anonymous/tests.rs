//! Tests the choice of volumes, and the comparison of their files.

use super::*;
use crate::container::tests::host;
use crate::testing::task;
use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use swarm_model::{AnonymousVolume, Id, TaskId, VolumeNotice, VolumeNoticeKind};

fn claim(number: u8, image: &str, renewal: u64) -> VolumeClaim {
    let path = SlotPath::new(&task("{}"), "/data".into());
    VolumeClaim {
        path,
        task: Id::from_random([number; 16]),
        service_name: "web".into(),
        image: image.into(),
        renewal,
    }
}

fn volume(name: &str, task: u8) -> SlotVolume {
    SlotVolume::new(name.into(), claim(task, "a", 5), VolumeRole::Current)
}

fn live(tasks: &[u8]) -> BTreeSet<TaskId> {
    tasks.iter().map(|number| Id::from_random([*number; 16])).collect()
}

/// Each number is a file's inode and size.
fn tree(files: &[(&str, u64)]) -> FileTree {
    files
        .iter()
        .map(|&(path, n)| (path.into(), FileStamp::File { inode: n, size: n, modified: (0, 0) }))
        .collect()
}

#[test]
fn volume_is_handed_over_unless_it_is_in_use_or_renewed() {
    for (claim, claimant, running, expected) in [
        (claim(1, "a", 5), Claimant::Task, 1, Handover::Whole),
        (claim(2, "a", 0), Claimant::Task, 2, Handover::Whole),
        (claim(2, "b", 5), Claimant::Task, 2, Handover::AddedFiles),
        (claim(2, "a", 6), Claimant::Task, 2, Handover::Renewed),
        (claim(2, "a", 5), Claimant::Task, 1, Handover::InUse),
        (claim(2, "a", 5), Claimant::Step { starts_first: false }, 1, Handover::Whole),
        (claim(2, "a", 5), Claimant::Step { starts_first: true }, 1, Handover::InUse),
    ] {
        assert_eq!(volume("old", 1).handover(&claim, claimant, &live(&[running])), expected, "{claim:?}");
    }
}

#[test]
fn slot_continues_with_the_task_that_survives_a_start_first_update() {
    for (survivor, kept, left) in [(1, "old", "new"), (2, "new", "old")] {
        let mut record = SlotVolumes::default();
        record.put(volume("old", 1));
        record.put(volume("new", 2));
        assert_eq!(record.current(&claim(survivor, "a", 5), &live(&[1, 2])).unwrap().name, kept);
        record.settle(&live(&[survivor]));
        assert_eq!(record.current(&claim(3, "a", 5), &live(&[3])).unwrap().name, kept);
        assert_eq!(record.get(left).unwrap().role, VolumeRole::LeftBehind);
    }
}

#[test]
fn adoption_prefers_the_live_task_to_a_newer_one() {
    let mut record = SlotVolumes::default();
    record.adopt(vec![volume("failed", 2), volume("serving", 1)], &live(&[1]));
    assert!(record.iter().eq([&volume("serving", 1)]));
}

#[test]
fn only_added_files_can_be_separated_from_the_image() {
    let baseline = Baseline { of_image: tree(&[("seed", 1)]), ..Baseline::default() };
    assert_eq!(baseline.added(tree(&[("seed", 1), ("upload", 2)])), Some(tree(&[("upload", 2)])));
    assert_eq!(baseline.added(tree(&[("seed", 3)])), None);
    assert!(!baseline.has_own_files(tree(&[("seed", 1)])) && baseline.has_own_files(tree(&[("seed", 3)])));
    assert!(baseline.carry(&tree(&[("seed", 4)]), &baseline.of_image).has_conflict);
    assert!(!baseline.is_interchangeable_with(&baseline));
}

#[test]
fn changes_of_the_hook_and_of_the_old_task_are_merged() {
    let linked = tree(&[("deleted", 1), ("migrated", 2), ("replaced", 3), ("tidied", 4)]);
    let of_task = tree(&[("late", 5), ("migrated", 2), ("replaced", 6), ("tidied", 4)]);
    let of_hook = tree(&[("built", 7), ("deleted", 1), ("migrated", 8), ("replaced", 3)]);
    let carry = Baseline { linked, ..Baseline::default() }.carry(&of_task, &of_hook);
    assert_eq!(carry.remove, ["deleted", "replaced"]);
    assert_eq!(carry.link, ["late", "replaced"]);
    assert!(!carry.has_conflict);
}

#[test]
fn volume_of_the_image_counts_where_nothing_is_mounted() {
    let task = task(
        r#"{"ContainerSpec": {"Mounts": [
            {"Type": "volume", "Source": "data", "Target": "/db/"}, {"Type": "volume", "Target": "/db/cache"}]}}"#,
    );
    let mounts = anonymous_mounts(&task, &host(), ["/db", "/db/rows/", "/dbx"].into_iter()).unwrap();
    let volumes: Vec<_> =
        mounts.iter().map(|mount| AnonymousVolume { name: "0a".into(), target: mount.target() }).collect();
    assert!(volumes.iter().map(|volume| &volume.target).eq(["/db/cache", "/db/rows", "/dbx"]));
    assert!(hidden_volumes(&task, &host(), &volumes).iter().map(|notice| &notice.target).eq(["/db/rows"]));
}

#[test]
fn volume_is_reported_when_its_path_is_no_longer_anonymous() {
    let mut record = SlotVolumes::default();
    record.put(volume("old", 1));
    assert_eq!(record.missed_by(&task("{}"), &[]), [&volume("old", 1)]);
    let mounted = [AnonymousVolume { name: "old".into(), target: "/data".into() }];
    assert!(record.missed_by(&task("{}"), &mounted).is_empty());
}

#[test]
fn images_with_the_same_empty_files_are_interchangeable() {
    let image = |path: &str, size: u64| Baseline { of_image: tree(&[(path, size)]), ..Baseline::default() };
    assert!(image(".keep", 0).is_interchangeable_with(&image(".keep", 0)));
    assert!(!image(".keep", 0).is_interchangeable_with(&image(".keep", 1)));
    assert!(!image(".keep", 0).is_interchangeable_with(&image("other", 0)));
}

#[test]
fn restart_does_not_repeat_a_failed_handover() {
    let notice =
        VolumeNotice { kind: VolumeNoticeKind::HidesImage, target: "/data".into(), volume: "old".into() };
    let old = SlotVolume { notices: vec![notice], ..volume("old", 1) };
    assert_eq!(old.handover(&claim(1, "b", 5), Claimant::Task, &live(&[1])), Handover::Whole);
    assert_eq!(old.handover(&claim(2, "b", 5), Claimant::Task, &live(&[2])), Handover::AddedFiles);
}
