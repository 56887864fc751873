//! Loads the guard, the nftables table that decides which VXLAN packets may leave and come in.
//!
//! No VXLAN device goes up before the guard covers its network. There is one guard in the host's namespace
//! for all scopes. Whichever scope first needs a newer guard loads it. `core/overlay/src/guard.rs`
//! describes the rules.

use super::filter::LoadedRules;
use super::{filter, guard_sets, nft};
use crate::KernelError;
use crate::netlink::socket::NetlinkSocket;
use crate::netlink::uapi::NFT_FAMILY_INET;
use crate::netlink::wire::Messages;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use swarm_model::Vni;
use swarm_overlay::esp::{GUARD_TABLE, Guard, GuardElement};

#[derive(Default)]
pub struct GuardLoader {
    newest: Mutex<Option<Arc<Guard>>>,
    /// VNIs of our networks that another program's VXLAN device uses on this host. The guard must not drop its packets.
    foreign: Mutex<BTreeSet<Vni>>,
    /// Locked while the table is read and changed.
    table: Mutex<GuardTable>,
}

/// The table in the kernel.
#[derive(Default)]
struct GuardTable {
    /// The guard that was last read from the kernel or loaded. `None` if the table may contain something else.
    known: Option<Arc<Guard>>,
    /// Stays open, because closing it would wait until the kernel has freed what was just removed.
    socket: Option<NetlinkSocket>,
}

impl GuardLoader {
    /// Sets the guard that is to be loaded from now on.
    pub fn set_newest(&self, guard: Option<Arc<Guard>>) {
        self.foreign.lock().retain(|vni| guard.as_ref().is_some_and(|guard| guard.covers(*vni)));
        *self.newest.lock() = guard;
    }

    pub fn newest(&self) -> Option<Arc<Guard>> {
        self.newest.lock().clone()
    }

    /// Makes sure that the loaded guard covers this network. Call it before the network's device goes up.
    pub fn ensure_covers(&self, vni: Vni) -> Result<(), KernelError> {
        let mut table = self.table.lock();
        let Some(guard) = self.newest().filter(|guard| guard.covers(vni)) else {
            return Err(KernelError::Superseded { vni });
        };
        self.foreign.lock().remove(&vni);
        table.load(self.without_foreign(guard))
    }

    /// Loads the newest guard unless it was loaded already. Call it before sandboxes learn how to reach
    /// endpoints on new nodes: the guard would drop the answers. If the guard was loaded already, this does
    /// not read the kernel; the next audit finds what others have changed there.
    pub fn admit_new_nodes(&self) -> Result<(), KernelError> {
        let mut table = self.table.lock();
        let newest = self.newest().map(|guard| self.without_foreign(guard));
        match newest {
            Some(guard) if table.known.as_ref() != Some(&guard) => table.load(guard),
            _ => Ok(()),
        }
    }

    /// Excludes a VNI from the guard because another program's VXLAN device uses it.
    pub fn exempt_foreign(&self, vni: Vni) -> Result<(), KernelError> {
        let is_new = self.foreign.lock().insert(vni);
        if is_new { self.load_newest() } else { Ok(()) }
    }

    /// Makes sure that the kernel has the newest guard, or no table if there is none.
    pub fn load_newest(&self) -> Result<(), KernelError> {
        let mut table = self.table.lock();
        match self.newest() {
            Some(guard) => table.load(self.without_foreign(guard)),
            None => table.remove(),
        }
    }

    /// The elements in the kernel, of this daemon or an earlier one. Empty if they cannot be read.
    pub fn loaded_elements(&self) -> BTreeSet<GuardElement> {
        let mut table = self.table.lock();
        table.socket().and_then(guard_sets::read).unwrap_or_default()
    }

    /// Reads the guard from the kernel. The loaded guard omits foreign VNIs on purpose. If it differs from `wanted` only in that, returns
    /// `wanted`, so that the caller sees no difference.
    pub fn observe(&self, wanted: Option<&Arc<Guard>>) -> Result<Option<Arc<Guard>>, KernelError> {
        let expected = wanted.map(|guard| self.without_foreign(guard.clone()));
        let loaded = self.table.lock().observe(expected.as_ref())?;
        Ok(if loaded.is_some() && loaded == expected { wanted.cloned() } else { loaded })
    }

    fn without_foreign(&self, guard: Arc<Guard>) -> Arc<Guard> {
        let foreign = self.foreign.lock();
        if foreign.is_empty() { guard } else { Arc::new(guard.without(&foreign)) }
    }
}

impl GuardTable {
    /// Makes the table equal to `guard`. Always reads the rules, which others may have removed, but the sets only if they are unknown.
    fn load(&mut self, guard: Arc<Guard>) -> Result<(), KernelError> {
        let known = self.known.take();
        let has_rules = self.compare_rules(&guard)? == LoadedRules::Expected;
        let is_updated_in_place = has_rules && self.update_in_place(known.as_deref(), &guard);
        if !is_updated_in_place {
            nft::replace(&Guard::removal(), &guard.creation())?;
        }
        self.known = Some(guard);
        Ok(())
    }

    /// Changes only the elements of the sets. Returns false if that fails, so that the table must be replaced.
    fn update_in_place(&mut self, known: Option<&Guard>, wanted: &Guard) -> bool {
        self.change_elements(known, wanted).unwrap_or_else(|error| {
            tracing::debug!(%error, "cannot change the guard's sets");
            false
        })
    }

    fn change_elements(&mut self, known: Option<&Guard>, wanted: &Guard) -> Result<bool, KernelError> {
        let socket = self.socket()?;
        let held = match known {
            Some(known) => &known.elements,
            None => &guard_sets::read(socket)?,
        };
        guard_sets::change(socket, held, &wanted.elements)
    }

    fn remove(&mut self) -> Result<(), KernelError> {
        self.known = None;
        nft::load(&Guard::removal())
    }

    /// Returns [`Guard::wrong`] if the rules are not those of `wanted`, and `None` if there are none.
    fn observe(&mut self, wanted: Option<&Arc<Guard>>) -> Result<Option<Arc<Guard>>, KernelError> {
        self.known = None;
        // If no guard is wanted, any rules are wrong. Comparing them with `Guard::wrong` gives that result.
        let wrong = Guard::wrong();
        let wanted = wanted.map_or(&wrong, Arc::as_ref);
        match self.compare_rules(wanted)? {
            LoadedRules::None => Ok(None),
            LoadedRules::Other => Ok(Some(Arc::new(wrong))),
            LoadedRules::Expected => {
                let elements = guard_sets::read(self.socket()?)?;
                self.known = Some(Arc::new(Guard { elements, ..*wanted }));
                Ok(self.known.clone())
            }
        }
    }

    fn compare_rules(&mut self, guard: &Guard) -> Result<LoadedRules, KernelError> {
        let request = |m: &mut Messages| filter::get_rules(m, NFT_FAMILY_INET, GUARD_TABLE);
        let rules = self.socket()?.dump_or_nothing(request, "read the guard's rules")?;
        Ok(filter::compare_rules(&rules, GUARD_TABLE, guard.expected()))
    }

    fn socket(&mut self) -> Result<&mut NetlinkSocket, KernelError> {
        match &mut self.socket {
            Some(socket) => Ok(socket),
            unopened => Ok(unopened.insert(NetlinkSocket::filter()?)),
        }
    }
}
