//! Tests which files and variables `stack config` reads.

use crate::daemon::{finish, swarmctl};
use serde_json::{Value, json};
use std::fs;

const PRINTS_VARIABLES: &str = "services: {web: {image: a, command: ['${A}', '${B}']}}";

/// Returns the first service's container, and the notes.
async fn config(files: &[(&str, &str)], args: &[&str], shell: &[(&str, &str)]) -> (Value, String) {
    let directory = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = directory.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let mut command = swarmctl();
    command.current_dir(directory.path()).env_clear().envs(shell.iter().copied());
    command.args(["stack", "config"]).args(args);
    let outcome = finish(command).await;
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let shown: Value = serde_json::from_str(&outcome.out).unwrap();
    (shown["Services"][0]["TaskTemplate"]["ContainerSpec"].clone(), outcome.err)
}

#[tokio::test]
async fn override_file_is_merged_only_if_no_file_is_named() {
    let files = [
        ("compose.yaml", "services: {web: {image: yaml}}"),
        ("compose.yml", "services: {web: {image: yml}}"),
        ("compose.override.yml", "services: {web: {user: app}}"),
        (".env/pyvenv.cfg", ""),
    ];
    let (container, notes) = config(&files, &[], &[]).await;
    assert_eq!((&container["Image"], &container["User"]), (&json!("yaml"), &json!("app")));
    assert!(notes.contains("and not compose.yml") && notes.contains("override.yml is merged"), "{notes}");
    let (container, notes) = config(&files, &["-c", "compose.yml"], &[]).await;
    assert_eq!((&container["Image"], &container["User"], notes.as_str()), (&json!("yml"), &Value::Null, ""));
}

#[tokio::test]
async fn dot_env_can_name_the_stack_file() {
    let files = [
        (".env", "COMPOSE_FILE=sub/c.yml\nA=top"),
        ("sub/.env", "A=sub\nB=sub"),
        ("sub/c.yml", PRINTS_VARIABLES),
    ];
    let (container, notes) = config(&files, &[], &[]).await;
    assert_eq!(container["Args"], json!(["top", "sub"]));
    assert_eq!(notes, "note: reading sub/c.yml (set by `COMPOSE_FILE`)\n");
}

#[tokio::test]
async fn shell_overrides_env_files_and_later_files_override_earlier_ones() {
    let files = [("compose.yml", PRINTS_VARIABLES), ("one", "A=1\nB=1"), ("two", "A=2\nB=$A-$B")];
    let (container, _) = config(&files, &["--env-file", "one", "--env-file", "two"], &[("A", "shell")]).await;
    assert_eq!(container["Args"], json!(["shell", "shell-1"]));
}

#[tokio::test]
async fn control_characters_in_values_are_printed_as_json_escapes() {
    let (container, _) =
        config(&[("compose.yml", PRINTS_VARIABLES)], &[], &[("A", "\u{200f}\u{202b}"), ("B", "\x7f")]).await;
    assert_eq!(container["Args"], json!(["\u{200f}\u{202b}", "\x7f"]));
}

#[tokio::test]
async fn unset_variable_cannot_move_data_through_an_env_file() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join(".env"), "ROOT=${BASE}/srv\nDATA=${ROOT}/pg\n").unwrap();
    fs::write(directory.path().join("compose.yml"), "services: {db: {image: a, volumes: ['${DATA}:/data']}}")
        .unwrap();
    for (shell, code) in [("OTHER", 1), ("BASE", 0), ("ROOT", 0), ("DATA", 0)] {
        let mut command = swarmctl();
        command.current_dir(directory.path()).env_clear().env(shell, "/x").args(["stack", "config"]);
        let outcome = finish(command).await;
        assert_eq!(
            (outcome.code, outcome.err.contains("DATA\" determines where data is stored")),
            (code, code == 1),
            "{outcome:?}"
        );
    }
}
