//! Keeps the quotes of `env_file` values in a stack that runs with them. A database may have its password with the quotes.
//!
//! The running values show how the stack was read, so no record is needed, and it does not matter which client deployed it.

use super::variables;
use crate::origins::{EnvValue, USE_COMPOSE, cut_value};
use crate::plan::Deployed;
use crate::{At, Problem, Stack};
use std::collections::{BTreeMap, BTreeSet};

type Variables<'v> = BTreeMap<&'v str, &'v str>;

impl EnvValue {
    /// True if the variable runs with the opening quote, even if the file has another value by now.
    fn runs_with_quotes(&self, running: &Variables<'_>) -> bool {
        let quote = |text: &str| text.trim_start().chars().next();
        let pair = self.literal.as_deref().zip(running.get(self.key.as_str()));
        pair.is_some_and(|(literal, running)| *running != self.value && quote(running) == quote(literal))
    }

    fn kept_note(&self) -> String {
        let key = &self.key;
        if self.is_cut || self.value.contains('\n') {
            format!(
                "the value of \"{key}\" is meant to have several lines, but stays one line, as in the running stack"
            )
        } else {
            format!(
                "the value of \"{key}\" keeps its quotes, as in the running stack, but Compose would remove them"
            )
        }
    }

    /// A value that is new or has changed follows the rest of the stack, because services share passwords.
    fn kept_literal(&self, running: Option<&str>, stack_has_quotes: bool) -> Option<&str> {
        let follows_stack = stack_has_quotes && running != Some(&self.value) && !self.value.contains('\n');
        self.literal.as_deref().filter(|literal| running == Some(literal) || follows_stack)
    }
}

/// Adds a note for each value that keeps its quotes. The errors are the values that would be cut, unless they already run that way.
pub fn keep_running_values(name: &str, stack: &mut Stack, deployed: &Deployed) -> Result<(), Vec<Problem>> {
    let own = deployed.services.iter().filter(|(_, known)| known.stack() == Some(name));
    let running: BTreeMap<&String, Variables<'_>> =
        own.map(|(name, known)| (name, variables(&known.spec))).collect();
    let stack_has_quotes = has_quotes(stack, &running);
    let mut kept = BTreeMap::new();
    let mut errors = BTreeSet::new();
    for service in &mut stack.services {
        let Some(origins) = stack.origins.get_mut(&service.key) else { continue };
        let current = |key: &str| running.get(&service.name)?.get(key).copied();
        let is_running =
            |entry: &&String| entry.split_once('=').is_some_and(|(key, value)| current(key) == Some(value));
        let mut env = BTreeSet::from_iter(std::mem::take(&mut service.spec.task.container.env));
        for one @ EnvValue { at, key, value, .. } in &origins.env_values {
            if let Some(literal) = one.kept_literal(current(key), stack_has_quotes) {
                env.remove(&format!("{key}={value}"));
                env.insert(format!("{key}={literal}"));
                origins.gaps.retain(|gap| gap.at != *at);
                kept.insert(*at, one.kept_note());
            } else if one.is_cut && current(key) == Some(value) {
                kept.insert(*at, one.kept_note());
            } else if one.is_cut {
                let help = "put it in quotes, without `format: raw` or the `docker` format, or move it to `environment`";
                errors.insert(Problem::new(*at, format!("{}; {help}", cut_value(key))));
            }
            env.extend(one.stray_variables.iter().filter(is_running).cloned());
        }
        service.spec.task.container.env = env.into_iter().collect();
    }
    replace_notes(&mut stack.notes, kept);
    if errors.is_empty() { Ok(()) } else { Err(errors.into_iter().collect()) }
}

/// The warning for a stack that has no services, but still has the volumes of earlier ones. Nothing tells how those read the files.
pub fn removed_quotes_warning(name: &str, stack: &Stack, deployed: &Deployed) -> Option<Problem> {
    if deployed.services.values().any(|known| known.stack() == Some(name)) {
        return None;
    }
    let mut values = stack.origins.values().flat_map(|origins| &origins.env_values);
    let EnvValue { at, key, .. } = values.find(|one| one.literal.is_some())?;
    let text = format!(
        "the value of \"{key}\" loses its quotes, and the stack's volumes have data from an earlier deploy; if Docker's client or a \
         swarmctl before 0.13 made that deploy, a stored password may have the quotes, so use `--env-file-format docker`"
    );
    Some(Problem::new(*at, text))
}

/// A service that does not run yet may be a renamed one, so it is compared with all others.
fn has_quotes(stack: &Stack, running: &BTreeMap<&String, Variables<'_>>) -> bool {
    for service in &stack.services {
        let values = stack.origins.get(&service.key).into_iter().flat_map(|origins| &origins.env_values);
        let has_quoted = |running: &Variables<'_>| values.clone().any(|one| one.runs_with_quotes(running));
        if running.get(&service.name).map_or_else(|| running.values().any(has_quoted), has_quoted) {
            return true;
        }
    }
    false
}

/// The notes about Compose's reading of these lines no longer apply.
fn replace_notes(notes: &mut Vec<Problem>, mut kept: BTreeMap<At, String>) {
    if let Some(mut last) = kept.last_entry() {
        *last.get_mut() += &format!(". To read env files as Compose does, {USE_COMPOSE}");
    }
    notes.retain(|note| !kept.contains_key(&note.at));
    notes.extend(kept.into_iter().map(|(at, text)| Problem::new(at, text)));
    notes.sort();
}
