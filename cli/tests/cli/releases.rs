//! Tests the history of stacks and rollbacks, and provides the fake daemon's releases.

use crate::daemon::Daemon;
use crate::{data, service_data};
use swarm_proto::v1::{self, ReleaseState};

/// Release 1 is no longer kept, and release 4 was rolled back automatically.
pub fn listed(stack: &str) -> v1::ListReleasesResponse {
    let release = |(number, state): (u32, ReleaseState)| v1::Release {
        number,
        user: "alice".into(),
        changes: vec![format!("~ service shop_web: image 1.{number} → 1.{}", number + 1)],
        state: state.into(),
        ..Default::default()
    };
    let states = match stack {
        "shop" => vec![(2, ReleaseState::Succeeded), (3, ReleaseState::Succeeded), (4, ReleaseState::Failed)],
        "large" | "undone" => vec![(6, ReleaseState::Succeeded), (7, ReleaseState::Succeeded)],
        "new" => vec![(1, ReleaseState::Succeeded)],
        _ => Vec::new(),
    };
    v1::ListReleasesResponse {
        releases: states.into_iter().map(release).collect(),
        rollback_target: (stack == "undone").then_some(0),
    }
}

/// Release 3 has the services of `service_data::add_services`. Release 6 was too large.
pub fn get(number: u32) -> v1::GetReleaseResponse {
    if number == 6 {
        return v1::GetReleaseResponse::default();
    }
    let mut cluster = data::Cluster::default();
    service_data::add_services(&mut cluster);
    let released = |service: v1::Service| v1::ReleasedService {
        document: service.document.replace("web:1.4", &format!("web:1.{}", number + 1)),
        name: service.name,
        is_redacted: false,
        awaits_hook: number == 4,
        ..Default::default()
    };
    let v1::Network { id, spec, .. } = data::network();
    v1::GetReleaseResponse {
        services: cluster.services.into_iter().take(2).map(released).collect(),
        networks: vec![v1::ReleasedNetwork { id, spec }],
        ..Default::default()
    }
}

fn daemon() -> Daemon {
    let daemon = Daemon::manager();
    daemon.change(service_data::add_services, None);
    daemon
}

#[tokio::test]
async fn history_is_filtered_compared_and_trimmed() {
    let daemon = daemon();
    assert_eq!(daemon.run("stack history -q --filter result=succeeded shop").await.out, "2\n3\n");
    let diff = daemon.run("stack history --diff 3 shop").await;
    assert!(diff.out.contains("\"shop/web:1.3\" → \"shop/web:1.4\""), "{diff:?}");
    assert_eq!(daemon.run("stack history --diff 2 shop").await.out, "~ service shop_web: image 1.2 → 1.3\n");
    assert_eq!(daemon.run("stack history --remove 2 shop").await.code, 0);
    assert_eq!(daemon.count_asked("RemoveRelease"), 1);
}

#[tokio::test]
async fn client_carries_out_a_rollback_for_older_managers() {
    let daemon = daemon();
    let level = swarm_model::RELEASES_LEVEL;
    daemon.change(|cluster| cluster.cluster.cluster.as_mut().unwrap().feature_level = level, None);
    let outcome = daemon.run("stack rollback -d --to 2 --message undo shop").await;
    assert!(
        outcome.code == 0 && outcome.out.starts_with("~ service shop_web: image 1.4 → 1.3\n"),
        "{outcome:?}"
    );
    assert!(outcome.err.contains("release 5 "), "{outcome:?}");
    let asked = daemon.asked().join("\n");
    for part in
        ["message: \"undo\", restores: 2", "changed_services: [\"shop_web\"]", "number: 5, is_rollback: true"]
    {
        assert!(asked.contains(part), "{asked}");
    }
    assert_eq!(daemon.count_asked("ResolveImage"), 0);
}

#[tokio::test]
async fn commands_that_change_nothing_say_why_and_make_no_release() {
    let daemon = daemon();
    let long_message = format!("stack deploy --message {} shop", "x".repeat(257));
    for (line, code, expected) in [
        ("stack rollback shop", 0, "stack rollback --to 2 shop"),
        ("stack rollback --message undo shop", 0, "the message was not recorded"),
        ("stack rollback --dry-run --to 2 shop", 0, "would roll back"),
        ("stack rollback --to 1 shop", 3, "is no longer kept"),
        ("stack rollback --to 9 shop", 3, "does not exist"),
        ("stack rollback --to 4 shop", 1, "never succeeded"),
        ("stack rollback --prune large", 1, "none of its specs"),
        ("stack history --diff 7 large", 0, "this is the plan of release 7"),
        ("stack rollback new", 1, "no successful release"),
        ("stack rollback undone", 1, "were undone"),
        ("stack rollback blog", 3, "has no history"),
        (long_message.as_str(), 2, "at most 256 bytes"),
    ] {
        let outcome = daemon.run(line).await;
        assert!(outcome.code == code && outcome.err.contains(expected), "{line}: {outcome:?}");
    }
    assert_eq!(daemon.count_asked("BeginRelease") + daemon.count_asked("UpdateService"), 0);
}
