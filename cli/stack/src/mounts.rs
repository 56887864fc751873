//! Volumes and mounts, in the short and long syntax.

use crate::client_path::{ClientPath, IfMissing};
use crate::fields::{self, Fields, Findings};
use crate::objects::Volume;
use crate::scope::Scope;
use crate::yaml::{Node, Value};
use crate::{At, keys, mode, tmpfs};
use std::collections::BTreeMap;
use swarm_spec::path::clean;
use swarm_spec::{BindOptions, ImageOptions, Mount, MountType, TmpfsOptions, VolumeOptions};

const SHM: &str = "/dev/shm";
const PROPAGATIONS: [&str; 6] = ["shared", "rshared", "slave", "rslave", "private", "rprivate"];

/// The mounts that `volumes`, `tmpfs` and `shm_size` describe.
pub fn read(service: &Fields<'_>, scope: &Scope<'_>) -> Vec<Mount> {
    let findings = service.findings;
    let mut listed = Vec::new();
    for item in service.items("volumes") {
        if let Some(mount) = volume(item, scope, findings) {
            listed.push((item.at, mount));
        }
    }
    for item in service.take("tmpfs").map(Node::items).unwrap_or_default() {
        if let Some(text) = fields::text(item, findings) {
            listed.push((item.at, tmpfs::read(&text, item.at, findings)));
        }
    }
    for (at, mount) in &listed {
        // A placeholder in braces may expand to the beginning of the path.
        if !mount.target.starts_with(['/', '{']) {
            findings.error(*at, "the mount target must be an absolute path, as in `data:/var/lib/data`");
        }
    }
    let mut mounts = last_for_each_target(listed.into_iter(), |mount| &mount.target, findings);
    if mounts.iter().any(|mount| mount.target.trim_end_matches('/') == SHM) {
        service.ignore("shm_size", "/dev/shm already has a mount");
    } else if let Some(size_bytes) = service.bytes("shm_size") {
        mounts.push(Mount {
            tmpfs: TmpfsOptions { size_bytes, ..TmpfsOptions::default() },
            ..tmpfs::at_path(SHM)
        });
    }
    mounts
}

/// Keeps the last item for each path in the container, as Compose does.
pub fn last_for_each_target<T: PartialEq>(
    items: impl Iterator<Item = (At, T)>,
    target: impl Fn(&T) -> &str,
    findings: &Findings,
) -> Vec<T> {
    let mut kept: Vec<(At, T)> = Vec::new();
    let mut index_by_target: BTreeMap<String, usize> = BTreeMap::new();
    for (at, item) in items {
        let path = target(&item).trim_end_matches('/').to_owned();
        let earlier = index_by_target.get(&path).and_then(|index| kept.get_mut(*index));
        let Some((earlier_at, earlier_item)) = earlier else {
            index_by_target.insert(path, kept.len());
            kept.push((at, item));
            continue;
        };
        if *earlier_item != item {
            findings.note(
                *earlier_at,
                format!("this entry has no effect: the entry on line {} has the same target", at.line),
            );
        }
        *earlier_at = at;
        *earlier_item = item;
    }
    kept.into_iter().map(|(_, item)| item).collect()
}

fn volume(item: &Node, scope: &Scope<'_>, findings: &Findings) -> Option<Mount> {
    let mount = match &item.value {
        Value::Map(_) => Fields::read_all(item, &keys::MOUNT, findings, long),
        _ => {
            findings.require_variables(item.at);
            short(&fields::text(item, findings)?, item.at, findings)
        }
    };
    let mount = mount.map_err(|error| findings.error(item.at, error)).ok()?;
    resolve(mount, item, scope, findings)
}

fn empty_source(at: At, findings: &Findings) -> String {
    match findings.empty_variable(at) {
        Some(name) => format!("the source of this mount is empty; set variable \"{name}\""),
        None => "the source of this mount is empty; specify a volume or a host path".to_owned(),
    }
}

/// `[SOURCE:]TARGET[:OPTIONS]`
fn short(text: &str, at: At, findings: &Findings) -> Result<Mount, String> {
    let (source, target, options) = match text.splitn(4, ':').collect::<Vec<_>>().as_slice() {
        ["", _, ..] => return Err(empty_source(at, findings)),
        &[target] => ("", target, ""),
        &[source, target] => (source, target, ""),
        &[source, target, options] => (source, target, options),
        _ => return Err("this mount has too many colons: expected SOURCE:TARGET[:OPTIONS]".to_owned()),
    };
    let is_bind = source.starts_with(['/', '.', '~']);
    let kind = Some(if is_bind { MountType::Bind } else { MountType::Volume });
    let mut mount = Mount { kind, source: source.to_owned(), target: target.to_owned(), ..Mount::default() };
    mount.bind.create_mountpoint = is_bind;
    for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
        match option {
            "ro" | "rw" => mount.read_only = option == "ro",
            "nocopy" if !is_bind => mount.volume.no_copy = true,
            _ if is_bind && PROPAGATIONS.contains(&option) => mount.bind.propagation = option.to_owned(),
            _ => findings.report_option(at, &keys::MOUNT_OPTIONS, option),
        }
    }
    Ok(mount)
}

fn long(fields: &Fields<'_>) -> Result<Mount, String> {
    for node in ["source", "target"].into_iter().filter_map(|key| fields.peek(key)) {
        fields.findings.require_variables(node.at);
    }
    let kind = fields.text("type").unwrap_or_else(|| "volume".to_owned());
    let mut mount = Mount {
        kind: kind.parse().ok(),
        target: fields.text("target").unwrap_or_default(),
        read_only: fields.flag("read_only").unwrap_or_default(),
        ..Mount::default()
    };
    match mount.kind {
        Some(MountType::Bind) => {
            mount.bind = fields.nested("bind", &keys::BIND, bind_options).unwrap_or_default()
        }
        Some(MountType::Volume) => {
            mount.volume = fields.nested("volume", &keys::VOLUME_MOUNT, volume_options).unwrap_or_default()
        }
        Some(MountType::Image) => {
            mount.image = fields.nested("image", &keys::IMAGE_MOUNT, image_options).unwrap_or_default()
        }
        Some(MountType::Tmpfs) => {
            mount.tmpfs = fields.nested("tmpfs", &keys::TMPFS, tmpfs_options).unwrap_or_default();
            return Ok(mount);
        }
        _ => return Err(format!("mount type \"{kind}\" is not supported; use volume, bind, tmpfs or image")),
    }
    if let Some(source) = fields.peek("source").filter(|source| source.as_text() == Some("")) {
        return Err(empty_source(source.at, fields.findings));
    }
    Ok(Mount { source: fields.text("source").unwrap_or_default(), ..mount })
}

fn bind_options(fields: &Fields<'_>) -> BindOptions {
    let one_of = |key, words: &[&str]| {
        fields
            .read(key, &words.join(", "), |text| {
                (text.is_empty() || words.contains(&text)).then(|| text.to_owned())
            })
            .unwrap_or_default()
    };
    let recursive = one_of("recursive", &["enabled", "disabled", "writable", "readonly"]);
    BindOptions {
        propagation: one_of("propagation", &PROPAGATIONS),
        // `docker compose config` writes the short syntax as `bind: {}`.
        create_mountpoint: fields.flag("create_host_path").unwrap_or(true),
        non_recursive: recursive == "disabled",
        read_only_non_recursive: recursive == "writable",
        read_only_force_recursive: recursive == "readonly",
        ..BindOptions::default()
    }
}

/// An unset variable is an error, because an empty subpath would mount the whole source.
fn subpath(fields: &Fields<'_>) -> String {
    if let Some(node) = fields.peek("subpath") {
        fields.findings.require_variables(node.at);
    }
    fields.text("subpath").unwrap_or_default()
}

fn image_options(fields: &Fields<'_>) -> ImageOptions {
    ImageOptions { subpath: subpath(fields), ..ImageOptions::default() }
}

fn volume_options(fields: &Fields<'_>) -> VolumeOptions {
    VolumeOptions {
        no_copy: fields.flag("nocopy").unwrap_or_default(),
        subpath: subpath(fields),
        labels: fields.labels("labels"),
        ..VolumeOptions::default()
    }
}

fn tmpfs_options(fields: &Fields<'_>) -> TmpfsOptions {
    TmpfsOptions {
        size_bytes: fields.bytes("size").unwrap_or_default(),
        mode: mode::of_tmpfs(fields).unwrap_or_default(),
        ..TmpfsOptions::default()
    }
}

/// Replaces the source by the volume's name or an absolute path.
fn resolve(mut mount: Mount, item: &Node, scope: &Scope<'_>, findings: &Findings) -> Option<Mount> {
    let at = item.at;
    match (mount.kind, mount.source.as_str()) {
        (Some(MountType::Bind), "") => {
            findings.error(at, "a bind mount requires `source`, the path on the host")
        }
        (Some(MountType::Bind), path) => {
            let must_exist = item.get("bind").is_some() && !mount.bind.create_mountpoint;
            // A CI job runs in a different directory each time, so a database would start on a new, empty one.
            if scope.is_remote && !path.starts_with('/') {
                mount.bind.create_mountpoint = false;
            }
            // A node that lacks a file or a socket would get a directory in its place. Only a directory exists with a slash appended.
            let is_file = (scope.inputs.exists)(path) && !(scope.inputs.exists)(&format!("{path}/"));
            if is_file {
                mount.bind.create_mountpoint = false;
            }
            // A node may lack the directories that a relative path passes through, such as that of the stack file.
            let absolute = (scope.inputs.absolute)(path);
            let source = if path.starts_with('/') { absolute } else { clean(&absolute) };
            let written = std::mem::replace(&mut mount.source, source);
            let project = (scope.inputs.absolute)("./");
            if let Some(mut path) = ClientPath::of(&mount, at, &written, &project) {
                if must_exist {
                    path.if_missing = IfMissing::Mistake;
                }
                scope.client_paths.borrow_mut().push(path);
            }
        }
        (Some(MountType::Image), "") => findings.error(at, "an image mount requires `source`, the image"),
        (Some(MountType::Image), _) | (_, "") => {}
        (_, key) => {
            let Some(Volume { name, options, locations, .. }) = scope.volumes.get(key) else {
                findings.error(
                    at,
                    format!(
                        "volume \"{key}\" is not defined; add `{key}:` under the top-level `volumes` key"
                    ),
                );
                return None;
            };
            // Each mount gets a copy of these texts, which counts toward the size limit of the stack.
            let pairs = options.labels.iter().chain(&options.driver.options);
            let copied = pairs.flat_map(|(key, value)| [key, value]).chain([name, &options.driver.name]);
            scope.budget.spend(at, copied.map(String::len), findings)?;
            locations.iter().for_each(|at| findings.require_variables(*at));
            mount.source.clone_from(name);
            mount.volume.labels.extend(options.labels.clone());
            mount.volume.driver.clone_from(&options.driver);
            mount.show(&["VolumeOptions"]);
        }
    }
    Some(mount)
}
