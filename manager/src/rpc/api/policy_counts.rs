//! Lists the network policies, with the counts that their nodes report.

use super::policy::{
    all_identities, below_level_warning, identity_of, published_port_warnings, unenforced_warnings,
};
use crate::rpc::ManagerContext;
use crate::rpc::node_requests::ask;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::policy_decision::Identity;
use swarm_model::{EndpointId, NetworkLabels, NodeId, Policy, PolicyRule, is_derived_job};
use swarm_proto::v1::{self, answer, question};
use swarm_state::State;

const NODE_DEADLINE_MS: u64 = 3_000;
const MAX_DENIED_CALLERS: usize = 20;

/// Containers of one Compose service may have different policies.
type PolicyKey = (Identity, String, bool);

#[derive(Default)]
struct Listing {
    policies: BTreeMap<PolicyKey, v1::NetworkPolicy>,
    /// A node can report only on these.
    endpoints: BTreeMap<NodeId, Vec<(EndpointId, PolicyKey)>>,
    warnings: Vec<String>,
}

pub async fn list(ctx: &ManagerContext) -> v1::ListPoliciesResponse {
    let Listing { mut policies, endpoints, mut warnings } = ctx.replica.read(Listing::of);
    let responses = join_all(endpoints.keys().map(|node| request_counts(ctx, *node))).await;
    warnings.extend(ctx.replica.read(|state| unenforced_warnings(state, state.protected_endpoints())));
    warnings.extend(ctx.replica.read(below_level_warning).filter(|_| !policies.is_empty()));
    for ((node, endpoints), response) in endpoints.into_iter().zip(responses) {
        let mut counts = response.unwrap_or_else(|error| {
            warnings.push(format!(
                "the counts of {} are missing: {error}",
                ctx.replica.read(|state| state.hostname(node))
            ));
            v1::PolicyCounts::default()
        });
        for (endpoint, key) in endpoints {
            if let Some((policy, counts)) =
                policies.get_mut(&key).zip(counts.endpoints.remove(endpoint.as_str()))
            {
                add_counts(policy, counts);
            }
        }
    }
    v1::ListPoliciesResponse { policies: policies.into_values().collect(), warnings }
}

impl Listing {
    fn of(state: &State) -> Self {
        let (mut listing, known) = (Self::default(), all_identities(state));
        for service in state.services().filter(|service| !is_derived_job(&service.spec.labels)) {
            if let Some(policy) = NetworkLabels::of_service(service).policy {
                listing.warnings.extend(published_port_warnings(&service.spec));
                listing.add(identity_of(service), &policy, &known);
            }
        }
        for endpoint in state.protected_endpoints() {
            let Some(policy) = endpoint.policy() else { continue };
            let key = listing.add(Identity::of(endpoint), policy, &known);
            listing.endpoints.entry(endpoint.node).or_default().push((endpoint.id, key));
        }
        listing
    }

    fn add(&mut self, receiver: Identity, policy: &Policy, known: &BTreeSet<Identity>) -> PolicyKey {
        let key = (receiver.clone(), policy.list(), policy.is_audit);
        let describe = |rule: &PolicyRule| v1::PolicyRule {
            rule: rule.to_string(),
            allowed: 0,
            matches_nothing: !known.iter().any(|caller| receiver.names(&rule.callers, caller)),
        };
        self.policies.entry(key.clone()).or_insert_with(|| v1::NetworkPolicy {
            name: receiver.service.to_string(),
            is_audit: policy.is_audit,
            rules: policy.rules.iter().map(describe).collect(),
            ..v1::NetworkPolicy::default()
        });
        key
    }
}

async fn request_counts(ctx: &ManagerContext, node: NodeId) -> Result<v1::PolicyCounts, String> {
    let kind = Some(question::Kind::ReadPolicyCounts(v1::ReadPolicyCounts {}));
    match ask(ctx, node, v1::Question { number: 0, deadline_ms: NODE_DEADLINE_MS, kind }).await {
        Ok(answer::Kind::PolicyCounts(counts)) => Ok(counts),
        Ok(_) => Err("the node sent an unexpected response".to_owned()),
        Err(failed) => Err(failed.to_string()),
    }
}

fn add_counts(policy: &mut v1::NetworkPolicy, counts: v1::EndpointCounts) {
    for rule in &mut policy.rules {
        rule.allowed =
            rule.allowed.saturating_add(counts.allowed.get(&rule.rule).copied().unwrap_or_default());
    }
    policy.denied = policy.denied.saturating_add(counts.denied);
    for new in counts.denied_callers {
        match policy
            .denied_callers
            .iter_mut()
            .find(|known| (&known.address, &known.port) == (&new.address, &new.port))
        {
            Some(known) => {
                known.packets = known.packets.saturating_add(new.packets);
                known.age_ms = known.age_ms.min(new.age_ms);
            }
            None => policy.denied_callers.push(new),
        }
    }
    policy.denied_callers.sort_by_key(|caller| caller.age_ms);
    policy.denied_callers.truncate(MAX_DENIED_CALLERS);
}
