//! Reads the daemon's configuration file.

use super::Args;
use anyhow::{Context, bail};
use clap::Parser;
use std::path::Path;
use swarm_identity::read_text;

/// The flags that the configuration file may contain, without their dashes.
pub(super) const KEYS: [&str; 12] = [
    "state-dir",
    "run-dir",
    "hostname",
    "log-level",
    "log-format",
    "metrics-addr",
    "host-pid",
    "docker-socket",
    "docker-plugins",
    "docker-api-socket",
    "services",
    "election-timeout",
];

/// It has no effect, but the files of earlier releases may have it.
const OBSOLETE_KEY: &str = "fast-path";

/// The keys whose values are paths.
const PATHS: [&str; 5] = ["state-dir", "run-dir", "docker-socket", "docker-plugins", "docker-api-socket"];

pub(super) fn read(path: &Path) -> anyhow::Result<Args> {
    let text =
        read_text(path).with_context(|| format!("cannot read configuration file {}", path.display()))?;
    parse(&text).with_context(|| format!("configuration file {} is not valid", path.display()))
}

/// Reads the configuration file by turning each setting into the flag of the same name. Empty settings are ignored.
pub(super) fn parse(text: &str) -> anyhow::Result<Args> {
    let mut flags = vec!["swarmd".to_owned()];
    let settings = toml::from_str::<toml::Table>(text)
        .map_err(|error| missing_quotes_error(text, &error).unwrap_or_else(|| error.into()))?;
    for (key, value) in settings {
        let name = key.to_ascii_lowercase().replace('_', "-");
        if !KEYS.contains(&name.as_str()) && name != OBSOLETE_KEY {
            bail!("unknown setting `{key}`, expected one of {}", KEYS.join(", "));
        }
        match value {
            toml::Value::String(value) if value.trim().is_empty() => {}
            toml::Value::String(value) => {
                let value = value.trim();
                if PATHS.contains(&name.as_str()) && !is_valid_path(value) {
                    bail!(
                        "`{key}` must be an absolute path, not {value:?}; shell variables are not expanded"
                    );
                }
                flags.push(format!("--{name}={value}"));
            }
            toml::Value::Integer(value) => flags.push(format!("--{name}={value}")),
            other => bail!("`{key}` must be a quoted string, found {}", other.type_str()),
        }
    }
    Args::try_parse_from(flags).map_err(|error| {
        // clap's message ends with an empty line and a hint to `--help`. Both are left out, because the error is in the file.
        let message = error.to_string();
        let first_paragraph = message.split("\n\n").next().unwrap_or_default();
        anyhow::Error::msg(first_paragraph.strip_prefix("error: ").unwrap_or(first_paragraph).to_owned())
    })
}

/// A message for the most common mistake: an unquoted string, as in `log-level = info`. `None` for any other mistake.
fn missing_quotes_error(text: &str, error: &toml::de::Error) -> Option<anyhow::Error> {
    let before = text.get(..error.span()?.start)?;
    let line_number = before.matches('\n').count() + 1;
    let (key, value) = text.lines().nth(line_number - 1)?.split_once('=')?;
    let (key, value) = (key.trim(), value.split('#').next()?.trim());
    let is_unquoted_string =
        !value.is_empty() && !value.contains(['"', '\'']) && value.parse::<i64>().is_err();
    is_unquoted_string
        .then(|| anyhow::anyhow!("line {line_number}: strings must be quoted, as in `{key} = \"{value}\"`"))
}

/// The flags also take `~`, `unix://PATH` and "none". Nothing expands a `$`.
fn is_valid_path(path: &str) -> bool {
    let is_absolute = path.starts_with(['/', '~']) && !path.contains('$');
    is_absolute || path.contains("://") || path.eq_ignore_ascii_case("none")
}
