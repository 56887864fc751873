//! The printed form of HTTP routes, their certificates, and the cluster's settings for both.

use super::pretty::Lines;
use super::time::Time;
use super::words::capital;
use super::{Row, View};
use serde::Serialize;
use swarm_model::{HttpRoute, RouteAction, rfc3339};
use swarm_proto::v1::{self, CertificateState};

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RouteRow {
    #[serde(rename = "URL")]
    url: String,
    pub host: String,
    path: String,
    pub service: String,
    pub stack: String,
    /// The port in the container; 0 for a redirect.
    target: u16,
    /// Empty unless the route is a redirect.
    redirect_to: String,
    ready_tasks: u32,
    /// The secret with the users; empty without a login.
    basic_auth: String,
}

impl RouteRow {
    pub fn new(listed: v1::ListedRoute) -> Self {
        let v1::ListedRoute { route, url, service_name, stack, ready_tasks, .. } = listed;
        let row = Self { url, service: service_name, stack, ready_tasks, ..Self::default() };
        // A newer manager may send keys that this release cannot read.
        let Ok(HttpRoute { host, path, action, basic_auth, .. }) = route.parse::<HttpRoute>() else {
            return row;
        };
        let (target, redirect_to) = match action {
            RouteAction::Forward { target, .. } => (target, String::new()),
            RouteAction::Redirect { to } => (0, to.to_string()),
        };
        Self {
            host: host.to_string(),
            path,
            target,
            redirect_to,
            basic_auth: basic_auth.unwrap_or_default(),
            ..row
        }
    }
}

impl View for RouteRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for RouteRow {
    const HEADERS: &'static [&'static str] = &["URL", "SERVICE", "TARGET", "READY TASKS", "LOGIN"];

    fn cells(&self, _: bool) -> Vec<String> {
        let (target, ready_tasks) = match self.redirect_to.as_str() {
            "" => (self.target.to_string(), self.ready_tasks.to_string()),
            host => (format!("redirect to {host}"), "-".to_owned()),
        };
        vec![self.url.clone(), self.service.clone(), target, ready_tasks, self.basic_auth.clone()]
    }

    fn id(&self, _: bool) -> &str {
        &self.url
    }
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CertificateRow {
    pub host: String,
    pub stack: String,
    pub state: &'static str,
    /// Empty if the cluster orders the certificate.
    secret: String,
    issuer: String,
    not_before: String,
    not_after: Time,
    /// The time of the renewal or of the next attempt; empty if none is planned.
    next_order: Time,
    /// Why the last order has failed.
    errors: Vec<String>,
}

impl CertificateRow {
    pub fn new(listed: v1::ListedCertificate) -> Self {
        let state = match listed.state() {
            CertificateState::Valid => "valid",
            CertificateState::Ordering => "ordering",
            CertificateState::Failed => "failed",
            CertificateState::Expired => "expired",
            CertificateState::Unused => "unused",
            CertificateState::Unspecified => "unknown",
        };
        Self {
            host: listed.host,
            stack: listed.stack,
            state,
            secret: listed.source,
            issuer: listed.issuer,
            not_before: rfc3339(listed.not_before_ms),
            not_after: Time(listed.not_after_ms),
            next_order: Time(listed.next_order_ms),
            errors: listed.errors,
        }
    }
}

impl View for CertificateRow {
    fn example() -> Self {
        Self::default()
    }
}

impl Row for CertificateRow {
    const HEADERS: &'static [&'static str] =
        &["HOST", "STATE", "SOURCE", "ISSUER", "EXPIRES", "NEXT ORDER", "ERROR"];

    fn cells(&self, _: bool) -> Vec<String> {
        let source =
            if self.secret.is_empty() { "ACME".to_owned() } else { format!("secret {}", self.secret) };
        // A manager reports an ordered certificate as expired even if its renewal has failed too.
        let is_still_valid = self.state == "failed" && self.secret.is_empty() && self.not_after.is_set();
        vec![
            self.host.clone(),
            capital(if is_still_valid { "valid (renewal failed)" } else { self.state }),
            source,
            self.issuer.clone(),
            self.not_after.relative(),
            self.next_order.relative(),
            self.errors.join("; "),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.host
    }
}

/// The part of `info` about HTTP routes.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct HttpSettingsView {
    /// Empty for the managers' default.
    #[serde(rename = "ACMEDirectory")]
    acme_directory: String,
    /// As PEM.
    #[serde(rename = "ACMERoot")]
    acme_root: String,
    #[serde(rename = "ACMEEmail")]
    acme_email: String,
    #[serde(rename = "HTTPPort")]
    http_port: u32,
    #[serde(rename = "HTTPSPort")]
    https_port: u32,
    trusted_proxies: Vec<String>,
    edge_constraints: Vec<String>,
}

impl HttpSettingsView {
    pub fn new(settings: v1::HttpSettings) -> Self {
        Self {
            acme_directory: settings.acme_directory,
            acme_root: settings.acme_root,
            acme_email: settings.acme_email,
            http_port: settings.http_port,
            https_port: settings.https_port,
            trusted_proxies: settings.trusted_proxies,
            edge_constraints: settings.edge_constraints,
        }
    }

    pub(super) fn lines(&self, lines: &mut Lines) {
        lines.indented(1, "Route ports", format!("{} (HTTP), {} (HTTPS)", self.http_port, self.https_port));
        let edge_nodes = self.edge_constraints.join(", ");
        lines.indented(1, "Edge nodes", if edge_nodes.is_empty() { "all" } else { edge_nodes.as_str() });
        lines.indented(1, "Trusted proxies", self.trusted_proxies.join(", "));
        let directory = if self.acme_directory.is_empty() { "default" } else { self.acme_directory.as_str() };
        let root = if self.acme_root.is_empty() { "" } else { " (with a custom root)" };
        lines.indented(1, "ACME directory", format!("{directory}{root}"));
        lines.indented(1, "ACME email", &self.acme_email);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_renewal_is_shown_as_valid_only_in_the_table() {
        for (source, not_after_ms, shown) in
            [("", 1, "Valid (renewal failed)"), ("", 0, "Failed"), ("tls", 1, "Failed")]
        {
            let state = CertificateState::Failed.into();
            let listed =
                v1::ListedCertificate { state, source: source.into(), not_after_ms, ..Default::default() };
            let row = CertificateRow::new(listed);
            assert_eq!(row.state, "failed");
            assert_eq!(row.cells(false)[1], shown);
        }
    }
}
