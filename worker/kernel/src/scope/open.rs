//! Keeps open what is needed to work on one [`Scope`]: its namespace, netlink sockets and sandboxes.
//!
//! An open socket keeps its namespace alive, so everything that is no longer needed is closed here.

use crate::netfilter::guard_loader::GuardLoader;
use crate::netlink::query::index_of;
use crate::netlink::socket::{Failure, NetlinkSocket};
use crate::notifications::inbox::Inbox;
use crate::notifications::receive::EventSocket;
use crate::notifications::sandbox_listeners::{SandboxListeners, Subscription};
use crate::{KernelError, sysctl};
use nix::errno::Errno;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use swarm_netns::{NetNs, NsError};
use swarm_overlay::{
    BRIDGE, FormerValues, GATEWAY_BRIDGE, HOST_NETNS, NetnsPath, PortName, Scope, Segment, VXLAN,
};

pub struct NetlinkScope {
    pub scope: Scope,
    pub guard_loader: Arc<GuardLoader>,
    netns_dir: PathBuf,
    opened: Option<OpenNamespace>,
    sandboxes: BTreeMap<NetnsPath, SandboxNamespace>,
    /// The sandbox and interface index of each port's inner end, as far as known.
    pub inner: BTreeMap<PortName, (NetnsPath, u32)>,
    listeners: Arc<SandboxListeners>,
    /// Gets the notifications of the sandboxes.
    inbox: Arc<Inbox>,
    /// Event sockets of the scope's own namespace, opened before anything there is read. [`Self::take_event_sockets`] hands them out.
    event_sockets: Vec<EventSocket>,
}

/// The parts that all scopes of a host share.
#[derive(Clone, Default)]
pub struct SharedByScopes {
    pub guard_loader: Arc<GuardLoader>,
    pub listeners: Arc<SandboxListeners>,
}

/// The scope's own namespace: an overlay's, or the host's.
pub struct OpenNamespace {
    pub ns: NetNs,
    pub route: NetlinkSocket,
    pub filter: NetlinkSocket,
    /// Index of the bridge, if known.
    pub bridge: Option<u32>,
    /// Index of the VXLAN device, if known.
    pub vxlan: Option<u32>,
    /// The interfaces' `forwarding` values when forwarding for sandboxes was last set up.
    pub former_forwarding: FormerValues,
}

/// A sandbox's namespace.
pub struct SandboxNamespace {
    pub ns: NetNs,
    pub route: NetlinkSocket,
    notifications: Subscription,
}

impl NetlinkScope {
    /// `inbox` gets the notifications of the scope's sandboxes.
    pub fn new(scope: Scope, netns_dir: &Path, shared: &SharedByScopes, inbox: Arc<Inbox>) -> Self {
        let netns_dir = netns_dir.to_owned();
        Self {
            scope,
            guard_loader: shared.guard_loader.clone(),
            netns_dir,
            opened: None,
            sandboxes: BTreeMap::new(),
            inner: BTreeMap::new(),
            listeners: shared.listeners.clone(),
            inbox,
            event_sockets: Vec::new(),
        }
    }

    /// The path of the scope's namespace; `None` for the daemon's own.
    fn path(&self) -> Option<PathBuf> {
        match self.scope {
            Scope::Gateway | Scope::Macvlan => None,
            Scope::Overlay(ns) => Some(self.netns_dir.join(ns.to_string())),
        }
    }

    /// Opens the scope's namespace, unless it is open. If its path leads to another namespace now, opens that one instead. `None` if there
    /// is no such namespace.
    pub fn open(&mut self) -> Result<Option<&mut OpenNamespace>, KernelError> {
        let found = match self.path() {
            None => NetNs::current()?,
            Some(path) => match NetNs::open(&path) {
                Ok(ns) => ns,
                Err(NsError::NoSuchNetNs { .. } | NsError::NotANetNs { .. }) => {
                    self.close();
                    return Ok(None);
                }
                Err(e) => return Err(e.into()),
            },
        };
        if self.opened.as_ref().is_none_or(|opened| opened.ns.id() != found.id()) {
            self.switch_to(found)?;
        }
        Ok(self.opened.as_mut())
    }

    /// Returns the open namespace, and opens it on first use.
    pub fn here(&mut self) -> Result<&mut OpenNamespace, KernelError> {
        if self.opened.is_none() {
            self.open()?;
        }
        let (scope, path) = (self.scope, self.path().unwrap_or_default());
        self.opened.as_mut().ok_or_else(|| {
            tracing::debug!(%scope, "the namespace is gone");
            KernelError::Namespace(NsError::NoSuchNetNs { path })
        })
    }

    /// Creates the scope's namespace.
    pub fn create(&mut self) -> Result<(), KernelError> {
        let Some(path) = self.path() else { return Ok(()) };
        std::fs::create_dir_all(&self.netns_dir)
            .map_err(|e| KernelError::io(format!("create the directory {}", self.netns_dir.display()), e))?;
        let ns = NetNs::create(&path)?;
        ns.run(sysctl::disable_bridge_netfilter)?;
        self.switch_to(ns)
    }

    /// Closes the previous namespace and opens the sockets of this one.
    fn switch_to(&mut self, ns: NetNs) -> Result<(), KernelError> {
        self.close();
        let scope = self.scope;
        let (event_sockets, route, filter) =
            ns.run(|| (EventSocket::for_scope(scope), NetlinkSocket::route(), NetlinkSocket::filter()))?;
        self.event_sockets.extend(event_sockets?);
        self.opened = Some(OpenNamespace {
            ns,
            route: route?,
            filter: filter?,
            bridge: None,
            vxlan: None,
            former_forwarding: FormerValues::new(),
        });
        Ok(())
    }

    /// Removes the namespace's name. The kernel deletes the namespace when nothing uses it anymore.
    pub fn delete(&mut self) -> Result<(), KernelError> {
        self.close();
        Ok(self.path().map_or(Ok(()), |path| swarm_netns::remove(&path))?)
    }

    fn close(&mut self) {
        self.opened = None;
        self.sandboxes.clear();
        self.inner.clear();
    }

    /// Returns an open sandbox, and opens it on first use.
    pub fn sandbox(&mut self, path: &NetnsPath) -> Result<&mut SandboxNamespace, KernelError> {
        if !self.sandboxes.contains_key(path) {
            let ns = NetNs::open(Path::new(&**path))?;
            // Subscribe before anything is read in the sandbox, so that no change is missed.
            let (notifications, route) = self.listeners.subscribe(&ns, path, &self.inbox)?;
            self.sandboxes.insert(path.clone(), SandboxNamespace { ns, route, notifications });
        }
        let gone = || NsError::NoSuchNetNs { path: PathBuf::from(&**path) };
        self.sandboxes.get_mut(path).ok_or_else(|| gone().into())
    }

    /// Like [`Self::sandbox`], but opens the sandbox anew if its path leads to another namespace now, or if its notifications have ended.
    pub fn refresh_sandbox(&mut self, path: &NetnsPath) -> Result<&mut SandboxNamespace, KernelError> {
        let named = match NetNs::open(Path::new(&**path)) {
            Ok(named) => named,
            Err(error) => {
                self.sandboxes.remove(path);
                return Err(error.into());
            }
        };
        let is_outdated =
            |open: &SandboxNamespace| open.ns.id() != named.id() || open.notifications.has_ended();
        if self.sandboxes.get(path).is_some_and(is_outdated) {
            self.sandboxes.remove(path);
        }
        self.sandbox(path)
    }

    /// The paths of all sandboxes on this host.
    pub fn sandbox_names(&self) -> Vec<NetnsPath> {
        let files = std::fs::read_dir(&self.netns_dir).into_iter().flatten().flatten();
        let sandboxes = files.filter(|file| file.file_name().to_string_lossy().starts_with("sb-"));
        sandboxes.map(|file| Arc::from(file.path().to_string_lossy().as_ref())).collect()
    }

    /// Event sockets that were opened since the last call. They receive everything that has happened since their namespace was opened.
    pub fn take_event_sockets(&mut self) -> Vec<EventSocket> {
        std::mem::take(&mut self.event_sockets)
    }

    /// True if the scope's own namespace is open.
    pub fn is_open(&self) -> bool {
        self.opened.is_some()
    }

    pub fn known_bridge(&self) -> Option<u32> {
        self.opened.as_ref()?.bridge
    }

    pub fn known_vxlan(&self) -> Option<u32> {
        self.opened.as_ref()?.vxlan
    }

    /// The port whose inner end has this index in that sandbox.
    pub fn inner_port(&self, path: &NetnsPath, index: u32) -> Option<PortName> {
        self.inner.iter().find(|(_, (p, i))| *i == index && p == path).map(|(port, _)| *port)
    }

    /// Closes every namespace that no desired port needs.
    pub fn close_unneeded(&mut self, want: &Segment) {
        let mut needed: BTreeSet<&str> = want.ports.values().map(|port| &*port.link.inside.sandbox).collect();
        if want.ports.keys().any(PortName::is_exposed) {
            needed.insert(HOST_NETNS);
        }
        self.sandboxes.retain(|path, _| needed.contains(&**path));
    }
}

impl OpenNamespace {
    /// The bridge's index; asks the kernel if it is not known.
    pub fn bridge_index(&mut self, scope: Scope) -> Result<u32, KernelError> {
        let name = if scope == Scope::Gateway { GATEWAY_BRIDGE } else { BRIDGE };
        find_index(&mut self.bridge, &mut self.route, name)
    }

    pub fn vxlan_index(&mut self) -> Result<u32, KernelError> {
        find_index(&mut self.vxlan, &mut self.route, VXLAN)
    }
}

/// Returns the known index, or asks the kernel for it and keeps it.
fn find_index(known: &mut Option<u32>, route: &mut NetlinkSocket, name: &str) -> Result<u32, KernelError> {
    if let Some(index) = *known {
        return Ok(index);
    }
    let found = index_of(route, name)?.ok_or_else(|| KernelError::Refused {
        act: format!("find the interface {name}"),
        errno: nix::errno::Errno::ENODEV,
        text: String::new(),
    })?;
    *known = Some(found);
    Ok(found)
}

/// Errors for settings that exist only with IPv6.
pub const WITHOUT_IPV6: [Errno; 1] = [Errno::EAFNOSUPPORT];

/// Checks the result of a batch that adds a port to the scope's bridge. `act` says what the batch does.
///
/// If the first message fails, the others fail too, so only the first failure is reported. Settings for IPv6 fail on hosts without IPv6;
/// these failures are ignored.
pub fn check_added(failures: Vec<Failure>, scope: Scope, act: String) -> Result<(), KernelError> {
    match failures.into_iter().find(|failure| !WITHOUT_IPV6.contains(&failure.errno)) {
        None => Ok(()),
        Some(failure) if failure.errno == Errno::EXFULL => {
            Err(KernelError::BridgeFull { bridge: scope.bridge() })
        }
        Some(failure) => Err(failure.into_error(act)),
    }
}
