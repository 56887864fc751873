//! Reads the HTTP routes of a service from its labels.

use super::error::DocumentError;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::{HttpRoute, Labels, ROUTE_LABEL_PREFIX, routes_of_labels};
use swarm_spec::ServiceSpec;

/// `previous` is the spec that an update replaces.
pub fn accept(
    spec: &ServiceSpec,
    previous: Option<&ServiceSpec>,
    warnings: &mut Vec<String>,
) -> Result<Vec<HttpRoute>, DocumentError> {
    let routes = read(spec);
    match (&routes, previous) {
        // An older release has accepted these labels, and the service must remain updatable.
        (Err(error), Some(previous))
            if has_same_route_labels(&spec.labels, &previous.labels) && read(previous) == routes =>
        {
            warnings.push(format!("{error}; the service has no routes"));
            Ok(Vec::new())
        }
        _ => routes,
    }
}

fn read(spec: &ServiceSpec) -> Result<Vec<HttpRoute>, DocumentError> {
    let routes = routes_of_labels(&spec.labels).map_err(DocumentError::invalid)?;
    if spec.mode.is_job() && !routes.is_empty() {
        return Err(DocumentError::invalid("a job cannot have routes"));
    }
    let has_targets = routes.iter().any(|route| route.target().is_some());
    let mut networks = spec.task.networks.iter().map(|attachment| attachment.target.as_str());
    match networks.find(|network| has_targets && matches!(*network, "host" | "none")) {
        Some(network) => {
            Err(DocumentError::Invalid(format!("a route cannot reach a task on network \"{network}\"")))
        }
        None => Ok(routes),
    }
}

pub fn has_same_route_labels(a: &Labels, b: &Labels) -> bool {
    let is_route = |(key, _): &(&String, &String)| key.starts_with(ROUTE_LABEL_PREFIX);
    a.iter().filter(is_route).eq(b.iter().filter(is_route))
}

/// True for a label such as `swarm.routes.0`.
pub fn is_misspelled_route_label(key: &str) -> bool {
    let letters = key.to_ascii_lowercase().replace(['-', '_', '.'], "");
    let is_similar = ["swarmroute", "swarmdroute"].iter().any(|start| letters.starts_with(start));
    is_similar && !key.starts_with(ROUTE_LABEL_PREFIX)
}

#[cfg(test)]
mod tests {
    use crate::compare::is_same_container;
    use crate::document::tests::{accept, read};
    use alloc::string::ToString;
    use serde_json::{Value, json};

    fn labeled(key: &str, value: &str) -> Value {
        json!({ "Labels": { key: value }, "TaskTemplate": { "ContainerSpec": { "Image": "app" } } })
    }

    fn routed(route: &str) -> Value {
        labeled("swarm.route.0", route)
    }

    #[test]
    fn only_another_target_port_replaces_tasks() {
        let spec = |route| read(&routed(route)).unwrap();
        assert!(is_same_container(&spec("a.test:80"), &spec("host=b.test,path=/b,target=80")));
        assert!(!is_same_container(&spec("a.test:80"), &spec("a.test:81")));
    }

    #[test]
    fn route_that_cannot_work_is_rejected() {
        let (mut job, mut on_host, mut on_container) =
            (routed("a.test:80"), routed("a.test:80"), labeled("tier", "1"));
        job["Mode"] = json!({ "ReplicatedJob": {} });
        on_host["TaskTemplate"]["Networks"] = json!([{ "Target": "host" }]);
        on_container["TaskTemplate"]["ContainerSpec"]["Labels"] = json!({ "swarm.route.0": "a.test:80" });
        for (document, reason) in [
            (routed("a.test"), "expected HOST:PORT"),
            (job, "a job cannot have routes"),
            (on_host, "on network \"host\""),
            (on_container, "must be a service label"),
        ] {
            let message = read(&document).unwrap_err().to_string();
            assert!(message.contains(reason), "{message}");
        }
    }

    #[test]
    fn misspelled_route_label_gets_a_warning() {
        let accepted = accept(&labeled("swarm.routes.0", "a.test:80"), None).unwrap();
        assert!(accepted.warnings[0].contains("did you mean swarm.route.N"), "{:?}", accepted.warnings);
    }

    #[test]
    fn labels_from_an_older_release_take_effect_or_get_a_warning() {
        let update = |route: &str| {
            let mut older = read(&labeled("tier", "1")).unwrap();
            older.document = json!({ "Labels": { "swarm.route.0": route } }).to_string().into();
            accept(&routed(route), Some(&older)).unwrap()
        };
        assert_eq!(update("a.test:80").spec.routes.len(), 1);
        assert!(update("a.test").warnings[0].contains("has no routes"));
    }
}
