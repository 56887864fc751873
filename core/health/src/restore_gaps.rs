//! Finds what services use on their nodes and no backup has. `unprotected_note` covers the named volumes.
//!
//! These are notes, because another tool may back up a path, and the files may be a cache.

use crate::commands::push_image;
use crate::listing::name_some;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use swarm_model::{DataStatus, Escaped, ImageRef};
use swarm_spec::{HostDirectory, ServiceSpec, image, is_scratch, is_within};

const MAX_NAMED: usize = 10;

#[derive(Debug, Default)]
pub struct RestoreGaps {
    host_paths: BTreeSet<String>,
    /// The backups have a copy of these, but a container may have written since.
    writable_files: BTreeSet<String>,
    anonymous_volumes: BTreeSet<String>,
    images: BTreeSet<String>,
}

impl RestoreGaps {
    /// `shares`: where the service's nodes have mounted the file systems of other hosts, which outlast a node.
    pub fn add_service(&mut self, spec: &ServiceSpec, shares: &[&str]) {
        let copies = spec.bind_copies();
        for mount in &spec.task.container.mounts {
            let Some(HostDirectory { path, .. }) =
                HostDirectory::of(mount).filter(HostDirectory::needs_backup)
            else {
                continue;
            };
            if shares.iter().any(|share| is_within(&path, share)) {
                continue;
            }
            if !copies.iter().any(|copy| copy.is_of(mount)) {
                self.host_paths.insert(of_service(&path, &spec.name));
            } else if !mount.read_only {
                self.writable_files.insert(of_service(&path, &spec.name));
            }
        }
        // A manager adds the digest when a registry knows the tag.
        let is_unconfirmed = |name: &&str| !ImageRef::is_meant_by(name) && image::digest(name).is_none();
        self.images.extend(Some(spec.task.container.image.as_str()).filter(is_unconfirmed).map(String::from));
    }

    pub fn add_task(&mut self, service: &str, found: &DataStatus) {
        let targets = found.written_volumes().iter().map(|volume| &volume.target);
        let written = targets.filter(|target| !is_scratch(target) && !found.unchanged_paths.contains(target));
        self.anonymous_volumes.extend(written.map(|target| of_service(target, service)));
    }

    pub fn notes(&self) -> Vec<String> {
        let notes = [
            note(
                "no backup has these host paths, so a restore would lack them",
                &self.host_paths,
                "keep data in a volume with x-backup, deploy a project again to back up its read-only files, or copy the paths yourself",
            ),
            note(
                "the backups have these writable files only as they were at the last deploy",
                &self.writable_files,
                "add :ro if the service only reads them, or keep them in a volume with x-backup",
            ),
            note(
                "no backup has these anonymous volumes, so a restore would lack their files",
                &self.anonymous_volumes,
                "to keep such data, mount a named volume with x-backup at that path",
            ),
            note(
                "no backup has these images, and no registry has confirmed them",
                &self.images,
                &format!(
                    "if one exists only on a node, upload it with `{}`, and deploy that",
                    push_image(None)
                ),
            ),
        ];
        notes.into_iter().flatten().collect()
    }
}

fn of_service(path: &str, service: &str) -> String {
    format!("{path:.200} ({service})")
}

fn note(what: &str, names: &BTreeSet<String>, advice: &str) -> Option<String> {
    let listed = name_some(names.iter().map(String::as_str), MAX_NAMED);
    (!names.is_empty()).then(|| Escaped(&format!("{what}: {listed}; {advice}")).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::{AnonymousVolume, Digest};
    use swarm_spec::{BindCopy, FilesKey, ProjectFiles};

    fn service(image: &str, mount: &str) -> ServiceSpec {
        let container = format!(r#"{{"Image": "{image}", "Mounts": [{{{mount}}}]}}"#);
        ServiceSpec::parse(&format!(r#"{{"Name": "web", "TaskTemplate": {{"ContainerSpec": {container}}}}}"#))
            .unwrap()
    }

    fn with_bind(source: &str, target: &str) -> ServiceSpec {
        service("a@sha256:0a", &format!(r#""Type": "bind", "Source": "{source}", "Target": "{target}""#))
    }

    fn notes(spec: &ServiceSpec) -> String {
        let mut gaps = RestoreGaps::default();
        gaps.add_service(spec, &["/mnt/nas"]);
        gaps.notes().concat()
    }

    #[test]
    fn host_path_is_named_unless_a_new_server_has_it_too() {
        for path in ["/srv/shop/data", "/etc/letsencrypt", "/srv/{{.Task.Slot}}"] {
            assert!(notes(&with_bind(path, "/d")).contains(&format!("lack them: {path} (web);")), "{path}");
        }
        for path in "/ /var/run/docker.sock /etc/localtime /proc /sys/fs /dev/dri /lib/modules /var/log/nginx /mnt/nas/a".split(' ') {
            assert_eq!(notes(&with_bind(path, "/d")), "", "{path}");
        }
        assert_eq!(notes(&with_bind("/srv/shop/logs", "/var/log/nginx")), "");
        let device = r#""VolumeOptions": {"DriverConfig": {"Options": {"o": "bind", "device": "/srv/db"}}}"#;
        let volume = format!(r#""Type": "volume", "Source": "db", "Target": "/d", {device}"#);
        assert!(notes(&service("a@sha256:0a", &volume)).contains("/srv/db (web)"));
    }

    #[test]
    fn copied_file_is_named_only_if_it_is_writable() {
        let image = ImageRef::new(None, "a", Digest([1; 32]));
        let files = ProjectFiles { image, key: FilesKey([2; 32]), path: "./a".into() };
        let mut spec = with_bind("/srv/a", "/a");
        spec.set_bind_copies([BindCopy { source: "/srv/a".into(), target: "/a".into(), files }].into());
        assert!(notes(&spec).contains("at the last deploy: /srv/a (web);"));
        spec.task.container.mounts[0].read_only = true;
        assert_eq!(notes(&spec), "");
    }

    #[test]
    fn image_that_no_registry_has_confirmed_is_named() {
        assert!(notes(&service("shop:1", r#""Type": "tmpfs""#)).contains("confirmed them: shop:1;"));
    }

    #[test]
    fn anonymous_volume_is_named_once_it_has_data_of_its_own() {
        let volume = |target: &str| AnonymousVolume { name: "0a".into(), target: target.into() };
        let found = DataStatus {
            anonymous_volumes: ["/db", "/app/cache", "/seed"].map(volume).into(),
            unchanged_paths: ["/seed".into()].into(),
            ..DataStatus::default()
        };
        let mut gaps = RestoreGaps::default();
        gaps.add_task("web", &found);
        assert!(gaps.notes().concat().contains("their files: /db (web);"));
    }
}
