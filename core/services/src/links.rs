//! Decides whether two services have to run on one node.

use crate::databases::{is_data_directory, is_database};
use alloc::string::String;
use core::fmt;
use swarm_model::typed::yes_or_no;
use swarm_model::{StoredSpec, stack_name};
use swarm_spec::image::repository;
use swarm_spec::{HostDirectory, SharedMounts, TaskTemplate, is_scratch, is_within};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Link {
    Volume(String),
    /// The inner one of two nested directories.
    Directory(String),
    /// One of the two finds the other through the Docker socket.
    Socket,
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(name) => write!(f, "volume \"{name}\""),
            Self::Directory(path) => write!(f, "host path \"{path}\""),
            Self::Socket => f.write_str("the Docker socket"),
        }
    }
}

pub struct Linkable<'s> {
    pub spec: &'s StoredSpec,
    pub mounts: SharedMounts,
}

impl<'s> Linkable<'s> {
    /// `None` if nothing can link the service. `is_local` says whether each node has its own files at a path.
    pub fn of(spec: &'s StoredSpec, is_local: impl Fn(&str) -> bool) -> Option<Self> {
        let mut mounts = SharedMounts::of(spec)?;
        mounts.directories.retain(|directory| is_local(&directory.path));
        Some(Self { spec, mounts })
    }

    pub fn stack(&self) -> Option<&'s str> {
        stack_name(&self.spec.labels)
    }

    pub fn link_to(&self, other: &Self) -> Option<Link> {
        let volume = self.mounts.volumes.iter().find(|name| other.mounts.volumes.contains(name));
        let of_storage = volume.cloned().map(Link::Volume).or_else(|| self.common_directory(other));
        of_storage.or_else(|| (self.looks_for(other) || other.looks_for(self)).then_some(Link::Socket))
    }

    /// The link, if the two do not work apart. A program that only watches or manages its peers is not worth an outage.
    pub fn essential_link_to(&self, other: &Self) -> Option<Link> {
        self.link_to(other).filter(|link| *link != Link::Socket || self.is_proxy() || other.is_proxy())
    }

    /// True if it finds its peers through the Docker socket, and serves their visitors. One behind a tunnel publishes no port.
    pub fn is_proxy(&self) -> bool {
        let image = repository(&self.mounts.container.image);
        let has_web_port = self.spec.ports.iter().any(|port| matches!(port.published, Some(80 | 443)));
        self.mounts.finds_peers
            && (has_web_port || ["traefik", "proxy"].iter().any(|name| image.contains(name)))
    }

    fn looks_for(&self, peer: &Self) -> bool {
        let is_in_stack = self.stack().is_some() && self.stack() == peer.stack();
        self.mounts.finds_peers && is_in_stack && (!self.is_proxy() || peer.may_have_visitors())
    }

    /// A database has none, unless it has labels for Traefik.
    fn may_have_visitors(&self) -> bool {
        let container = TaskTemplate::parse(&self.spec.template).unwrap_or_default().container;
        !is_database(&container) || container.labels.keys().any(|key| key.starts_with("traefik.tcp."))
    }

    /// True if a task of the `earlier` spec is in the right place for this one's directories.
    pub fn continues(&self, earlier: &StoredSpec) -> bool {
        let own = &self.mounts.directories;
        let has_one =
            |old: SharedMounts| old.directories.iter().any(|old| own.iter().any(|new| new.overlaps(old)));
        own.is_empty()
            || earlier.template == self.spec.template
            || SharedMounts::of(earlier).is_some_and(has_one)
    }

    fn common_directory(&self, other: &Self) -> Option<Link> {
        let theirs = &other.mounts.directories;
        let mut pairs = self.mounts.directories.iter().flat_map(|a| theirs.iter().map(move |b| (a, b)));
        let (a, b) = pairs.find(|(a, b)| {
            (a.is_writable || b.is_writable)
                && a.overlaps(b)
                && !are_scratch(a, b)
                && !self.is_rival(a, other, b)
        })?;
        Some(Link::Directory(if is_within(&a.path, &b.path) { &a.path } else { &b.path }.clone()))
    }

    /// Two databases, or one program in two stacks, would harm each other's files. So they are not brought together.
    fn is_rival(&self, own: &HostDirectory, other: &Self, theirs: &HostDirectory) -> bool {
        let [a, b] = [self, other].map(|service| &service.mounts.container);
        let are_databases = is_data_directory(a, &own.target) && is_data_directory(b, &theirs.target);
        let is_copy =
            self.stack() != other.stack() && own == theirs && repository(&a.image) == repository(&b.image);
        own.is_writable && theirs.is_writable && (are_databases || is_copy)
    }
}

/// True if the service's container tells Traefik, caddy-docker-proxy or nginx-proxy to serve it.
pub fn declares_site(spec: &StoredSpec) -> bool {
    let container = TaskTemplate::parse(&spec.template).unwrap_or_default().container;
    let is_for_proxy = |key: &String| key.starts_with("traefik.") || key.starts_with("caddy");
    let is_enabled = container.labels.get("traefik.enable").and_then(|value| yes_or_no(value));
    let has_host = container.env.iter().any(|variable| variable.starts_with("VIRTUAL_HOST="));
    is_enabled.unwrap_or_else(|| container.labels.keys().any(is_for_proxy)) || has_host
}

/// Both put their own logs or caches there. A service that mounts them read-only does need the other's.
fn are_scratch(a: &HostDirectory, b: &HostDirectory) -> bool {
    [a, b].iter().all(|directory| directory.is_writable && is_scratch(&directory.target))
}
