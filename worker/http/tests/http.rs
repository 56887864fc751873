//! Checks the decisions about requests and responses, given as text.
#![cfg(test)]

use http::{HeaderMap, HeaderName, Request, Response, Version, request};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use swarm_http::{Action, BodyLength, Client, Forward, RouteEntry, RouteTable, Router, rewrite_response};
use swarm_model::{BackendProtocol, HttpChallenge, Scheme};

const ROUTES: [&str; 10] = [
    "a.test:80/http",
    "host=a.test,path=/api,target=80,protocol=http,strip_path=true",
    "host=a.test,path=/api/v2,target=80,protocol=http",
    "*.a.test:80/http",
    "host=x.a.test,path=/only,target=80,protocol=http",
    "tls.test:80",
    "host=www.test,redirect_to=tls.test,protocol=http",
    "host=old.test,redirect_to=elsewhere.test",
    "host=grpc.test,target=80,protocol=http,backend=h2c",
    "host=plain.test,redirect_to=a.test,protocol=http",
];
const USER: &str = "::ffff:192.0.2.1";
const TRUSTED: &str = "::ffff:10.0.0.1";

fn router() -> Router {
    Router::new(&RouteTable {
        http_port: 8080,
        https_port: 8443,
        trusted_proxies: vec!["10.0.0.0/8".parse().unwrap()],
        challenges: vec![HttpChallenge { token: "known".into(), response: "proof".into() }],
        routes: ROUTES.map(|route| RouteEntry { route: route.parse().unwrap(), targets: vec![] }).into(),
        ..Default::default()
    })
}

/// Reads `name: value|name: value`.
fn fields(text: &str) -> HeaderMap {
    let pairs = text.split('|').filter_map(|line| line.split_once(": "));
    pairs.map(|(name, value)| (name.parse::<HeaderName>().unwrap(), value.parse().unwrap())).collect()
}

/// Reads `METHOD TARGET|name: value`.
fn head(text: &str) -> request::Parts {
    let (line, rest) = text.split_once('|').unwrap_or((text, ""));
    let (method, target) = line.split_once(' ').unwrap();
    let mut head = Request::builder().method(method).uri(target).body(()).unwrap().into_parts().0;
    head.headers = fields(rest);
    head
}

/// The position of the route that forwards the request, or the status and location of the reply.
fn outcome_of(head: &mut request::Parts, address: &str, scheme: Scheme) -> String {
    let client = Client::new(address.parse().unwrap(), scheme);
    let decision = router().decide(head, BodyLength::Empty, &client, |host| host == "tls.test");
    let Action::Reply(reply) = decision.action else { return format!("route {}", decision.route.unwrap()) };
    let response = reply.into_response();
    let location =
        response.headers().get("location").map_or("", |value| str::from_utf8(value.as_bytes()).unwrap());
    format!("{} {location}", response.status().as_u16()).trim().into()
}

fn check(address: &str, scheme: Scheme, cases: &[(&str, &str)]) {
    for (request, expected) in cases {
        assert_eq!(outcome_of(&mut head(request), address, scheme), *expected, "{request}");
    }
}

fn forwarded(address: &str, request: &str) -> request::Parts {
    let mut head = head(request);
    assert!(outcome_of(&mut head, address, Scheme::Http).starts_with("route"), "{request}");
    head
}

#[test]
fn exact_host_and_longest_whole_prefix_win() {
    let cases = [
        ("GET /apiary|host: a.test", "route 0"),
        ("GET /api%2Fv2|host: a.test", "route 0"),
        ("GET /api?/v2|host: A.Test.:8080", "route 1"),
        ("GET /api/v2/|host: a.test", "route 2"),
        ("GET /|host: y.a.test", "route 3"),
        ("GET /|host: z.y.a.test", "404"),
        ("GET /|host: x.a.test", "404"),
        ("GET /|host: [::1]:80", "404"),
        ("GET http://a.test|host: y.a.test", "route 0"),
    ];
    check(USER, Scheme::Http, &cases);
}

#[test]
fn invalid_requests_are_rejected() {
    let cases = [
        ("GET /", "400"),
        ("GET http://a.test/", "400"),
        ("GET /|host: a.test|host: a.test", "400"),
        ("GET /|host: a.test:80@evil.test", "400"),
        ("GET /|host: evil.test/.a.test", "400"),
        ("GET http://user@a.test/|host: a.test", "400"),
        ("GET ftp://a.test/|host: a.test", "400"),
        ("GET *|host: a.test", "400"),
        ("GET a.test:80|host: a.test", "400"),
        ("POST /|host: a.test|content-length: 0|content-length: 5", "400"),
        ("CONNECT a.test:80|host: a.test", "405"),
        ("POST /|host: a.test|transfer-encoding: gzip, chunked", "501"),
        ("POST /|host: a.test|transfer-encoding: chunked|transfer-encoding: chunked", "501"),
    ];
    check(USER, Scheme::Http, &cases);
}

#[test]
fn dot_segments_are_rejected_in_any_spelling() {
    for path in ["/.", "/a/../b", "/%2e%2E/", "/a%2f..%2Fb", "/a/..;x/b", "/a%5C..%5cb"] {
        check(USER, Scheme::Http, &[(&format!("GET {path}|host: a.test"), "400")]);
    }
    for path in ["/...", "/.git", "/a..", "/a?/../", "//a%2Fb//"] {
        assert_eq!(forwarded(USER, &format!("GET {path}|host: a.test")).uri, path);
    }
}

#[test]
fn absolute_target_without_a_path_gets_a_slash() {
    for (rest, sent) in [("", "/"), ("#a", "/"), ("?a", "/?a")] {
        assert_eq!(forwarded(USER, &format!("GET http://a.test{rest}|host: a.test")).uri.to_string(), sent);
    }
}

#[test]
fn redirects_take_one_hop_and_spare_challenges() {
    let cases = [
        ("POST /a?b|host: TLS.test", "308 https://tls.test/a?b"),
        ("GET /|host: tls.test:8080|x-forwarded-proto: https", "308 https://tls.test:8443/"),
        ("GET /köln?ü|host: tls.test", "308 https://tls.test/köln?ü"),
        ("GET //a|host: www.test", "308 https://tls.test//a"),
        ("GET /|host: old.test", "308 https://elsewhere.test/"),
        ("GET /.well-known/acme-challenge/known|host: unknown.test", "200"),
        ("GET /.well-known/acme-challenge/other|host: tls.test", "404"),
        ("GET /.well-known/acme-challenge/other|host: www.test", "404"),
        ("GET /.well-known/acme-challenge/other|host: a.test", "route 0"),
    ];
    check(USER, Scheme::Http, &cases);
}

#[test]
fn redirect_has_the_configured_port_unless_ports_are_translated() {
    let routes = vec![RouteEntry { route: "tls.test:80".parse().unwrap(), targets: vec![] }];
    let router = Router::new(&RouteTable { http_port: 80, https_port: 8443, routes, ..Default::default() });
    let client = Client::new(USER.parse().unwrap(), Scheme::Http);
    let decision = router.decide(&mut head("GET /|host: tls.test"), BodyLength::Empty, &client, |_| true);
    let Action::Reply(reply) = decision.action else { panic!("the request was forwarded") };
    assert_eq!(reply.into_response().headers()["location"], "https://tls.test:8443/");
    check(USER, Scheme::Http, &[("GET /|host: tls.test:9080", "308 https://tls.test/")]);
    check(TRUSTED, Scheme::Http, &[("GET /|host: tls.test:8080", "308 https://tls.test/")]);
}

#[test]
fn redirects_follow_the_scheme_that_a_trusted_proxy_reports() {
    let cases = [
        ("GET /|host: tls.test|x-forwarded-proto: https", "route 5"),
        ("GET /|host: tls.test|forwarded: for=192.0.2.1;proto=https", "route 5"),
        ("GET /|host: tls.test|x-forwarded-proto: http", "308 https://tls.test/"),
        ("GET /|host: tls.test|x-forwarded-proto: wss", "route 5"),
    ];
    check(TRUSTED, Scheme::Http, &cases);
    check(TRUSTED, Scheme::Https, &cases);
    let request = "GET /|host: plain.test|x-forwarded-proto: https";
    check(TRUSTED, Scheme::Http, &[(request, "308 https://a.test/")]);
    check(USER, Scheme::Http, &[(request, "308 http://a.test/")]);
}

#[test]
fn tls_serves_only_https_hosts_of_its_certificate() {
    let cases =
        [("GET /|host: tls.test", "route 5"), ("GET /|host: a.test", "404"), ("GET /|host: old.test", "421")];
    check(USER, Scheme::Https, &cases);
}

#[test]
fn max_forwards_is_decremented_and_answered_at_zero() {
    let cases = [
        ("OPTIONS /|host: a.test|max-forwards: 0", "200"),
        ("OPTIONS *|host: a.test", "200"),
        ("TRACE /|host: a.test|max-forwards: 0", "405"),
        ("GET /|host: a.test|max-forwards: 0", "route 0"),
    ];
    check(USER, Scheme::Http, &cases);
    assert_eq!(forwarded(USER, "TRACE /|host: a.test|max-forwards: 3").headers["max-forwards"], "2");
}

#[test]
fn untrusted_client_cannot_set_or_remove_forwarding_fields() {
    let request = "GET /api?q|host: A.test.|x-forwarded-for: 1.1.1.1|x_real_ip: 1.1.1.1|forwarded: for=1.1.1.1\
        |x-forwarded-prefix: /x|x-forwarded-ssl: on|connection: host, x-real-ip, secret|secret: 1|upgrade: h2c";
    let expected = "host: A.test.|x-forwarded-for: 192.0.2.1|x-real-ip: 192.0.2.1|x-forwarded-proto: http\
        |x-forwarded-host: A.test.|x-forwarded-prefix: /api|x-forwarded-port: 80";
    let head = forwarded(USER, request);
    assert_eq!((head.uri.to_string(), head.headers), ("/?q".into(), fields(expected)));
}

#[test]
fn fields_of_a_trusted_proxy_are_extended() {
    let request = "GET /api/x|host: a.test|x-forwarded-for: 1.1.1.1, 192.0.2.1|x-forwarded-for: 10.0.0.2\
        |x-forwarded-host: b.test|forwarded: proto=https|x-forwarded-prefix: /x|via: 1.1 lb";
    let expected = "host: a.test|x-forwarded-for: 1.1.1.1, 192.0.2.1, 10.0.0.2, 10.0.0.1|x-real-ip: 192.0.2.1\
        |x-forwarded-host: b.test|forwarded: proto=https, for=10.0.0.1|x-forwarded-proto: https\
        |x-forwarded-prefix: /x/api|via: 1.1 lb|x-forwarded-port: 443";
    assert_eq!(forwarded(TRUSTED, request).headers, fields(expected));
}

#[test]
fn h2c_task_gets_an_authority_and_te_trailers() {
    let head = forwarded(USER, "POST /a|host: grpc.test:1|te: gzip, trailers");
    assert_eq!((head.version, head.uri.to_string()), (Version::HTTP_2, "http://grpc.test:1/a".into()));
    assert_eq!(head.headers["te"], "trailers");
    assert!(!head.headers.contains_key("host") && !head.headers.contains_key("connection"));
}

#[test]
fn http2_host_that_contradicts_the_authority_is_rejected() {
    let mut head = head("GET http://a.test/|host: y.a.test");
    head.version = Version::HTTP_2;
    assert_eq!(outcome_of(&mut head, USER, Scheme::Http), "400");
}

#[test]
fn only_a_bodiless_request_keeps_its_upgrade_and_none_to_http() {
    let client = Client::new(USER.parse().unwrap(), Scheme::Http);
    for (protocol, body, is_kept) in [
        ("WebSocket", BodyLength::Empty, true),
        ("tailscale-control-protocol", BodyLength::Empty, true),
        ("H2C", BodyLength::Empty, false),
        ("TLS/1.2", BodyLength::Empty, false),
        ("websocket", BodyLength::Known, false),
        ("websocket, h2c", BodyLength::Empty, false),
    ] {
        let mut head = head(&format!("GET /|host: a.test|connection: Upgrade|upgrade: {protocol}"));
        router().decide(&mut head, body, &client, |_| false);
        assert_eq!(head.headers.contains_key("upgrade"), is_kept, "{protocol}");
    }
}

#[test]
fn response_with_another_upgrade_or_coding_is_invalid() {
    let how = Forward { protocol: BackendProtocol::Http1, is_upgrade: true, is_repeatable: true };
    for (status, text) in [(101, "upgrade: h2c"), (200, "transfer-encoding: gzip, chunked")] {
        let mut head = Response::builder().status(status).body(()).unwrap().into_parts().0;
        head.headers = fields(text);
        assert!(rewrite_response(&mut head, how).is_err(), "{text}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(60), failure_persistence: None, ..Default::default() })]

    #[test]
    fn task_gets_the_path_unchanged_but_for_its_prefix(target in r"(/(api|v2|apiary|\.\.|%2e|%2F|a|)){1,5}(\?/a)?") {
        let mut head = head(&format!("GET {target}|host: a.test"));
        let outcome = outcome_of(&mut head, USER, Scheme::Http);
        let segments: Vec<&str> = target.split('?').next().unwrap().split('/').skip(1).collect();
        let expected = match segments[..] {
            _ if segments.contains(&"..") || segments.contains(&"%2e") => "400",
            ["api", "v2", ..] => "route 2",
            ["api", ..] => "route 1",
            _ => "route 0",
        };
        prop_assert_eq!(&outcome, expected);
        let rest = if expected == "route 1" { target.strip_prefix("/api").unwrap() } else { &target };
        prop_assert_eq!(head.uri.to_string(), format!("/{}", rest.strip_prefix('/').unwrap_or(rest)));
    }

    #[test]
    fn no_field_of_an_untrusted_client_about_itself_arrives(
        names in prop::collection::vec("x[-_]forwarded[-_](for|host|proto|[a-z]{3})|x[-_]real[-_]ip|forwarded|te", 0..6),
    ) {
        let lines: String = names.iter().map(|name| format!("|{name}: forged")).collect();
        let head = forwarded(USER, &format!("GET /|host: a.test{lines}"));
        prop_assert_eq!(head.headers, forwarded(USER, "GET /|host: a.test").headers);
    }
}
