//! Reads and writes a route as the value of a label: `shop.example.com:8000/https`, or `host=shop.example.com,path=/api,target=9000`.

use super::{BackendProtocol, HttpRoute, MAX_ROUTES_PER_SERVICE, RouteAction, Scheme};
use crate::plain::shorten;
use crate::{SiteName, is_secret_or_config_name};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::num::NonZeroU16;
use core::str::FromStr;

/// Any text can follow. Stack files use the position in `x-ports`.
pub const ROUTE_LABEL_PREFIX: &str = "swarm.route.";
/// The keys of the long form.
pub const ROUTE_KEYS: [&str; 9] = [
    "host",
    "path",
    "protocol",
    "target",
    "backend",
    "strip_path",
    "redirect_to",
    "certificate",
    "basic_auth",
];

const MAX_PATH_BYTES: usize = 256;
const CHALLENGE_PATH: &str = "/.well-known/acme-challenge";
const EXPECTED_FORM: &str = "expected HOST:PORT/https or HOST:PORT/http, as in shop.example.com:8000/https";
const EXPECTED_SECRET: &str = "basic_auth must be the name of a secret with an htpasswd file; create the file with \
    `htpasswd -c -B -C 10 FILE USER`";

/// The message for the user.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RouteError(String);

fn error(message: impl ToString) -> RouteError {
    RouteError(message.to_string())
}

/// The routes of a service, sorted by host and path. Conflicts between routes are checked by `apply`.
pub fn routes_of_labels(labels: &BTreeMap<String, String>) -> Result<Vec<HttpRoute>, RouteError> {
    let mut routes: Vec<HttpRoute> = Vec::new();
    for (label, value) in labels {
        if label == ROUTE_LABEL_PREFIX.trim_end_matches('.') {
            return Err(error(format!("label {label:?} needs a number, as in {ROUTE_LABEL_PREFIX}0")));
        }
        if !label.starts_with(ROUTE_LABEL_PREFIX) {
            continue;
        }
        if routes.len() == MAX_ROUTES_PER_SERVICE {
            return Err(error(format!("a service can have at most {MAX_ROUTES_PER_SERVICE} routes")));
        }
        routes.push(value.parse().map_err(|e| error(format!("label {:?}: {e}", shorten(label))))?);
    }
    routes.sort_by(|one, other| (&one.host, &one.path).cmp(&(&other.host, &other.path)));
    Ok(routes)
}

impl FromStr for HttpRoute {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Self, RouteError> {
        if text.contains('=') {
            let pairs = text.split(',').map(split_pair).collect::<Result<Vec<_>, _>>()?;
            return Self::from_keys(pairs);
        }
        let (host, rest) = text.trim().split_once(':').ok_or_else(|| error(EXPECTED_FORM))?;
        let (target, protocol) = rest.split_once('/').unwrap_or((rest, Scheme::Https.as_str()));
        if target.parse::<u32>().is_err() {
            return Err(error(EXPECTED_FORM));
        }
        Self::from_keys([("host", host), ("target", target), ("protocol", protocol)])
    }
}

fn split_pair(pair: &str) -> Result<(&str, &str), RouteError> {
    // A second user, as in a label for Traefik.
    if pair.contains(":$") && !pair.contains('=') {
        return Err(error(EXPECTED_SECRET));
    }
    let split = pair.split_once('=').map(|(key, value)| (key.trim(), value.trim()));
    split.ok_or_else(|| error(format!("expected KEY=VALUE, found {:?}", shorten(pair))))
}

impl HttpRoute {
    /// Reads the long form.
    pub fn from_keys<'t>(pairs: impl IntoIterator<Item = (&'t str, &'t str)>) -> Result<Self, RouteError> {
        let keys = collect_keys(pairs)?;
        let host = keys.get("host").ok_or_else(|| error("a route needs a host"))?;
        let route = Self {
            host: host.parse().map_err(error)?,
            path: read_path(keys.get("path").unwrap_or(&"/"))?,
            scheme: read_or(&keys, "protocol", Scheme::Https, "http or https")?,
            action: read_action(&keys)?,
            certificate: keys.get("certificate").map(ToString::to_string),
            basic_auth: keys.get("basic_auth").map(ToString::to_string),
        };
        route.check()?;
        Ok(route)
    }

    fn check(&self) -> Result<(), RouteError> {
        if matches!(&self.action, RouteAction::Redirect { to } if *to == self.host) {
            return Err(error(format!("{} redirects to itself", self.host)));
        }
        // The value is not quoted, because it may be a password or its hash.
        if self.basic_auth.as_ref().is_some_and(|name| !is_secret_or_config_name(name)) {
            return Err(error(EXPECTED_SECRET));
        }
        match &self.certificate {
            Some(_) if self.scheme == Scheme::Http => {
                Err(error("a route with protocol http has no certificate"))
            }
            Some(name) if !is_secret_or_config_name(name) => {
                Err(error(format!("certificate {:?} is not the name of a secret", shorten(name))))
            }
            _ => Ok(()),
        }
    }
}

type Keys<'t> = BTreeMap<&'t str, &'t str>;

fn collect_keys<'t>(pairs: impl IntoIterator<Item = (&'t str, &'t str)>) -> Result<Keys<'t>, RouteError> {
    let mut keys = Keys::new();
    for (key, value) in pairs {
        if !ROUTE_KEYS.contains(&key) {
            return Err(error(format!(
                "unknown key {:?}; a route has {}",
                shorten(key),
                ROUTE_KEYS.join(", ")
            )));
        }
        if keys.insert(key, value).is_some() {
            return Err(error(format!("key {key:?} is given twice")));
        }
    }
    Ok(keys)
}

fn read_or<T: FromStr>(keys: &Keys<'_>, key: &str, default: T, expected: &str) -> Result<T, RouteError> {
    let Some(text) = keys.get(key) else { return Ok(default) };
    text.parse().map_err(|_| error(format!("invalid {key} {:?}: expected {expected}", shorten(text))))
}

fn read_action(keys: &Keys<'_>) -> Result<RouteAction, RouteError> {
    if let Some(to) = keys.get("redirect_to") {
        if let Some(key) =
            ["target", "backend", "strip_path", "basic_auth"].iter().find(|key| keys.contains_key(*key))
        {
            return Err(error(format!("a route with redirect_to has no {key}")));
        }
        let to: SiteName = to.parse().map_err(error)?;
        if to.is_wildcard() {
            return Err(error(format!("cannot redirect to the wildcard {to}")));
        }
        return Ok(RouteAction::Redirect { to });
    }
    if !keys.contains_key("target") {
        return Err(error("a route needs a target, which is the port in the container, or redirect_to"));
    }
    Ok(RouteAction::Forward {
        target: read_or(keys, "target", NonZeroU16::MAX, "a port from 1 to 65535")?.get(),
        backend: read_or(keys, "backend", BackendProtocol::Http1, "http or h2c")?,
        strip_path: read_or(keys, "strip_path", false, "true or false")?,
    })
}

fn read_path(given: &str) -> Result<String, RouteError> {
    let path = given.strip_suffix('/').unwrap_or(given);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~:@+!$&'()".contains(&byte);
    let reason = if !given.starts_with('/') {
        "it must start with /"
    } else if path.len() > MAX_PATH_BYTES {
        "it is longer than 256 characters"
    } else if !path.bytes().all(is_allowed) {
        "it is a prefix of letters, digits and /-._~:@+!$&'(), not a pattern"
    } else if path.split('/').skip(1).any(|segment| matches!(segment, "" | "." | "..")) {
        "it has an empty segment or a dot segment"
    } else if path.starts_with(CHALLENGE_PATH) {
        "the proxy responds there itself"
    } else {
        return Ok(if path.is_empty() { "/" } else { path }.into());
    };
    Err(error(format!("invalid path {:?}: {reason}", shorten(given))))
}

/// Writes the short form if that says everything.
impl fmt::Display for HttpRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, path, scheme, action, certificate, basic_auth } = self;
        if let RouteAction::Forward { target, backend: BackendProtocol::Http1, strip_path: false } = action
            && path == "/"
            && certificate.is_none()
            && basic_auth.is_none()
        {
            return write!(f, "{host}:{target}/{scheme}");
        }
        let pairs: Vec<String> = self.to_keys().iter().map(|(key, value)| format!("{key}={value}")).collect();
        f.write_str(&pairs.join(","))
    }
}

impl HttpRoute {
    /// The long form, without the keys that have their default.
    pub fn to_keys(&self) -> Vec<(&'static str, String)> {
        let mut keys = alloc::vec![("host", self.host.to_string())];
        keys.extend((self.path != "/").then(|| ("path", self.path.clone())));
        keys.extend((self.scheme != Scheme::Https).then(|| ("protocol", self.scheme.to_string())));
        match &self.action {
            RouteAction::Forward { target, backend, strip_path } => {
                keys.push(("target", target.to_string()));
                keys.extend((*backend != BackendProtocol::Http1).then(|| ("backend", backend.to_string())));
                keys.extend(strip_path.then(|| ("strip_path", true.to_string())));
            }
            RouteAction::Redirect { to } => keys.push(("redirect_to", to.to_string())),
        }
        keys.extend(self.certificate.clone().map(|name| ("certificate", name)));
        keys.extend(self.basic_auth.clone().map(|name| ("basic_auth", name)));
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_written_as_the_shortest_that_reads_the_same() {
        for (given, written) in [
            ("Shop.test.:8000", "shop.test:8000/https"),
            ("host=a.test, target=80, protocol=http, path=/", "a.test:80/http"),
            (
                "host=a.test,path=/api/,target=9,strip_path=true",
                "host=a.test,path=/api,target=9,strip_path=true",
            ),
            (
                "target=9,backend=h2c,host=*.a.test,certificate=c",
                "host=*.a.test,target=9,backend=h2c,certificate=c",
            ),
            ("basic_auth=u,host=a.test,target=9", "host=a.test,target=9,basic_auth=u"),
            ("host=www.a.test,redirect_to=a.test", "host=www.a.test,redirect_to=a.test"),
        ] {
            let route: HttpRoute = given.parse().unwrap();
            assert_eq!(route.to_string(), written);
            assert_eq!(written.parse(), Ok(route));
        }
    }

    #[test]
    fn invalid_route_is_rejected_with_its_reason() {
        for (given, reason) in [
            ("8000/https", "expected HOST:PORT"),
            ("https://a.test:80", "expected HOST:PORT"),
            ("a.test:0/https", "1 to 65535"),
            ("a.test:80/tcp", "http or https"),
            ("host=a.test", "needs a target"),
            ("host=a.test,target=1,port=2", "unknown key \"port\""),
            ("host=a.test,target=1,target=2", "twice"),
            ("host=a.test,target=1,path=api", "start with /"),
            ("host=a.test,target=1,path=/api/*", "not a pattern"),
            ("host=a.test,target=1,path=/a/../b", "dot segment"),
            ("host=a.test,target=1,path=//", "empty segment"),
            ("host=a.test,target=1,redirect_to=b.test", "has no target"),
            ("host=a.test,redirect_to=A.test", "itself"),
            ("host=a.test,target=1,protocol=http,certificate=c", "no certificate"),
            ("host=a.test,redirect_to=b.test,basic_auth=u", "has no basic_auth"),
            ("host=a.test,target=1,basic_auth=", "name of a secret"),
            ("host=a.test,target=1,basic_auth=ann:$2y$", "name of a secret"),
            ("host=a.test,target=1,basic_auth=ann:$2y$,bob:$2y$", "name of a secret"),
        ] {
            let message = given.parse::<HttpRoute>().unwrap_err().to_string();
            assert!(message.contains(reason) && !message.contains("$2y"), "{given}: {message}");
        }
    }

    #[test]
    fn label_without_a_number_is_rejected() {
        let labels = BTreeMap::from([("swarm.route".to_string(), "a.test:80".to_string())]);
        assert!(routes_of_labels(&labels).unwrap_err().to_string().contains("swarm.route.0"));
    }
}
