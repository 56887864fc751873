//! Reads an `env_file` in Docker's and in Compose's format, and compares the results. Messages quote no value.

use super::env_spans::Spans;
use crate::dotenv::{EnvFile, EnvProblem, Statement, Written};
use crate::origins::{Missing, USE_COMPOSE, cut_value};
use crate::variables::{Expander, Lookup};
use std::collections::{BTreeMap, BTreeSet};

/// A variable, and the line that sets it.
#[derive(Clone, Default)]
pub struct Line {
    pub line: usize,
    pub key: String,
    pub value: String,
    /// The value as Docker's client reads it, if [`Reading::remove_quotes`] has replaced it.
    pub literal: Option<String>,
    /// The value has several lines, and only the first was read.
    pub is_cut: bool,
    /// The unset variables in the value.
    pub missing: Vec<Missing>,
}

/// The variables of a file, and notes about them.
type Lines = (Vec<Line>, Vec<EnvProblem>);

/// The variables that Compose reads from a file. A line with an error sets none.
pub struct Reading {
    /// Sorted by line.
    lines: Vec<Line>,
    notes: Vec<EnvProblem>,
    error: Option<EnvProblem>,
}

impl Reading {
    /// Variables in values come from `outer`, then from earlier lines, then from `earlier_files`.
    pub fn by_compose(
        file: &EnvFile,
        spans: &Spans,
        expander: &mut Expander,
        outer: Lookup<'_>,
        earlier_files: Lookup<'_>,
    ) -> Self {
        let mut reading = Self { lines: Vec::new(), notes: file.notes.clone(), error: file.error.clone() };
        // The position in `reading.lines` of each variable's latest value.
        let mut indexes: BTreeMap<&str, usize> = BTreeMap::new();
        for statement @ Statement { line, key, .. } in &file.statements {
            if spans.continues(*line) {
                continue;
            }
            let in_file = |name: &str| Some(reading.lines.get(*indexes.get(name)?)?.value.clone());
            let lookup = |name: &str| outer(name).or_else(|| in_file(name)).or_else(|| earlier_files(name));
            let value = statement.evaluate(expander, &lookup);
            let missing = Missing::in_text(expander);
            reading.notes.extend(statement.unset_notes(expander));
            match value {
                Ok(None) => {}
                Ok(Some(value)) => {
                    indexes.insert(key, reading.lines.len());
                    let is_cut = spans.starting_at(*line).is_some_and(|span| !span.is_quoted);
                    reading.lines.push(Line {
                        line: *line,
                        key: key.clone(),
                        value,
                        literal: None,
                        is_cut,
                        missing,
                    });
                }
                Err(error) => {
                    reading.error = reading.error.into_iter().chain([error]).min_by_key(|one| one.line)
                }
            }
        }
        reading
    }

    pub fn into_lines(self) -> Result<Lines, EnvProblem> {
        match self.error {
            Some(error) => Err(error),
            None => Ok((self.lines, self.notes)),
        }
    }

    /// Gives Compose's value to each of Docker's lines whose value is wholly in quotes.
    pub fn remove_quotes(&self, file: &EnvFile, (mut lines, mut notes): Lines) -> Lines {
        let mut replaced = BTreeSet::new();
        for docker in &mut lines {
            if statement(file, docker.line).is_some_and(|statement| statement.closing_line.is_some())
                && let Some(compose) = on_line(&self.lines, docker.line)
                && compose.key == docker.key
                && compose.value != docker.value
            {
                replaced.insert(docker.line);
                *docker = Line { literal: Some(docker.value.clone()), ..compose.clone() };
            }
        }
        notes.extend(self.notes.iter().filter(|note| replaced.contains(&note.line)).cloned());
        (lines, notes)
    }

    /// Describes each line that Docker's format reads differently, unless the service overrides its variable.
    pub fn differences(
        &self,
        file: &EnvFile,
        docker: &[Line],
        is_overridden: &dyn Fn(&str) -> bool,
    ) -> Vec<(usize, String)> {
        let describe = |compose: &Line| {
            let Line { line, key, value, .. } = compose;
            let text = match on_line(docker, *line).filter(|literal| literal.key == *key) {
                Some(literal) if literal.value == *value => return None,
                Some(literal) => {
                    format!(
                        "the value of \"{key}\" is used literally, but Compose would {}",
                        change(file, literal)
                    )
                }
                // A bare name repeats the value of an earlier line, so both formats give the same result.
                None if matches!(written(file, *line), Some(Written::Inherited)) => return None,
                None => format!("this line does not set \"{key}\", but in Compose it would"),
            };
            Some((*line, text))
        };
        let rejected = self.error.iter().map(|EnvProblem { line, text }| {
            (*line, format!("this line is read literally, but Compose would reject it: {text}"))
        });
        self.lines
            .iter()
            .filter(|line| !is_overridden(&line.key))
            .filter_map(describe)
            .chain(rejected)
            .collect()
    }
}

fn on_line(lines: &[Line], line: usize) -> Option<&Line> {
    let index = lines.partition_point(|candidate| candidate.line < line);
    lines.get(index).filter(|candidate| candidate.line == line)
}

/// The first statement on or after this line.
fn statement(file: &EnvFile, line: usize) -> Option<&Statement> {
    file.statements.get(file.statements.partition_point(|statement| statement.line < line))
}

fn written(file: &EnvFile, line: usize) -> Option<&Written> {
    Some(&statement(file, line)?.value)
}

/// Describes how Compose changes the value that Docker reads.
fn change(file: &EnvFile, docker: &Line) -> &'static str {
    match written(file, docker.line) {
        Some(Written::SingleQuoted(_) | Written::DoubleQuoted(_)) => "remove the quotes",
        Some(Written::Unquoted(text)) if text == docker.value.trim() => {
            if text.contains('$') {
                "replace the variables in it"
            } else {
                "remove the spaces around it"
            }
        }
        _ => "remove the comment after it",
    }
}

/// The variables of a file for `--env-file`, in their order.
pub fn read_docker_env(data: &[u8], variables: Lookup<'_>) -> Result<Vec<(String, String)>, EnvProblem> {
    let file = EnvFile::parse(data).map_err(|text| EnvProblem { line: 1, text })?;
    let (lines, _) = docker_lines(&file, &Spans::find(&file), None, variables)?;
    if let Some(Line { line, key, .. }) = lines.iter().find(|line| line.is_cut) {
        return Err(EnvProblem { line: *line, text: format!("{}; pass it with `--env`", cut_value(key)) });
    }
    Ok(lines.into_iter().map(|line| (line.key, line.value)).collect())
}

/// Reads a file as Docker's client does. A line that the client rejects, such as `export A=1`, is taken from `compose` if that is given.
pub fn docker_lines(
    file: &EnvFile,
    spans: &Spans,
    compose: Option<&Reading>,
    variables: Lookup<'_>,
) -> Result<Lines, EnvProblem> {
    let (mut lines, mut from_compose) = (Vec::new(), BTreeSet::new());
    for (text, line) in file.text.lines().zip(1..) {
        // Files that were concatenated have a byte order mark at the start of a later line.
        let text = text.trim_start_matches('\u{feff}').trim_start();
        if text.is_empty() || text.starts_with('#') || spans.continues(line) {
            continue;
        }
        let (key, value) =
            text.split_once('=').map_or((text.trim_end(), None), |(key, value)| (key, Some(value)));
        if key.is_empty() || key.contains(char::is_whitespace) {
            let Some(read) = compose.and_then(|compose| on_line(&compose.lines, line)) else {
                return Err(not_an_assignment(line, compose));
            };
            lines.push(read.clone());
            from_compose.insert(line);
            continue;
        }
        file.check_encoding(text, line)?;
        let value = value.map(String::from).or_else(|| variables(key));
        let is_cut = spans.starting_at(line).is_some();
        lines.extend(value.map(|value| Line { line, key: key.into(), value, is_cut, ..Line::default() }));
    }
    let notes =
        compose.iter().flat_map(|compose| &compose.notes).filter(|note| from_compose.contains(&note.line));
    Ok((lines, notes.cloned().collect()))
}

fn not_an_assignment(line: usize, compose: Option<&Reading>) -> EnvProblem {
    let compose_accepts = compose.is_some_and(|compose| compose.error.is_none());
    let help = if compose_accepts {
        format!("; to read the file as Compose does, {USE_COMPOSE}")
    } else {
        String::new()
    };
    EnvProblem { line, text: format!("expected NAME=VALUE{help}") }
}
