//! Mounts secrets and configs into a container.

use super::engine::HostConfig;
use super::{ContainerFile, RequestError};
use alloc::format;
use swarm_spec::{Mount, MountType};

pub fn add_file_mounts(host: &mut HostConfig, files: &[ContainerFile]) -> Result<(), RequestError> {
    for ContainerFile { source, target, needs_label } in files.iter().cloned() {
        if !needs_label {
            let kind = Some(MountType::Bind);
            host.mounts.push(Mount { kind, source, target, read_only: true, ..Mount::default() });
        } else if let Some(path) = [&source, &target].into_iter().find(|path| path.contains(':')) {
            return Err(RequestError::CannotLabel(path.clone()));
        } else {
            // The engine relabels only `Binds`. With `Z`, the file gets this container's own label, so no other container can read it.
            host.binds.push(format!("{source}:{target}:ro,Z"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn file_that_needs_a_label_is_relabeled_by_the_engine_or_rejected() {
    let file =
        |target: &str| [ContainerFile { source: "/run/0".into(), target: target.into(), needs_label: true }];
    let mut host = HostConfig::default();
    add_file_mounts(&mut host, &file("/etc/key")).unwrap();
    assert_eq!(host.binds, ["/run/0:/etc/key:ro,Z"]);
    assert!(host.mounts.is_empty());
    assert_eq!(add_file_mounts(&mut host, &file("/a:b")), Err(RequestError::CannotLabel("/a:b".into())));
}
