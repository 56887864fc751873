//! Conversions of findings, and the errors in responses.

use crate::convert::{ConvertError, ID, parse};
use crate::enums::{WireEnum, enum_field};
use crate::v1;
use swarm_model::{ClusterFinding, Finding, NodeRef, Severity};
use tonic::{Code, Status};

impl From<Severity> for v1::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Broken => Self::Broken,
            Severity::Risk => Self::Risk,
        }
    }
}

impl TryFrom<v1::Severity> for Severity {
    type Error = ConvertError;

    fn try_from(severity: v1::Severity) -> Result<Self, ConvertError> {
        match severity {
            v1::Severity::Broken => Ok(Self::Broken),
            v1::Severity::Risk => Ok(Self::Risk),
            v1::Severity::Unspecified => Err(ConvertError::new("Severity", &"", Self::EXPECTED)),
        }
    }
}

impl WireEnum for Severity {
    type Wire = v1::Severity;
    const EXPECTED: &'static str = "broken or risk";
}

impl From<&NodeRef> for v1::NodeRef {
    fn from(node: &NodeRef) -> Self {
        Self { id: node.id.to_string(), hostname: node.hostname.clone() }
    }
}

impl TryFrom<v1::NodeRef> for NodeRef {
    type Error = ConvertError;

    fn try_from(node: v1::NodeRef) -> Result<Self, ConvertError> {
        Ok(Self { id: parse("id", &node.id, ID)?, hostname: node.hostname })
    }
}

impl From<&Finding> for v1::Finding {
    fn from(finding: &Finding) -> Self {
        Self {
            code: finding.code.clone(),
            severity: v1::Severity::from(finding.severity).into(),
            node: finding.node.as_ref().map(Into::into),
            other: finding.other.as_ref().map(Into::into),
            object: finding.object.clone(),
            what: finding.what.clone(),
            breaks: finding.breaks.clone(),
            cure: finding.fix.clone(),
            since_ms: finding.since_ms,
            details: String::new(),
            also: Vec::new(),
        }
    }
}

impl From<&ClusterFinding> for v1::Finding {
    fn from(merged: &ClusterFinding) -> Self {
        Self { also: merged.also.iter().map(Into::into).collect(), ..(&merged.finding).into() }
    }
}

impl TryFrom<v1::Finding> for Finding {
    type Error = ConvertError;

    fn try_from(finding: v1::Finding) -> Result<Self, ConvertError> {
        let node = |field: &str, node: Option<v1::NodeRef>| {
            node.map(|node| NodeRef::try_from(node).map_err(|e| e.within(field))).transpose()
        };
        Ok(Self {
            severity: enum_field("severity", finding.severity)?,
            node: node("node", finding.node)?,
            other: node("other", finding.other)?,
            code: finding.code,
            object: finding.object,
            what: finding.what,
            breaks: finding.breaks,
            fix: finding.cure,
            since_ms: finding.since_ms,
        })
    }
}

impl v1::Findings {
    pub fn new(findings: &[Finding]) -> Self {
        Self { findings: findings.iter().map(Into::into).collect(), ..Self::default() }
    }

    /// The findings that can be read. Others come from a newer release, and are left out.
    pub fn readable(self) -> Vec<Finding> {
        self.findings.into_iter().filter_map(|finding| finding.try_into().ok()).collect()
    }
}

impl v1::Answer {
    /// The response to the request with this number.
    pub fn new(number: u64, result: Result<v1::answer::Kind, Status>) -> Self {
        match result {
            Ok(kind) => Self { number, kind: Some(kind), ..Self::default() },
            Err(status) => {
                let error = match status.message() {
                    "" => "the node gave no reason".to_owned(),
                    message => message.to_owned(),
                };
                Self { number, error, code: status.code().into(), kind: None }
            }
        }
    }

    /// The content of the response, or its error.
    pub fn into_result(self) -> Result<v1::answer::Kind, Status> {
        if !self.error.is_empty() {
            // An error without a code is still an error.
            let code = if self.code == 0 { Code::Unknown } else { Code::from_i32(self.code) };
            return Err(Status::new(code, self.error));
        }
        self.kind.ok_or_else(|| {
            Status::unimplemented("the response comes from a newer release and cannot be read")
        })
    }
}
