//! Notices that `COMPOSE_FILE` is missing. `.env` often sets it, and without it a deploy would leave out the files for production.

use crate::Stack;
use crate::origins::{Gap, Missing, Setting};
use crate::plan::DeployedService;
use crate::stack::FILES_LABEL;
use std::collections::BTreeMap;

pub const COMPOSE_FILE: &str = "COMPOSE_FILE";

/// The source of the list of stack files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileChoice {
    Flag,
    Variable,
    Default,
}

/// Labels the services if the variable is set. Otherwise those that run with the label get a gap.
pub fn note_file_choice(stack: &mut Stack, choice: FileChoice, deployed: &BTreeMap<String, DeployedService>) {
    for service in &mut stack.services {
        let had_variable =
            deployed.get(&service.name).is_some_and(|known| known.spec.labels.contains_key(FILES_LABEL));
        if choice == FileChoice::Variable {
            service.spec.labels.insert(FILES_LABEL.into(), COMPOSE_FILE.into());
        } else if choice == FileChoice::Default && had_variable {
            let gap = Gap::new(service.at, Missing::Variable(COMPOSE_FILE.into()), Setting::Any);
            stack.origins.entry(service.key.clone()).or_default().gaps.push(gap);
        }
    }
}
