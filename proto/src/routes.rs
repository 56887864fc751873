//! Conversions of the HTTP settings, and of the assignment of edge nodes.

use crate::convert::{CIDR, ConvertError, ID, each, narrow, parse, parse_all};
use crate::v1;
use std::str::FromStr;
use swarm_model as model;

const PORT: &str = "a port: 1 to 65535";
const CONSTRAINT: &str = "a constraint as in node.labels.edge==true";
pub(crate) const HOST: &str = "a host name as in shop.example.com or *.example.com";

fn texts<T: ToString>(items: &[T]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

fn ports<C: FromIterator<u16>>(field: &str, given: Vec<u32>) -> Result<C, ConvertError> {
    given.into_iter().map(|port| narrow(field, port, PORT)).collect()
}

fn optional_list<T: FromStr>(
    field: &str,
    given: Option<v1::TextList>,
    expected: &'static str,
) -> Result<Option<Vec<T>>, ConvertError> {
    given.map(|list| parse_all(field, &list.items, expected)).transpose()
}

impl From<&model::HttpSettings> for v1::HttpSettings {
    fn from(settings: &model::HttpSettings) -> Self {
        Self {
            acme_directory: settings.acme_directory.clone(),
            acme_root: settings.acme_root.clone(),
            acme_email: settings.acme_email.clone(),
            http_port: settings.http_port.into(),
            https_port: settings.https_port.into(),
            trusted_proxies: texts(&settings.trusted_proxies),
            edge_constraints: texts(&settings.edge_constraints),
        }
    }
}

impl TryFrom<v1::HttpSettings> for model::HttpSettings {
    type Error = ConvertError;

    fn try_from(settings: v1::HttpSettings) -> Result<Self, ConvertError> {
        Ok(Self {
            acme_directory: settings.acme_directory,
            acme_root: settings.acme_root,
            acme_email: settings.acme_email,
            http_port: narrow("http_port", settings.http_port, PORT)?,
            https_port: narrow("https_port", settings.https_port, PORT)?,
            trusted_proxies: parse_all("trusted_proxies", &settings.trusted_proxies, CIDR)?,
            edge_constraints: parse_all("edge_constraints", &settings.edge_constraints, CONSTRAINT)?,
        })
    }
}

impl From<&model::HttpSettingsChange> for v1::HttpSettingsChange {
    fn from(change: &model::HttpSettingsChange) -> Self {
        let list = |items| v1::TextList { items };
        Self {
            acme_directory: change.acme_directory.clone(),
            acme_root: change.acme_root.clone(),
            acme_email: change.acme_email.clone(),
            http_port: change.http_port.map(Into::into),
            https_port: change.https_port.map(Into::into),
            trusted_proxies: change.trusted_proxies.as_deref().map(texts).map(list),
            edge_constraints: change.edge_constraints.as_deref().map(texts).map(list),
        }
    }
}

impl TryFrom<v1::HttpSettingsChange> for model::HttpSettingsChange {
    type Error = ConvertError;

    fn try_from(change: v1::HttpSettingsChange) -> Result<Self, ConvertError> {
        Ok(Self {
            acme_directory: change.acme_directory,
            acme_root: change.acme_root,
            acme_email: change.acme_email,
            http_port: change.http_port.map(|port| narrow("http_port", port, PORT)).transpose()?,
            https_port: change.https_port.map(|port| narrow("https_port", port, PORT)).transpose()?,
            trusted_proxies: optional_list("trusted_proxies", change.trusted_proxies, CIDR)?,
            edge_constraints: optional_list("edge_constraints", change.edge_constraints, CONSTRAINT)?,
        })
    }
}

impl From<&model::RouteTarget> for v1::RouteTarget {
    fn from(target: &model::RouteTarget) -> Self {
        Self {
            service: target.service.to_string(),
            ports: target.ports.iter().copied().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::RouteTarget> for model::RouteTarget {
    type Error = ConvertError;

    fn try_from(target: v1::RouteTarget) -> Result<Self, ConvertError> {
        Ok(Self { service: parse("service", &target.service, ID)?, ports: ports("ports", target.ports)? })
    }
}

impl From<&model::AssignedRoute> for v1::AssignedRoute {
    fn from(assigned: &model::AssignedRoute) -> Self {
        Self {
            route: assigned.route.to_string(),
            service: assigned.service.to_string(),
            earlier_targets: assigned.earlier_targets.iter().copied().map(Into::into).collect(),
        }
    }
}

impl TryFrom<v1::AssignedRoute> for model::AssignedRoute {
    type Error = ConvertError;

    fn try_from(assigned: v1::AssignedRoute) -> Result<Self, ConvertError> {
        Ok(Self {
            route: parse("route", &assigned.route, "a route as in shop.example.com:8000/https")?,
            service: parse("service", &assigned.service, ID)?,
            earlier_targets: ports("earlier_targets", assigned.earlier_targets)?,
        })
    }
}

impl From<&model::EdgeAssignment> for v1::EdgeAssignment {
    fn from(edge: &model::EdgeAssignment) -> Self {
        let challenges = edge.challenges.iter().cloned();
        let certificates = edge.certificates.iter().flatten();
        let user_files = edge.user_files.iter().flatten();
        Self {
            http_port: edge.http_port.into(),
            https_port: edge.https_port.into(),
            trusted_proxies: texts(&edge.trusted_proxies),
            routes: edge.routes.iter().map(Into::into).collect(),
            challenges: challenges.map(|challenge| (challenge.token, challenge.response)).collect(),
            user_files: user_files
                .map(|(name, text)| v1::UserFile { name: name.clone(), htpasswd: text.0.clone() })
                .collect(),
            certificates: certificates
                .map(|(host, pem)| v1::SiteKey { host: host.to_string(), pem: pem.0.clone() })
                .collect(),
        }
    }
}

impl TryFrom<v1::SiteKey> for (model::SiteName, model::KeyText) {
    type Error = ConvertError;

    fn try_from(key: v1::SiteKey) -> Result<Self, ConvertError> {
        Ok((parse("host", &key.host, HOST)?, model::KeyText(key.pem)))
    }
}

impl TryFrom<v1::EdgeAssignment> for model::EdgeAssignment {
    type Error = ConvertError;

    fn try_from(edge: v1::EdgeAssignment) -> Result<Self, ConvertError> {
        let challenges = edge.challenges.into_iter();
        let user_files = edge.user_files.into_iter();
        Ok(Self {
            http_port: narrow("http_port", edge.http_port, PORT)?,
            https_port: narrow("https_port", edge.https_port, PORT)?,
            trusted_proxies: parse_all("trusted_proxies", &edge.trusted_proxies, CIDR)?,
            routes: each("routes", edge.routes)?,
            challenges: challenges
                .map(|(token, response)| model::HttpChallenge { token, response })
                .collect(),
            user_files: Some(user_files.map(|file| (file.name, model::KeyText(file.htpasswd))).collect()),
            certificates: Some(each::<_, (model::SiteName, model::KeyText), _>(
                "certificates",
                edge.certificates,
            )?),
        })
    }
}
