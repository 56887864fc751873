//! A storage that fails, or that others change, must pass neither for an empty one nor for a damaged one.

mod slow {
    use crate::fixture::*;
    use std::fmt::Debug;
    use std::path::PathBuf;
    use std::process::Command;
    use swarm_restic::ResticError;

    const BUSY: &str = "503 Service Unavailable";

    /// Two backups, which have no data in common.
    async fn backed_up() -> (Fixture, Saved) {
        let fixture = Fixture::remote();
        fixture.save(&fixture.node("worker")).await;
        delete(&fixture.volume().join("a"));
        delete(&fixture.volume().join("sub/b"));
        fixture.write("c");
        let saved = fixture.save(&fixture.node("worker")).await;
        (fixture, saved)
    }

    async fn failing(requests: &'static str, status: &'static str) -> (Fixture, Saved) {
        let (fixture, saved) = backed_up().await;
        fixture.server.as_ref().unwrap().fail(requests, status);
        (fixture, saved)
    }

    #[track_caller]
    fn assert_fails_with(result: Result<impl Debug, ResticError>, reason: &str) {
        assert!(matches!(&result, Err(ResticError::Failed(text)) if text.contains(reason)), "{result:?}");
    }

    #[tokio::test]
    async fn failed_listing_is_an_error() {
        let (fixture, _) = failing("GET /snapshots/", BUSY).await;
        assert_fails_with(fixture.node("leader").list().await, "503");
    }

    #[tokio::test]
    async fn snapshot_that_the_storage_refuses_is_an_error() {
        let (fixture, saved) = backed_up().await;
        let id = saved.id.clone();
        fixture
            .server
            .as_ref()
            .unwrap()
            .intercept(move |request| request.ends_with(&id).then_some("403 Forbidden"));
        let leader = fixture.node("leader");
        let (listing, is_whole) = tokio::join!(leader.list(), leader.is_whole(&saved.id));
        assert_fails_with(listing, "403");
        assert_fails_with(is_whole, "403");
    }

    #[tokio::test]
    async fn unlisted_packs_are_not_missing() {
        let (fixture, _) = failing("GET /data/", BUSY).await;
        assert_fails_with(fixture.node("leader").check(1, 1).await, "503");
    }

    #[tokio::test]
    async fn refused_download_is_no_damage() {
        let (fixture, saved) = backed_up().await;
        let pack = name_of(&saved.data_pack);
        fixture
            .server
            .as_ref()
            .unwrap()
            .intercept(move |request| request.ends_with(&pack).then_some("403 Forbidden"));
        let leader = fixture.node("leader");
        let (checked, fetched) = tokio::join!(leader.check(1, 1), fixture.fetch(&leader, &saved.id));
        assert_fails_with(checked, "403");
        assert_fails_with(fetched, "403");
    }

    #[tokio::test]
    async fn refused_removal_is_an_error() {
        tokio::join!(prune_despite("DELETE /snapshots/"), prune_despite("DELETE /data/"));
    }

    async fn prune_despite(refused: &'static str) {
        let (fixture, _) = failing(refused, "403 Forbidden").await;
        let leader = fixture.node("leader");
        assert_fails_with(leader.prune(&[&leader.list().await.unwrap().backups[0]]).await, "403");
        assert!(files_below(&fixture.repository().join("locks")).is_empty());
    }

    /// Forgets and prunes a snapshot just before the first request that contains a text.
    struct Pruning {
        repository: PathBuf,
        id: Option<String>,
        before: String,
    }

    impl Pruning {
        fn see(&mut self, request: &str) -> Option<&'static str> {
            let id = self.id.take_if(|_| request.contains(&self.before))?;
            let mut restic = Command::new("restic");
            restic.env("RESTIC_PASSWORD", PASSWORD).env("RESTIC_REPOSITORY", &self.repository);
            assert!(restic.args(["--no-cache", "forget", "--prune", &id]).output().unwrap().status.success());
            None
        }
    }

    async fn pruned_before(request: fn(&Saved) -> String) -> Fixture {
        let (fixture, saved) = backed_up().await;
        let mut pruning =
            Pruning { repository: fixture.repository(), before: request(&saved), id: Some(saved.id) };
        fixture.server.as_ref().unwrap().intercept(move |request| pruning.see(request));
        fixture
    }

    #[tokio::test]
    async fn pruning_by_another_cluster_is_no_damage() {
        let moments: [fn(&Saved) -> String; 5] = [
            |_| "GET /index/".into(),
            |saved| name_of(&saved.index),
            |_| "GET /data/".into(),
            |saved| name_of(&saved.tree_pack),
            |saved| name_of(&saved.data_pack),
        ];
        for moment in moments {
            let fixture = pruned_before(moment).await;
            assert_eq!(fixture.node("leader").check(1, 1).await, Ok(None));
            assert_eq!(fixture.snapshots().len(), 1);
        }
    }

    #[tokio::test]
    async fn snapshot_that_is_deleted_during_a_listing_is_left_out() {
        let fixture = pruned_before(|saved| saved.id.clone()).await;
        let listing = fixture.node("leader").list().await.unwrap();
        assert_eq!((listing.backups.len(), listing.unreadable.len()), (1, 0));
    }

    #[tokio::test]
    async fn backups_beside_a_check_and_their_leftovers_are_no_damage() {
        let (fixture, interrupted) = backed_up().await;
        delete(&interrupted.snapshot);
        delete(&interrupted.index);
        let leader = fixture.node("leader");
        let worker = fixture.node("worker");
        for round in 0..5 {
            fixture.write(&round.to_string());
            let (checked, _) = tokio::join!(leader.check(1, 1), fixture.store(&worker));
            assert_eq!(checked, Ok(None));
        }
    }
}
