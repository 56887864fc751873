//! Says which routes the login of a route concerns.
//!
//! A request for `//admin` matches the route `/`, but its task may respond with `/admin`. So a login also concerns shorter paths.

use super::HttpRoute;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

/// The segments of a decoded path, without the parts that some server ignores: empty segments, `;parameters`, and trailing dots and
/// spaces.
pub fn significant_segments(path: &str) -> impl Iterator<Item = &str> {
    let names = path.split(['/', '\\']).filter_map(|segment| segment.split([';', '?', '#', '\0']).next());
    names.map(|name| name.trim().trim_end_matches(['.', ' '])).filter(|name| !name.is_empty())
}

impl HttpRoute {
    /// True if the route forwards requests without a login.
    pub fn is_open(&self) -> bool {
        self.target().is_some() && self.basic_auth.is_none()
    }

    /// True if these [`significant_segments`] begin with the route's path, in any case.
    pub fn covers<'p>(&self, mut segments: impl Iterator<Item = &'p str>) -> bool {
        significant_segments(&self.path)
            .all(|own| segments.next().is_some_and(|s| s.eq_ignore_ascii_case(own)))
    }

    /// True if this route's task can get requests for some spelling of the other's path.
    pub fn may_lead_to(&self, other: &Self) -> bool {
        self.host == other.host && self.target().is_some() && self.covers(significant_segments(&other.path))
    }

    /// The route among `routes` that gets the requests for this one's host and path.
    pub fn served_by<'r>(&self, routes: &'r [Self]) -> Option<&'r Self> {
        let has_exact_host = routes.iter().any(|route| route.host == self.host);
        let has_host = |route: &&Self| {
            route.host == self.host || (!has_exact_host && route.host.matches(self.host.as_str()))
        };
        let matching =
            routes.iter().filter(has_host).filter(|route| route.covers(significant_segments(&self.path)));
        matching.max_by_key(|route| route.path.len())
    }

    /// True if this route has a login, and `routes` forward its requests without that login.
    pub fn is_stricter_than(&self, routes: &[Self]) -> bool {
        let differs = |other: &Self| other.target().is_some() && other.basic_auth != self.basic_auth;
        self.basic_auth.is_some() && self.served_by(routes).is_some_and(differs)
    }
}

/// The names of the routes that a proxy must not forward unless it checks logins.
pub fn routes_needing_login_checks<'r>(
    routes: impl Iterator<Item = &'r HttpRoute> + Clone,
) -> BTreeSet<String> {
    let protected: Vec<&HttpRoute> = routes.clone().filter(|route| route.basic_auth.is_some()).collect();
    routes
        .filter(|route| protected.iter().any(|other| route.may_lead_to(other)))
        .map(HttpRoute::name)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_is_stricter_only_if_its_requests_passed_without_it() {
        let admin = "host=x.a.test,path=/admin,target=1,basic_auth=users";
        for (others, expected) in [
            (&["x.a.test:1"][..], true),
            (&["*.a.test:1"], true),
            (&["host=x.a.test,path=/admin,target=1,basic_auth=former"], true),
            (&["x.a.test:1", admin], false),
            (&["*.a.test:1", "host=x.a.test,path=/adm,target=1"], false),
            (&["host=x.a.test,redirect_to=b.test", "b.test:1"], false),
        ] {
            let routes: Vec<HttpRoute> = others.iter().map(|text| text.parse().unwrap()).collect();
            assert_eq!(admin.parse::<HttpRoute>().unwrap().is_stricter_than(&routes), expected, "{others:?}");
        }
    }
}
