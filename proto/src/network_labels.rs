//! Conversions of the labels that affect an endpoint's traffic.

use crate::convert::{ConvertError, NAME, optional};
use crate::v1;
use std::sync::Arc;
use swarm_model::{DnsName, NetworkLabels, Policy};

impl From<&NetworkLabels> for v1::NetworkLabels {
    fn from(labels: &NetworkLabels) -> Self {
        Self {
            service: labels.service.as_ref().map(ToString::to_string).unwrap_or_default(),
            stack: labels.stack.as_deref().unwrap_or_default().to_owned(),
            allow_from: labels.policy.as_ref().map(Policy::list),
            is_audit: labels.policy.as_ref().is_some_and(|policy| policy.is_audit),
            prefers_local: labels.prefers_local,
            keeps_client_ip: labels.keeps_client_ip,
        }
    }
}

impl TryFrom<&v1::NetworkLabels> for NetworkLabels {
    type Error = ConvertError;

    fn try_from(labels: &v1::NetworkLabels) -> Result<Self, ConvertError> {
        let policy = |list: &String| {
            Policy::parse(list, labels.is_audit)
                .map_err(|_| ConvertError::new("labels.allow_from", list, "a list of rules"))
        };
        Ok(Self {
            service: optional::<DnsName>("labels.service", &labels.service, NAME)?,
            stack: (!labels.stack.is_empty()).then(|| labels.stack.as_str().into()),
            policy: labels.allow_from.as_ref().map(policy).transpose()?,
            prefers_local: labels.prefers_local,
            keeps_client_ip: labels.keeps_client_ip,
        })
    }
}

pub fn network_labels(
    labels: Option<&v1::NetworkLabels>,
) -> Result<Option<Arc<NetworkLabels>>, ConvertError> {
    labels.map(|labels| labels.try_into().map(Arc::new)).transpose()
}
