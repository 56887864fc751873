//! Writes the mounts of a service.

use super::References;
use super::service::{Keys, keys, nonzero};
use serde_json::{Value as Json, json};
use swarm_spec::{BindOptions, Mount, MountType};

pub fn describe(mounts: &[Mount], service: &mut Keys, references: &mut References<'_>) {
    // The long syntax has no tmpfs options, and clients disagree on how to read its `mode`.
    let needs_short_syntax = |mount: &&Mount| {
        mount.kind == Some(MountType::Tmpfs) && (mount.tmpfs.mode > 0 || !mount.tmpfs.options.is_empty())
    };
    let (short_tmpfs_mounts, others): (Vec<_>, Vec<_>) = mounts.iter().partition(needs_short_syntax);
    service.put("tmpfs", short_tmpfs_mounts.into_iter().map(short_tmpfs).collect());
    let volumes = others.into_iter().map(|mount| {
        shipped(mount).or_else(|| short_bind(mount)).unwrap_or_else(|| long_mount(mount, references))
    });
    service.put("volumes", volumes.collect());
}

fn short_tmpfs(Mount { target, read_only, tmpfs, .. }: &Mount) -> String {
    let mut options: Vec<String> = tmpfs.options.iter().map(|option| option.join("=")).collect();
    options.extend(read_only.then(|| "ro".to_owned()));
    options.extend(nonzero(tmpfs.size_bytes).map(|size| format!("size={size}")));
    options.extend(nonzero(tmpfs.mode).map(|mode| format!("mode={mode:o}")));
    format!("{target}:{}", options.join(","))
}

fn shipped(mount: &Mount) -> Option<Json> {
    Some(format!("{}:{}:ro", mount.project_files()?.path, mount.target).into())
}

/// A bind mount that creates its source, in the short syntax if it fits. Docker's client rejects `create_host_path`.
fn short_bind(Mount { kind, source, target, read_only, bind, .. }: &Mount) -> Option<Json> {
    let has_plain_paths = source.starts_with('/') && !source.contains(':') && !target.contains(':');
    let fits = *kind == Some(MountType::Bind)
        && bind.create_mountpoint
        && has_plain_paths
        && recursive(bind).is_none();
    let access = if *read_only { "ro" } else { "rw" };
    let separator = if bind.propagation.is_empty() { "" } else { "," };
    fits.then(|| format!("{source}:{target}:{access}{separator}{}", bind.propagation).into())
}

fn recursive(bind: &BindOptions) -> Option<&'static str> {
    let words = [
        (bind.non_recursive, "disabled"),
        (bind.read_only_non_recursive, "writable"),
        (bind.read_only_force_recursive, "readonly"),
    ];
    words.into_iter().find_map(|(is_set, word)| is_set.then_some(word))
}

fn long_mount(mount: &Mount, references: &mut References<'_>) -> Json {
    let is_named_volume = mount.kind == Some(MountType::Volume) && !mount.source.is_empty();
    let source =
        if is_named_volume { references.volume(&mount.source, &mount.volume) } else { mount.source.clone() };
    keys([
        ("type", mount.kind.map(MountType::as_str).into()),
        ("source", source.into()),
        ("target", json!(mount.target)),
        ("read_only", mount.read_only.into()),
        (
            "bind",
            keys([
                ("propagation", json!(mount.bind.propagation)),
                ("recursive", recursive(&mount.bind).into()),
                ("create_host_path", mount.bind.create_mountpoint.into()),
            ]),
        ),
        ("volume", keys([("nocopy", mount.volume.no_copy.into()), ("subpath", json!(mount.volume.subpath))])),
        ("image", keys([("subpath", json!(mount.image.subpath))])),
        ("tmpfs", keys([("size", nonzero(mount.tmpfs.size_bytes).into())])),
    ])
}
