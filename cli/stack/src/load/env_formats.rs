//! Reads an `env_file` in Docker's and in Compose's format, and compares the results. Messages quote no value.

use crate::dotenv::{EnvFile, EnvProblem, Statement, Written};
use crate::variables::{Expander, Lookup};
use std::collections::{BTreeMap, BTreeSet};

pub const USE_COMPOSE: &str =
    "add `x-env-file-format: compose` to the stack file, or use `--env-file-format compose`";

/// A variable, and the line that sets it.
#[derive(Clone)]
pub struct Line {
    pub line: usize,
    pub key: String,
    pub value: String,
}

/// The variables of a file, and notes about them.
type Lines = (Vec<Line>, Vec<EnvProblem>);

/// The variables that Compose reads from a file, up to its first error.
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
        expander: &mut Expander,
        outer: Lookup<'_>,
        earlier_files: Lookup<'_>,
    ) -> Self {
        let mut reading = Self { lines: Vec::new(), notes: file.notes.clone(), error: file.error.clone() };
        // The position in `reading.lines` of each variable's latest value.
        let mut indexes: BTreeMap<&str, usize> = BTreeMap::new();
        for statement @ Statement { line, key, .. } in &file.statements {
            let in_file = |name: &str| Some(reading.lines.get(*indexes.get(name)?)?.value.clone());
            let lookup = |name: &str| outer(name).or_else(|| in_file(name)).or_else(|| earlier_files(name));
            let value = statement.evaluate(expander, &lookup);
            reading.notes.extend(statement.unset_notes(expander));
            match value {
                Ok(None) => {}
                Ok(Some(value)) => {
                    indexes.insert(key, reading.lines.len());
                    reading.lines.push(Line { line: *line, key: key.clone(), value });
                }
                Err(error) => return Self { error: Some(error), ..reading },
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

    /// Describes each line that Docker's format reads differently, unless the service overrides its variable.
    pub fn differences(
        &self,
        file: &EnvFile,
        docker: &[Line],
        is_overridden: &dyn Fn(&str) -> bool,
    ) -> Vec<(usize, String)> {
        let describe = |compose: &Line| {
            let Line { line, key, value } = compose;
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
            (*line, format!("the file is read literally, but Compose would reject this line: {text}"))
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

/// The value of the first statement on or after this line.
fn written(file: &EnvFile, line: usize) -> Option<&Written> {
    let index = file.statements.partition_point(|statement| statement.line < line);
    Some(&file.statements.get(index)?.value)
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
    let (lines, _) = docker_lines(&file, None, variables)?;
    Ok(lines.into_iter().map(|line| (line.key, line.value)).collect())
}

/// Reads a file as Docker's client does. A line that the client rejects, such as `export A=1`, is taken from `compose` if that is given.
pub fn docker_lines(
    file: &EnvFile,
    compose: Option<&Reading>,
    variables: Lookup<'_>,
) -> Result<Lines, EnvProblem> {
    let (mut lines, mut from_compose) = (Vec::new(), BTreeSet::new());
    for (text, line) in file.text.lines().zip(1..) {
        // Files that were concatenated have a byte order mark at the start of a later line.
        let text = text.trim_start_matches('\u{feff}').trim_start();
        if text.is_empty() || text.starts_with('#') {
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
        lines.extend(value.map(|value| Line { line, key: key.into(), value }));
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
