//! Tests from stack files to bake definitions.

use crate::*;
use serde_json::{Value, json};

fn load(policy: BuildPolicy, files: &[&str]) -> Result<Stack, String> {
    load_with(BuildOptions { policy, ..BuildOptions::default() }, files)
}

fn load_with(build: BuildOptions, files: &[&str]) -> Result<Stack, String> {
    let source = |text: &&str| Source { name: "compose.yml".into(), text: (*text).into() };
    let inputs = Inputs {
        stack: "shop",
        files: files.iter().map(source).collect(),
        variables: &|name| (name == "TOKEN").then(|| "hunter2".into()),
        read: &|path| match path.trim_start_matches("./") {
            "sub/c.yml" => {
                Ok("services: {short: {build: app}, git: {build: 'https://git.test/a.git#main'}, \
                 long: {build: {additional_contexts: [up=.., s=service:short], ssh: [k=key]}}}"
                    .into())
            }
            "/srv/web/Dockerfile" => Ok("ARG BASE=app\nFROM $BASE".into()),
            _ => Err("no such file".into()),
        },
        exists: &|_| false,
        absolute: &|path| if path.starts_with('/') { path.into() } else { format!("/srv/{path}") },
    };
    read_stack_with(&inputs, &Options { build, ..Options::default() })
        .map_err(|(_, problems)| problems.into_iter().map(|problem| problem.text).collect())
}

fn bake(files: &[&str]) -> (Bake, Value) {
    let (stack, mut bake) = (load(BuildPolicy::Always, files).unwrap(), Bake::default());
    for service in &stack.services {
        if let ImageSource::Build(key) = &service.source {
            bake.add(&stack.builds, key, "linux/amd64", "t:x");
        }
    }
    let definition: Value = serde_json::from_str(&bake.definition()).unwrap();
    (bake, definition["target"].clone())
}

#[test]
fn faulty_build_beside_an_image_fails_only_with_the_flag() {
    let file = "services: {web: {image: a, build: {surprise: 1, secrets: [missing], args: 3}}}";
    let stack = load(BuildPolicy::WithoutImage, &[file]).unwrap();
    let plain = load(BuildPolicy::WithoutImage, &["services: {web: {image: a}}"]).unwrap();
    assert_eq!((&stack.services, stack.builds.len()), (&plain.services, 0));
    assert!(stack.notes[0].text.contains("`--build`"));
    assert_eq!(load(BuildPolicy::Never, &[file]).unwrap(), stack);
    assert!(load(BuildPolicy::Always, &[file]).unwrap_err().contains("unknown key surprise"));
}

#[test]
fn unset_variable_in_image_builds_only_with_the_flag() {
    let file = "services: {web: {image: '${UNSET}', build: .}}";
    for policy in [BuildPolicy::WithoutImage, BuildPolicy::Never] {
        assert!(load(policy, &[file]).unwrap_err().contains("has an empty `image`"));
    }
    assert_eq!(load(BuildPolicy::Always, &[file]).unwrap().builds.len(), 1);
}

#[test]
fn git_context_over_ssh_may_use_the_agent() {
    for context in ["git@git.test:a.git", "ssh://git.test/a.git"] {
        let (bake, _) = bake(&[&format!("services: {{a: {{build: '{context}'}}}}")]);
        assert_eq!(Vec::from_iter(bake.allowed()), ["ssh"]);
    }
}

#[test]
fn identical_builds_and_users_of_their_image_share_a_target() {
    let (bake, targets) =
        bake(&["services: {a: {build: ., image: app}, b: {build: {dockerfile: Dockerfile}}, \
         c: {image: 'app:latest'}, default: {build: other}}"]);
    assert_eq!(Vec::from_iter(bake.tags().keys()), ["a", "default_"]);
    assert_eq!(targets["a"]["context"], "/srv");
    assert_eq!(
        targets["a"]["output"],
        json!(["type=docker,compression=gzip,force-compression=true,unpack=false"])
    );
    let stack =
        load(BuildPolicy::Always, &["services: {a: {build: ., image: app}, c: {image: app}}"]).unwrap();
    assert!(stack.services.iter().all(|service| service.source == ImageSource::Build("a".into())));
}

#[test]
fn paths_in_included_and_extended_files_begin_at_those_files() {
    let (_, targets) = bake(&["include: [sub/c.yml]"]);
    assert_eq!(targets["short"]["context"], "/srv/sub/app");
    assert_eq!(targets["git"]["context"], "https://git.test/a.git#main");
    assert_eq!(targets["long"]["context"], "/srv/sub");
    assert_eq!(targets["long"]["contexts"], json!({"up": "/srv", "s": "target:short"}));
    assert_eq!(targets["long"]["ssh"], json!(["k=/srv/sub/key"]));
    let (_, targets) =
        bake(&["services: {a: {extends: {file: sub/c.yml, service: short}, build: {target: t}}}"]);
    assert_eq!((&targets["a"]["context"], &targets["a"]["target"]), (&json!("/srv/sub/app"), &json!("t")));
}

#[test]
fn override_files_merge_short_and_long_forms() {
    let (_, targets) = bake(&[
        "services: {a: {build: {context: x, args: [A=1, B=2, UNSET]}}}",
        "services: {a: {build: y}}",
        "services: {a: {build: {args: {B: '$${x} %{y}', TOKEN: }}}}",
    ]);
    assert_eq!(targets["a"]["context"], "/srv/y");
    assert_eq!(targets["a"]["args"], json!({"A": "1", "B": "$${x} %%{y}", "TOKEN": "hunter2"}));
}

#[test]
fn each_target_gets_its_own_cache_after_those_of_the_file() {
    let (mut bake, _) = bake(&["services: {a: {build: {context: a, cache_from: [own]}}, b: {build: b}}"]);
    bake.add_caches("r.test/cache:shop", false);
    let definition: Value = serde_json::from_str(&bake.definition()).unwrap();
    let targets = &definition["target"];
    assert_eq!(targets["a"]["cache-from"], json!(["own", "type=registry,ref=r.test/cache:shop-a"]));
    assert_eq!(targets["b"]["cache-from"], json!(["type=registry,ref=r.test/cache:shop-b"]));
    assert_eq!(targets["b"]["args"], json!({"SOURCE_DATE_EPOCH": "315619200"}));
    assert!(!bake.definition().contains("cache-to"));
    bake.add_caches("r.test/cache:shop", true);
    assert!(bake.definition().contains(r#""cache-to":["type=registry,ref=r.test/cache:shop-b,mode=max,"#));
}

#[test]
fn definition_cannot_be_taken_for_a_compose_file() {
    assert!(Bake::default().definition().starts_with(r#"{"//":"","//":"","group":"#));
}

#[test]
fn build_secrets_reach_neither_the_cluster_nor_the_definition() {
    let file = "services: {a: {build: {secrets: [f, {source: e, target: id}], ssh: [default]}}}\n\
                secrets: {f: {file: /keys/f}, e: {environment: TOKEN}}";
    let stack = load(BuildPolicy::WithoutImage, &[file]).unwrap();
    assert!(stack.files.is_empty() && stack.notes.is_empty() && !format!("{stack:?}").contains("hunter2"));
    let (bake, targets) = bake(&[file]);
    let expected = [r#""id=f","src=/keys/f""#, r#""id=id","env=SWARMCTL_BUILD_SECRET_0""#];
    assert_eq!(targets["a"]["secret"], json!(expected));
    assert!(
        !bake.definition().contains("hunter2") && bake.environment().any(|(_, value)| value == "hunter2")
    );
    assert_eq!(Vec::from_iter(bake.allowed()), ["fs.read=/keys/f", "fs.read=/srv", "ssh"]);
}

#[test]
fn secrets_of_a_skipped_build_are_not_reported_as_unused() {
    let file = "services: {a: {build: {secrets: [f, {source: g}]}}}\nsecrets: {f: {file: f}, g: {file: g}}";
    assert!(load(BuildPolicy::Never, &[file]).unwrap().notes.is_empty());
}

#[test]
fn base_with_an_inactive_profile_is_built_but_not_loaded() {
    let (bake, targets) =
        bake(&["services: {a: {build: {additional_contexts: [b=service:b]}}, b: {build: b, profiles: [x]}}"]);
    assert_eq!((bake.tags().len(), &targets["b"]["output"]), (1, &json!(["type=cacheonly"])));
}

#[test]
fn invalid_builds_are_rejected() {
    for (services, expected) in [
        ("a: {build: {additional_contexts: [x=service:a]}}", "form a cycle"),
        ("a: {build: {additional_contexts: [x=service:b]}}, b: {image: b}", "names no service with `build`"),
        ("a: {build: {dockerfile: a, dockerfile_inline: b}}", "either `dockerfile` or"),
        ("a: {build: {secrets: [outside]}}", "cannot read the external secret"),
        ("a: {build: a, image: i}, b: {build: b, image: i}, c: {image: i}", "is ambiguous"),
        ("a: {build: web}, b: {build: {dockerfile_inline: FROM shop-a}, image: app}", "form a cycle"),
    ] {
        let file = format!("services: {{{services}}}\nsecrets: {{outside: {{external: true}}}}");
        let error = load(BuildPolicy::Always, &[&file]).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn dockerfile_gets_the_built_image_under_any_of_its_names() {
    for (base, name, context) in [
        ("build: ., image: 'app:latest'", "docker.io/library/app", "app"),
        ("build: {tags: ['t/app:1']}", "t/app:1", "t/app:1"),
        ("build: .", "shop-base:latest", "shop-base"),
        ("build: .", "srv_base", "srv_base"),
    ] {
        let (_, targets) = bake(&[&format!(
            "services: {{base: {{{base}}}, web: {{build: {{context: web, args: ['BASE={name}']}}}}}}"
        )]);
        assert_eq!(targets["web"]["contexts"], json!({context: "target:base"}));
    }
    let (_, targets) = bake(&["services: {a: {build: web, image: app}, b: {build: web, image: app}}"]);
    assert_eq!(targets["a"]["contexts"], Value::Null);
}

#[test]
fn base_that_cannot_be_replaced_is_reported() {
    for (policy, build, expected) in [
        (BuildPolicy::WithoutImage, "web", "service \"base\" is not built"),
        (BuildPolicy::Always, "{dockerfile_inline: FROM app AS app}", "rename the stage"),
        (BuildPolicy::Always, "'https://git.test/a.git'", "cannot be read"),
    ] {
        let file = format!("services: {{base: {{build: ., image: app}}, web: {{build: {build}}}}}");
        let notes = load(policy, &[&file]).unwrap().notes;
        assert!(notes.iter().any(|note| note.text.contains(expected)), "{notes:?}");
    }
}

#[test]
fn pull_policy_builds_with_the_flags_of_the_command() {
    let args = ["BASE", "TYPO", "http_proxy"].map(|name| (name.to_owned(), "new".to_owned())).into();
    let options = BuildOptions { pull: true, no_cache: true, args, ..BuildOptions::default() };
    let file = "services: {a: {image: a, pull_policy: build, build: {context: web, args: [BASE=old]}}}";
    let stack = load_with(options, &[file]).unwrap();
    let build = &stack.builds["a"];
    assert!(build.pull && build.no_cache && build.args["BASE"] == "new");
    let unused = Vec::from_iter(stack.notes.iter().filter(|note| note.text.contains("no effect")));
    assert!(unused.len() == 1 && unused[0].text.contains("TYPO"), "{unused:?}");
}

#[test]
fn no_build_keeps_a_built_image_for_all_its_users() {
    let reasons = [("app:latest".to_owned(), BuildReason::RunsBuiltImage)].into();
    let options = BuildOptions { policy: BuildPolicy::Never, reasons, ..BuildOptions::default() };
    let stack = load_with(options, &["services: {a: {build: ., image: app}, b: {image: app}}"]).unwrap();
    assert!(stack.services.iter().all(|service| service.source == ImageSource::SkippedBuild("a".into())));
}
