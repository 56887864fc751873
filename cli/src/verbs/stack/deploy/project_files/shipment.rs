//! The packed files of one deploy, and their upload.

use super::look_at;
use crate::client::Client;
use crate::error::CliError;
use crate::render::words::binary_size;
use crate::stdio::say;
use crate::verbs::image::{Export, push_export, unlinked_file};
use crate::verbs::stack::deploy::identity_files::has_identity;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use swarm_images::project_files::{MountPoint, Packed, Sealed, pack};
use swarm_model::{ImageRef, Platform};
use swarm_proto::v1;
use swarm_spec::{BindCopy, FilesKey, Mount, MountType, ProjectFiles, ServiceSpec};
use swarm_stack::project_mounts::{ClientPath, OnClient, ProjectMount};
use swarm_stack::{Stack, StackService};

#[derive(Default)]
pub struct Shipment {
    /// By the name of the service and the target.
    mounts: BTreeMap<(String, String), ProjectFiles>,
    /// Likewise. `None` drops the copy that the service has.
    copies: BTreeMap<(String, String), Option<BindCopy>>,
    /// Each with the name of its image.
    archives: BTreeMap<ImageRef, (String, Export)>,
    notes: Vec<String>,
}

impl Shipment {
    /// The error is a message.
    pub(super) fn add(
        &mut self,
        stack: &str,
        mount: &ProjectMount<'_>,
        deployed: Option<&ServiceSpec>,
    ) -> Result<(), String> {
        let failed = |cause: String| format!("cannot ship {}: {cause}", mount.path.name);
        let packed = pack_mount(mount).map_err(failed)?;
        self.notes.push(describe(mount, &packed));
        let files = self.store(stack, mount.path, packed, deployed).map_err(failed)?;
        self.mounts.insert(key_of(mount), files);
        Ok(())
    }

    /// For a mount that stays a bind mount. The error is the cause.
    pub(super) fn add_copy(
        &mut self,
        stack: &str,
        mount: &ProjectMount<'_>,
        deployed: Option<&ServiceSpec>,
    ) -> Result<(), String> {
        let ClientPath { name, absolute, target, .. } = mount.path;
        let files = self.store(stack, mount.path, pack_mount(mount)?, deployed)?;
        let copy = BindCopy { source: absolute.clone(), target: target.clone(), files };
        let note = format!("backups get a copy of {name} as it is now, so deploy again after you edit it");
        if !deployed.is_some_and(|spec| spec.bind_copies().contains(&copy)) && !self.notes.contains(&note) {
            self.notes.push(note);
        }
        self.copies.insert(key_of(mount), Some(copy));
        Ok(())
    }

    pub(super) fn drop_copy(&mut self, mount: &ProjectMount<'_>) {
        self.copies.insert(key_of(mount), None);
    }

    fn store(
        &mut self,
        stack: &str,
        path: &ClientPath,
        packed: Packed,
        deployed: Option<&ServiceSpec>,
    ) -> Result<ProjectFiles, String> {
        let sealed = self.seal(packed.archive, path, deployed).map_err(|e| e.to_string())?;
        self.keep(stack, path, sealed).map_err(|e| format!("cannot write a temporary file: {e}"))
    }

    /// Unchanged files get the image that the service has, so that its tasks stay. Otherwise services share one.
    fn seal(
        &self,
        archive: Vec<u8>,
        path: &ClientPath,
        deployed: Option<&ServiceSpec>,
    ) -> io::Result<Sealed> {
        let current = deployed.into_iter().flat_map(|spec| spec.task.project_files());
        let current = current.filter(|(target, _)| *target == path.target).map(|(_, files)| files);
        let copies = deployed.into_iter().flat_map(ServiceSpec::bind_copies);
        let copied = copies.filter(|copy| copy.target == path.target).map(|copy| copy.files);
        let packed = self.mounts.values().chain(self.copies.values().flatten().map(|copy| &copy.files));
        let mut known = current.chain(copied).chain(packed.filter(|files| files.path == path.name).cloned());
        let same = known.find_map(|files| Sealed::again(&archive, files.key.0, files.image.config()));
        same.map_or_else(|| Sealed::new(archive), Ok)
    }

    fn keep(
        &mut self,
        stack: &str,
        path: &ClientPath,
        Sealed { key, layer, image }: Sealed,
    ) -> io::Result<ProjectFiles> {
        let name = format!("files-{}", path.name.trim_start_matches(['.', '/']));
        let reference = ImageRef::new(Some(stack), &name, image.config.digest);
        if let Entry::Vacant(entry) = self.archives.entry(reference.clone()) {
            let mut file = unlinked_file()?;
            file.write_all(&layer)?;
            entry.insert((name, Export::of_archive(file, image)));
        }
        Ok(ProjectFiles { image: reference, key: FilesKey(key), path: path.name.clone() })
    }

    pub(super) fn replace_mounts(&self, stack: &mut Stack) {
        for service in &mut stack.services {
            for mount in &mut service.spec.task.container.mounts {
                if let Some(files) = self.mounts.get(&(service.name.clone(), mount.target.clone())) {
                    *mount = files.mounted_at(&mount.target);
                }
            }
        }
    }

    /// Call this when the mounts are final. A bind mount that this deploy has not looked at keeps its copy.
    pub(super) fn set_copies(&self, stack: &mut Stack, deployed: &BTreeMap<String, ServiceSpec>) {
        for StackService { name, spec, .. } in &mut stack.services {
            let mut copies = deployed.get(name).map(ServiceSpec::bind_copies).unwrap_or_default();
            copies.retain(|copy| !self.copies.contains_key(&(name.clone(), copy.target.clone())));
            let own = self.copies.iter().filter(|((service, _), _)| service == name);
            copies.extend(own.filter_map(|(_, copy)| copy.clone()));
            spec.set_bind_copies(copies);
        }
    }

    pub fn print_notes(&self) {
        self.notes.iter().for_each(|note| say(&format!("note: {note}")));
    }

    pub fn references(&self) -> impl Iterator<Item = ImageRef> {
        self.archives.keys().cloned()
    }

    /// The records that the upload will create.
    pub fn planned(&self, stack: &str) -> Vec<v1::PlannedImage> {
        let Platform { os, architecture } = Platform::of_project_files();
        let record = v1::PlannedImage { reference: String::new(), stack: stack.to_owned(), os, architecture };
        self.references()
            .map(|image| v1::PlannedImage { reference: image.to_string(), ..record.clone() })
            .collect()
    }

    pub async fn upload(&self, client: &Client, stack: &str) -> Result<(), CliError> {
        for (name, archive) in self.archives.values() {
            let pushed = push_export(client, archive, stack, name).await;
            pushed.map_err(|e| {
                e.with_context("no service was changed, because the upload of project files failed")
            })?;
        }
        Ok(())
    }
}

fn key_of(mount: &ProjectMount<'_>) -> (String, String) {
    (mount.service.name.clone(), mount.path.target.clone())
}

/// The error is the cause.
fn pack_mount(ProjectMount { service, path, .. }: &ProjectMount<'_>) -> Result<Packed, String> {
    let source = resolve(path).map_err(|e| e.to_string())?;
    let packed = pack(&source, &mount_points(&service.spec, &path.target)).map_err(|e| e.to_string())?;
    // Mounting the file itself is deliberate.
    match packed.files.iter().find(|file| **file != source && has_identity(file)) {
        Some(file) => {
            Err(format!("it contains the identity file {}; move that file elsewhere", file.display()))
        }
        None => Ok(packed),
    }
}

/// Follows the symbolic links in the path itself, as a bind mount would.
fn resolve(path: &ClientPath) -> io::Result<PathBuf> {
    let real = Path::new(&path.absolute).canonicalize()?;
    if real.starts_with(Path::new(&path.boundary).canonicalize()?) {
        return Ok(real);
    }
    let place = real.display();
    Err(io::Error::other(format!(
        "a symbolic link leads out of the project, to {place}; copy the files into the project"
    )))
}

/// The targets of the service's other mounts, secrets and configs below `directory`.
fn mount_points(spec: &ServiceSpec, directory: &str) -> BTreeMap<PathBuf, MountPoint> {
    let container = &spec.task.container;
    let secrets = container.secrets.iter().map(|secret| Path::new("/run/secrets").join(&secret.file.name));
    let configs = container.configs.iter().map(|config| Path::new("/").join(&config.file.name));
    let files = secrets.chain(configs).map(|target| (target, MountPoint::File));
    let mounts = container.mounts.iter().map(|mount| (PathBuf::from(&mount.target), mount_point(mount)));
    let below = files
        .chain(mounts)
        .filter_map(|(target, kind)| Some((target.strip_prefix(directory).ok()?.to_owned(), kind)));
    below.filter(|(path, _)| !path.as_os_str().is_empty()).collect()
}

fn mount_point(mount: &Mount) -> MountPoint {
    let is_file = mount.kind == Some(MountType::Bind) && look_at(&mount.source) == OnClient::File;
    if is_file { MountPoint::File } else { MountPoint::Directory }
}

fn describe(ProjectMount { service, path, is_read_only, .. }: &ProjectMount<'_>, packed: &Packed) -> String {
    let ClientPath { name, target, .. } = path;
    let size = binary_size(packed.bytes);
    let omitted = if Path::new(&path.absolute).join(".git").exists() { ", without .git" } else { "" };
    let access = if *is_read_only { "" } else { ", where it is read-only" };
    format!("{name} ({size}{omitted}) is shipped to {target} of service \"{}\"{access}", service.name)
}
