//! Prints the errors and notes about a stack's files. Equal ones are printed once, with their other positions.

use crate::args::connection::without_repeats;
use crate::error::{CliError, split_next_step};
use crate::render::words::some_of;
use crate::stdio::print_error;
use std::collections::BTreeMap;
use swarm_stack::{At, Problem, Stack};

/// The notes, and then the warnings.
pub fn notes(stack: &Stack) -> impl Iterator<Item = String> {
    notes_of(&stack.sources, &stack.notes).chain(warnings_of(&stack.sources, &stack.warnings))
}

pub fn warnings_of(sources: &[String], warnings: &[Problem]) -> impl Iterator<Item = String> + use<> {
    messages(sources, warnings).into_iter().map(|warning| format!("warning: {warning}"))
}

pub fn notes_of(sources: &[String], notes: &[Problem]) -> impl Iterator<Item = String> + use<> {
    messages(sources, notes).into_iter().map(|note| format!("note: {note}"))
}

/// Prints all problems but the last, which becomes the command's error.
pub fn report(kind: fn(String) -> CliError, sources: &[String], problems: &[Problem]) -> CliError {
    let error = |message: &String| CliError::from_message(kind, message);
    let messages = messages(sources, problems);
    let Some((last, others)) = messages.split_last() else {
        return CliError::Failed("invalid stack files".into());
    };
    others.iter().for_each(|message| print_error(&error(message)));
    error(last)
}

fn messages(sources: &[String], problems: &[Problem]) -> Vec<String> {
    let mut positions: BTreeMap<&str, Vec<At>> = BTreeMap::new();
    for Problem { at, text } in problems {
        positions.entry(text).or_default().push(*at);
    }
    problems
        .iter()
        .filter_map(|first| Some(message(sources, first, &positions.remove(first.text.as_str())?)))
        .collect()
}

fn message(sources: &[String], first: &Problem, positions: &[At]) -> String {
    // A file that is included twice has two indexes, so the names are compared.
    let place = |at: &At| Some(format!("{}:{}", sources.get(at.file)?, at.line));
    let mut others = without_repeats(positions.iter().filter_map(place).collect());
    others.retain(|other| Some(other) != place(&first.at).as_ref());
    if others.is_empty() {
        return Stack::show(sources, first);
    }
    let also = format!("(also at {})", some_of(&others));
    let text = match split_next_step(&first.text) {
        Some((cause, help)) => format!("{cause} {also}; {help}"),
        None => format!("{} {also}", first.text),
    };
    Stack::show(sources, &Problem::new(first.at, text))
}

#[cfg(test)]
#[test]
fn equal_problems_are_printed_once() {
    let problem = |(file, line, text)| Problem::new(At { file, line, column: 1 }, text);
    let problems = [(0, 1, "x; fix"), (0, 2, "y"), (0, 3, "x; fix"), (1, 2, "y")].map(problem);
    let sources = ["c.yml".to_owned(), "c.yml".to_owned()];
    assert_eq!(messages(&sources, &problems), ["c.yml:1:1: x (also at c.yml:3); fix", "c.yml:2:1: y"]);
}
