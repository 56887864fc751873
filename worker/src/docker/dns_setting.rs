//! Finds out whether the engine has the setting `dns`, which its API does not show.

use super::process::EngineProcess;
use crate::files::bounded::read_beginning;
use serde_json::Value;
use std::io;
use std::path::Path;

const DEFAULT_CONFIG: &str = "/etc/docker/daemon.json";

/// `None` if the engine's settings cannot be read.
pub(super) fn has_dns_setting(engine: &EngineProcess) -> Option<bool> {
    read(engine.root()?.parent()?)
}

/// `process` is the engine's directory in `/proc`.
fn read(process: &Path) -> Option<bool> {
    let command = String::from_utf8(read_beginning(&process.join("cmdline")).ok()?).ok()?;
    if flag_value(&command, "--dns").is_some() {
        return Some(true);
    }
    let chosen = flag_value(&command, "--config-file");
    let config = chosen.unwrap_or(DEFAULT_CONFIG);
    let start = if config.starts_with('/') { "root" } else { "cwd" };
    match read_beginning(&process.join(start).join(config.trim_start_matches('/'))) {
        Ok(text) if text.trim_ascii().is_empty() => Some(false),
        Ok(text) => serde_json::from_slice(&text).ok().map(|settings: Value| names_servers(&settings)),
        Err(e) => (e.kind() == io::ErrorKind::NotFound && chosen.is_none()).then_some(false),
    }
}

fn names_servers(settings: &Value) -> bool {
    settings.get("dns").and_then(Value::as_array).is_some_and(|servers| !servers.is_empty())
}

/// The value of `FLAG VALUE` or `FLAG=VALUE`. Zeros separate the arguments.
fn flag_value<'c>(command: &'c str, flag: &str) -> Option<&'c str> {
    let mut arguments = command.split('\0');
    let found = arguments.find(|argument| argument.split('=').next() == Some(flag))?;
    found.split_once('=').map(|(_, value)| value).or(arguments.next())
}

#[cfg(test)]
#[test]
fn setting_is_found_in_flags_and_in_the_configuration_file() {
    let process = tempfile::tempdir().unwrap();
    let has_setting = |command: &str| {
        std::fs::write(process.path().join("cmdline"), command.replace(' ', "\0")).unwrap();
        read(process.path())
    };
    assert_eq!(has_setting("dockerd --dns-search example"), Some(false));
    assert_eq!(has_setting("dockerd --dns 192.0.2.1"), Some(true));
    assert_eq!(has_setting("dockerd --dns=192.0.2.1"), Some(true));
    assert_eq!(has_setting("dockerd --config-file /missing.json"), None);
    let directory = process.path().join("root/etc/docker");
    std::fs::create_dir_all(&directory).unwrap();
    std::fs::write(directory.join("daemon.json"), r#"{"dns": ["192.0.2.1"]}"#).unwrap();
    std::fs::write(directory.join("other.json"), r#"{"dns": [], "dns-search": ["example"]}"#).unwrap();
    assert_eq!(has_setting("dockerd"), Some(true));
    assert_eq!(has_setting("dockerd --config-file=/etc/docker/other.json"), Some(false));
}
