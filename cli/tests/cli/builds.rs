//! Tests the builds of `stack deploy` with a fake `docker`.

use crate::daemon::{Daemon, Outcome, finish};
use crate::data;
use crate::images::prepare_cluster;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use swarm_model::STACK_LABEL;
use swarm_proto::v1;

/// `$BAKE` is a command that ends the build. `$REMOVE` ends the removal of tags. The image is for `$ARCHITECTURE`.
const DOCKER: &str = r#"#!/bin/sh
echo "$*" >> calls
case "$1 $2 $3" in
"buildx bake --help") echo "--allow" ;;
"buildx inspect ") printf 'Name:   default\nDriver: %s\n\nNodes:\nPlatforms:   %s\n' "${DRIVER:-docker}" "$PLATFORMS" ;;
"buildx bake --print") echo '{"target": {"app": {}}}' ;;
"buildx bake "*)
    echo "output of the build"
    cat > definition
    eval "$BAKE" ;;
"image inspect "*) printf '{"Id": "", "Os": "linux", "Architecture": "%s", "Descriptor": {"annotations": {"config.digest": "sha256:%064d"}}}' "$ARCHITECTURE" 1 ;;
"image ls "*) echo swarmctl-build:1000-old-0; echo "swarmctl-build:$(date +%s)000-recent-0" ;;
"image rm "*) eval "$REMOVE" ;;
esac
"#;

/// Returns the outcome and the calls of `docker`. Checks that no service was created, and that no temporary file remains.
async fn deploy(flag: &str, build: &str, variables: &[(&str, &str)]) -> (Outcome, String) {
    deploy_to(&Daemon::manager(), flag, build, variables).await
}

async fn deploy_to(
    daemon: &Daemon,
    flag: &str,
    build: &str,
    variables: &[(&str, &str)],
) -> (Outcome, String) {
    daemon.change(prepare_cluster, None);
    let directory = daemon.dir.path();
    fs::write(directory.join("docker"), DOCKER).unwrap();
    fs::set_permissions(directory.join("docker"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(directory.join("compose.yml"), format!("services: {{app: {{build: {build}}}}}")).unwrap();
    fs::create_dir(directory.join("tmp")).unwrap();
    let mut command = daemon.command(&format!("stack deploy {flag} site"));
    command
        .env("PATH", format!("{}:/usr/bin:/bin", directory.display()))
        .env("TMPDIR", directory.join("tmp"));
    fs::create_dir(directory.join("cli-plugins")).unwrap();
    fs::write(directory.join("cli-plugins/docker-buildx"), "").unwrap();
    command.env("DOCKER_CONFIG", directory);
    command.env("ARCHITECTURE", "amd64").env("BAKE", "true").envs(variables.iter().copied());
    let outcome = finish(command).await;
    assert_eq!(daemon.count_asked("CreateService"), 0);
    assert_eq!(fs::read_dir(directory.join("tmp")).unwrap().count(), 0);
    (outcome, fs::read_to_string(directory.join("calls")).unwrap_or_default())
}

#[tokio::test]
async fn dry_run_builds_and_prints_only_the_plan_without_saving() {
    let (outcome, calls) = deploy("--dry-run", "..", &[]).await;
    assert_eq!(
        (outcome.code, outcome.out.as_str()),
        (0, "+ network site_default\n+ service site_app\n"),
        "{outcome:?}"
    );
    assert!(outcome.err.contains("output of the build"), "{outcome:?}");
    assert!(
        calls.contains("--allow=fs.read=/") && !calls.lines().any(|call| call.starts_with("save")),
        "{calls}"
    );
}

#[tokio::test]
async fn build_of_the_working_directory_starts_buildx_once() {
    let (outcome, calls) = deploy("--dry-run", ".", &[]).await;
    assert_eq!((outcome.code, calls.matches("buildx ").count()), (0, 1), "{outcome:?} {calls}");
}

#[tokio::test]
async fn failed_or_interrupted_build_changes_nothing_and_removes_its_tag() {
    for (build, variable, code, expected) in [
        (".", ("BAKE", "exit 1"), 1, "the build failed"),
        (".", ("BAKE", "kill -TERM $PPID; exec sleep 30"), 130, ""),
        (".", ("ARCHITECTURE", "arm64"), 1, "is for linux/arm64 instead of linux/amd64"),
        (".", ("BAKE", "true"), 1, "no service was changed, because the upload for service \"app\" failed"),
        (".", ("TMPDIR", "/nonexistent"), 1, "set TMPDIR"),
        ("{network: none}", ("BAKE", "true"), 1, "would ignore `network`"),
    ] {
        let (outcome, calls) = deploy("", build, &[variable]).await;
        assert!(outcome.code == code && outcome.err.contains(expected), "{outcome:?}");
        assert!(calls.lines().last().unwrap().starts_with("image rm --no-prune swarmctl-build:"), "{calls}");
        assert!(calls.contains("1000-old-0") && !calls.contains("recent"), "{calls}");
    }
}

#[tokio::test]
async fn builder_that_cannot_run_the_nodes_programs_is_explained() {
    let running = r#"{dockerfile_inline: "FROM a\nRUN true"}"#;
    for (build, driver, platforms, is_built) in [
        (running, "docker", "linux/arm64, linux/arm/v7", false),
        (running, "docker", "linux/arm64, linux/amd64, linux/amd64/v2", true),
        (running, "docker-container", "linux/arm64", true),
        (r#"{dockerfile_inline: "FROM a"}"#, "docker", "linux/arm64", true),
    ] {
        let variables = [
            ("DRIVER", driver),
            ("PLATFORMS", platforms),
            ("BAKE", if is_built { "true" } else { "exit 1" }),
        ];
        let (outcome, calls) = deploy("--dry-run", build, &variables).await;
        // A client with the nodes' CPU asks the builder only after a failure.
        let is_started = is_built || cfg!(target_arch = "x86_64");
        assert_eq!(
            (outcome.code == 0, calls.contains("--provenance")),
            (is_built, is_started),
            "{outcome:?}"
        );
        assert_eq!(outcome.err.contains("--install amd64"), !is_built, "{outcome:?}");
    }
}

/// The removal of the tags stands for a slow step between the upload and the rollout.
#[tokio::test]
async fn slow_deploy_keeps_its_image_and_stops_if_the_stack_changes() {
    let daemon = Daemon::manager();
    daemon.images.lock().unwrap().add(format!("cluster.invalid/site/app@sha256:{:064}", 1));
    daemon.change(shorten_retention, None);
    let variables = [("REMOVE", "for _ in $(seq 300); do [ -e changed ] || sleep 0.1; done")];
    let change = async {
        while daemon.count_asked("ReuseImage") < 2 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        daemon.change(add_service_to_stack, None);
        fs::write(daemon.dir.path().join("changed"), "").unwrap();
    };
    let change = tokio::time::timeout(Duration::from_secs(30), change);
    let ((outcome, calls), changed) = tokio::join!(deploy_to(&daemon, "", ".", &variables), change);
    assert!(changed.is_ok() && outcome.err.contains("changed during the upload"), "{outcome:?}");
    assert_eq!(calls.matches("image rm").count(), 1, "{calls}");
}

/// The upload itself fails, because this `docker` saves nothing.
#[tokio::test]
async fn older_image_in_the_file_is_claimed_before_the_upload() {
    let daemon = Daemon::manager();
    let services = format!(".}}, old: {{image: 'cluster.invalid/site/old@sha256:{:064}'", 2);
    let (outcome, _) = deploy_to(&daemon, "", &services, &[]).await;
    assert!(daemon.count_asked("ReuseImage") >= 2, "{outcome:?}");
}

fn shorten_retention(cluster: &mut data::Cluster) {
    let settings = cluster.cluster.cluster.as_mut().unwrap().settings.get_or_insert_default();
    settings.images = Some(v1::ImageSettings { storage_bytes: 1 << 30, retention_ms: 5_000 });
}

fn add_service_to_stack(cluster: &mut data::Cluster) {
    let document = serde_json::json!({"Labels": {STACK_LABEL: "site"}}).to_string();
    cluster.services.push(v1::Service { name: "site_other".into(), document, ..Default::default() });
}

#[tokio::test]
async fn config_shows_the_build() {
    let daemon = Daemon::manager();
    fs::write(daemon.dir.path().join("compose.yml"), "services: {app: {build: {args: [A=b]}}}").unwrap();
    let shown = daemon.run("stack config site").await;
    assert!(shown.out.contains(r#""A": "b""#), "{shown:?}");
}

#[tokio::test]
async fn impossible_deploy_fails_before_it_runs_docker() {
    for (flag, build, expected) in [
        ("--no-build", ".", "has no image yet"),
        ("", "{platforms: [linux/s390x]}", "but its nodes are linux/amd64"),
    ] {
        let (outcome, calls) = deploy(flag, build, &[]).await;
        assert!(outcome.code == 1 && outcome.err.contains(expected) && calls.is_empty(), "{outcome:?}");
    }
}

#[tokio::test]
async fn build_flags_reach_bake_through_a_pipe() {
    let daemon = Daemon::manager();
    let flags = "--dry-run --pull --no-cache --build-arg A=1=2 --build-arg B";
    let (outcome, _) = deploy_to(&daemon, flags, ".", &[("B", "3"), ("TMPDIR", "/nonexistent")]).await;
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let definition = fs::read_to_string(daemon.dir.path().join("definition")).unwrap();
    for expected in [r#""args":{"A":"1=2","B":"3"}"#, r#""pull":true"#, r#""no-cache":true"#] {
        assert!(definition.contains(expected), "{definition}");
    }
    assert_eq!(deploy("--build-arg NOT_SET", ".", &[]).await.0.code, 2);
    assert!(
        deploy("--dry-run --no-cache", "., image: app", &[])
            .await
            .0
            .err
            .contains("`--no-cache` has no effect")
    );
}
