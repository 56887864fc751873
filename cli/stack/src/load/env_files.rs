//! Moves what `env_file` and `label_file` name into the `environment` and `labels` of each service.
//!
//! `docker stack deploy` and Compose read different values from the same `env_file`. Running stacks depend on Docker's, so that format is
//! the default, and each line that Compose would read differently gets a note.

use super::Loader;
use super::env_formats::{Line, Reading, USE_COMPOSE, docker_lines};
use crate::At;
use crate::dotenv::EnvFile;
use crate::fields::{Fields, text};
use crate::inputs::EnvFileFormat;
use crate::keys;
use crate::merge::{merge, pairs_to_map};
use crate::variables::Expander;
use crate::yaml::{Entry, Node, Size, Value};
use std::collections::BTreeMap;

/// The top-level key that chooses the format. Compose and Docker ignore it.
pub const FORMAT_KEY: &str = "x-env-file-format";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// Docker's values, with notes where Compose's differ.
    Unspecified,
    Docker,
    /// Docker's values, in Compose too: `format: raw`.
    Raw,
    Compose,
}

/// A file that services name. It is parsed once.
struct Parsed {
    file_index: usize,
    file: EnvFile,
    /// How Compose would read a line differently, by line.
    differences: BTreeMap<usize, String>,
}

/// Values by name, each with the position of its line.
type Values = BTreeMap<String, (String, At)>;

struct Reader<'l> {
    loader: &'l Loader<'l>,
    /// `None` for a file that cannot be read.
    files: BTreeMap<String, Option<Parsed>>,
    expander: Expander,
}

impl Loader<'_> {
    /// Returns `None` if the stack exceeds its limits.
    pub(super) fn read_env_files(&self, root: &Node, services: &mut [Entry]) -> Option<()> {
        let format = self.default_format(root);
        let mut reader = Reader { loader: self, files: BTreeMap::new(), expander: Expander::default() };
        for service in services {
            reader.inline(&mut service.node, ("env_file", "environment"), format);
            reader.inline(&mut service.node, ("label_file", "labels"), Format::Compose);
        }
        for Parsed { file_index, differences, .. } in reader.files.into_values().flatten() {
            let last_line = differences.keys().last().copied();
            for (line, mut note) in differences {
                // The help is shown once for each file.
                if Some(line) == last_line {
                    note += &format!(
                        ". To read env files as Compose does, {USE_COMPOSE}; the `docker` format keeps the values and hides these notes"
                    );
                }
                self.findings.note(At { file: file_index, line, column: 1 }, note);
            }
        }
        // Spending nothing only checks whether the limits were exceeded above.
        self.spend(root.at, Size::default())
    }

    fn default_format(&self, root: &Node) -> Format {
        let parse = |text: &str| match text {
            "compose" => Some(EnvFileFormat::Compose),
            "docker" => Some(EnvFileFormat::Docker),
            _ => None,
        };
        let in_file =
            Fields::new(root, &keys::FILE, &self.findings).read(FORMAT_KEY, "compose or docker", parse);
        match self.options.env_file_format.or(in_file) {
            None => Format::Unspecified,
            Some(EnvFileFormat::Docker) => Format::Docker,
            Some(EnvFileFormat::Compose) => Format::Compose,
        }
    }

    /// Returns the path and the format of an item of `env_file`, or `None` if it is optional and missing.
    fn env_file_item(&self, item: &Node, format: Format) -> Option<(String, Format)> {
        if !matches!(item.value, Value::Map(_)) {
            return Some((text(item, &self.findings)?, format));
        }
        let fields = Fields::new(item, &keys::ENV_FILE, &self.findings);
        let (path, is_required) = (fields.text("path"), fields.flag("required").unwrap_or(true));
        let format =
            fields.read("format", "raw", |text| (text == "raw").then_some(Format::Raw)).unwrap_or(format);
        fields.finish();
        let Some(path) = path else {
            self.findings.error(item.at, "an `env_file` entry requires `path`");
            return None;
        };
        (is_required || (self.inputs.exists)(&path)).then_some((path, format))
    }
}

impl Reader<'_> {
    /// Replaces the key `from` by entries under the key `to`. The service's own entries take precedence.
    fn inline(&mut self, service: &mut Node, (from, to): (&str, &str), format: Format) {
        let Some(items) = service.remove(from) else { return };
        let mut own = service.remove(to).unwrap_or(Node::new(items.at, Value::Map(Vec::new())));
        pairs_to_map(&mut own);
        let inline_values: BTreeMap<&str, Option<&str>> =
            own.entries_mut().iter().map(|entry| (entry.key.as_str(), entry.node.as_text())).collect();
        let mut values = Values::new();
        for item in items.items() {
            if let Some((path, format)) = self.loader.env_file_item(item, format) {
                self.add(item.at, (&path, format), &inline_values, &mut values);
            }
        }
        let entries = values.into_iter().map(|(key, (value, at))| Entry::new(key, at, Value::Text(value)));
        // The merge rules do not depend on the service's name.
        let node = merge(&["services", "", to], Node::new(items.at, Value::Map(entries.collect())), own);
        if let Value::Map(entries) = &mut service.value {
            entries.push(Entry { key: to.into(), at: node.at, node });
        }
    }

    /// Adds the values of one file. `inline_values` are those that the service sets itself.
    fn add(
        &mut self,
        at: At,
        (path, format): (&str, Format),
        inline_values: &BTreeMap<&str, Option<&str>>,
        values: &mut Values,
    ) -> Option<()> {
        let loader = self.loader;
        let parse = || {
            let file = loader.readable(at, path, EnvFile::parse(&loader.read(at, path)?))?;
            Some(Parsed { file_index: loader.add_source(path), file, differences: BTreeMap::new() })
        };
        let Parsed { file_index, file, differences } =
            self.files.entry(path.into()).or_insert_with(parse).as_mut()?;
        loader.spend(at, Size { values: file.statements.len(), bytes: file.text.len(), depth: 0 })?;
        let at_line = |line| At { file: *file_index, line, column: 1 };
        let inline_value = |name: &str| inline_values.get(name).copied().flatten().map(String::from);
        // The caller's variables take precedence over the service's own entries.
        let outer = |name: &str| (loader.inputs.variables)(name).or_else(|| inline_value(name));
        let earlier_files = |name: &str| values.get(name).map(|(value, _)| value.clone());
        let compose = Reading::by_compose(file, &mut self.expander, &outer, &earlier_files);
        let read = match format {
            Format::Compose => compose.into_lines(),
            Format::Raw => docker_lines(file, None, loader.inputs.variables),
            Format::Docker => docker_lines(file, Some(&compose), loader.inputs.variables),
            Format::Unspecified => {
                let read = docker_lines(file, Some(&compose), loader.inputs.variables);
                if let Ok((lines, _)) = &read {
                    differences
                        .extend(compose.differences(file, lines, &|key| inline_values.contains_key(key)));
                }
                read
            }
        };
        let (lines, notes) =
            read.map_err(|error| loader.findings.error(at_line(error.line), error.text)).ok()?;
        for note in notes {
            loader.findings.note(at_line(note.line), note.text);
        }
        let bytes = lines.iter().map(|line| line.value.len()).sum();
        loader.spend(at_line(1), Size { bytes, ..Size::default() })?;
        values.extend(lines.into_iter().map(|Line { line, key, value }| (key, (value, at_line(line)))));
        Some(())
    }
}
