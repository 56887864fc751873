//! Decides whether two mounts reach the same files, however they are spelled.

use crate::placeholders::{Placeholders, TaskValues};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use swarm_model::AnonymousVolume;
use swarm_spec::path::components;
use swarm_spec::{DataKind, Mount, ServiceSpec};

const SLOT: &str = "{{.Task.Slot}}";
const TASK: &str = "{{.Task.ID}}";

/// Files that a service mounts, and that outlive its tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Storage {
    pub kind: DataKind,
    /// The volume or the host's path. Placeholders remain only if their values are unknown or differ between tasks.
    pub source: String,
    pub subpath: String,
    /// The path in the container.
    pub target: String,
    pub is_writable: bool,
    /// A volume whose options name a directory or an export has two.
    locations: Vec<Location>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Location {
    root: Root,
    path: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Root {
    /// The path begins with the volume's name.
    Volumes,
    Host,
    /// The address of a file server. Empty if it is part of the path.
    Server(String),
}

impl Storage {
    /// The named volumes and bind mounts of a service. A volume that is named after its task belongs to no later one, and is left out.
    pub fn of(spec: &ServiceSpec) -> Vec<Self> {
        let values = TaskValues {
            service_id: format!("{{{{{}: .Service.ID}}}}", spec.name),
            service_name: spec.name.clone(),
            node_id: "{{.Node.ID}}".into(),
            hostname: "{{.Node.Hostname}}".into(),
            os: "linux".into(),
            architecture: "{{.Node.Platform.Architecture}}".into(),
            task_id: TASK.into(),
            task_name: TASK.into(),
            slot: SLOT.into(),
        };
        let placeholders = Placeholders::of_task(values, &spec.labels);
        let all = spec.task.container.mounts.iter().filter_map(|mount| Self::of_mount(mount, &placeholders));
        all.filter(|storage| !storage.source.is_empty() && !storage.source.contains(TASK)).collect()
    }

    fn of_mount(mount: &Mount, placeholders: &Placeholders<'_>) -> Option<Self> {
        let kind = Mount { read_only: false, ..mount.clone() }.data_kind()?;
        let expand = |text: &str| placeholders.expand(text).unwrap_or_else(|_| text.into());
        let source = expand(&mount.source);
        let subpath = mount.volume.subpath.clone();
        let root = if kind == DataKind::BindMount { Root::Host } else { Root::Volumes };
        let mut locations = Vec::from([Location::new(root, &source, &subpath)]);
        locations
            .extend(device(mount, kind).map(|(root, path)| Location::new(root, &expand(path), &subpath)));
        Some(Self {
            kind,
            source,
            subpath,
            target: mount.target.clone(),
            is_writable: !mount.read_only,
            locations,
        })
    }

    pub(super) fn anonymous(AnonymousVolume { name, target }: &AnonymousVolume) -> Self {
        Self {
            kind: DataKind::AnonymousVolume,
            source: name.clone(),
            subpath: String::new(),
            target: target.clone(),
            is_writable: true,
            locations: [Location::new(Root::Volumes, name, "")].into(),
        }
    }

    /// True if a task on another node may reach the same files.
    pub fn may_be_shared(&self) -> bool {
        self.kind.may_be_shared() || self.locations.iter().any(|location| location.root != Root::Volumes)
    }

    pub(super) fn is_at(&self, target: &str) -> bool {
        components(&self.target) == components(target)
    }

    pub(super) fn is_below(&self, target: &str) -> bool {
        components(&self.target).starts_with(&components(target))
    }

    /// True if some file may be in both.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let may_be_equal = |(a, b): (&String, &String)| a == b || can_expand_to(a, b) || can_expand_to(b, a);
        self.has_paths(other, |a, b| a.iter().zip(b).all(may_be_equal))
    }

    /// True if this is the directory that `old` was.
    pub(super) fn continues(&self, old: &Self) -> bool {
        let is_equal = |(new, old): (&String, &String)| new == old || new.replace(SLOT, "1") == *old;
        self.has_paths(old, |new, old| new.len() == old.len() && new.iter().zip(old).all(is_equal))
    }

    fn has_paths(&self, other: &Self, matches: impl Fn(&[String], &[String]) -> bool) -> bool {
        let mut pairs = self.locations.iter().flat_map(|a| other.locations.iter().map(move |b| (a, b)));
        pairs.any(|(a, b)| a.root == b.root && matches(&a.path, &b.path))
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.subpath.is_empty() {
            write!(f, "subpath \"{}\" of ", self.subpath)?;
        }
        let kind = match self.kind {
            DataKind::LocalVolume | DataKind::SharedVolume => "volume",
            DataKind::AnonymousVolume => "anonymous volume",
            DataKind::BindMount => "host path",
        };
        write!(f, "{kind} \"{}\"", self.source)
    }
}

impl Location {
    fn new(root: Root, path: &str, subpath: &str) -> Self {
        Self { root, path: components(&format!("{path}/{subpath}")) }
    }
}

/// Where a volume's files are, if its options say so.
fn device(mount: &Mount, kind: DataKind) -> Option<(Root, &str)> {
    let options = &mount.volume.driver.options;
    let device = options.get("device")?;
    let mut flags = options.get("o").into_iter().flat_map(|flags| flags.split(','));
    if kind == DataKind::SharedVolume {
        let address = flags.find_map(|flag| flag.strip_prefix("addr=")).unwrap_or_default();
        return Some((Root::Server(address.into()), device));
    }
    device.starts_with('/').then_some((Root::Host, device))
}

fn can_expand_to(template: &str, name: &str) -> bool {
    let Some(((start, _), (_, end))) = template.split_once("{{").zip(template.rsplit_once("}}")) else {
        return false;
    };
    let Some(value) = name.strip_prefix(start).and_then(|rest| rest.strip_suffix(end)) else { return false };
    if template == format!("{start}{SLOT}{end}") {
        value.parse::<u32>().is_ok()
    } else {
        !value.contains("{{")
    }
}
