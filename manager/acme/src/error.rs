//! Classifies the failures of requests to a CA, and makes the CA's text safe to store.

use instant_acme::Problem;
use std::fmt::Display;
use std::time::Duration;
use swarm_model::{OrderStage, is_control_character};

const MAX_TEXT_CHARACTERS: usize = 600;
const CAA_PROBLEM: &str = "urn:ietf:params:acme:error:caa";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct CaError {
    pub kind: CaErrorKind,
    /// One line of bounded length.
    pub reason: String,
    pub retry_after: Option<Duration>,
    /// The name's CAA records forbid the CA to issue. A CA checks them in the validation, and may do so again before it issues.
    pub is_caa: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaErrorKind {
    /// The CA gave no usable response, or is busy.
    Unavailable,
    RateLimited,
    /// The CA has lost or deactivated the account.
    UnknownAccount,
    /// The cause can be the account or the request.
    Unauthorized,
    Rejected,
    ValidationFailed,
}

impl CaError {
    pub fn new(kind: CaErrorKind, reason: impl Display) -> Self {
        Self { kind, reason: one_line(&reason.to_string()), retry_after: None, is_caa: false }
    }

    pub fn stage(&self) -> OrderStage {
        match self.kind {
            CaErrorKind::Unavailable => OrderStage::Connection,
            CaErrorKind::ValidationFailed => OrderStage::Validation,
            CaErrorKind::RateLimited
            | CaErrorKind::UnknownAccount
            | CaErrorKind::Unauthorized
            | CaErrorKind::Rejected => OrderStage::Request,
        }
    }

    /// True if a later attempt can continue the same order.
    pub fn is_temporary(&self) -> bool {
        matches!(self.kind, CaErrorKind::Unavailable | CaErrorKind::RateLimited)
    }

    pub(crate) fn unavailable(reason: impl Display) -> Self {
        Self::new(CaErrorKind::Unavailable, reason)
    }

    pub(crate) fn rejected(reason: impl Display) -> Self {
        Self::new(CaErrorKind::Rejected, reason)
    }
}

impl From<&Problem> for CaError {
    fn from(problem: &Problem) -> Self {
        let name = problem.r#type.as_deref().unwrap_or("unknown error");
        let name = name.trim_start_matches("urn:ietf:params:acme:error:");
        let kind = match name {
            "rateLimited" => CaErrorKind::RateLimited,
            "accountDoesNotExist" => CaErrorKind::UnknownAccount,
            "unauthorized" => CaErrorKind::Unauthorized,
            // An order is no longer ready if the previous leader has just finalized it.
            "serverInternal" | "badNonce" | "orderNotReady" => CaErrorKind::Unavailable,
            _ => CaErrorKind::Rejected,
        };
        let subproblems = problem.subproblems.iter().filter_map(|part| part.detail.as_deref());
        let details: Vec<&str> = problem.detail.as_deref().into_iter().chain(subproblems).collect();
        let mut types = problem.subproblems.iter().map(|part| &part.r#type).chain([&problem.r#type]);
        let is_caa = types.any(|name| name.as_deref() == Some(CAA_PROBLEM));
        Self { is_caa, ..Self::new(kind, format!("{} ({name})", details.join("; "))) }
    }
}

impl From<instant_acme::Error> for CaError {
    fn from(error: instant_acme::Error) -> Self {
        let unusable =
            |cause: &dyn Display| Self::unavailable(format!("unusable response from the CA: {cause}"));
        match error {
            instant_acme::Error::Api(problem) => Self::from(&problem),
            instant_acme::Error::Timeout(_) => Self::unavailable("the CA is still processing the order"),
            instant_acme::Error::Other(other) => other.downcast().map_or_else(|e| unusable(&e), |own| *own),
            other => unusable(&other),
        }
    }
}

/// Replaces control characters by spaces, and cuts a long text.
pub fn one_line(text: &str) -> String {
    let mut characters = text.trim().chars().map(|c| if is_control_character(c) { ' ' } else { c });
    let mut line: String = characters.by_ref().take(MAX_TEXT_CHARACTERS).collect();
    if characters.next().is_some() {
        line.push('…');
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caa_error_is_recognized_by_its_type_or_that_of_a_subproblem() {
        let caa = serde_json::json!({"type": CAA_PROBLEM});
        let problems =
            [serde_json::json!({"subproblems": [caa]}), caa, serde_json::json!({"detail": "caa.test"})];
        let problems = problems.map(|json| serde_json::from_value::<Problem>(json).unwrap());
        assert_eq!(problems.map(|problem| CaError::from(&problem).is_caa), [true, true, false]);
    }

    #[test]
    fn text_of_the_ca_is_bounded_and_has_no_control_characters() {
        let detail = Some(format!("a\n\u{1b}[2J\u{202e}{}", "ä".repeat(9_000)));
        let error = CaError::from(&Problem { r#type: None, detail, status: None, subproblems: Vec::new() });
        assert!(error.reason.starts_with("a  [2J ä"));
        assert_eq!(error.reason.chars().count(), MAX_TEXT_CHARACTERS + 1);
    }
}
