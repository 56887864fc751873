//! Tests which daemon a command reaches, with contexts for sockets. `tests/e2e/contexts.rs` covers managers.

use crate::daemon::{Daemon, Outcome, finish, swarmctl, words};
use std::fs;
use std::os::unix::fs::MetadataExt;
use tempfile::TempDir;

/// A user with the contexts `one` and `two`, each for its own daemon.
struct User {
    config: TempDir,
    one: Daemon,
    two: Daemon,
}

impl User {
    async fn new() -> Self {
        let user =
            Self { config: tempfile::tempdir().unwrap(), one: Daemon::manager(), two: Daemon::manager() };
        for (name, daemon) in [("one", &user.one), ("two", &user.two)] {
            let outcome = user.run(&format!("context create {name} -H {}", daemon.socket().display())).await;
            assert_eq!((outcome.code, outcome.out.trim()), (0, name), "{outcome:?}");
        }
        user
    }

    async fn run(&self, line: &str) -> Outcome {
        self.run_with(&[], line).await
    }

    async fn run_with(&self, variables: &[(&str, &str)], line: &str) -> Outcome {
        let mut command = swarmctl();
        command.env("SWARM_CONFIG", self.config.path()).envs(variables.iter().copied()).args(words(line));
        finish(command).await
    }

    /// The name of the context whose daemon gets the request.
    async fn reached(&self, variables: &[(&str, &str)], flags: &str) -> &'static str {
        let before = self.one.asked().len();
        let outcome = self.run_with(variables, &format!("{flags} user ls")).await;
        assert_eq!(outcome.code, 0, "{outcome:?}");
        if self.one.asked().len() > before { "one" } else { "two" }
    }
}

#[tokio::test]
async fn flags_override_variables_which_override_the_selected_context() {
    let user = User::new().await;
    let (one, two) = (user.one.socket().display().to_string(), user.two.socket().display().to_string());
    assert_eq!(user.run("context use one").await.code, 0);
    assert_eq!(user.reached(&[], "").await, "one");
    assert_eq!(user.reached(&[("SWARM_CONTEXT", "two")], "").await, "two");
    assert_eq!(user.reached(&[("SWARM_HOST", &two)], "").await, "two");
    assert_eq!(user.reached(&[("SWARM_HOST", &one)], "--context two").await, "two");
    assert_eq!(user.reached(&[("SWARM_CONTEXT", "one")], &format!("-H {two}")).await, "two");
    assert_eq!(user.run(&format!("-H {one} --context two user ls")).await.code, 2);
    assert_eq!(user.run_with(&[("SWARM_HOST", &one), ("SWARM_CONTEXT", "two")], "user ls").await.code, 2);
    let listed = user.run("context ls --format '{{.Name}} {{.Current}}'").await;
    assert_eq!(listed.out, "default false\none true\ntwo false\n");
}

#[tokio::test]
async fn x_context_yields_only_to_a_flag_and_never_falls_back() {
    let user = User::new().await;
    assert_eq!(user.run("context use one").await.code, 0);
    let file = user.config.path().join("compose.yml");
    for (context, variable, flag, expected) in [
        ("two", None, "", Some("two")),
        ("two", Some("two"), "", Some("two")),
        ("two", None, "--context one", Some("one")),
        ("two", Some("one"), "", None),
        ("unknown", None, "", None),
        ("$UNSET", None, "", None),
    ] {
        fs::write(&file, format!("x-context: {context}\nservices: {{a: {{image: a}}}}")).unwrap();
        let before = [&user.one, &user.two].map(|daemon| daemon.asked().len());
        let variables = Vec::from_iter(variable.map(|name| ("SWARM_CONTEXT", name)));
        let outcome = user
            .run_with(&variables, &format!("{flag} stack deploy --dry-run -c {} s", file.display()))
            .await;
        let reached = [user.one.asked().len() > before[0], user.two.asked().len() > before[1]];
        assert_eq!(reached, ["one", "two"].map(|name| expected == Some(name)), "{outcome:?}");
        let said = expected.map_or("`x-context`".into(), |name| format!("(context \"{name}\")"));
        assert!(outcome.err.contains(&said), "{outcome:?}");
    }
}

#[tokio::test]
async fn existing_or_selected_context_is_changed_only_with_force() {
    let user = User::new().await;
    let create = format!("context create one -H {}", user.two.socket().display());
    user.run("context use one").await;
    assert_eq!((user.run(&create).await.code, user.run("context rm one").await.code), (1, 1));
    assert_eq!(user.run("context create one --force -H /nonexistent").await.code, 4);
    assert_eq!(user.reached(&[], "").await, "one");
    assert_eq!(user.run(&format!("{create} --force")).await.code, 0);
    assert_eq!(user.reached(&[], "").await, "two");
    assert_eq!(fs::metadata(user.config.path().join("contexts/one.json")).unwrap().mode() & 0o777, 0o600);
    assert_eq!(user.run("context rm --force one").await.code, 0);
    assert_eq!(user.run("context inspect -q").await.out, "default\n");
    assert_eq!(user.run("context ls -q").await.out, "default\ntwo\n");
}

#[tokio::test]
async fn damaged_or_missing_context_fails_instead_of_using_the_local_daemon() {
    let user = User::new().await;
    let file = user.config.path().join("contexts/one.json");
    user.run("context use one").await;
    fs::write(&file, "{").unwrap();
    let damaged = user.run("user ls").await;
    assert!(damaged.code == 1 && damaged.err.contains("one.json"), "{damaged:?}");
    assert!(user.run("context ls").await.out.contains("one.json"));
    fs::remove_file(&file).unwrap();
    assert_eq!((user.run("user ls").await.code, user.run("context use one").await.code), (3, 3));
    assert_eq!(user.run("context use two").await.code, 0);
    assert_eq!(user.reached(&[], "").await, "two");
}
