//! Protects fields from clients that do not know them. Such a client reads a spec into its own types and sends all of it back, so
//! even `docker service scale` would remove these fields.

use crate::mount::Mount;
use crate::object::Extra;
use crate::service::{Port, ServiceSpec};
use crate::task::TaskTemplate;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{MAX_PORTS, PublishMode};

/// A version of Docker's API, as in `(1, 44)`.
pub type ApiVersion = (u32, u32);

/// For the fields that no version of Docker's API has.
const NEVER: ApiVersion = (u32::MAX, 0);

struct Restorer {
    client: ApiVersion,
    restored: BTreeSet<&'static str>,
}

impl Restorer {
    /// `since`: the first API version with this field. `sent`: the `extra` of the object that contains the field.
    fn restore<T>(&mut self, (name, since): (&'static str, ApiVersion), sent: &Extra, new: &mut T, old: &T)
    where
        T: Clone + PartialEq,
    {
        if self.client < since && !sent.is_shown(name) && new != old {
            new.clone_from(old);
            self.restored.insert(name);
        }
    }

    fn restore_mount(&mut self, new: &mut Mount, old: &Mount) {
        let bind = &mut new.bind;
        let sent = &bind.extra;
        self.restore(
            ("CreateMountpoint", (1, 42)),
            sent,
            &mut bind.create_mountpoint,
            &old.bind.create_mountpoint,
        );
        let (new_flag, old_flag) = (&mut bind.read_only_non_recursive, &old.bind.read_only_non_recursive);
        self.restore(("ReadOnlyNonRecursive", (1, 44)), sent, new_flag, old_flag);
        let (new_flag, old_flag) = (&mut bind.read_only_force_recursive, &old.bind.read_only_force_recursive);
        self.restore(("ReadOnlyForceRecursive", (1, 44)), sent, new_flag, old_flag);
        self.restore(("Subpath", (1, 45)), &new.volume.extra, &mut new.volume.subpath, &old.volume.subpath);
        self.restore(("Options", (1, 46)), &new.tmpfs.extra, &mut new.tmpfs.options, &old.tmpfs.options);
        self.restore(("Subpath", (1, 48)), &new.image.extra, &mut new.image.subpath, &old.image.subpath);
    }
}

/// The ways to recognize a stored port in an update, from the closest match to the loosest. A port whose number changes on one side
/// keeps its address, because opening it on all addresses is the worse mistake.
const SAME_PORT: [fn(&Port, &Port) -> bool; 4] = [
    |new, old| (new.target, new.published, new.mode) == (old.target, old.published, old.mode),
    |new, old| (new.target, new.published) == (old.target, old.published),
    |new, old| new.target == old.target,
    |new, old| new.published == old.published && old.published > 0,
];

/// Pairs sent ports with the stored ports that they stand for, and removes those from `stored`.
fn pair_ports<'n, 'o>(
    mut sent: Vec<&'n mut Port>,
    stored: &mut Vec<&'o Port>,
) -> Vec<(&'n mut Port, &'o Port)> {
    let mut pairs = Vec::new();
    for is_same in SAME_PORT {
        let mut unmatched = Vec::new();
        for new in sent {
            match stored.iter().position(|old| new.protocol == old.protocol && is_same(new, old)) {
                Some(index) => pairs.push((new, stored.remove(index))),
                None => unmatched.push(new),
            }
        }
        sent = unmatched;
    }
    pairs
}

/// Gives the ports that were sent without `HostIP` the addresses that they had. Returns true if a port has changed.
fn restore_addresses(ports: &mut Vec<Port>, stored: &[Port]) -> bool {
    // A longer list is rejected later.
    let sent: Vec<&mut Port> = ports.iter_mut().take(MAX_PORTS).collect();
    let mut stored: Vec<&Port> = stored.iter().collect();
    // Among equal matches, a port with an address is found first.
    stored.sort_by_key(|old| old.bound_ip().is_none());
    let mut restored = Vec::new();
    for (new, old) in pair_ports(sent, &mut stored) {
        let is_address_sent = new.host_ip.is_some() || new.extra.is_shown("HostIP");
        if old.bound_ip().is_some() && !is_address_sent {
            new.host_ip = old.host_ip;
            // For the same stack file, `docker stack deploy` sends the mode `ingress`.
            new.mode = Some(PublishMode::Host);
            restored.push((new.protocol, new.target, new.published));
        }
    }
    // `docker service update --publish-add` merges ports that differ only in their address. `stored` now holds the ports that were
    // not paired, and those that such a merge has dropped are added again.
    let is_merged = |old: &&Port| {
        old.bound_ip().is_some() && restored.contains(&(old.protocol, old.target, old.published))
    };
    ports.extend(stored.into_iter().filter(is_merged).cloned());
    !restored.is_empty()
}

impl ServiceSpec {
    /// Copies from `stored` the fields that the client did not send and that its API version does not have. Returns their names.
    /// A client removes such a field by sending an empty value.
    pub fn restore_fields_unknown_to(&mut self, client: ApiVersion, stored: &Self) -> BTreeSet<&'static str> {
        let mut restored = self.task.restore_fields_unknown_to(client, &stored.task);
        if self.restore_host_ips(stored) {
            restored.insert("HostIP");
        }
        restored
    }

    /// For a client that does not know `HostIP`. Returns true if a port has changed.
    pub fn restore_host_ips(&mut self, stored: &Self) -> bool {
        restore_addresses(&mut self.endpoint.ports, &stored.endpoint.ports)
    }
}

impl TaskTemplate {
    pub(crate) fn restore_fields_unknown_to(
        &mut self,
        client: ApiVersion,
        stored: &Self,
    ) -> BTreeSet<&'static str> {
        let mut fields = Restorer { client, restored: BTreeSet::new() };
        let (new, old) = (&mut self.container, &stored.container);
        fields.restore(("Privileged", NEVER), &new.extra, &mut new.privileged, &old.privileged);
        fields.restore(("Devices", NEVER), &new.extra, &mut new.devices, &old.devices);
        fields.restore(("DeviceRequests", NEVER), &new.extra, &mut new.device_requests, &old.device_requests);
        fields.restore(("OomScoreAdj", (1, 46)), &new.extra, &mut new.oom_score_adj, &old.oom_score_adj);

        let old_mounts: BTreeMap<&str, &Mount> =
            old.mounts.iter().map(|stored_mount| (stored_mount.target.as_str(), stored_mount)).collect();
        for mount in &mut new.mounts {
            if let Some(before) = old_mounts.get(mount.target.as_str())
                && before.kind == mount.kind
                && before.source == mount.source
            {
                fields.restore_mount(mount, before);
            }
        }

        let (check, old_interval) = (&mut new.healthcheck, &old.healthcheck.start_interval);
        // An update that removes the health check removes its interval too.
        if *check != Default::default() {
            fields.restore(("StartInterval", (1, 44)), &check.extra, &mut check.start_interval, old_interval);
        }

        let (new, old) = (&mut new.privileges, &old.privileges);
        // A client that sends `NoNewPrivileges` knows all three fields, even if it has negotiated an older version.
        if !new.extra.is_shown("NoNewPrivileges") {
            fields.restore(("Seccomp", (1, 44)), &new.extra, &mut new.seccomp, &old.seccomp);
            fields.restore(("AppArmor", (1, 44)), &new.extra, &mut new.app_armor, &old.app_armor);
            fields.restore(
                ("NoNewPrivileges", (1, 44)),
                &new.extra,
                &mut new.no_new_privileges,
                &old.no_new_privileges,
            );
        }

        let (new, old) = (&mut self.resources, &stored.resources);
        // Swap without a memory limit would be rejected.
        if new.limits.memory_bytes > 0 {
            fields.restore(("SwapBytes", (1, 52)), &new.extra, &mut new.swap_bytes, &old.swap_bytes);
        }
        fields.restore(
            ("MemorySwappiness", (1, 52)),
            &new.extra,
            &mut new.memory_swappiness,
            &old.memory_swappiness,
        );
        fields.restored
    }
}
