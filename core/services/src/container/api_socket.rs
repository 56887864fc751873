//! Chooses the Docker API socket that a container gets.

use super::Host;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_model::has_read_socket;
use swarm_spec::{Mount, MountType};

const DEFAULT_PATH: &str = "/var/run/docker.sock";

pub fn mount(mounts: &mut Vec<Mount>, service_labels: &BTreeMap<String, String>, host: &Host) {
    if has_read_socket(service_labels) {
        mount_read_only(mounts, host);
    } else if !host.docker_socket.is_empty() {
        for mount in mounts.iter_mut().filter(|mount| is_engine_socket(&mount.source)) {
            mount.source.clone_from(&host.docker_socket);
        }
    }
}

/// Also replaces the service's own mounts of a Docker socket, so that a forgotten one does not keep full access.
fn mount_read_only(mounts: &mut Vec<Mount>, host: &Host) {
    let socket_at = |target: &str| Mount {
        kind: Some(MountType::Bind),
        source: host.read_socket.clone(),
        target: target.into(),
        read_only: true,
        ..Mount::default()
    };
    for mount in mounts.iter_mut() {
        let is_full_socket = !mount.source.is_empty() && mount.source == host.docker_socket;
        if is_full_socket || is_engine_socket(&mount.source) || is_engine_socket(&mount.target) {
            *mount = socket_at(&mount.target);
        }
    }
    if !mounts.iter().any(|mount| mount.source == host.read_socket) {
        mounts.push(socket_at(DEFAULT_PATH));
    }
}

fn is_engine_socket(path: &str) -> bool {
    matches!(path, DEFAULT_PATH | "/run/docker.sock")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::tests::host;
    use crate::document::tests::read;
    use crate::is_same_container;
    use alloc::format;
    use serde_json::{Value, json};

    fn with_label(binds: &[(&str, &str)]) -> Vec<String> {
        let bind = |&(source, target): &(&str, &str)| Mount {
            source: source.into(),
            target: target.into(),
            ..Mount::default()
        };
        let mut mounts: Vec<Mount> = binds.iter().map(bind).collect();
        mount(&mut mounts, &[("swarm.socket".into(), "read".into())].into(), &host());
        mounts.iter().map(|mount| format!("{}:{}", mount.source, mount.target)).collect()
    }

    #[test]
    fn label_adds_the_read_only_socket_or_replaces_the_full_one() {
        assert_eq!(with_label(&[("/a", "/b")]), ["/a:/b", "/run/swarmd/read/api:/var/run/docker.sock"]);
        for source in ["/var/run/docker.sock", "/run/docker.sock", "/run/swarmd/docker.sock"] {
            assert_eq!(with_label(&[(source, "/api")]), ["/run/swarmd/read/api:/api"]);
        }
        assert_eq!(
            with_label(&[("/srv/engine", "/run/docker.sock")]),
            ["/run/swarmd/read/api:/run/docker.sock"]
        );
    }

    #[test]
    fn label_replaces_containers_and_a_misplaced_one_is_rejected() {
        let service = |labels: Value, of_container: Value| {
            let container = json!({ "Image": "proxy", "Labels": of_container });
            read(&json!({ "Labels": labels, "TaskTemplate": { "ContainerSpec": container } }))
        };
        let labeled = service(json!({ "swarm.socket": "read" }), json!({})).unwrap();
        assert!(!labeled.has_host_rights);
        assert!(!is_same_container(&labeled, &service(json!({}), json!({})).unwrap()));
        assert!(service(json!({ "swarm.socket": "ro" }), json!({})).is_err());
        assert!(service(json!({}), json!({ "swarm.socket": "read" })).is_err());
    }
}
