//! Moves what `env_file` and `label_file` name into the `environment` and `labels` of each service.
//!
//! `docker stack deploy` and Compose read different values from the same `env_file`. Unless a format is chosen, a value that is wholly in
//! quotes is Compose's, and any other is Docker's, with a note if they differ. `running/quotes.rs` keeps the values of running services.

use super::Loader;
use super::env_formats::{Line, Reading, docker_lines};
use super::env_spans::Spans;
use super::paths::join;
use crate::At;
use crate::dotenv::{EnvFile, Written};
use crate::fields::{Fields, text};
use crate::inputs::EnvFileFormat;
use crate::keys;
use crate::merge::{merge, pairs_to_map};
use crate::origins::{EnvValue, Gap, Missing, Origins, Setting, USE_COMPOSE, cut_value};
use crate::variables::Expander;
use crate::yaml::{Entry, Node, Size, Value};
use std::collections::BTreeMap;

/// The top-level key that chooses the format. Compose and Docker ignore it.
pub const FORMAT_KEY: &str = "x-env-file-format";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    /// Compose's values where they are in quotes. Otherwise Docker's, with notes where Compose's differ.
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
    spans: Spans,
    /// How Compose would read a line differently, by line.
    differences: BTreeMap<usize, String>,
}

/// The values from one service's env or label files.
#[derive(Default)]
struct Values {
    by_name: BTreeMap<String, FileValue>,
    /// The names without a value, and the optional files that are missing.
    gaps: Vec<Gap>,
}

struct FileValue {
    at: At,
    line: Line,
    stray_variables: Vec<String>,
}

struct Reader<'l> {
    loader: &'l Loader<'l>,
    /// `None` for a file that cannot be read.
    files: BTreeMap<String, Option<Parsed>>,
    expander: Expander,
}

impl Loader<'_> {
    /// Returns the origins of each service's values, by its key, or `None` if the stack exceeds its limits.
    pub(super) fn read_env_files(
        &self,
        root: &Node,
        services: &mut [Entry],
    ) -> Option<BTreeMap<String, Origins>> {
        let format = self.default_format(root);
        let mut reader = Reader { loader: self, files: BTreeMap::new(), expander: Expander::default() };
        let mut origins = BTreeMap::new();
        for Entry { key, node, .. } in services {
            let variables = reader.inline(node, ("env_file", "environment"), format);
            let labels = reader.inline(node, ("label_file", "labels"), Format::Compose);
            for FileValue { at, line, .. } in labels.by_name.values().filter(|value| value.line.is_cut) {
                self.findings.error(*at, format!("{}; put it in quotes", cut_value(&line.key)));
            }
            origins.insert(key.clone(), variables.into_origins());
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
        self.spend(root.at, Size::default())?;
        Some(origins)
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

    /// Returns the path and the format of an item of `env_file`. The path of one that is optional and missing goes to `skipped` instead.
    fn env_file_item(
        &self,
        item: &Node,
        format: Format,
        skipped: &mut Vec<(At, String)>,
    ) -> Option<(String, Format)> {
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
        if is_required || (self.inputs.exists)(&path) {
            return Some((path, format));
        }
        skipped.push((item.at, join("", &path)));
        None
    }
}

impl Values {
    fn into_origins(self) -> Origins {
        let mut env_values = Vec::new();
        for FileValue { at, line, stray_variables } in self.by_name.into_values() {
            let Line { key, value, literal, is_cut, .. } = line;
            if literal.is_some() || is_cut || !stray_variables.is_empty() {
                env_values.push(EnvValue { at, key, value, literal, is_cut, stray_variables });
            }
        }
        Origins { env_values, gaps: self.gaps, ..Origins::default() }
    }
}

impl Reader<'_> {
    /// Replaces the key `from` by entries under the key `to`. The service's own entries take precedence, and are not in the result.
    fn inline(&mut self, service: &mut Node, (from, to): (&str, &str), format: Format) -> Values {
        let mut values = Values::default();
        let Some(items) = service.remove(from) else { return values };
        let mut own = service.remove(to).unwrap_or(Node::new(items.at, Value::Map(Vec::new())));
        pairs_to_map(&mut own);
        let inline_values: BTreeMap<&str, Option<&str>> =
            own.entries_mut().iter().map(|entry| (entry.key.as_str(), entry.node.as_text())).collect();
        let mut skipped = Vec::new();
        for item in items.items() {
            if let Some((path, format)) = self.loader.env_file_item(item, format, &mut skipped) {
                self.add(item.at, (&path, format), &inline_values, &mut values);
            }
        }
        for (at, path) in skipped {
            let own = inline_values.keys().map(ToString::to_string).collect();
            values.gaps.push(Gap::new(at, Missing::EnvFile(path), Setting::OtherVariables { own }));
        }
        let entries = values
            .by_name
            .iter()
            .map(|(key, one)| Entry::new(key, one.at, Value::Text(one.line.value.clone())));
        // The merge rules do not depend on the service's name.
        let mut node = merge(&["services", "", to], Node::new(items.at, Value::Map(entries.collect())), own);
        for Entry { key, node, .. } in node.entries_mut() {
            if values.by_name.get(key).is_some_and(|value| value.at != node.at) {
                values.by_name.remove(key);
            }
        }
        if let Value::Map(entries) = &mut service.value {
            entries.push(Entry { key: to.into(), at: node.at, node });
        }
        values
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
            Some(Parsed {
                file_index: loader.add_source(path),
                spans: Spans::find(&file),
                file,
                differences: BTreeMap::new(),
            })
        };
        let Parsed { file_index, file, spans, differences } =
            self.files.entry(path.into()).or_insert_with(parse).as_mut()?;
        loader.spend(at, Size { values: file.statements.len(), bytes: file.text.len(), depth: 0 })?;
        let at_line = |line| At { file: *file_index, line, column: 1 };
        let inline_value = |name: &str| inline_values.get(name).copied().flatten().map(String::from);
        // The caller's variables take precedence over the service's own entries.
        let outer = |name: &str| (loader.inputs.variables)(name).or_else(|| inline_value(name));
        let earlier_files = |name: &str| values.by_name.get(name).map(|value| value.line.value.clone());
        let compose = Reading::by_compose(file, spans, &mut self.expander, &outer, &earlier_files);
        let read = match format {
            Format::Compose => compose.into_lines(),
            Format::Raw => docker_lines(file, spans, None, loader.inputs.variables),
            Format::Docker => docker_lines(file, spans, Some(&compose), loader.inputs.variables),
            Format::Unspecified => {
                let read = docker_lines(file, spans, Some(&compose), loader.inputs.variables);
                let read = read.map(|lines| compose.remove_quotes(file, lines));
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
        for line in lines {
            let at = at_line(line.line);
            if !line.missing.is_empty() {
                loader.missing.borrow_mut().entry(at).or_default().extend(line.missing.iter().cloned());
            }
            let span =
                spans.starting_at(line.line).filter(|span| format != Format::Compose || !span.is_quoted);
            let stray_variables = span.map(|span| span.stray_variables.clone()).unwrap_or_default();
            values.by_name.insert(line.key.clone(), FileValue { at, line, stray_variables });
        }
        for bare in file.statements.iter().filter(|one| matches!(one.value, Written::Inherited)) {
            if outer(&bare.key).is_none() && !values.by_name.contains_key(&bare.key) {
                values.gaps.push(Gap::of_bare_name(at_line(bare.line), &bare.key));
            }
        }
        Some(())
    }
}
