//! Reads the HTTP routes under `x-ports`, and stores them in the service's labels `swarm.route.N`.

use crate::fields::{self, Fields, Findings};
use crate::route_labels::{add_to, of_label, of_labels};
use crate::scope::Scope;
use crate::stack::StackService;
use crate::yaml::{Node, Value};
use crate::{file_uses, keys};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{HttpRoute, MAX_ROUTES_PER_SERVICE, ROUTE_KEYS, Scheme, SecretOrConfigKind, SiteName};

/// `labels` has the service's `deploy.labels`, which may declare routes too.
pub fn read(service: &Fields<'_>, scope: &Scope<'_>, labels: &mut BTreeMap<String, String>) {
    let findings = service.findings;
    let mut names: BTreeSet<String> = of_labels(labels).map(|route| route.name()).collect();
    for item in service.items("x-ports") {
        if names.len() >= MAX_ROUTES_PER_SERVICE {
            let text = format!("a service can have at most {MAX_ROUTES_PER_SERVICE} routes");
            return findings.error(item.at, text);
        }
        let Some(route) = read_route(item, scope, findings) else { continue };
        if names.insert(route.name()) {
            add_to(labels, &route);
        } else {
            findings.error(item.at, format!("route \"{}\" is defined twice", route.name()));
        }
    }
}

/// Managers accept both protocols for a host, but only so that a deploy can change one service after the other.
pub fn check_protocols(services: &[StackService], findings: &Findings) {
    let mut schemes: BTreeMap<SiteName, Scheme> = BTreeMap::new();
    for service in services {
        for HttpRoute { host, scheme, .. } in of_labels(&service.spec.labels) {
            if *schemes.entry(host.clone()).or_insert(scheme) != scheme {
                findings
                    .error(service.at, format!("the routes of {host} use both http and https; choose one"));
            }
        }
    }
}

/// Copies the certificate of each host to all its routes, so that the order in which services are deployed or removed does not matter.
pub fn share_certificates(services: &mut [StackService], findings: &Findings) {
    let secrets = secrets_by_host(services, findings);
    for (label, value) in services.iter_mut().flat_map(|service| &mut service.spec.labels) {
        if let Some(route) = of_label(label, value)
            && route.scheme == Scheme::Https
            && route.certificate.is_none()
            && let Some(secret) = secrets.get(&route.host)
        {
            *value = HttpRoute { certificate: Some(secret.clone()), ..route }.to_string();
        }
    }
}

fn secrets_by_host(services: &[StackService], findings: &Findings) -> BTreeMap<SiteName, String> {
    let mut secrets: BTreeMap<SiteName, String> = BTreeMap::new();
    for service in services {
        for HttpRoute { host, certificate, .. } in of_labels(&service.spec.labels) {
            let Some(secret) = certificate else { continue };
            let first = secrets.entry(host.clone()).or_insert_with(|| secret.clone());
            if *first != secret {
                let text = format!(
                    "the routes of {host} name two certificates, \"{first}\" and \"{secret}\"; choose one"
                );
                findings.error(service.at, text);
            }
        }
    }
    secrets
}

fn read_route(item: &Node, scope: &Scope<'_>, findings: &Findings) -> Option<HttpRoute> {
    let parsed = match &item.value {
        Value::Map(_) => Fields::read_all(item, &keys::ROUTE, findings, long_form),
        _ => short_form(fields::text(item, findings)?.trim()),
    };
    let mut route = parsed.map_err(|text| findings.error(item.at, text)).ok()?;
    for secret in route.secrets_mut() {
        *secret = file_uses::resolve(SecretOrConfigKind::Secret, secret, item.at, scope, findings)?;
    }
    Some(route)
}

fn long_form(fields: &Fields<'_>) -> Result<HttpRoute, String> {
    let value = |key: &'static str| match key {
        "strip_path" => fields.flag(key).map(|flag| flag.to_string()),
        // A forgotten value must not leave the route open.
        "basic_auth" => fields.text(key).or_else(|| fields.has_key(key).then(String::new)),
        _ => fields.text(key),
    };
    let pairs: Vec<(&str, String)> =
        ROUTE_KEYS.into_iter().filter_map(|key| Some((key, value(key)?))).collect();
    HttpRoute::from_keys(pairs.iter().map(|(key, value)| (*key, value.trim())))
        .map_err(|error| format!("invalid route: {error}"))
}

fn short_form(text: &str) -> Result<HttpRoute, String> {
    text.parse::<HttpRoute>().map_err(|error| {
        let reason = explain_port(text).map_or_else(|| error.to_string(), str::to_owned);
        format!("invalid route {text:?}: {reason}")
    })
}

/// Uncloud also publishes plain ports under `x-ports`, and chooses a host name if there is none.
fn explain_port(text: &str) -> Option<&'static str> {
    let host = text.split([':', '/']).next().unwrap_or_default();
    if ["@host", "/tcp", "/udp"].iter().any(|suffix| text.ends_with(suffix)) {
        Some("`x-ports` takes only HTTP routes; publish a TCP or UDP port under `ports`")
    } else if host.bytes().all(|byte| byte.is_ascii_digit()) {
        Some(
            "it has no host name; add one, as in shop.example.com:8000/https, or publish the port under `ports`",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use crate::Stack;
    use crate::tests::{errors, load, notes, one};

    fn labels(stack: &Stack) -> Vec<String> {
        let labels = stack.services[0].spec.labels.iter();
        labels
            .filter_map(|(key, value)| Some(format!("{} {value}", key.strip_prefix("swarm.route.")?)))
            .collect()
    }

    #[test]
    fn entries_become_labels_with_free_numbers() {
        let stack = one(
            "services: {web: {image: a, deploy: {labels: {swarm.route.1: 'old.test:1'}}, x-ports: [\
             '${B}.test:8000', {host: a.test, path: /api/, target: 9000, strip_path: yes, certificate: tls}]}}\n\
             secrets: {tls: {file: ./s1}}",
        );
        let api = "2 host=a.test,path=/api,target=9000,strip_path=true,certificate=shop_tls";
        assert_eq!(labels(&stack), ["0 host.test:8000/https", "1 old.test:1", api]);
        assert_eq!(stack.files[0].name, "shop_tls");
        assert!(stack.services[0].spec.task.container.secrets.is_empty());
    }

    #[test]
    fn routes_of_a_host_share_one_certificate() {
        let file = |more: &str| {
            format!(
                "services: {{a: {{image: a, x-ports: [{{host: a.test, target: 1, {more}}}]}}, \
                 b: {{image: b, x-ports: [{{host: a.test, path: /b, target: 1, certificate: tls}}]}}}}\n\
                 secrets: {{tls: {{file: ./s1}}, other: {{file: ./s1}}}}"
            )
        };
        assert_eq!(labels(&one(&file("path: /"))), ["0 host=a.test,target=1,certificate=shop_tls"]);
        assert!(errors(&file("certificate: other")).contains("name two certificates"));
    }

    #[test]
    fn host_with_both_protocols_is_rejected() {
        let file = "services: {a: {image: a, x-ports: ['a.test:1/http']}, \
                    b: {image: b, x-ports: [{host: a.test, path: /b, target: 1}]}}";
        assert!(errors(file).contains("both http and https"));
    }

    #[test]
    fn later_file_replaces_the_route_with_the_same_host_and_path() {
        let first = "services: {web: {image: a, x-ports: ['a.test:1', {host: a.test, path: /b, target: 2}]}}";
        let second = "services: {web: {x-ports: [{host: A.test, path: /, target: 3}, 'c.test:4/http']}}";
        let stack = load(&[("first.yml", first), ("second.yml", second)]).unwrap();
        assert_eq!(labels(&stack), ["0 a.test:3/https", "1 host=a.test,path=/b,target=2", "2 c.test:4/http"]);
    }

    #[test]
    fn later_file_keeps_a_login_unless_it_resets_it() {
        let first = "services: {web: {image: a, x-ports: [{host: a.test, target: 1, basic_auth: u}]}}\nsecrets: {u: {file: ./s1}}";
        for (routes, expected) in [
            ("['a.test:2']", "0 host=a.test,target=2,basic_auth=shop_u"),
            ("[{host: a.test, target: 2}]", "0 host=a.test,target=2,basic_auth=shop_u"),
            ("[{host: a.test, target: 2, basic_auth: !reset null}]", "0 a.test:2/https"),
            ("!override ['a.test:2']", "0 a.test:2/https"),
        ] {
            let second = format!("services: {{web: {{x-ports: {routes}}}}}");
            assert_eq!(labels(&load(&[("first.yml", first), ("second.yml", &second)]).unwrap()), [expected]);
        }
    }

    #[test]
    fn invalid_entry_is_rejected_with_its_line() {
        for (entries, expected) in [
            ("'53:5353/udp@host'", "publish a TCP or UDP port under `ports`"),
            ("'8000/https'", "it has no host name"),
            ("'${EMPTY}:8000/https'", "it has no host name"),
            ("{host: a.test}", "a route needs a target"),
            ("{host: a.test, targt: 1}", "did you mean target?"),
            ("{host: a.test, port: 1}", "did you mean target?"),
            ("{host: a.test, target: 1, certificate: tls}", "secret \"tls\" is not defined"),
            ("{host: a.test, target: 1, basic_auth: users}", "secret \"users\" is not defined"),
            ("{host: a.test, target: 1, basic_auth: }", "must be the name of a secret"),
            ("{host: a.test, target: 1, basic_auth: '${EMPTY}'}", "must be the name of a secret"),
            ("{host: a.test, target: 1, basicauth: users}", "did you mean basic_auth?"),
            ("'a.test:1', 'A.test:2'", "route \"a.test\" is defined twice"),
        ] {
            let text = errors(&format!("services:\n  web:\n    image: a\n    x-ports: [{entries}]"));
            assert!(text.starts_with("compose.yml:4:") && text.contains(expected), "{text}");
        }
    }

    #[test]
    fn near_miss_gets_a_note_unless_it_defines_an_anchor() {
        for (top, service, is_noted) in [
            ("", "x-port: ['a.test:1']", true),
            ("", "deploy: {x-ports: ['a.test:1']}", true),
            ("x-ports: ['a.test:1']", "", true),
            ("x-ports: &p ['a.test:1']", "x-port: *p", true),
            ("x-ports: &p ['80:80']", "ports: *p", false),
            ("x-ports: {web: &p ['80:80']}", "ports: *p, x-hosts: a", false),
        ] {
            let text = notes(&one(&format!("{top}\nservices: {{web: {{image: a, {service}}}}}")));
            assert_eq!(text.contains("HTTP routes belong"), is_noted, "{top} {service}: {text}");
        }
    }
}
