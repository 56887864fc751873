//! Derives the elements of a bridge's filter.

use crate::policy::PolicyElement;
use crate::sandbox::Local;
use crate::{Admission, FilterElement, FilterElements, IndexedAssignment};
use swarm_model::MacAddr;

/// The elements for a host with these endpoints on `ingress`.
pub(super) fn of_ingress(
    locals: &[Local<'_>],
    remote_routers: impl Iterator<Item = MacAddr>,
) -> FilterElements {
    let router = |mac| FilterElement::Ingress(Admission::Router(mac));
    let mut elements: FilterElements = remote_routers.map(router).collect();
    for local @ Local { endpoint, .. } in locals {
        if endpoint.is_router() {
            elements
                .extend([router(endpoint.mac), FilterElement::OwnRouter(local.port_name(), endpoint.mac)]);
        }
        let targets = endpoint.target_ports();
        elements
            .extend(targets.map(|target| FilterElement::Ingress(Admission::Target(endpoint.mac, target))));
    }
    elements
}

/// The elements for a host with these endpoints on one network. Empty if none of them has a policy.
pub(super) fn of_policies(locals: &[Local<'_>], assigned: &IndexedAssignment) -> FilterElements {
    let mut elements = FilterElements::default();
    for local in locals {
        let Some(policy) = local.endpoint.policy() else { continue };
        let receiver = local.port_name();
        let enforced = (!policy.is_audit).then_some(PolicyElement::Enforced(receiver));
        elements.extend(
            enforced.into_iter().chain([PolicyElement::Protected(receiver)]).map(FilterElement::Policy),
        );
        elements.set_callers(receiver, assigned.allowed_callers(local.endpoint));
    }
    elements
}
