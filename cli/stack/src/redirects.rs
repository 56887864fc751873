//! Rejects redirects that form a loop within a stack.

use crate::fields::Findings;
use crate::route_labels::of_labels;
use crate::stack::StackService;
use std::collections::BTreeMap;
use swarm_model::{HttpRoute, RouteAction, SiteName};

/// Longer loops are not found. The limit bounds the work for a huge file.
const MAX_REDIRECTS: usize = 20;

/// The action of each route, by host and by path without a final slash.
type Actions = BTreeMap<SiteName, BTreeMap<String, RouteAction>>;

/// Reports only the first loop.
pub fn check_loops(services: &[StackService], findings: &Findings) {
    let mut actions = Actions::new();
    for HttpRoute { host, path, action, .. } in
        services.iter().flat_map(|service| of_labels(&service.spec.labels))
    {
        actions.entry(host).or_default().insert(path.trim_end_matches('/').to_owned(), action);
    }
    for service in services {
        if let Some(chain) = of_labels(&service.spec.labels).find_map(|route| loop_from(&route, &actions)) {
            return findings.error(service.at, format!("the redirects form a loop: {chain}"));
        }
    }
}

/// Follows a request for the route's own path, which a redirect keeps.
fn loop_from(route: &HttpRoute, actions: &Actions) -> Option<String> {
    let mut host = &route.host;
    let mut chain = vec![host.as_str()];
    for _ in 0..MAX_REDIRECTS {
        let RouteAction::Redirect { to } = action_for(&route.path, actions.get(host)?)? else { return None };
        host = to;
        chain.push(host.as_str());
        if *host == route.host {
            return Some(chain.join(" → "));
        }
    }
    None
}

/// The route with the longest matching path decides.
fn action_for<'a>(path: &str, of_host: &'a BTreeMap<String, RouteAction>) -> Option<&'a RouteAction> {
    let mut prefixes = std::iter::successors(Some(path), |prefix| Some(prefix.rsplit_once('/')?.0));
    prefixes.find_map(|prefix| of_host.get(prefix))
}

#[cfg(test)]
mod tests {
    use crate::tests::{errors, one};

    #[test]
    fn redirects_are_rejected_only_if_a_request_comes_back() {
        let file = |more: &str| {
            format!(
                "services: {{a: {{image: a, x-ports: [{{host: a.test, path: /x, redirect_to: b.test}}]}}, \
                 b: {{image: b, x-ports: [{{host: b.test, redirect_to: a.test}}, {more}]}}}}"
            )
        };
        assert!(errors(&file("'c.test:1'")).contains("loop: a.test → b.test → a.test"));
        assert_eq!(one(&file("{host: b.test, path: /x, target: 1}")).services.len(), 2);
    }
}
