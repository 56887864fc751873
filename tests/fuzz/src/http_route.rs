//! Reads bytes as the label of an HTTP route, as its htpasswd file, and as a request to the proxy.

use http::{HeaderName, HeaderValue, Request, Version, request};
use swarm_http::{
    Action, BodyLength, Client, FrameFilter, Reply, RequestLineFilter, RouteEntry, RouteTable, Router,
};
use swarm_model::{Htpasswd, HttpRoute, Scheme};

const ROUTES: [&str; 5] = [
    "a.test:80/http",
    "host=a.test,path=/api,target=80,protocol=http,strip_path=true",
    "*.a.test:80/https",
    "host=www.test,redirect_to=a.test",
    "host=grpc.test,target=80,protocol=http,backend=h2c",
];
const CLIENT: &str = "192.0.2.1";

pub fn route_label(bytes: &[u8]) {
    if let Ok(route) = String::from_utf8_lossy(bytes).parse::<HttpRoute>() {
        assert_eq!(route.to_string().parse(), Ok(route), "the label would change its meaning");
    }
}

pub fn htpasswd(bytes: &[u8]) {
    let Ok(users) = Htpasswd::parse(bytes) else { return };
    let sent = Htpasswd::decode(bytes).unwrap();
    let at_proxy = Htpasswd::parse_text(&sent).expect("a proxy would close the route");
    assert!(users.highest_cost() <= 14 && at_proxy.highest_cost() == users.highest_cost());
}

/// The first line has the method, the target and the version. Each further line is a field.
pub fn http_request(bytes: &[u8]) {
    let Some(head) = read_head(&String::from_utf8_lossy(bytes)) else { return };
    let routes = ROUTES.map(|route| RouteEntry { route: route.parse().unwrap(), targets: Vec::new() });
    let router = Router::new(&RouteTable { https_port: 8443, routes: routes.to_vec(), ..Default::default() });
    for (scheme, body) in [
        (Scheme::Http, BodyLength::Empty),
        (Scheme::Http, BodyLength::Unknown),
        (Scheme::Https, BodyLength::Known),
    ] {
        let mut sent = head.clone();
        let decision =
            router.decide(&mut sent, body, &Client::new(CLIENT.parse().unwrap(), scheme), |_| true);
        match decision.action {
            Action::Forward(how) => {
                let route = &routes[decision.route.unwrap()].route;
                assert_eq!(route.scheme, scheme);
                assert!(body == BodyLength::Empty || !(how.is_repeatable || how.is_upgrade));
                assert_eq!(sent.headers.contains_key("upgrade"), how.is_upgrade);
                check_target(route, &head, &sent);
                check_fields(&sent, scheme);
            }
            Action::Reply(Reply::Redirect(location)) => check_location(&location),
            Action::Reply(_) => {}
        }
    }
}

/// The filters that see a connection's input before its parser does.
pub fn http_wire(bytes: &[u8]) {
    let after_line =
        |input: &[u8]| input.iter().copied().skip_while(|byte| *byte != b'\n').collect::<Vec<_>>();
    if let Some(filtered) = RequestLineFilter::default().filter(bytes) {
        assert_eq!(after_line(&filtered), after_line(bytes), "more than the first line has changed");
    }
    assert_eq!(filter_frames(bytes, 7), filter_frames(bytes, usize::MAX), "the reads' sizes matter");
}

fn filter_frames(bytes: &[u8], read_size: usize) -> Vec<u8> {
    let mut filter = FrameFilter::default();
    bytes.chunks(read_size).flat_map(|piece| filter.filter(piece).unwrap_or(piece.into())).collect()
}

fn read_head(text: &str) -> Option<request::Parts> {
    let mut lines = text.lines();
    let mut words = lines.next()?.split(' ');
    let request = Request::builder().method(words.next()?).uri(words.next()?);
    let version = match words.next() {
        Some("HTTP/1.0") => Version::HTTP_10,
        Some("HTTP/2") => Version::HTTP_2,
        _ => Version::HTTP_11,
    };
    let mut head = request.version(version).body(()).ok()?.into_parts().0;
    for (name, value) in lines.filter_map(|line| line.split_once(':')).take(100) {
        head.headers.append(name.parse::<HeaderName>().ok()?, value.trim().parse().ok()?);
    }
    Some(head)
}

fn check_target(route: &HttpRoute, given: &request::Parts, sent: &request::Parts) {
    let authority =
        sent.uri.authority().map_or_else(|| sent.headers["host"].to_str().unwrap(), |a| a.as_str());
    let host = authority.split(':').next().unwrap().trim_end_matches('.').to_ascii_lowercase();
    assert!(route.host.matches(&host), "the task would see the host of another site");
    let rest = given.uri.path().strip_prefix(route.path.trim_end_matches('/')).unwrap();
    assert_eq!(sent.uri.path(), if rest.is_empty() { "/" } else { rest });
    assert_eq!(sent.uri.query(), given.uri.query());
    let decoded = rest.to_ascii_lowercase().replace("%2e", ".");
    assert!(!decoded.split('/').any(|segment| segment == ".."), "the path would leave its route");
}

fn check_fields(sent: &request::Parts, scheme: Scheme) {
    let values = |name: &str| sent.headers.get_all(name).iter().collect::<Vec<_>>();
    assert_eq!(values("x-forwarded-for"), [CLIENT]);
    assert_eq!(values("x-real-ip"), [CLIENT]);
    assert_eq!(values("x-forwarded-proto"), [scheme.as_str()]);
    assert!(values("forwarded").is_empty() && values("keep-alive").is_empty());
    assert!(
        values("content-length").len() + values("transfer-encoding").len() <= 1,
        "the framing is ambiguous"
    );
    assert_eq!(values("host").len(), usize::from(sent.version == Version::HTTP_11));
}

fn check_location(location: &HeaderValue) {
    let location = String::from_utf8_lossy(location.as_bytes());
    let authority = location.split('/').nth(2).unwrap();
    let host = authority.split(':').next().unwrap();
    let is_ours =
        (host == "a.test" || host.ends_with(".a.test")) && !authority.contains(['@', '\\', '?', '#']);
    assert!(is_ours, "the redirect would leave the site: {location}");
}
