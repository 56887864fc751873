//! Authorizes HTTP requests.
//!
//! The page shows the whole cluster, and every program on this host can connect to 127.0.0.1. So the address that the terminal shows
//! works once, and gives the browser a cookie. Everything else needs the cookie. It is valid only below a random path, because browsers
//! send cookies to all ports of a host: without that path, a server of another user on another port would get it too.
//!
//! A web site in the same browser cannot read the page either. If it makes its own name point to 127.0.0.1, the request is rejected for the name in
//! `Host`. Requests that the site starts itself are rejected for their `Sec-Fetch-Site` header.

use http::header::{COOKIE, HOST};
use http::{HeaderMap, Method, StatusCode, Uri};
use swarm_identity::{random, secrets_equal};

const COOKIE_NAME: &str = "swarmctl";
const FROM_ANOTHER_PAGE: &str = "Cross-site requests are not allowed. Enter the URL in the address bar.";

pub struct Gate {
    /// The first part of every path.
    secret_dir: String,
    cookie: String,
    /// The last part of the one-time URL.
    key: String,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Access {
    /// The address was opened for the first time. The browser gets this cookie, and goes to the page.
    Admitted {
        cookie: String,
    },
    /// The one-time URL was opened by a browser that already has the cookie. It goes to the page, and the URL stays valid.
    Known,
    /// The browser has the cookie. Contains the path below the random prefix; empty for the page itself.
    Permitted(String),
    Refused(StatusCode, &'static str),
}

impl Gate {
    pub fn new() -> Self {
        Self { secret_dir: random::secret(), cookie: random::secret(), key: random::secret() }
    }

    /// The path of the one-time URL.
    pub fn path(&self) -> String {
        format!("{}{}", self.base_path(), self.key)
    }

    /// The path of the page.
    pub fn base_path(&self) -> String {
        format!("/{}/", self.secret_dir)
    }

    pub fn authorize(&mut self, method: &Method, uri: &Uri, headers: &HeaderMap) -> Access {
        if !names_this_host(headers) {
            return Access::Refused(StatusCode::FORBIDDEN, "This page is only available at 127.0.0.1.");
        }
        if method != Method::GET {
            return Access::Refused(StatusCode::METHOD_NOT_ALLOWED, "This page is read-only.");
        }
        let base = self.base_path();
        let Some(rest) = uri.path().strip_prefix(&base) else {
            return Access::Refused(StatusCode::NOT_FOUND, "Open the URL that `swarmctl ui` printed.");
        };
        if secrets_equal(rest, &self.key) {
            return self.open_one_time_url(headers);
        }
        let has_cookie = self.has_cookie(headers);
        // A link from another site arrives without the cookie (`SameSite=Strict`). It is recognized by its path, so that the user
        // gets the cross-site message and not the one about a used URL.
        let is_page_itself = rest.is_empty();
        if is_from_another_page(headers) && (has_cookie || is_page_itself) {
            return Access::Refused(StatusCode::FORBIDDEN, FROM_ANOTHER_PAGE);
        }
        if !has_cookie {
            return Access::Refused(
                StatusCode::FORBIDDEN,
                "This URL has already been used. `swarmctl ui` has printed a new one.",
            );
        }
        Access::Permitted(rest.to_owned())
    }

    fn open_one_time_url(&mut self, headers: &HeaderMap) -> Access {
        // Another page may link to the address. An image or a frame there must not use it up.
        let is_embedded = headers.get("sec-fetch-dest").is_some_and(|dest| dest != "document");
        if is_from_another_page(headers) && is_embedded {
            return Access::Refused(StatusCode::FORBIDDEN, FROM_ANOTHER_PAGE);
        }
        if self.has_cookie(headers) {
            return Access::Known;
        }
        self.key = random::secret();
        let base = self.base_path();
        let cookie = format!("{COOKIE_NAME}={}; Path={base}; HttpOnly; SameSite=Strict", self.cookie);
        Access::Admitted { cookie }
    }

    fn has_cookie(&self, headers: &HeaderMap) -> bool {
        let all = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut values = all.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        values.any(|(name, value)| name == COOKIE_NAME && secrets_equal(value, &self.cookie))
    }
}

/// True if `Host` is 127.0.0.1 or localhost. Any port is accepted, because ssh may forward the page from another one.
fn names_this_host(headers: &HeaderMap) -> bool {
    let host = headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (name, port) = host.split_once(':').unwrap_or((host, "80"));
    ["127.0.0.1", "localhost"].contains(&name) && port.parse::<u16>().is_ok()
}

/// True if another page started the request, which browsers say in `Sec-Fetch-Site`. A page on another port of this host counts as `same-site`.
pub fn is_from_another_page(headers: &HeaderMap) -> bool {
    headers.get("sec-fetch-site").is_some_and(|site| site != "same-origin" && site != "none")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let host = ("host", "127.0.0.1:4000");
        let given = pairs.iter().any(|(name, _)| *name == "host");
        let all = pairs.iter().chain((!given).then_some(&host));
        all.map(|(name, value)| (http::HeaderName::from_static(name), value.parse().unwrap())).collect()
    }

    fn get(gate: &mut Gate, path: &str, pairs: &[(&'static str, &str)]) -> Access {
        gate.authorize(&Method::GET, &path.parse().unwrap(), &headers(pairs))
    }

    fn admit(gate: &mut Gate) -> String {
        let path = gate.path();
        match get(gate, &path, &[]) {
            Access::Admitted { cookie } => cookie,
            other => panic!("{other:?}"),
        }
    }

    fn code(verdict: Access) -> u16 {
        match verdict {
            Access::Refused(status, _) => status.as_u16(),
            _ => 200,
        }
    }

    #[test]
    fn address_works_once_and_its_cookie_opens_the_page() {
        let mut gate = Gate::new();
        let (path, directory) = (gate.path(), gate.base_path());
        let cookie = admit(&mut gate);
        assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
        assert!(cookie.contains(&format!("Path={directory};")), "{cookie}");
        let cookie = cookie.split(';').next().unwrap();

        assert_eq!(code(get(&mut gate, &path, &[])), 403, "the address worked twice");
        assert_ne!(gate.path(), path, "there is no address for another browser");
        assert_eq!(code(get(&mut gate, &directory, &[])), 403);
        assert_eq!(code(get(&mut gate, &directory, &[("cookie", "swarmctl=0")])), 403);
        let both = format!("other=1; {cookie}");
        assert_eq!(get(&mut gate, &directory, &[("cookie", &both)]), Access::Permitted(String::new()));
        let live = format!("{directory}live");
        assert_eq!(get(&mut gate, &live, &[("cookie", cookie)]), Access::Permitted("live".into()));
        let next = gate.path();
        assert_eq!(get(&mut gate, &next, &[("cookie", cookie)]), Access::Known);
        assert_eq!(gate.path(), next, "a browser that is known used up an address");
    }

    #[test]
    fn other_host_names_are_rejected() {
        let mut gate = Gate::new();
        let path = gate.path();
        for host in [
            "evil.example",
            "evil.example:4000",
            "127.0.0.1.evil.example",
            "",
            "127.0.0.1:4000:1",
            "10.0.0.1",
        ] {
            assert_eq!(code(get(&mut gate, &path, &[("host", host)])), 403, "{host}");
        }
        assert_eq!(code(gate.authorize(&Method::GET, &path.parse().unwrap(), &HeaderMap::new())), 403);
        assert_eq!(gate.path(), path, "a refused request used up the address");
        assert_eq!(code(get(&mut gate, &path, &[("host", "localhost:8080")])), 200);
    }

    #[test]
    fn requests_of_other_pages_are_rejected() {
        let mut gate = Gate::new();
        let cookie = admit(&mut gate);
        let cookie = cookie.split(';').next().unwrap();
        let live = format!("{}live", gate.base_path());
        for (site, expected) in [("same-origin", 200), ("none", 200), ("same-site", 403), ("cross-site", 403)]
        {
            let verdict = get(&mut gate, &live, &[("cookie", cookie), ("sec-fetch-site", site)]);
            assert_eq!(code(verdict), expected, "{site}");
        }
    }

    #[test]
    fn another_page_may_link_to_the_address_but_not_embed_it() {
        let mut gate = Gate::new();
        let (path, directory) = (gate.path(), gate.base_path());
        let refused = Access::Refused(StatusCode::FORBIDDEN, FROM_ANOTHER_PAGE);
        let as_a = |dest| [("sec-fetch-site", "cross-site"), ("sec-fetch-dest", dest)];
        assert_eq!(get(&mut gate, &path, &as_a("image")), refused);
        assert_eq!(get(&mut gate, &path, &as_a("iframe")), refused);
        assert!(matches!(get(&mut gate, &path, &as_a("document")), Access::Admitted { .. }));
        assert_eq!(get(&mut gate, &directory, &as_a("document")), refused);
    }

    #[test]
    fn only_reading_is_permitted() {
        let mut gate = Gate::new();
        let path = gate.path().parse().unwrap();
        for method in [Method::POST, Method::PUT, Method::DELETE, Method::OPTIONS, Method::HEAD] {
            assert_eq!(code(gate.authorize(&method, &path, &headers(&[]))), 405, "{method}");
        }
        assert_eq!(code(get(&mut gate, "/", &[])), 404);
    }
}
