//! The printed form of a trace: a line for each step, then the cause and the fix of a step that failed.

use super::{Object, View, plain};
use serde::Serialize;
use swarm_proto::v1;

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TraceObject {
    /// The sandbox that the packets come from; empty for a trace from outside.
    pub from: String,
    pub to: String,
    /// No step failed.
    pub passed: bool,
    pub steps: Vec<StepView>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct StepView {
    name: String,
    passed: bool,
    result: String,
    /// `cause` and `fix` are empty unless the step failed.
    cause: String,
    #[serde(rename = "Cure")]
    fix: String,
}

impl TraceObject {
    pub fn new(from: String, to: String, steps: Vec<v1::TraceStep>) -> Self {
        let view = |step: v1::TraceStep| StepView {
            name: step.name,
            passed: !step.failed,
            result: step.result,
            cause: step.cause,
            fix: step.cure,
        };
        let steps: Vec<StepView> = steps.into_iter().map(view).collect();
        Self { from, to, passed: steps.iter().all(|step| step.passed), steps }
    }
}

impl View for TraceObject {
    fn example() -> Self {
        Self::new(String::new(), String::new(), vec![v1::TraceStep::default()])
    }
}

impl Object for TraceObject {
    fn id(&self) -> &str {
        &self.to
    }

    fn pretty(&self) -> String {
        let width = self.steps.iter().map(|step| step.name.chars().count()).max().unwrap_or_default();
        let line = |step: &StepView| {
            let mark = if step.passed { "ok" } else { "FAILED" };
            format!("{mark:<6}  {:<width$}  {}\n", plain::line(&step.name), plain::line(&step.result))
        };
        let mut text: String = self.steps.iter().map(line).collect();
        for step in self.steps.iter().filter(|step| !step.passed) {
            text += &format!("\nCause:  {}\nFix:    {}\n", plain::line(&step.cause), plain::line(&step.fix));
        }
        text
    }
}
