//! The labels of a service, container or sandbox that affect its traffic. Each of its endpoints stores them.

use crate::typed::yes_or_no;
use crate::{
    ALLOW_FROM_LABEL, DnsName, JobOrigin, LabelError, Labels, POLICY_MODE_LABEL, Policy, Service, stack_name,
};
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use serde::{Deserialize, Serialize};

pub const PREFER_LOCAL_LABEL: &str = "swarm.prefer-local";
pub const KEEP_CLIENT_IP_LABEL: &str = "swarm.keep-client-ip";
pub const NETWORK_LABELS: [&str; 4] =
    [ALLOW_FROM_LABEL, POLICY_MODE_LABEL, PREFER_LOCAL_LABEL, KEEP_CLIENT_IP_LABEL];
/// The error for labels that change traffic in a cluster below `POLICY_LEVEL`.
pub const NETWORK_LABELS_NEED_UPGRADE: &str = "a manager is too old for the labels swarm.allow-from, swarm.keep-client-ip and swarm.prefer-local; upgrade all managers first";
const COMPOSE_PROJECT_LABEL: &str = "com.docker.compose.project";
const COMPOSE_HASH_LABEL: &str = "com.docker.compose.config-hash";
const COMPOSE_SERVICE_LABEL: &str = "com.docker.compose.service";

/// Since `POLICY_LEVEL`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkLabels {
    /// The full name that policies match. `None` stands for the endpoint's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<DnsName>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stack: Option<Arc<str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<Policy>,
    /// The routing mesh prefers this endpoint for the connections that arrive at its node.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub prefers_local: bool,
    /// The routers of all nodes keep the client's address.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub keeps_client_ip: bool,
}

impl NetworkLabels {
    /// Like [`Self::of_container`], but rejects an invalid value.
    pub fn parse(labels: &Labels) -> Result<Self, LabelError> {
        Policy::of(labels)?;
        flag(labels, PREFER_LOCAL_LABEL)?;
        flag(labels, KEEP_CLIENT_IP_LABEL)?;
        Ok(Self::of_container(labels))
    }

    /// A Compose project counts as a stack. An invalid policy allows nobody, and another invalid value has no effect.
    pub fn of_container(labels: &Labels) -> Self {
        // `docker compose build` puts the project and the service into the image, from which any container inherits them.
        let compose = |label: &str| labels.get(label).filter(|_| labels.contains_key(COMPOSE_HASH_LABEL));
        let stack = stack_name(labels).or(compose(COMPOSE_PROJECT_LABEL).map(String::as_str));
        let stack = stack.filter(|stack| stack.parse::<DnsName>().is_ok());
        let service = stack.zip(compose(COMPOSE_SERVICE_LABEL));
        Self {
            service: service.and_then(|(stack, service)| format!("{stack}_{service}").parse().ok()),
            stack: stack.map(Arc::from),
            policy: Policy::of(labels)
                .unwrap_or_else(|_| labels.contains_key(ALLOW_FROM_LABEL).then(Policy::default)),
            prefers_local: flag(labels, PREFER_LOCAL_LABEL) == Ok(true),
            keeps_client_ip: keeps_client_ip(labels),
        }
    }

    /// The stack comes from the service's record, because a label could claim any stack. The container of a one-off job or a step counts as a
    /// task of the service that it is derived from.
    pub fn of_service(service: &Service) -> Self {
        let labels = &*service.spec.labels;
        let name =
            JobOrigin::of(labels).map_or_else(|| service.spec.name.clone(), |origin| origin.service_name);
        Self { service: Some(name), stack: service.stack.clone(), ..Self::of_container(labels) }
    }

    /// The part that applies on a network. Policies do not restrict published ports.
    pub fn on_network(&self, is_ingress: bool) -> Option<Arc<Self>> {
        let Self { prefers_local, keeps_client_ip, .. } = *self;
        let part = if is_ingress {
            Self { prefers_local, keeps_client_ip, ..Self::default() }
        } else {
            Self { prefers_local: false, keeps_client_ip: false, ..self.clone() }
        };
        (part != Self::default()).then(|| Arc::new(part))
    }

    /// False if the labels only say who the endpoint is.
    pub fn changes_traffic(&self) -> bool {
        self.policy.is_some() || self.prefers_local || self.keeps_client_ip
    }
}

/// True if tasks with these service labels work correctly only on nodes of `POLICY_LEVEL`.
pub fn needs_policy_level(labels: &Labels) -> bool {
    labels.contains_key(ALLOW_FROM_LABEL) || keeps_client_ip(labels)
}

/// The one of `known` that this other label probably stands for.
pub fn misspelled_label(key: &str, known: &[&'static str]) -> Option<&'static str> {
    let letters = |text: &str| text.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let given = letters(key);
    let is_meant = |label: &&str| {
        let meant = letters(label);
        let same = |(a, b): &(u8, u8)| a == b;
        let at_start = given.bytes().zip(meant.bytes()).take_while(same).count();
        let at_end = given.bytes().rev().zip(meant.bytes().rev()).take_while(same).count();
        // Two adjacent letters may be wrong, and anything may follow the name.
        at_start + 2 >= meant.len() || at_start + at_end + 2 >= meant.len().max(given.len())
    };
    known.iter().copied().rev().find(is_meant).filter(|_| !known.contains(&key))
}

fn keeps_client_ip(labels: &Labels) -> bool {
    flag(labels, KEEP_CLIENT_IP_LABEL) == Ok(true)
}

fn flag(labels: &Labels, label: &'static str) -> Result<bool, LabelError> {
    let Some(value) = labels.get(label) else { return Ok(false) };
    yes_or_no(value).ok_or_else(|| LabelError { label, reason: "expected true or false".into() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn parse(pairs: &[(&str, &str)]) -> Result<NetworkLabels, LabelError> {
        NetworkLabels::parse(&pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect())
    }

    #[test]
    fn compose_container_is_named_like_a_service_of_a_stack() {
        let pairs =
            [(COMPOSE_PROJECT_LABEL, "shop"), (COMPOSE_SERVICE_LABEL, "web"), (COMPOSE_HASH_LABEL, "1f")];
        assert_eq!(parse(&pairs[..2]), Ok(NetworkLabels::default()), "these come from the image");
        let labels = parse(&pairs).unwrap();
        assert_eq!(
            (labels.service.as_ref().unwrap().as_str(), labels.stack.as_deref()),
            ("shop_web", Some("shop"))
        );
        assert!(!labels.changes_traffic());
    }

    #[test]
    fn ingress_gets_only_the_labels_of_the_routing_mesh() {
        let labels = parse(&[(ALLOW_FROM_LABEL, "web"), (KEEP_CLIENT_IP_LABEL, "true")]).unwrap();
        let parts = [true, false].map(|is_ingress| labels.on_network(is_ingress).unwrap());
        assert_eq!(
            parts.map(|part| (part.keeps_client_ip, part.policy.is_some())),
            [(true, false), (false, true)]
        );
    }

    #[test]
    fn misspelled_key_is_recognized() {
        for (key, meant) in [
            ("swarm.allow_from", Some(ALLOW_FROM_LABEL)),
            ("swarm.allow-from.mod", Some(POLICY_MODE_LABEL)),
            ("Swarm.keep-clientip", Some(KEEP_CLIENT_IP_LABEL)),
            ("swarm.allow-form", Some(ALLOW_FROM_LABEL)),
            ("swarm.alow-from.mode", Some(POLICY_MODE_LABEL)),
            ("swarmd.prefer-local", Some(PREFER_LOCAL_LABEL)),
            ("nginx.allow-from", None),
            (POLICY_MODE_LABEL, None),
            ("swarm.cronjob.enable", None),
        ] {
            assert_eq!(misspelled_label(key, &NETWORK_LABELS), meant, "{key}");
        }
    }

    #[test]
    fn invalid_value_is_rejected_with_its_label() {
        for (pairs, label) in [
            (&[(PREFER_LOCAL_LABEL, "always")][..], PREFER_LOCAL_LABEL),
            (&[(POLICY_MODE_LABEL, "audit")], POLICY_MODE_LABEL),
            (&[(ALLOW_FROM_LABEL, "web"), (POLICY_MODE_LABEL, "log")], POLICY_MODE_LABEL),
        ] {
            assert_eq!(parse(pairs).unwrap_err().label, label);
        }
    }
}
