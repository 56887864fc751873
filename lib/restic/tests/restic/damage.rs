//! Damages a repository, and checks that this is found, named and repaired.

use crate::fixture::*;
use std::path::Path;
use swarm_restic::ResticError;

const MISSING: &str = "1 file is missing";
const CORRUPT: &str = "1 file is corrupt";

/// The node that has made the backup keeps good copies in its cache, and makes the next one.
async fn next_backup_is_whole(fixture: Fixture, harm: fn(&Saved), summary: &str) {
    let worker = fixture.node("worker");
    let leader = fixture.node("leader");
    let saved = fixture.save(&worker).await;
    fixture.fetch(&leader, &saved.id).await.unwrap();
    harm(&saved);
    let fetched = fixture.fetch(&fixture.node("blank"), &saved.id).await.map(drop);
    assert!(matches!(fetched, Err(ResticError::Damaged(_))), "{fetched:?}");

    let damage = find_damage(&leader).await;
    assert_eq!((damage.summary.as_str(), damage.needs_repair()), (summary, true));
    leader.repair(&damage).await.unwrap();
    leader.repair(&damage).await.unwrap();
    assert_eq!(fixture.snapshots(), [saved.id.clone()].into());
    let is_restorable = fixture.fetch(&leader, &saved.id).await.is_ok();
    assert_eq!(leader.is_whole(&saved.id).await, Ok(is_restorable));

    let next = fixture.store(&worker).await;
    fixture.assert_restorable(&next).await;
    assert_eq!(fixture.snapshots().len(), 2);
    assert_eq!(leader.check(1, 1).await, Ok(None));
}

#[tokio::test]
async fn missing_data_pack_is_repaired() {
    next_backup_is_whole(Fixture::in_directory(), |saved| delete(&saved.data_pack), MISSING).await;
}

#[tokio::test]
async fn unreadable_snapshot_blocks_nothing_else_and_can_be_forgotten() {
    let fixture = Fixture::in_directory();
    let worker = fixture.node("worker");
    let good = fixture.save(&worker).await;
    fixture.write("c");
    let bad = fixture.save(&worker).await;
    change_byte(&bad.snapshot);

    let damage = find_damage(&worker).await;
    assert_eq!((damage.summary.as_str(), damage.needs_repair()), (CORRUPT, false));
    assert_eq!(damage.unreadable, [bad.id.as_str()]);
    assert_eq!(worker.is_whole(&bad.id).await, Ok(false));
    let blank = fixture.node("blank");
    let listing = blank.list().await.unwrap();
    assert_eq!(listing.backups.iter().map(|backup| &backup.id).collect::<Vec<_>>(), [&good.id]);
    assert_eq!(listing.unreadable, [bad.id.as_str()]);
    assert!(matches!(fixture.fetch(&blank, &bad.id).await, Err(ResticError::Damaged(_))));
    fixture.assert_restorable(&fixture.store(&blank).await).await;

    blank.forget(&[&bad.id]).await.unwrap();
    assert_eq!(blank.list().await.unwrap().unreadable, [""; 0]);
    assert_eq!(worker.check(1, 1).await, Ok(None));
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn missing_tree_pack_is_repaired() {
        next_backup_is_whole(Fixture::in_directory(), |saved| delete(&saved.tree_pack), MISSING).await;
    }

    #[tokio::test]
    async fn missing_remote_pack_is_repaired() {
        next_backup_is_whole(Fixture::remote(), |saved| delete(&saved.data_pack), MISSING).await;
    }

    #[tokio::test]
    async fn lost_index_is_rebuilt() {
        next_backup_is_whole(Fixture::remote(), |saved| delete(&saved.index), "some backups lack data").await;
    }

    #[tokio::test]
    async fn corrupt_index_is_rebuilt() {
        next_backup_is_whole(Fixture::remote(), |saved| change_byte(&saved.index), CORRUPT).await;
    }

    #[tokio::test]
    async fn truncated_pack_is_repaired() {
        next_backup_is_whole(Fixture::in_directory(), |saved| truncate(&saved.data_pack), CORRUPT).await;
    }

    #[tokio::test]
    async fn truncated_remote_pack_is_repaired() {
        next_backup_is_whole(Fixture::remote(), |saved| truncate(&saved.data_pack), CORRUPT).await;
    }

    #[tokio::test]
    async fn emptied_tree_pack_is_repaired() {
        next_backup_is_whole(Fixture::in_directory(), |saved| empty(&saved.tree_pack), CORRUPT).await;
    }

    #[tokio::test]
    async fn changed_data_pack_is_repaired() {
        next_backup_is_whole(Fixture::in_directory(), |saved| change_byte(&saved.data_pack), CORRUPT).await;
    }

    #[tokio::test]
    async fn changed_tree_pack_is_repaired() {
        next_backup_is_whole(Fixture::in_directory(), |saved| change_byte(&saved.tree_pack), CORRUPT).await;
    }

    type Harm = fn(&Path);

    fn share_of(pack: &Path) -> u32 {
        u32::from_str_radix(name_of(pack).get(..2).unwrap(), 16).unwrap() + 1
    }

    #[tokio::test]
    async fn changed_data_is_found_in_its_share_and_a_changed_tree_in_any() {
        let fixture = Fixture::in_directory();
        let node = fixture.node("node");
        let saved = fixture.save(&node).await;
        let own = share_of(&saved.data_pack);
        let other = (1..).find(|share| ![own, share_of(&saved.tree_pack)].contains(share)).unwrap();
        change_byte(&saved.data_pack);
        assert_eq!(node.check(other, 256).await, Ok(None));
        assert_eq!(node.check(own, 256).await.unwrap().unwrap().summary, CORRUPT);
        change_byte(&saved.tree_pack);
        assert_eq!(node.check(other, 256).await.unwrap().unwrap().summary, CORRUPT);
    }

    #[tokio::test]
    async fn repair_keeps_the_backup_that_needs_only_the_intact_part_of_a_pack() {
        let cases: [(Fixture, Harm); 3] = [
            (Fixture::in_directory(), change_byte),
            (Fixture::in_directory(), truncate),
            (Fixture::remote(), truncate),
        ];
        for (fixture, harm) in cases {
            let node = fixture.node("node");
            let both = fixture.save(&node).await;
            delete(&fixture.volume().join("a"));
            let only_b = fixture.store(&node).await;
            fixture.write("a");
            delete(&fixture.volume().join("sub/b"));
            let only_a = fixture.store(&node).await;
            harm(&both.data_pack);

            node.repair(&find_damage(&node).await).await.unwrap();
            let mut restorable = 0;
            for id in [&only_a, &only_b] {
                let is_restorable = fixture.fetch(&node, id).await.is_ok();
                assert_eq!(node.is_whole(id).await, Ok(is_restorable));
                restorable += usize::from(is_restorable);
            }
            assert_eq!((restorable, fixture.snapshots().len()), (1, 3));
        }
    }

    #[tokio::test]
    async fn changed_remote_pack_is_repaired_or_named() {
        let fixture = Fixture::remote();
        let node = fixture.node("node");
        let saved = fixture.save(&node).await;
        change_byte(&saved.data_pack);
        if !can_repair_packs() {
            let error = node.repair(&find_damage(&node).await).await.unwrap_err().to_string();
            assert!(error.contains(&name_of(&saved.data_pack)) && error.contains("0.17"), "{error}");
            delete(&saved.data_pack);
        }
        node.repair(&find_damage(&node).await).await.unwrap();
        fixture.assert_restorable(&fixture.store(&node).await).await;
    }

    #[tokio::test]
    async fn one_repair_handles_damage_that_hides_other_damage() {
        let fixture = Fixture::in_directory();
        let node = fixture.node("node");
        change_byte(&fixture.save(&node).await.data_pack);
        fixture.write("c");
        let second = fixture.save(&node).await;
        fixture.write("d");
        change_byte(&fixture.save(&node).await.index);
        delete(&second.tree_pack);
        node.repair(&find_damage(&node).await).await.unwrap();
        fixture.assert_restorable(&fixture.store(&node).await).await;
    }

    #[tokio::test]
    async fn lost_data_blocks_pruning_until_its_backups_are_forgotten() {
        let fixture = Fixture::in_directory();
        let node = fixture.node("node");
        fixture.save(&node).await;
        fixture.store(&node).await;
        fixture.store(&node).await;
        fixture.write("c");
        let lost = fixture.save(&node).await;
        delete(&fixture.volume().join("c"));
        delete(&lost.data_pack);
        let backups = node.list().await.unwrap().backups;
        assert!(matches!(node.prune(&[&backups[0]]).await, Err(ResticError::Damaged(_))));

        node.repair(&find_damage(&node).await).await.unwrap();
        let next = fixture.store(&node).await;
        let left = find_damage(&node).await;
        assert_eq!((left.summary.as_str(), left.needs_repair()), ("some backups lack data", false));
        assert_eq!(node.is_whole(&lost.id).await, Ok(false));
        assert!(matches!(fixture.fetch(&node, &lost.id).await, Err(ResticError::Damaged(_))));
        assert!(matches!(node.prune(&[&backups[1]]).await, Err(ResticError::Damaged(_))));
        assert_eq!(fixture.snapshots().len(), 3);

        node.forget(&[&lost.id]).await.unwrap();
        node.prune(&[&backups[2]]).await.unwrap();
        assert_eq!(node.check(1, 1).await, Ok(None));
        fixture.assert_restorable(&next).await;
    }

    #[tokio::test]
    async fn pruning_without_a_tree_pack_gives_up_its_lock() {
        let fixture = Fixture::in_directory();
        let worker = fixture.node("worker");
        fixture.save(&worker).await;
        fixture.write("c");
        delete(&fixture.save(&worker).await.tree_pack);
        let leader = fixture.node("leader");
        let pruned = leader.prune(&[&leader.list().await.unwrap().backups[0]]).await;
        assert!(matches!(pruned, Err(ResticError::Damaged(_))), "{pruned:?}");
        assert_eq!(fixture.snapshots().len(), 1);
        assert!(files_below(&fixture.repository().join("locks")).is_empty());
    }

    #[tokio::test]
    async fn unreadable_remote_snapshot_is_named_unless_a_cache_can_read_it() {
        let fixture = Fixture::remote();
        let worker = fixture.node("worker");
        let saved = fixture.save(&worker).await;
        empty(&saved.snapshot);
        let error = fixture.node("blank").forget(&[&saved.id]).await.unwrap_err().to_string();
        assert!(error.contains(&format!("delete the file snapshots/{}", saved.id)), "{error}");
        worker.forget(&[&saved.id]).await.unwrap();
        assert!(fixture.snapshots().is_empty());
    }

    #[tokio::test]
    async fn corrupt_cache_is_no_damage() {
        let fixture = Fixture::in_directory();
        let node = fixture.node("node");
        let saved = fixture.save(&node).await;
        for original in [&saved.snapshot, &saved.index, &saved.tree_pack] {
            let cached = files_below(&fixture.root.path().join("node"));
            let copy = cached.iter().find(|path| path.file_name() == original.file_name()).unwrap();
            change_byte(copy);
            assert_eq!(node.list().await.unwrap().unreadable, [""; 0]);
            fixture.fetch(&node, &saved.id).await.unwrap();
            change_byte(copy);
            fixture.assert_restorable(&fixture.store(&node).await).await;
        }
    }
}
