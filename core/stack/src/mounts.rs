//! Volumes and mounts, in the short and the long form.

use crate::fields::{Fields, Findings};
use crate::scope::Scope;
use crate::values;
use crate::yaml::{Node, Value};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use swarm_spec::{Mount, MountType, VolumeOptions};

pub fn read(item: &Node, scope: &Scope<'_>, findings: &Findings) -> Option<Mount> {
    let mount = match &item.value {
        Value::Text(text) => short(text),
        Value::Map(_) => long(item, findings)?,
        Value::Null | Value::List(_) => Mount::default(),
    };
    // A placeholder in braces may expand to the beginning of the path.
    if !mount.target.starts_with(['/', '{']) {
        findings.error(item.at, "a volume needs an absolute path in the container, as in data:/var/lib/data");
        return None;
    }
    resolve(mount, scope).map_err(|error| findings.error(item.at, error)).ok()
}

/// `[SOURCE:]TARGET[:OPTIONS]`
fn short(text: &str) -> Mount {
    let mut parts = text.splitn(3, ':');
    let (first, second, options) = (parts.next(), parts.next(), parts.next().unwrap_or_default());
    let (source, target) = match (first, second) {
        (Some(source), Some(target)) => (source, target),
        (only, _) => ("", only.unwrap_or_default()),
    };
    let kind = Some(if source.starts_with(['/', '.', '~']) { MountType::Bind } else { MountType::Volume });
    let mut mount = Mount { kind, source: source.to_owned(), target: target.to_owned(), ..Mount::default() };
    for option in options.split(',') {
        match option {
            "ro" => mount.read_only = true,
            "nocopy" => mount.volume.no_copy = true,
            "shared" | "rshared" | "slave" | "rslave" | "private" | "rprivate" => {
                mount.bind.propagation = option.to_owned();
            }
            // Other options are ignored: `rw` is the default, and services have no labels for SELinux.
            _ => {}
        }
    }
    mount
}

fn long(item: &Node, findings: &Findings) -> Option<Mount> {
    let fields = Fields::new(item, "volumes", findings);
    let kind = fields.text("type").unwrap_or_else(|| "volume".to_owned());
    let mut mount = Mount {
        kind: kind.parse().ok(),
        source: fields.text("source").unwrap_or_default(),
        target: fields.text("target").unwrap_or_default(),
        read_only: fields.flag("read_only").unwrap_or_default(),
        ..Mount::default()
    };
    fields.accept("consistency");
    if let Some(bind) = fields.take("bind") {
        let bind = Fields::new(bind, "bind", findings);
        mount.bind.propagation = bind.text("propagation").unwrap_or_default();
        bind.accept("create_host_path");
        bind.accept("selinux");
        bind.finish();
    }
    if let Some(volume) = fields.take("volume") {
        let volume = Fields::new(volume, "volume", findings);
        mount.volume.no_copy = volume.flag("nocopy").unwrap_or_default();
        mount.volume.subpath = volume.text("subpath").unwrap_or_default();
        volume.finish();
    }
    if let Some(tmpfs) = fields.take("tmpfs") {
        let tmpfs = Fields::new(tmpfs, "tmpfs", findings);
        mount.tmpfs.size_bytes = tmpfs.read("size", "a size, as 64M", values::bytes).unwrap_or_default();
        tmpfs.accept("mode");
        tmpfs.finish();
    }
    fields.finish();
    if !matches!(mount.kind, Some(MountType::Volume | MountType::Bind | MountType::Tmpfs)) {
        findings
            .error(item.at, format!("a mount of type {kind} is not supported: use volume, bind or tmpfs"));
        return None;
    }
    Some(mount)
}

/// Replaces the source by the volume's name or an absolute path, and keeps only the options for the mount's type.
fn resolve(given: Mount, scope: &Scope<'_>) -> Result<Mount, String> {
    let mut mount =
        Mount { kind: given.kind, target: given.target, read_only: given.read_only, ..Mount::default() };
    match (given.kind, given.source.as_str()) {
        (Some(MountType::Tmpfs), _) => mount.tmpfs = given.tmpfs,
        (Some(MountType::Bind), "") => {
            return Err("a bind mount needs source: the path on the host".to_owned());
        }
        (Some(MountType::Bind), path) => {
            (mount.source, mount.bind) = ((scope.inputs.absolute)(path), given.bind)
        }
        (_, "") => {}
        (_, key) => {
            let undefined = || format!("volume {key} is not defined: add it under volumes, as `{key}:`");
            let volume = scope.volumes.get(key).ok_or_else(undefined)?;
            let VolumeOptions { no_copy, subpath, .. } = given.volume;
            mount.source.clone_from(&volume.name);
            mount.volume = VolumeOptions { no_copy, subpath, ..volume.options.clone() };
            mount.show(&["VolumeOptions"]);
        }
    }
    Ok(mount)
}

/// `size_bytes`: 0 for the engine's default.
pub fn tmpfs(target: &str, size_bytes: u64) -> Mount {
    let mut mount = Mount { kind: Some(MountType::Tmpfs), target: target.to_owned(), ..Mount::default() };
    mount.tmpfs.size_bytes = size_bytes;
    mount
}
