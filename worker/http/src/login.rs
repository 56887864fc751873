//! Decides which login a request needs, and reads its credentials (RFC 7617).
//!
//! Routes match a path as it is written, but tasks decode and normalize it. So a request needs the login of every path that some server
//! would take it for, whichever route it matches.

use crate::fields::is_repeated;
use crate::forwarded::Origin;
use crate::reply::{Rejection, Reply};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use http::HeaderMap;
use http::header::AUTHORIZATION;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use swarm_model::{HttpRoute, significant_segments};

/// This limit applies to the encoded user and password. bcrypt reads only 72 bytes of a password.
const MAX_CREDENTIALS_BYTES: usize = 1_024;

/// The check that a request must pass before it is forwarded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Login {
    /// The route with `basic_auth`. The request may have matched a shorter path.
    pub route: Arc<HttpRoute>,
    /// The user's address, as a trusted proxy reports it.
    pub client: IpAddr,
    /// `None` if they are missing or malformed.
    pub credentials: Option<Credentials>,
}

impl Login {
    /// The reply to a request that has not passed.
    pub fn reply(&self, rejection: Rejection) -> Reply {
        match format!("Basic realm=\"{}\", charset=\"UTF-8\"", self.route.name()).try_into() {
            Ok(prompt) if rejection == Rejection::Unauthorized => Reply::Prompt(prompt),
            _ => Reply::Rejected(rejection),
        }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// It has no colon.
    pub user: String,
    pub password: Vec<u8>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credentials(…)")
    }
}

impl Credentials {
    /// A repeated field is malformed, because the task could read another user than the proxy.
    fn read(headers: &HeaderMap) -> Option<Self> {
        let field = headers.get(AUTHORIZATION).filter(|_| !is_repeated(headers, &AUTHORIZATION))?;
        let (scheme, encoded) = field.to_str().ok()?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") || encoded.len() > MAX_CREDENTIALS_BYTES {
            return None;
        }
        let decoded = STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?;
        let mut parts = decoded.splitn(2, |byte| *byte == b':');
        Some(Self { user: str::from_utf8(parts.next()?).ok()?.into(), password: parts.next()?.into() })
    }
}

/// The logins that the requests of one route can need.
#[derive(Debug)]
pub struct RouteLogins {
    own: Option<Arc<HttpRoute>>,
    /// The longer paths of the host that have another login.
    below: Vec<Arc<HttpRoute>>,
    host_has_other_login: bool,
}

impl RouteLogins {
    /// One for each route, in their order.
    pub(crate) fn of_all<'r>(routes: impl Iterator<Item = &'r HttpRoute> + Clone) -> Vec<Self> {
        let protected = routes.clone().filter(|route| route.basic_auth.is_some());
        let protected: Vec<Arc<HttpRoute>> = protected.cloned().map(Arc::new).collect();
        routes.map(|route| Self::of(route, &protected)).collect()
    }

    fn of(route: &HttpRoute, protected: &[Arc<HttpRoute>]) -> Self {
        let below =
            protected.iter().filter(|other| other.basic_auth != route.basic_auth && route.may_lead_to(other));
        Self {
            own: protected.iter().find(|other| other.has_same_match(route)).cloned(),
            below: below.cloned().collect(),
            host_has_other_login: protected
                .iter()
                .any(|other| other.host == route.host && other.basic_auth != route.basic_auth),
        }
    }

    pub(crate) fn own(&self) -> Option<&HttpRoute> {
        self.own.as_deref()
    }

    /// `head` must not have been rewritten yet.
    pub(crate) fn of_request(&self, head: &Parts, origin: &Origin<'_>) -> Result<Option<Login>, Rejection> {
        let Some(route) = self.needed_for(head.uri.path())?.cloned() else { return Ok(None) };
        let client = origin.user_address(&head.headers);
        Ok(Some(Login { route, client, credentials: Credentials::read(&head.headers) }))
    }

    /// The route whose login a request for `path` needs. Fails if it would need those of two secrets.
    fn needed_for(&self, path: &str) -> Result<Option<&Arc<HttpRoute>>, Rejection> {
        let mut needed = self.own.as_ref();
        if !self.host_has_other_login {
            return Ok(needed);
        }
        for reading in readings(path) {
            if may_ascend(&reading) {
                return Err(Rejection::DotSegment);
            }
            let segments: Vec<&str> = significant_segments(&reading).collect();
            for route in self.below.iter().filter(|route| route.covers(segments.iter().copied())) {
                if needed.get_or_insert(route).basic_auth != route.basic_auth {
                    return Err(Rejection::InvalidTarget);
                }
            }
        }
        Ok(needed)
    }
}

/// True if a segment of the decoded path is `..` for a server that cuts or trims it.
fn may_ascend(path: &str) -> bool {
    let mut names = path.split(['/', '\\']).filter_map(|segment| segment.split([';', '?', '#', '\0']).next());
    names.any(|name| name.trim() == "..")
}

/// The decoded paths that servers make of `path`.
fn readings(path: &str) -> impl Iterator<Item = String> {
    // Servlet containers remove parameters before they decode.
    let names = path.split('/').filter_map(|segment| segment.split(';').next());
    let without_parameters = path.contains(';').then(|| decode(&Vec::from_iter(names).join("/")));
    // A URL parser takes the first segment of `//host/path` for a host.
    let rest = path.trim_start_matches(['/', '\\']);
    let after_host = rest.split_once(['/', '\\']).filter(|_| path.len() - rest.len() > 1);
    [Some(decode(path)), without_parameters, after_host.map(|(_, path)| decode(path))].into_iter().flatten()
}

/// Both changes of case turn some other letters into ASCII, such as the Kelvin sign and the dotless i.
fn decode(path: &str) -> String {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    if decoded.is_ascii() { decoded.into_owned() } else { decoded.to_lowercase().to_uppercase() }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The secret that a request needs if it matches the route at `position`.
    fn secret_for(position: usize, path: &str) -> Result<Option<String>, Rejection> {
        let keys = ["/", "/admin,basic_auth=staff", "/admin/open", "/admin/root,basic_auth=root"];
        let routes: [HttpRoute; 4] =
            keys.map(|keys| format!("host=a.test,target=1,path={keys}").parse().unwrap());
        Ok(RouteLogins::of_all(routes.iter())[position]
            .needed_for(path)?
            .and_then(|route| route.basic_auth.clone()))
    }

    #[test]
    fn every_spelling_of_a_protected_path_needs_its_login() {
        let spellings = "//admin /%61dmin /admin;x /ADMIN /admin%2f /%2Fadmin/x /admin\\x /admin%5cx /;x/admin /;x%2fy/admin \
            /admin. /admin%20 /admin%00 /admin%3fx //b.test/admin /adm%C4%B1n /%61dmin/%ff";
        for path in spellings.split(' ') {
            assert_eq!(secret_for(0, path), Ok(Some("staff".into())), "{path}");
        }
        for path in ["/", "//", "/administrator", "/x/admin", "/x%2fadmin", "/admin.css", "/%", "/x;admin"] {
            assert_eq!(secret_for(0, path), Ok(None), "{path}");
        }
    }

    #[test]
    fn longer_path_has_its_own_login_or_none() {
        assert_eq!(secret_for(1, "/admin/OPEN"), Ok(Some("staff".into())));
        assert_eq!(secret_for(2, "/admin/open/x"), Ok(None));
        assert_eq!(secret_for(3, "/admin/root"), Ok(Some("root".into())));
        assert_eq!(secret_for(1, "/admin//root"), Err(Rejection::InvalidTarget));
        for path in ["/admin/open/..%3f", "/admin/open/..%00", "/admin/open/..%20/"] {
            assert_eq!(secret_for(2, path), Err(Rejection::DotSegment));
        }
    }

    #[test]
    fn only_one_well_formed_field_has_credentials() {
        let read = |values: &[&str]| {
            Credentials::read(&values.iter().map(|v| (AUTHORIZATION, v.parse().unwrap())).collect())
        };
        for value in ["Basic YTpiOmM=", "bASIC  YTpiOmM"] {
            assert_eq!(read(&[value]), Some(Credentials { user: "a".into(), password: b"b:c".into() }));
        }
        for values in [&["Bearer YTpi"][..], &["Basic YQ=="], &["Basic !"], &["Basic"], &["Basic YTpi"; 2]] {
            assert_eq!(read(values), None, "{values:?}");
        }
    }
}
