//! The values of `{{.Node.Hostname}}` and the other placeholders of Docker Swarm.

use crate::expand::{Budget, ExpandError, NoValue, expand, string_literal};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use swarm_model::JobOrigin;

/// A derived job has the labels of its service under this prefix, where only placeholders find them.
pub const INHERITED_LABEL_PREFIX: &str = "swarm.one-off.label.";
/// The value of `{{.Task.Slot}}` in the job of a step.
pub const INHERITED_SLOT_LABEL: &str = "swarm.step-of.slot";

#[derive(Default)]
pub struct TaskValues {
    pub service_id: String,
    pub service_name: String,
    pub node_id: String,
    pub hostname: String,
    pub os: String,
    pub architecture: String,
    pub task_id: String,
    pub task_name: String,
    pub slot: String,
}

pub struct Placeholders<'l> {
    values: BTreeMap<&'static str, String>,
    service_labels: &'l BTreeMap<String, String>,
    /// Shared by all fields of the container.
    budget: Budget,
}

impl<'l> Placeholders<'l> {
    pub fn of_task(mut task: TaskValues, service_labels: &'l BTreeMap<String, String>) -> Self {
        // A derived job needs the settings of one of its service's tasks, by default the first.
        if let Some(origin) = JobOrigin::of(service_labels) {
            task.service_id = origin.service.to_string();
            task.service_name = origin.service_name.to_string();
            task.slot = service_labels.get(INHERITED_SLOT_LABEL).map_or("1", String::as_str).into();
        }
        let values = [
            (".Service.ID", task.service_id),
            (".Service.Name", task.service_name),
            (".Node.ID", task.node_id),
            (".Node.Hostname", task.hostname),
            (".Node.Platform.OS", task.os),
            (".Node.Platform.Architecture", task.architecture),
            (".Task.ID", task.task_id),
            (".Task.Name", task.task_name),
            (".Task.Slot", task.slot),
        ];
        Self { values: values.into(), service_labels, budget: Budget::default() }
    }

    /// For checking and comparing specs without a task: labels have their values, and other placeholders become distinct markers.
    pub fn symbolic(service_labels: &'l BTreeMap<String, String>) -> Self {
        let mut placeholders = Self::of_task(TaskValues::default(), service_labels);
        placeholders.values.iter_mut().for_each(|(name, value)| *value = format!("\0{name}\0"));
        placeholders
    }

    /// Expands a field of the container.
    pub fn expand(&self, text: &str) -> Result<String, ExpandError> {
        expand(text, &self.budget, &|expression| self.value(expression).ok_or(NoValue::Unknown))
    }

    /// Expands a secret or config, which has a size limit of its own. `call` evaluates functions such as `secret "NAME"`.
    pub fn expand_file(
        &self,
        text: &str,
        call: &dyn Fn(&str, &str) -> Result<String, NoValue>,
    ) -> Result<String, ExpandError> {
        let evaluate = |expression: &str| {
            if let Some(value) = self.value(expression) {
                return Ok(value);
            }
            let (function, argument) = expression.split_once(char::is_whitespace).ok_or(NoValue::Unknown)?;
            call(function, &string_literal(argument).ok_or(NoValue::Unknown)?)
        };
        expand(text, &Budget::default(), &evaluate)
    }

    fn value(&self, expression: &str) -> Option<String> {
        if let Some(value) = self.values.get(expression) {
            return Some(value.clone());
        }
        let label = match expression.strip_prefix("index") {
            Some(indexed) => string_literal(indexed.trim().strip_prefix(".Service.Labels")?)?,
            None => expression.strip_prefix(".Service.Labels.")?.into(),
        };
        let inherited = || self.service_labels.get(&format!("{INHERITED_LABEL_PREFIX}{label}"));
        // As in Go's templates, a missing label is empty.
        Some(self.service_labels.get(&label).or_else(inherited).cloned().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_looked_up_by_field_or_by_index() {
        let labels = BTreeMap::from([("my.team".into(), "db".into()), ("tier".into(), "1".into())]);
        let text =
            r#"{{index .Service.Labels "my.team"}}/{{.Service.Labels.tier}}/{{.Service.Labels.other}}"#;
        assert_eq!(Placeholders::symbolic(&labels).expand(text).unwrap(), "db/1/");
    }
}
