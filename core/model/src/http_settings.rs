//! The cluster's settings for HTTP routes and their certificates.

use crate::{Constraint, HttpRoute, Scheme};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The default ACME directory.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

const MAX_URL_BYTES: usize = 1_024;
const MAX_ROOT_BYTES: usize = 32 * 1024;
const MAX_EMAIL_BYTES: usize = 254;
const MAX_TRUSTED_PROXIES: usize = 256;
const MAX_EDGE_CONSTRAINTS: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpSettings {
    /// A URL. Empty: the leader's default.
    pub acme_directory: String,
    /// PEM: roots that are trusted for the directory, besides those of the leader's host. May be empty.
    pub acme_root: String,
    /// The contact of the ACME account. May be empty.
    pub acme_email: String,
    pub http_port: u16,
    pub https_port: u16,
    /// Clients whose `X-Forwarded-*` and `Forwarded` fields are passed on.
    pub trusted_proxies: Vec<IpNet>,
    /// A node is an edge node if it satisfies all of them.
    pub edge_constraints: Vec<Constraint>,
}

impl Default for HttpSettings {
    fn default() -> Self {
        Self {
            acme_directory: String::new(),
            acme_root: String::new(),
            acme_email: String::new(),
            http_port: 80,
            https_port: 443,
            trusted_proxies: Vec::new(),
            edge_constraints: Vec::new(),
        }
    }
}

impl HttpSettings {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// `https://shop.example.com/api`, with the port if it is not the scheme's own.
    pub fn url_of(&self, route: &HttpRoute) -> String {
        let port = self.port_of(route.scheme);
        let usual = if route.scheme == Scheme::Http { 80 } else { 443 };
        let port = if port == usual { String::new() } else { format!(":{port}") };
        format!("{}://{}{port}{}", route.scheme, route.host, route.path.trim_end_matches('/'))
    }

    pub fn port_of(&self, scheme: Scheme) -> u16 {
        match scheme {
            Scheme::Http => self.http_port,
            Scheme::Https => self.https_port,
        }
    }

    /// The error is the message for the user.
    pub fn check(&self) -> Result<(), &'static str> {
        if !self.acme_directory.is_empty() && !is_https_url(&self.acme_directory) {
            Err("the ACME directory must be an https:// URL of at most 1024 characters")
        } else if self.acme_root.len() > MAX_ROOT_BYTES {
            Err("the ACME root is larger than 32 KiB")
        } else if !self.acme_email.is_empty() && !is_email(&self.acme_email) {
            Err("the ACME email must be one address, as in ops@example.com")
        } else if self.http_port == 0 || self.https_port == 0 || self.http_port == self.https_port {
            Err("the HTTP port and the HTTPS port must be two different ports from 1 to 65535")
        } else if self.trusted_proxies.len() > MAX_TRUSTED_PROXIES {
            Err("there can be at most 256 trusted proxies")
        } else if self.edge_constraints.len() > MAX_EDGE_CONSTRAINTS {
            Err("there can be at most 16 edge constraints")
        } else {
            Ok(())
        }
    }
}

fn is_https_url(url: &str) -> bool {
    let has_host =
        url.strip_prefix("https://").is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/'));
    has_host && url.len() <= MAX_URL_BYTES && url.bytes().all(|byte| byte.is_ascii_graphic())
}

fn is_email(address: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty() && part.bytes().all(|b| b.is_ascii_graphic() && !b"@,:<>?".contains(&b))
    };
    address.len() <= MAX_EMAIL_BYTES
        && address.split_once('@').is_some_and(|(user, domain)| is_part(user) && is_part(domain))
}

/// `None` leaves a setting as it is. An empty text or list restores the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpSettingsChange {
    pub acme_directory: Option<String>,
    pub acme_root: Option<String>,
    pub acme_email: Option<String>,
    pub http_port: Option<u16>,
    pub https_port: Option<u16>,
    pub trusted_proxies: Option<Vec<IpNet>>,
    pub edge_constraints: Option<Vec<Constraint>>,
}

impl HttpSettingsChange {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn applied_to(&self, settings: &HttpSettings) -> HttpSettings {
        let (change, settings) = (self.clone(), settings.clone());
        HttpSettings {
            acme_directory: change.acme_directory.unwrap_or(settings.acme_directory),
            acme_root: change.acme_root.unwrap_or(settings.acme_root),
            acme_email: change.acme_email.unwrap_or(settings.acme_email),
            http_port: change.http_port.unwrap_or(settings.http_port),
            https_port: change.https_port.unwrap_or(settings.https_port),
            trusted_proxies: change.trusted_proxies.unwrap_or(settings.trusted_proxies),
            edge_constraints: change.edge_constraints.unwrap_or(settings.edge_constraints),
        }
    }
}
