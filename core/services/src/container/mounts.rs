//! Moves mounts to the engine's older fields `Binds` and `Tmpfs` where `Mounts` cannot express them.

use super::engine::HostConfig;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use swarm_spec::{BindOptions, Mount, MountType};

/// `CreateMountpoint` is used from this version of the API on (Docker 25). Docker 20.10 ignores it.
const CREATES_MOUNTPOINT: (u32, u32) = (1, 44);

pub fn use_older_forms(host: &mut HostConfig, api_version: (u32, u32)) {
    for mount in core::mem::take(&mut host.mounts) {
        if let Some(options) = tmpfs_options(&mount) {
            host.tmpfs.insert(mount.target, options);
        } else if api_version < CREATES_MOUNTPOINT
            && let Some(bind) = creating_bind(&mount)
        {
            host.binds.push(bind);
        } else {
            host.mounts.push(mount);
        }
    }
}

/// The options as for `mount -o`, if a tmpfs has any besides size and mode. In `Mounts`, engines before API 1.46 ignore them, and later
/// ones accept only `exec` and `noexec`.
fn tmpfs_options(Mount { kind, read_only, tmpfs, .. }: &Mount) -> Option<String> {
    if *kind != Some(MountType::Tmpfs) || tmpfs.options.is_empty() {
        return None;
    }
    let mut options: Vec<String> = tmpfs.options.iter().map(|option| option.join("=")).collect();
    options.extend(read_only.then(|| "ro".into()));
    options.extend((tmpfs.size_bytes > 0).then(|| format!("size={}", tmpfs.size_bytes)));
    options.extend((tmpfs.mode > 0).then(|| format!("mode={:o}", tmpfs.mode)));
    Some(options.join(","))
}

/// `SOURCE:TARGET:OPTIONS`, for which every engine creates a missing source. `None` unless the mount asks for that and has such a form.
fn creating_bind(Mount { kind, source, target, read_only, bind, .. }: &Mount) -> Option<String> {
    let BindOptions { create_mountpoint, propagation, non_recursive, .. } = bind;
    // A relative source would name a volume.
    let has_plain_paths = source.starts_with('/') && !source.contains(':') && !target.contains(':');
    let creates_source = *kind == Some(MountType::Bind) && *create_mountpoint;
    let has_older_form = has_plain_paths && !non_recursive;
    if !(creates_source && has_older_form) {
        return None;
    }
    let access = if *read_only { "ro" } else { "rw" };
    let separator = if propagation.is_empty() { "" } else { "," };
    Some(format!("{source}:{target}:{access}{separator}{propagation}"))
}
