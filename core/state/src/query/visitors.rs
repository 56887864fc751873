//! Finds the services whose outage visitors would notice.

use crate::State;
use swarm_model::{Service, StoredSpec, Task};

impl State {
    /// True if visitors may reach the service, either directly or through a site, as with an application behind nginx.
    pub fn has_visitors(&self, service: &Service) -> bool {
        let listens = |task: &Task| !task.status.start.serves.is_empty() || !task.must_serve.is_empty();
        service.spec.is_site()
            || (self.tasks_of(&service.id).any(|task| task.is_live() && listens(task))
                && self.may_be_called_by_site(service))
    }

    pub(crate) fn may_be_called_by_site(&self, service: &Service) -> bool {
        self.is_needed_by_site(service) || self.shares_network_with_site(service)
    }

    /// True if a site of its stack depends on the service, perhaps through others.
    fn is_needed_by_site(&self, service: &Service) -> bool {
        let stack = service.stack.as_deref().unwrap_or_default();
        let release = self.history(stack).and_then(|history| history.releases.last());
        let names = release.into_iter().flat_map(|release| release.dependencies.keys());
        let mut sites =
            names.filter_map(|name| self.service_of_stack(stack, name)).filter(|one| is_open(&one.spec));
        sites.any(|site| self.all_dependencies_of(site).iter().any(|needed| needed.id == service.id))
    }

    /// A proxy such as Caddy needs no `depends_on`, and may be in another stack.
    fn shares_network_with_site(&self, service: &Service) -> bool {
        let is_shared = |network| service.spec.overlays().any(|own| own.network == network);
        let mut sites = self.services().filter(|other| other.id != service.id && is_open(&other.spec));
        sites.any(|site| site.spec.overlays().any(|theirs| is_shared(theirs.network)))
    }
}

/// Proxies often publish their ports in host mode, to see the addresses of their clients.
fn is_open(spec: &StoredSpec) -> bool {
    spec.is_site() || !spec.ports.is_empty()
}
