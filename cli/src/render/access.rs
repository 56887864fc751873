//! The printed form of join tokens and users, for `join-token ls` and `user ls`.

use super::time::Time;
use super::words::{self, capital};
use super::{Row, View};
use serde::Serialize;
use std::collections::BTreeMap;
use swarm_model::rfc3339;
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct TokenRow {
    #[serde(rename = "ID")]
    id: String,
    role: String,
    /// valid, used up, expired, revoked or old root (the root CA it names was replaced).
    state: String,
    used: u32,
    /// How many nodes may use it; 0 if there is no limit.
    uses: u32,
    created_at: String,
    /// Empty if it never expires.
    expires_at: Time,
    /// The nodes that used it last.
    used_by: Vec<Use>,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Use {
    #[serde(rename = "NodeID")]
    node_id: String,
    hostname: String,
    at: String,
}

impl TokenRow {
    pub fn new(token: v1::IssuedToken) -> Self {
        let to_use =
            |by: v1::TokenUse| Use { node_id: by.node, hostname: by.hostname, at: rfc3339(by.at_ms) };
        Self {
            role: words::role(token.role).to_owned(),
            state: words::token_state(token.state).to_owned(),
            id: token.id,
            used: token.used,
            uses: token.uses,
            created_at: rfc3339(token.created_ms),
            expires_at: Time(token.expires_ms),
            used_by: token.used_by.into_iter().map(to_use).collect(),
            labels: token.labels,
        }
    }
}

impl View for TokenRow {
    fn example() -> Self {
        Self { used_by: vec![Use::default()], ..Self::default() }
    }
}

impl Row for TokenRow {
    const HEADERS: &'static [&'static str] = &["ID", "ROLE", "STATE", "USES", "EXPIRES", "USED BY", "LABELS"];

    fn cells(&self, _: bool) -> Vec<String> {
        let uses = match self.uses {
            0 => format!("{}", self.used),
            uses => format!("{} of {uses}", self.used),
        };
        let expires = if self.expires_at.is_set() { self.expires_at.relative() } else { "never".to_owned() };
        let by: Vec<&str> = self.used_by.iter().map(|by| by.hostname.as_str()).collect();
        let labels: Vec<String> = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
        vec![
            self.id.clone(),
            self.role.clone(),
            capital(&self.state),
            uses,
            expires,
            by.join(","),
            labels.join(","),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.id
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct UserRow {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    role: String,
    /// valid, expired or old root (the root CA that issued its identity was replaced).
    state: String,
    created_at: String,
    expires_at: Time,
    /// Empty unless the user is a deployer.
    stack: String,
    /// As in `exec`, `network=proxy`, `port=8080`, `volume=media` and `host=shop.example.com`.
    grants: Vec<String>,
}

impl UserRow {
    pub fn new(user: v1::User) -> Self {
        let v1::Grants { stack, exec, networks, ports, volumes, hosts } = user.grants.unwrap_or_default();
        let mut grants = Vec::from_iter(exec.then(|| "exec".to_owned()));
        for (kind, values) in [("network", networks), ("port", ports), ("volume", volumes), ("host", hosts)] {
            grants.extend(values.iter().map(|value| format!("{kind}={value}")));
        }
        Self {
            id: user.id,
            stack,
            grants,
            name: user.name,
            role: words::user_role(user.role).to_owned(),
            state: words::token_state(user.state).to_owned(),
            created_at: rfc3339(user.created_ms),
            expires_at: Time(user.expires_ms),
        }
    }
}

impl View for UserRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for UserRow {
    const HEADERS: &'static [&'static str] = &["ID", "NAME", "ROLE", "STATE", "EXPIRES", "STACK", "GRANTS"];

    fn cells(&self, _: bool) -> Vec<String> {
        let (name, role) = (self.name.clone(), self.role.clone());
        vec![
            self.id.clone(),
            name,
            role,
            capital(&self.state),
            self.expires_at.relative(),
            self.stack.clone(),
            self.grants.join(","),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.id
    }
}
