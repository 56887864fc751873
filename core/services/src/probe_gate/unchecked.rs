//! Predicts when an update can find out no more about a new version than that it listens.

use super::probe::checks_regressions;
use super::usual_ports::is_usual_for_https;
use crate::CheckCommand;
use alloc::vec::Vec;
use swarm_model::{Protocol, PublishedPort, Serving, StartStatus, StoredSpec};
use swarm_spec::TaskTemplate;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unchecked {
    /// The program has not responded to any request.
    AllPorts,
    /// This published port is one for HTTPS, and has responded to no request. Plain HTTP on another port often only redirects to it.
    HttpsPort(u16),
}

impl Unchecked {
    /// For an update from `before` to `after`. `running` are the reports of the tasks that run now.
    pub fn of(before: &StoredSpec, after: &StoredSpec, running: &[&StartStatus]) -> Option<Self> {
        let has_check_of_image =
            declares_check(before).is_none() && running.iter().all(|start| start.has_health_check);
        if declares_check(after).unwrap_or(has_check_of_image) || !checks_regressions(&after.labels) {
            return None;
        }
        let mut served = Serving::default();
        for start in running {
            served.add(&start.serves);
        }
        let open = Vec::from_iter(served.ports.iter().filter(|port| port.protocol == Protocol::Tcp));
        if !served.has_responded() && after.route_ports().is_empty() && (served.listens || !open.is_empty()) {
            return Some(Self::AllPorts);
        }
        let is_kept = |port: &PublishedPort| after.ports.iter().any(|own| own.target == port.target);
        let is_silent = |port: &PublishedPort| served.https_sites.iter().all(|site| site.port != port.target);
        let mut for_https =
            open.into_iter().filter(|port| is_usual_for_https(port.target, Some(port.published)));
        for_https.find(|port| is_kept(port) && is_silent(port)).map(|port| Self::HttpsPort(port.published))
    }
}

/// `None` if the spec leaves it to the image.
fn declares_check(spec: &StoredSpec) -> Option<bool> {
    let test = TaskTemplate::parse(&spec.template).unwrap_or_default().container.healthcheck.test;
    (!test.is_empty()).then(|| !CheckCommand::command_of(&test, &[]).is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read_service;
    use alloc::format;
    use swarm_model::HttpsSite;

    fn spec(test: &str) -> StoredSpec {
        let document = format!(
            r#"{{"TaskTemplate": {{"ContainerSpec": {{"Image": "a", "Healthcheck": {{"Test": [{test}]}}}}}},
                "EndpointSpec": {{"Ports": [{{"TargetPort": 7000, "PublishedPort": 443}}]}}}}"#
        );
        read_service(&document, None, &"web".parse().unwrap(), None, &|_| None).unwrap().spec
    }

    #[test]
    fn health_check_of_the_new_version_counts_wherever_it_comes_from() {
        const OWN: &str = r#""CMD", "true""#;
        let is_checked = |before, after, has_health_check| {
            let serves = Serving { listens: true, ..Serving::default() };
            let start = StartStatus { serves, has_health_check, ..StartStatus::default() };
            Unchecked::of(&spec(before), &spec(after), &[&start]).is_none()
        };
        assert!(is_checked("", "", true) && is_checked("", OWN, false));
        assert!(
            !is_checked("", "", false) && !is_checked(OWN, "", true) && !is_checked("", r#""NONE""#, true)
        );
    }

    #[test]
    fn plain_http_does_not_vouch_for_a_port_for_https() {
        let unchecked = |start: &StartStatus| Unchecked::of(&spec(""), &spec(""), &[start]);
        let mut start = StartStatus::default();
        assert_eq!(unchecked(&start), None);
        start.serves.ports.insert(PublishedPort { protocol: Protocol::Tcp, published: 443, target: 7000 });
        assert_eq!(unchecked(&start), Some(Unchecked::AllPorts));
        start.serves.http_ports.insert(80);
        assert_eq!(unchecked(&start), Some(Unchecked::HttpsPort(443)));
        start.serves.https_sites.insert(HttpsSite { host: None, port: 7000 });
        assert_eq!(unchecked(&start), None);
    }
}
