//! Mounts secrets, configs and project files into a container.

use super::engine::HostConfig;
use super::{ContainerFile, Relabel, RequestError};
use alloc::format;
use swarm_spec::{Mount, MountType};

pub fn add_file_mounts(host: &mut HostConfig, files: &[ContainerFile]) -> Result<(), RequestError> {
    // `files` has the unpacked project files, and the copies that stand in for bind mounts.
    host.mounts.retain(|mount| !mount.has_project_files());
    host.mounts.retain(|mount| files.iter().all(|file| !file.is_copy || file.target != mount.target));
    for ContainerFile { source, target, relabel, .. } in files.iter().cloned() {
        if relabel.is_none() {
            let kind = Some(MountType::Bind);
            host.mounts.push(Mount { kind, source, target, read_only: true, ..Mount::default() });
        } else if let Some(path) = [&source, &target].into_iter().find(|path| path.contains(':')) {
            return Err(RequestError::CannotLabel(path.clone()));
        } else {
            // The engine relabels only `Binds`.
            let option = if relabel == Some(Relabel::Shared) { 'z' } else { 'Z' };
            host.binds.push(format!("{source}:{target}:ro,{option}"));
        }
    }
    Ok(())
}

#[cfg(test)]
#[test]
fn file_that_needs_a_label_is_relabeled_by_the_engine_or_rejected() {
    let file = |target: &str| {
        [ContainerFile {
            source: "/run/0".into(),
            target: target.into(),
            relabel: Some(Relabel::Private),
            is_copy: false,
        }]
    };
    let mut host = HostConfig::default();
    add_file_mounts(&mut host, &file("/etc/key")).unwrap();
    assert_eq!(host.binds, ["/run/0:/etc/key:ro,Z"]);
    assert!(host.mounts.is_empty());
    assert_eq!(add_file_mounts(&mut host, &file("/a:b")), Err(RequestError::CannotLabel("/a:b".into())));
}
