//! Prints contexts. The private key of an identity is never part of the output.

use super::pretty::Lines;
use super::time::Time;
use super::{Object, Row, View};
use serde::Serialize;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ContextView {
    pub name: String,
    /// Commands with the same flags and environment use this context.
    pub current: bool,
    /// As given to `context create`.
    pub host: String,
    /// The given and the remembered addresses, in the order in which they are tried.
    pub managers: Vec<String>,
    #[serde(rename = "UserID")]
    pub user_id: String,
    /// When the identity expires.
    pub expires_at: Time,
    /// Why the context cannot be read.
    pub error: String,
}

impl ContextView {
    fn addresses(&self) -> String {
        if self.managers.is_empty() { self.host.clone() } else { self.managers.join(", ") }
    }
}

impl View for ContextView {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for ContextView {
    const HEADERS: &'static [&'static str] = &["NAME", "ADDRESSES", "EXPIRES", "ERROR"];

    fn cells(&self, _full_ids: bool) -> Vec<String> {
        let mark = if self.current { " *" } else { "" };
        vec![format!("{}{mark}", self.name), self.addresses(), self.expires_at.relative(), self.error.clone()]
    }

    fn id(&self, _full_ids: bool) -> &str {
        &self.name
    }
}

impl Object for ContextView {
    fn id(&self) -> &str {
        &self.name
    }

    fn pretty(&self) -> String {
        let mut lines = Lines::default();
        lines.put("Name", &self.name).put("Current", self.current).put("Addresses", self.addresses());
        lines.put("User ID", &self.user_id).put("Expires", self.expires_at.in_full());
        lines.finish()
    }
}
