//! Computes the contents of a task's secrets and configs, with their placeholders filled in.

use super::config::expand_env;
use super::{Host, RequestError, placeholders};
use crate::expand::{ExpandError, NoValue};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{
    AssignedTask, Escaped, Revision, SecretOrConfigData, SecretOrConfigId, SecretOrConfigKind,
    SecretOrConfigRef,
};
use swarm_spec::TaskTemplate;

/// For all secrets and configs of one task, which are in the node's memory. A task can mount the same one many times.
const MAX_TASK_FILE_BYTES: usize = 32 << 20;

/// The stored data of secrets and configs, by ID and version.
pub type FetchedContents = BTreeMap<(SecretOrConfigId, Revision), SecretOrConfigData>;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SecretOrConfigContentsError {
    #[error(transparent)]
    Task(#[from] RequestError),
    #[error("invalid template in the {kind} at {}: {error}", Escaped(.target))]
    Template { kind: SecretOrConfigKind, target: String, error: ExpandError },
    #[error("invalid template in the {kind} at {}: it is not UTF-8", Escaped(.target))]
    NotText { kind: SecretOrConfigKind, target: String },
    #[error("the secrets and configs of the task exceed the limit of {MAX_TASK_FILE_BYTES} bytes together")]
    TooLarge,
}

/// The contents of the task's secrets and configs, in order. `fetched` has the data of each.
pub fn file_contents(
    task: &AssignedTask,
    host: &Host,
    fetched: &FetchedContents,
) -> Result<Vec<SecretOrConfigData>, SecretOrConfigContentsError> {
    let data =
        |used: &SecretOrConfigRef| fetched.get(&(used.file, used.version)).map_or(&[][..], |data| &data.0);
    let placeholders = placeholders(task, host);
    let template = TaskTemplate::parse(&task.template).map_err(RequestError::from)?;
    let env = expand_env(&template.container.env, &placeholders).map_err(RequestError::from)?;
    // For duplicate names, the last variable and the first secret or config win.
    let variables: BTreeMap<&str, &str> = env.iter().filter_map(|entry| entry.split_once('=')).collect();
    let files: BTreeMap<(SecretOrConfigKind, &str), &SecretOrConfigRef> = task
        .files
        .iter()
        .rev()
        .filter_map(|used| Some(((used.kind, used.target.rsplit('/').next()?), used)))
        .collect();
    let file = |kind, name: &str| {
        let text = files.get(&(kind, name)).and_then(|used| str::from_utf8(data(used)).ok());
        text.map(String::from).ok_or(NoValue::NoFile)
    };
    let call = |function: &str, name: &str| match function {
        "env" => Ok(variables.get(name).copied().unwrap_or_default().into()),
        "secret" => file(SecretOrConfigKind::Secret, name),
        "config" => file(SecretOrConfigKind::Config, name),
        _ => Err(NoValue::Unknown),
    };
    let expand = |used: &SecretOrConfigRef| {
        let (kind, target) = (used.kind, used.target.clone());
        let Ok(text) = str::from_utf8(data(used)) else {
            return Err(SecretOrConfigContentsError::NotText { kind, target });
        };
        placeholders.expand_file(text, &call).map_err(|error| SecretOrConfigContentsError::Template {
            kind,
            target,
            error,
        })
    };
    let (mut contents, mut total) = (Vec::new(), 0);
    for used in task.files.iter() {
        let content = SecretOrConfigData(if used.is_template {
            expand(used)?.into_bytes()
        } else {
            data(used).to_vec()
        });
        // A large template takes time even if its result is small.
        total += content.0.len().max(data(used).len());
        if total > MAX_TASK_FILE_BYTES {
            return Err(SecretOrConfigContentsError::TooLarge);
        }
        contents.push(content);
    }
    Ok(contents)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::tests::host;
    use alloc::string::ToString;
    use swarm_model::Id;

    /// The task has the secret `key`, and mounts the template `copies` times.
    fn filled(template: &str, key: &str, copies: usize) -> Result<String, String> {
        let used = |number: u8, kind, target: &str| SecretOrConfigRef {
            kind,
            file: Id::from_random([number; 16]),
            version: 1,
            target: target.into(),
            uid: 0,
            gid: 0,
            mode: 0o444,
            is_template: kind == SecretOrConfigKind::Config,
        };
        let (secret, config) = (
            used(1, SecretOrConfigKind::Secret, "/run/secrets/key"),
            used(2, SecretOrConfigKind::Config, "/app.conf"),
        );
        let fetched = [
            ((secret.file, 1), SecretOrConfigData(key.into())),
            ((config.file, 1), SecretOrConfigData(template.into())),
        ];
        let mut task = crate::testing::task(
            r#"{"ContainerSpec": {"Env": ["PORT=1", "PORT=80", "NODE={{.Node.Hostname}}"]}}"#,
        );
        task.files = core::iter::repeat_n(config, copies).chain([secret]).collect();
        let contents = file_contents(&task, &host(), &fetched.into()).map_err(|e| e.to_string())?;
        Ok(String::from_utf8(contents[0].0.clone()).unwrap())
    }

    #[test]
    fn placeholders_name_the_task_its_environment_and_other_files() {
        let text = r#"{{.Service.Name}}:{{ env "PORT" }} on {{env "NODE"}} with {{ secret "key" }}"#;
        assert_eq!(filled(text, "s3cret", 1).unwrap(), "web:80 on h1 with s3cret");
    }

    #[test]
    fn template_error_names_a_position_and_no_contents() {
        for (text, expected) in [
            (
                "a\nhost={{.Node.Hostname\npassword=s3cret\n{{.Task.Slot}}",
                "unknown placeholder at line 2, column 6",
            ),
            (r#"{{ config "s3cret" }}"#, "the placeholder at line 1, column 1 names a secret or config"),
        ] {
            let error = filled(text, "key", 1).unwrap_err();
            assert!(error.contains("config at /app.conf") && error.contains(expected), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn expansion_is_limited_for_each_file_and_for_the_task() {
        let (key, call) = ("x".repeat(500_000), r#"{{secret "key"}}"#);
        assert!(filled(&call.repeat(4), &key, 2).is_ok());
        assert!(filled(&call.repeat(400), &key, 1).unwrap_err().contains("limit of 2097152 bytes"));
        assert!(filled(call, &key, 400).unwrap_err().contains("limit of 33554432 bytes"));
    }
}
