//! Conversions of what a task serves.

use crate::v1;
use swarm_model as model;

impl From<&model::Recheck> for v1::Recheck {
    fn from(recheck: &model::Recheck) -> Self {
        Self { pages: recheck.pages.clone(), failures: recheck.failures.iter().map(Into::into).collect() }
    }
}

impl From<v1::Recheck> for model::Recheck {
    fn from(recheck: v1::Recheck) -> Self {
        Self { pages: recheck.pages, failures: recheck.failures.into_iter().map(Into::into).collect() }
    }
}

impl From<&model::SiteFailure> for v1::SiteFailure {
    fn from(failure: &model::SiteFailure) -> Self {
        Self { page: failure.page.clone(), status: failure.status.unwrap_or_default().into() }
    }
}

impl From<v1::SiteFailure> for model::SiteFailure {
    fn from(v1::SiteFailure { page, status }: v1::SiteFailure) -> Self {
        Self { page, status: u16::try_from(status).ok().filter(|status| *status > 0) }
    }
}

pub(crate) fn serving_message(serving: &model::Serving) -> Option<v1::Serving> {
    (!serving.is_empty()).then(|| v1::Serving {
        ports: serving.ports.iter().map(Into::into).collect(),
        routes: serving.routes.iter().cloned().collect(),
        listens: serving.listens,
        http_ports: serving.http_ports.iter().copied().map(u32::from).collect(),
        http_targets: serving.http_targets.iter().copied().map(u32::from).collect(),
        https_sites: serving.https_sites.iter().map(https_site_message).collect(),
    })
}

fn https_site_message(site: &model::HttpsSite) -> v1::HttpsSite {
    let host = site.host.as_ref().map(ToString::to_string).unwrap_or_default();
    v1::HttpsSite { host, port: site.port.into() }
}

fn read_https_site(v1::HttpsSite { host, port }: v1::HttpsSite) -> Option<model::HttpsSite> {
    let host = if host.is_empty() { None } else { Some(host.parse().ok()?) };
    Some(model::HttpsSite { host, port: port.try_into().ok()? })
}

impl From<v1::Serving> for model::Serving {
    fn from(
        v1::Serving { ports, routes, listens, http_ports, http_targets, https_sites }: v1::Serving,
    ) -> Self {
        Self {
            ports: ports.into_iter().filter_map(|port| port.try_into().ok()).collect(),
            routes: routes.into_iter().collect(),
            listens,
            http_ports: http_ports.into_iter().filter_map(|port| port.try_into().ok()).collect(),
            http_targets: http_targets.into_iter().filter_map(|port| port.try_into().ok()).collect(),
            https_sites: https_sites.into_iter().filter_map(read_https_site).collect(),
        }
    }
}
