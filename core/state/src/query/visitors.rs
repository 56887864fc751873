//! Finds the services whose outage visitors would notice.

use crate::State;
use swarm_model::{Service, Task};

impl State {
    /// True if visitors may reach the service, either directly or through a site, as with an application behind nginx.
    pub fn has_visitors(&self, service: &Service) -> bool {
        service.spec.is_site()
            || (self.tasks_of(&service.id).any(|task| task.is_live() && listens(task))
                && self.may_be_called_by_site(service))
    }

    /// The history counts, because the tasks of a rollback may not have started yet.
    pub fn has_listened(&self, service: &Service) -> bool {
        service.spec.is_site() || self.tasks_of(&service.id).any(listens)
    }

    pub(crate) fn may_be_called_by_site(&self, service: &Service) -> bool {
        self.services().any(|site| self.may_site_call(site, service))
    }

    /// True if `site` is one, and shares a network with the service or depends on it, perhaps through others. A proxy such as Caddy needs
    /// no `depends_on`, and may be in another stack.
    pub fn may_site_call(&self, site: &Service, service: &Service) -> bool {
        let is_shared = |network| service.spec.overlays().any(|own| own.network == network);
        let is_needed = || self.all_dependencies_of(site).iter().any(|needed| needed.id == service.id);
        site.id != service.id
            && site.spec.is_open()
            && (site.spec.overlays().any(|theirs| is_shared(theirs.network))
                || (site.stack == service.stack && is_needed()))
    }
}

fn listens(task: &Task) -> bool {
    !task.status.start.serves.is_empty() || !task.must_serve.is_empty()
}
