//! Decides what happens to a request.

use crate::forwarded::{Client, Origin};
use crate::login::{Login, RouteLogins};
use crate::reply::{Rejection, Reply};
use crate::rewrite::{BodyLength, Forward, RequestRewrite, check_method_and_framing, count_hop};
use crate::table::RouteTable;
use crate::target::{Host, HostMap, authority_of, below, check_target, path_and_query};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use ipnet::IpNet;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use swarm_model::{HttpRoute, RouteAction, Scheme, SiteName};

const CHALLENGE_PREFIX: &str = "/.well-known/acme-challenge/";

/// A `RouteTable`, indexed for requests.
#[derive(Debug, Default)]
pub struct Router {
    sites: HostMap<Site>,
    /// In the order of `RouteTable::routes`.
    logins: Vec<RouteLogins>,
    /// The response for each token.
    challenges: HashMap<String, String>,
    trusted_proxies: Vec<IpNet>,
    http_port: u16,
    https_port: u16,
}

/// The routes of one host.
#[derive(Debug, Default)]
struct Site {
    has_tls: bool,
    /// Each route with its position in the table, longest path first.
    routes: Vec<(usize, HttpRoute)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    /// A position in `RouteTable::routes`.
    pub route: Option<usize>,
    pub action: Action,
    /// The request may be forwarded only if it passes this.
    pub login: Option<Login>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Reply(Reply),
    Forward(Forward),
}

/// A valid request, on its way through `Router::decide`.
struct Inquiry<'a> {
    head: &'a mut Parts,
    body: BodyLength,
    origin: Origin<'a>,
    authority: &'a HeaderValue,
    host: Host<'a>,
}

impl Decision {
    fn unrouted(reply: Reply) -> Self {
        Self { route: None, action: Action::Reply(reply), login: None }
    }
}

impl Router {
    pub fn new(table: &RouteTable) -> Self {
        let mut by_host: BTreeMap<&SiteName, Site> = BTreeMap::new();
        for (position, entry) in table.routes.iter().enumerate() {
            let site = by_host.entry(&entry.route.host).or_default();
            site.has_tls |= entry.route.scheme == Scheme::Https;
            site.routes.push((position, entry.route.clone()));
        }
        let mut sites = HostMap::default();
        for (host, mut site) in by_host {
            site.routes.sort_by_key(|(_, route)| Reverse(route.path.len()));
            sites.insert(host, site);
        }
        Self {
            sites,
            logins: RouteLogins::of_all(table.routes.iter().map(|entry| &entry.route)),
            challenges: table.challenges.iter().map(|c| (c.token.clone(), c.response.clone())).collect(),
            trusted_proxies: table.trusted_proxies.clone(),
            http_port: table.http_port,
            https_port: table.https_port,
        }
    }

    pub fn protected_routes(&self) -> impl Iterator<Item = &HttpRoute> {
        self.logins.iter().filter_map(RouteLogins::own)
    }

    /// True if the table leaves the routes of all hosts with a login as they are.
    pub fn has_logins_within(&self, table: &RouteTable) -> bool {
        let hosts: BTreeSet<&SiteName> = self.protected_routes().map(|route| &route.host).collect();
        hosts.into_iter().all(|host| self.has_same_routes(host, table))
    }

    fn has_same_routes(&self, host: &SiteName, table: &RouteTable) -> bool {
        let mut given =
            Vec::from_iter(table.routes.iter().map(|entry| &entry.route).filter(|route| route.host == *host));
        given.sort_by_key(|route| Reverse(route.path.len()));
        self.sites.get(host.as_str()).is_some_and(|site| site.routes.iter().map(|(_, route)| route).eq(given))
    }

    pub fn is_trusted_proxy(&self, client: &Client) -> bool {
        Origin { client, trusted_proxies: &self.trusted_proxies }.is_trusted()
    }

    /// The client's address, or the one that a trusted proxy reports.
    pub fn user_address(&self, client: &Client, headers: &HeaderMap) -> IpAddr {
        Origin { client, trusted_proxies: &self.trusted_proxies }.user_address(headers)
    }

    /// If the action is `Forward`, `head` has been rewritten for the task. Over TLS, `is_certified` says whether the connection has the
    /// certificate of a host.
    pub fn decide(
        &self,
        head: &mut Parts,
        body: BodyLength,
        client: &Client,
        is_certified: impl FnOnce(&str) -> bool,
    ) -> Decision {
        let decided = check_method_and_framing(head).and_then(|()| check_target(head)).and_then(|()| {
            let authority = &authority_of(head).ok_or(Rejection::InvalidHost)?;
            let host = Host::parse(authority).ok_or(Rejection::InvalidHost)?;
            let origin = Origin { client, trusted_proxies: &self.trusted_proxies };
            self.route(Inquiry { head, body, origin, authority, host }, is_certified)
        });
        decided.unwrap_or_else(|rejection| Decision::unrouted(Reply::Rejected(rejection)))
    }

    fn route(
        &self,
        inquiry: Inquiry<'_>,
        is_certified: impl FnOnce(&str) -> bool,
    ) -> Result<Decision, Rejection> {
        let path = inquiry.head.uri.path();
        if path == "*" {
            return Ok(Decision::unrouted(Reply::Options));
        }
        let token = path.strip_prefix(CHALLENGE_PREFIX);
        if let Some(response) = token.and_then(|token| self.challenges.get(token)) {
            return Ok(Decision::unrouted(Reply::Challenge(response.clone())));
        }
        let site = self.sites.get(&inquiry.host.name).ok_or(Rejection::NoRoute)?;
        if inquiry.origin.client.scheme == Scheme::Https {
            site.has_tls.then_some(()).ok_or(Rejection::NoRoute)?;
            is_certified(&inquiry.host.name).then_some(()).ok_or(Rejection::Misdirected)?;
        }
        let matching = site.routes.iter().find(|(_, route)| below(path, prefix_of(route)).is_some());
        let (position, route) = matching.ok_or(Rejection::NoRoute)?;
        let logins = self.logins.get(*position).ok_or(Rejection::NoRoute)?;
        let login = logins.of_request(inquiry.head, &inquiry.origin)?;
        let action =
            self.act(route, inquiry).unwrap_or_else(|rejection| Action::Reply(Reply::Rejected(rejection)));
        let login = login.filter(|_| matches!(action, Action::Forward(_)));
        Ok(Decision { route: Some(*position), action, login })
    }

    fn act(&self, route: &HttpRoute, inquiry: Inquiry<'_>) -> Result<Action, Rejection> {
        let user_scheme = inquiry.origin.scheme(&inquiry.head.headers);
        let (protocol, strip_path) = match &route.action {
            RouteAction::Forward { backend, strip_path, .. } => (*backend, *strip_path),
            // A proxy in front also serves `http` routes over HTTPS.
            RouteAction::Redirect { to } if user_scheme == Scheme::Https && inquiry.origin.is_trusted() => {
                return self.redirect(&inquiry, Scheme::Https, to.as_str());
            }
            RouteAction::Redirect { to } => {
                let scheme = self.sites.get(to.as_str()).map_or(route.scheme, Site::scheme);
                return self.redirect(&inquiry, scheme, to.as_str());
            }
        };
        if route.scheme == Scheme::Https && user_scheme == Scheme::Http {
            return self.redirect(&inquiry, Scheme::Https, &inquiry.host.name);
        }
        let Inquiry { head, body, origin, authority, .. } = inquiry;
        if let Some(reply) = count_hop(head) {
            return Ok(Action::Reply(reply));
        }
        let stripped_prefix = if strip_path { prefix_of(route) } else { "" };
        RequestRewrite { origin, authority, protocol, stripped_prefix, body }.apply(head).map(Action::Forward)
    }

    /// The configured port of the scheme, and its default port.
    fn ports(&self, scheme: Scheme) -> (u16, u16) {
        match scheme {
            Scheme::Http => (self.http_port, 80),
            Scheme::Https => (self.https_port, 443),
        }
    }

    /// True if something in front of the proxy translates ports, so that the client cannot use the configured ones.
    fn is_translated(&self, inquiry: &Inquiry<'_>) -> bool {
        let (listener, usual) = self.ports(inquiry.origin.client.scheme);
        inquiry.origin.is_trusted() || inquiry.host.port.unwrap_or(usual) != listener
    }

    fn redirect(&self, inquiry: &Inquiry<'_>, scheme: Scheme, host: &str) -> Result<Action, Rejection> {
        if inquiry.head.uri.path().starts_with(CHALLENGE_PREFIX) {
            return Err(Rejection::NoRoute);
        }
        let (port, usual) = self.ports(scheme);
        let port =
            if port == usual || self.is_translated(inquiry) { String::new() } else { format!(":{port}") };
        let location = format!("{scheme}://{host}{port}{}", path_and_query(inquiry.head, ""));
        // A target may contain UTF-8, which a field accepts only as bytes.
        let location = location.into_bytes().try_into().map_err(|_| Rejection::InvalidTarget)?;
        Ok(Action::Reply(Reply::Redirect(location)))
    }
}

impl Site {
    fn scheme(&self) -> Scheme {
        if self.has_tls { Scheme::Https } else { Scheme::Http }
    }
}

fn prefix_of(route: &HttpRoute) -> &str {
    route.path.trim_end_matches('/')
}
