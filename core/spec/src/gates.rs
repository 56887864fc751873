//! Reads the service labels `swarm.pre-start` and `swarm.canary`, and writes the first.

use crate::container::ContainerSpec;
use crate::field::{Field, Style};
use crate::object::{Json, parse};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{CANARY_LABEL, Labels, MAX_HOOK_STEPS, PRE_START_LABEL, duration};

const DEFAULT_TIMEOUT_MS: u64 = 30 * 60 * 1_000;
const MIN_TIMEOUT_MS: u64 = 1_000;

/// One step of a `pre_start` hook. An empty field has the service's value, unless its comment says otherwise.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HookStep {
    /// Replaces the service's command, but not its entrypoint.
    pub command: Vec<String>,
    /// If this is set, the entrypoint and the defaults of `command` and `user` come from the image.
    pub image: String,
    pub user: String,
    pub working_dir: String,
    /// `KEY=value`, added to the service's variables. These are templates too.
    pub environment: Vec<String>,
    pub privileged: bool,
    pub timeout_ms: Option<u64>,
}

/// The messages reach the audit log, so they quote nothing from a step. Steps count from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HookError {
    #[error("label \"{}\" must be a JSON list of objects, one for each pre_start step", PRE_START_LABEL)]
    NotAList,
    #[error("pre_start has {0} steps, but must have 1 to {max}", max = MAX_HOOK_STEPS)]
    StepCount(usize),
    #[error(
        "pre_start step {0} has an unknown key; use command, image, user, working_dir, environment, privileged or x-timeout"
    )]
    UnknownKey(usize),
    #[error("invalid {key} in pre_start step {step}: expected {expected}")]
    Value { step: usize, key: String, expected: &'static str },
    #[error("pre_start step {0}: per_replica is not supported; a step runs once for the whole service")]
    PerReplica(usize),
    #[error("label \"{}\" must be the number of canaries, such as 1", CANARY_LABEL)]
    NotACount,
    #[error(
        "the number of canaries ({canaries}) must be below the number of replicas ({replicas}), so that one replica keeps the stable version"
    )]
    TooManyCanaries { canaries: u32, replicas: u32 },
}

crate::object! {
    /// A step as the label has it, with the keys of Compose.
    StepDocument {
        command: Vec<String> = "command",
        image: String = "image",
        user: String = "user",
        working_dir: String = "working_dir",
        environment: Vec<String> = "environment",
        privileged: bool = "privileged",
        per_replica: bool = "per_replica",
        timeout: Option<String> = "x-timeout",
    }
}

impl HookStep {
    pub fn timeout_or_default_ms(&self) -> u64 {
        self.timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS)
    }

    /// Turns the service's container into the step's.
    pub fn apply_to(&self, container: &mut ContainerSpec) {
        let Self { command, image, user, working_dir, environment, privileged, timeout_ms: _ } = self.clone();
        if !image.is_empty() {
            // Another image may have neither the service's entrypoint nor its user.
            container.image = image;
            container.command.clear();
            container.args.clear();
            container.user.clear();
        }
        if !command.is_empty() {
            container.args = command;
        }
        container.privileged |= privileged;
        container.override_environment(environment, user, working_dir);
    }
}

/// Empty if the service has no hook.
pub fn hook_steps(labels: &Labels) -> Result<Vec<HookStep>, HookError> {
    let Some(label) = labels.get(PRE_START_LABEL) else { return Ok(Vec::new()) };
    let documents: Vec<StepDocument> = parse(label).map_err(|_| HookError::NotAList)?;
    if !(1..=MAX_HOOK_STEPS).contains(&documents.len()) {
        return Err(HookError::StepCount(documents.len()));
    }
    documents.into_iter().zip(1..).map(|(document, step)| read_step(document, step)).collect()
}

fn read_step(document: StepDocument, step: usize) -> Result<HookStep, HookError> {
    let invalid = |key: &str, expected: &'static str| HookError::Value { step, key: key.into(), expected };
    let mut unparsed = Vec::new();
    document.collect_unparsed("", &mut unparsed);
    if let Some((key, field)) = unparsed.first() {
        return Err(field.expected.map_or(HookError::UnknownKey(step), |expected| invalid(key, expected)));
    }
    if document.per_replica {
        return Err(HookError::PerReplica(step));
    }
    let StepDocument { command, image, user, working_dir, environment, privileged, timeout, .. } = document;
    if !environment.iter().all(|entry| entry.find('=').is_some_and(|at| at > 0) && !entry.contains('\0')) {
        return Err(invalid("environment", "NAME=VALUE without NUL bytes"));
    }
    let bad_timeout = || invalid("x-timeout", "a duration of at least one second, such as 90s or 2h");
    let timeout_ms = timeout.map(|text| read_timeout_ms(&text).ok_or_else(bad_timeout)).transpose()?;
    Ok(HookStep { command, image, user, working_dir, environment, privileged, timeout_ms })
}

fn read_timeout_ms(text: &str) -> Option<u64> {
    u64::try_from(duration::parse(text)?.as_millis()).ok().filter(|ms| *ms >= MIN_TIMEOUT_MS)
}

/// The value of `swarm.pre-start`. Equal steps give the same text.
pub fn hook_label(steps: &[HookStep]) -> String {
    steps.iter().cloned().map(write_step).collect::<Json>().to_string()
}

fn write_step(step: HookStep) -> Json {
    let HookStep { command, image, user, working_dir, environment, privileged, timeout_ms } = step;
    let timeout = timeout_ms.map(duration::exact_ms);
    let rest = StepDocument::default();
    StepDocument { command, image, user, working_dir, environment, privileged, timeout, ..rest }
        .write(Style::Minimal)
}

/// 0 if the service has none.
pub fn canaries(labels: &Labels) -> Result<u32, HookError> {
    labels.get(CANARY_LABEL).map_or(Ok(0), |count| count.trim().parse().map_err(|_| HookError::NotACount))
}

/// Accepts any number for a service without replicas, so that it can be stopped.
pub fn check_canaries(canaries: u32, replicas: u32) -> Result<(), HookError> {
    if replicas == 0 || canaries < replicas {
        return Ok(());
    }
    Err(HookError::TooManyCanaries { canaries, replicas })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn read(label: &str) -> Result<Vec<HookStep>, HookError> {
        hook_steps(&[(PRE_START_LABEL.into(), label.into())].into())
    }

    #[test]
    fn label_has_only_the_keys_that_are_set() {
        let steps = read(r#"[{"x-timeout": "90m", "command": ["migrate"], "per_replica": false}]"#).unwrap();
        assert_eq!(steps[0].timeout_ms, Some(5_400_000));
        assert_eq!(hook_label(&steps), r#"[{"command":["migrate"],"x-timeout":"1h30m"}]"#);
    }

    #[test]
    fn invalid_label_is_rejected_without_quoting_it() {
        let too_many = hook_label(&vec![HookStep::default(); MAX_HOOK_STEPS + 1]);
        for (label, reason) in [
            ("s3cr3t", "JSON list"),
            (r#"["s3cr3t"]"#, "JSON list"),
            ("[]", "has 0 steps"),
            (too_many.as_str(), "has 11 steps"),
            (r#"[{}, {"s3cr3t": 1}]"#, "step 2 has an unknown key"),
            (r#"[{"command": "s3cr3t"}]"#, "expected a list"),
            (r#"[{"environment": ["s3cr3t"]}]"#, "NAME=VALUE"),
            (r#"[{"privileged": "s3cr3t"}]"#, "true or false"),
            (r#"[{"per_replica": true}]"#, "not supported"),
            (r#"[{"x-timeout": "0"}]"#, "at least one second"),
        ] {
            let message = read(label).unwrap_err().to_string();
            assert!(message.contains(reason) && !message.contains("s3cr3t"), "{message}");
        }
    }

    #[test]
    fn canaries_must_leave_a_replica_unless_there_is_none() {
        assert_eq!(
            [0, 1, 2, 3].map(|replicas| check_canaries(2, replicas).is_ok()),
            [true, false, false, true]
        );
    }
}
