//! Applies the desired state of this host to its kernel, and waits until it is applied.

use super::WorkerContext;
use super::tunnel_board::WantedTunnels;
use crate::WorkerError;
use crate::cluster::assignment::Unsubmitted;
use crate::concurrency::changes::send_if_changed;
use crate::store::{Contents, Link, Networks, Sandbox, Stage, local_endpoints};
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use swarm_kernel::esp::EspTarget;
use swarm_kernel::reconcile::Submitted;
use swarm_model::{DnsName, Endpoint, EndpointId, NetworkId, SandboxId};
use swarm_overlay::local::HostObjects;
use swarm_overlay::mesh::Mesh;
use swarm_overlay::tunnels::TunnelTarget;
use swarm_overlay::{Desired, HostFacts, IndexedAssignment, LocalSandbox, PortMemo};

/// How long an attach waits until the assignment is on disk. It succeeds even if that takes longer, because a restarted worker first asks a
/// manager for the newest assignment.
const SAVED_DEADLINE: Duration = Duration::from_millis(500);
/// How long an operation waits until the kernel may be changed. Longer than the three seconds after which a starting worker uses the stored
/// assignment if no manager has answered.
const MAY_CHANGE_DEADLINE: Duration = Duration::from_secs(5);

/// Keeps what the last submission was derived from, so that the next one derives only what has changed since.
#[derive(Default)]
pub(crate) struct LastSubmission {
    sandboxes: BTreeMap<SandboxId, DescribedSandbox>,
    ports: PortMemo,
    derived: Option<(Inputs, Derived)>,
    /// The host is leaving. A later submission would make again what is being removed.
    is_final: bool,
}

struct DescribedSandbox {
    record: Arc<Sandbox>,
    is_open: bool,
    description: Arc<LocalSandbox>,
}

/// Everything that the desired state is derived from, besides the assignment.
#[derive(PartialEq, Eq)]
struct Inputs {
    sandboxes: Vec<Arc<LocalSandbox>>,
    networks: Networks,
    endpoints: BTreeMap<EndpointId, Endpoint>,
    facts: HostFacts,
}

/// The desired state for the reconciler, the routing mesh, IPsec and WireGuard.
struct Derived {
    desired: Arc<Desired>,
    mesh: Arc<Mesh>,
    esp: Arc<EspTarget>,
    tunnels: WantedTunnels,
}

impl Inputs {
    fn derive(&self, assigned: &IndexedAssignment, memo: &mut PortMemo) -> Derived {
        let here =
            HostObjects { sandboxes: &self.sandboxes, networks: &self.networks, endpoints: &self.endpoints };
        let desired = Desired::derive_with_host_networks(assigned, here, &self.facts, memo);
        let mesh = Arc::new(Mesh::derive(assigned, &self.sandboxes, &desired));
        let tunnels = TunnelTarget::derive(assigned, &self.facts)
            .map(Arc::new)
            .map_or(WantedTunnels::Off, WantedTunnels::On);
        Derived {
            desired: Arc::new(desired),
            mesh,
            tunnels,
            esp: Arc::new(EspTarget::of(assigned, &self.facts)),
        }
    }

    /// True if the new assignment may lead to another desired state.
    fn is_affected_by(&self, changed: &Unsubmitted) -> bool {
        let has_interface = |endpoint| self.sandboxes.iter().any(|s| s.interfaces.contains_key(endpoint));
        changed.others || changed.own_endpoints.iter().any(has_interface)
    }
}

impl WorkerContext {
    /// Derives the desired state of this host and submits it. `None` while the kernel may not be changed yet, and when the host leaves.
    pub(crate) fn submit(&self) -> Option<Submitted> {
        let mut last = self.kernel.last_submission.lock();
        if last.is_final || !self.cluster.assignments.may_change_kernel() {
            return None;
        }
        // Interfaces can only be created in a sandbox whose namespace is open.
        let open: HashSet<SandboxId> = self.sandboxes.live.lock().keys().copied().collect();
        let (networks, endpoints) = self.sandboxes.store.read(|contents| {
            self.describe_sandboxes(contents, &open, &mut last.sandboxes);
            (contents.networks.clone(), local_endpoints(contents, self.config.node))
        });
        self.cluster.assignments.zones.keep_own(&endpoints);
        let sandboxes = last.sandboxes.values().map(|sandbox| sandbox.description.clone()).collect();
        let facts = self.kernel.facts.facts.borrow().clone();
        let inputs = Inputs { sandboxes, networks, endpoints, facts };
        let derived =
            self.cluster.assignments.read_for_submission(|assigned, changed| match last.derived.take() {
                Some((last_inputs, last_derived))
                    if last_inputs == inputs && !inputs.is_affected_by(&changed) =>
                {
                    last_derived
                }
                _ => inputs.derive(assigned, &mut last.ports),
            });
        self.balancer.set_target(&derived.mesh);
        send_if_changed(&self.kernel.esp_target, &Some(derived.esp.clone()));
        let submitted = self.kernel.reconciler.submit(derived.desired.clone());
        // After the submission, because the tunnels load its guard first.
        send_if_changed(&self.kernel.tunnels.wanted, &derived.tunnels);
        last.derived = Some((inputs, derived));
        Some(submitted)
    }

    /// Removes everything that the reconciler has made. Nothing is submitted from now on, even if this fails.
    pub(crate) async fn remove_everything(&self) -> Result<(), WorkerError> {
        self.kernel.last_submission.lock().is_final = true;
        self.kernel.reconciler.teardown_all().await.map_err(|e| WorkerError::Internal(e.to_string()))
    }

    /// Describes the sandboxes that the desired state contains. Those that have not changed keep their description.
    fn describe_sandboxes(
        &self,
        contents: &Contents,
        open: &HashSet<SandboxId>,
        described: &mut BTreeMap<SandboxId, DescribedSandbox>,
    ) {
        let open_or_lent = |s: &Sandbox| open.contains(&s.id) || s.links.iter().any(|link| is_lent(&link));
        let is_here = |s: &&Arc<Sandbox>| s.phase.is_desired() && open_or_lent(s);
        let mut former = std::mem::take(described);
        for sandbox in contents.sandboxes.shared().filter(is_here) {
            let is_open = open.contains(&sandbox.id);
            let entry = self.describe_sandbox(sandbox, is_open, former.remove(&sandbox.id));
            described.insert(sandbox.id, entry);
        }
    }

    /// Reuses as much of the `previous` description as is still true.
    fn describe_sandbox(
        &self,
        record: &Arc<Sandbox>,
        is_open: bool,
        previous: Option<DescribedSandbox>,
    ) -> DescribedSandbox {
        let previous = match previous {
            // A changed record has a new `Arc`, so comparing pointers is enough.
            Some(same) if same.is_open == is_open && Arc::ptr_eq(&same.record, record) => return same,
            other => other,
        };
        let fresh = self.local_sandbox(record, is_open);
        // Most changes of the record do not concern the kernel.
        let description = match previous {
            Some(previous) if *previous.description == fresh => previous.description,
            _ => Arc::new(fresh),
        };
        DescribedSandbox { record: record.clone(), is_open, description }
    }

    /// Lets the name servers answer for a sandbox's names. Call it once the sandbox can be reached.
    pub(crate) fn reveal_own(&self, sandbox: SandboxId) {
        self.cluster.assignments.zones.reveal_own(sandbox);
        self.sandboxes.store.read(|contents| {
            let endpoints = local_endpoints(contents, self.config.node);
            for endpoint in endpoints.values().filter(|endpoint| endpoint.sandbox == sandbox) {
                if let Some(network) = contents.networks.get(&endpoint.network) {
                    self.cluster.assignments.zones.put_local(network, endpoint);
                }
            }
        });
    }

    /// Describes a sandbox for the desired state. `is_open`: its namespace is open. Interfaces lent to a container engine exist before their
    /// namespace does, and after it.
    fn local_sandbox(&self, sandbox: &Sandbox, is_open: bool) -> LocalSandbox {
        let interface = |link: &Link| (link.endpoint, Arc::from(link.ifname.as_str()));
        let has_interface = |link: &&Link| match link.stage() {
            Stage::Promised => false,
            Stage::Lent | Stage::Returned => true,
            Stage::Held => is_open,
        };
        let lent = sandbox.links.iter().filter(is_lent);
        LocalSandbox {
            id: sandbox.id,
            netns: Arc::from(self.config.netns_of(sandbox.id).to_string_lossy().as_ref()),
            interfaces: sandbox.links.iter().filter(has_interface).map(interface).collect(),
            lent: lent.map(|link| link.endpoint).collect(),
            exposed: sandbox.links.iter().filter(|link| link.exposed).map(|link| link.endpoint).collect(),
            kind: sandbox.origin.kind(),
            gateway: sandbox.gateway,
            ports: sandbox.ports.clone(),
        }
    }

    /// Applies the desired state and waits until the sandbox is ready. Also waits until the current assignment is on disk, because the
    /// worker begins with it after a restart.
    pub(crate) async fn program(&self, sandbox: SandboxId) -> Result<(), WorkerError> {
        self.refuse_if_unable_to_encrypt(sandbox).await?;
        self.cluster.assignments.wait_until_kernel_may_change(MAY_CHANGE_DEADLINE).await;
        let Some(submitted) = self.submit() else {
            return Err(WorkerError::Unavailable(
                "no assignment has been received from a manager yet".into(),
            ));
        };
        let revision = self.cluster.assignments.revision().unwrap_or_default();
        let (programmed, saved) = tokio::join!(
            submitted.wait_for(sandbox),
            self.cluster.assignments.saved(revision, SAVED_DEADLINE)
        );
        if !saved {
            tracing::warn!("the assignment at revision {revision} is not on disk yet");
        }
        programmed.map_err(|e| WorkerError::Internal(e.to_string()))?;
        self.reveal_own(sandbox);
        let publishes = self.sandboxes.store.get(sandbox).is_some_and(|sandbox| sandbox.publishes());
        if publishes || self.balancer.balances_in(sandbox) {
            self.balancer.wait_applied().await
        } else {
            Ok(())
        }
    }

    /// Refuses a sandbox on an encrypted network if the kernel cannot encrypt.
    ///
    /// Normally the result of the last check is used (`HostFacts::lacks_esp`). Before a sandbox is refused, the kernel is asked again.
    async fn refuse_if_unable_to_encrypt(&self, sandbox: SandboxId) -> Result<(), WorkerError> {
        if self.lacks_encryption().is_none() {
            return Ok(());
        }
        let data_path_addr = self.kernel.facts.facts.borrow().data_path_addr;
        let Some(name) = self.encrypted_network(sandbox) else { return Ok(()) };
        if self.cluster.report.addresses.borrow().is_translated() {
            return Err(WorkerError::Precondition(format!(
                "network \"{name}\" is encrypted, which does not work behind a NAT gateway (`--data-path-advertise-addr`)"
            )));
        }
        // The missing modules may have been installed since.
        let lacks = tokio::task::spawn_blocking(move || swarm_kernel::esp::lacks(data_path_addr)).await;
        match lacks.map_err(|e| WorkerError::Internal(e.to_string()))? {
            None if self.kernel.facts.recheck_encryption().await => Ok(()),
            None => Err(WorkerError::Unavailable(format!(
                "network \"{name}\" is encrypted, and encryption has only just become available on this host; try again"
            ))),
            Some(lacks) => Err(WorkerError::Precondition(format!(
                "network \"{name}\" is encrypted, and this host cannot encrypt: {lacks}"
            ))),
        }
    }

    /// The name of an encrypted network that the sandbox is to be connected to, if there is one.
    fn encrypted_network(&self, sandbox: SandboxId) -> Option<DnsName> {
        let network_ids: Vec<NetworkId> =
            self.sandboxes.store.get(sandbox).iter().flat_map(Sandbox::networks).collect();
        self.cluster.assignments.read(|assigned| {
            let networks = network_ids.iter().filter_map(|id| assigned.networks.get(id));
            networks.filter(|network| network.spec.encrypted).map(|network| network.name().clone()).next()
        })
    }

    /// Applies the desired state and waits until everything that this state no longer contains is removed from the kernel. Errors are only
    /// logged: the removal continues, and the reconciler tries again.
    pub(crate) async fn apply_and_wait_removed(&self, sandbox: SandboxId) {
        const DEADLINE: Duration = Duration::from_secs(20);
        let Some(submitted) = self.submit() else { return };
        match tokio::time::timeout(DEADLINE, submitted.wait_for_networks()).await {
            Ok(Ok(())) => {}
            Ok(Err(e)) => tracing::warn!("could not remove sandbox \"{}\": {e}", sandbox.short()),
            Err(_) => {
                tracing::warn!("removing sandbox \"{}\" is taking longer than expected", sandbox.short())
            }
        }
    }
}

/// True while a container engine moves the interface into the container or out of it.
fn is_lent(link: &&Link) -> bool {
    matches!(link.stage(), Stage::Lent | Stage::Returned)
}
