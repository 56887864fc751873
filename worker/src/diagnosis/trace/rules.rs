//! Looks for the firewall rule that drops packets of a trace. This is done only after packets got no answer or a refusal, because it adds a
//! table for a moment.

use std::collections::VecDeque;
use swarm_health::trace::{
    Encapsulation, PacketPattern, Rule, dropping_rule, end_ingress_rules, end_trace_rules, ingress_rules,
    trace_rules,
};
use swarm_kernel::{KernelError, RuleTrace, load_rules};
use swarm_netns::NetNs;

/// A namespace in which rules are followed.
#[derive(Clone)]
pub(super) struct RulePlace {
    pub(super) netns: NetNs,
    /// It belongs to a sandbox, not to the host.
    pub(super) is_inside: bool,
    /// Set if the packets are inside VXLAN packets there.
    pub(super) encapsulation: Option<Encapsulation>,
    /// The interface at which packets arrive. Chains of the family netdev are followed only there.
    pub(super) interface: Option<String>,
}

/// When a search is dropped, its tables are removed.
pub(super) struct RuleSearch(VecDeque<TracedNamespace>);

struct TracedNamespace {
    place: RulePlace,
    trace: Option<RuleTrace>,
    has_ingress: bool,
}

impl RuleSearch {
    pub(super) async fn begin(pattern: PacketPattern, places: Vec<RulePlace>) -> Self {
        let mut search = Self(VecDeque::new());
        for place in places {
            let rules = trace_rules(&pattern, place.encapsulation.as_ref());
            let ingress = place
                .interface
                .as_deref()
                .map(|name| ingress_rules(&pattern, place.encapsulation.as_ref(), name));
            let netns = place.netns.clone();
            // Record the namespace before the rules are loaded, so that `drop` removes them even if this is cancelled.
            search.0.push_back(TracedNamespace { place, trace: None, has_ingress: ingress.is_some() });
            let begin = move || {
                let trace = RuleTrace::begin(&rules)?;
                // Not every kernel has these chains.
                let has_ingress = match ingress {
                    Some(rules) => load_rules(&rules).is_ok(),
                    None => false,
                };
                Ok::<_, KernelError>((trace, has_ingress))
            };
            let begun = netns.run_async(begin).await;
            match begun.map_err(KernelError::from).and_then(|begun| begun) {
                Ok((trace, has_ingress)) => {
                    if let Some(traced) = search.0.back_mut() {
                        traced.trace = Some(trace);
                        traced.has_ingress = has_ingress;
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot follow packets through the firewall rules");
                }
            }
        }
        search
    }

    /// The first rule that has dropped a packet.
    pub(super) async fn end(mut self) -> Option<Rule> {
        let mut found = None;
        // If this is cancelled, `drop` removes the remaining tables.
        while let Some(mut traced) = self.0.pop_front() {
            let Some(trace) = traced.trace.take() else { continue };
            let (netns, is_inside) = (traced.place.netns.clone(), traced.place.is_inside);
            let end = move || {
                let reports = trace.end(&end_trace_rules());
                traced.end_ingress();
                reports
            };
            let ended = netns.run_async(end).await;
            match ended.map_err(Into::into).and_then(|ended| ended) {
                Ok(reports) if found.is_none() => {
                    found = dropping_rule(&reports).map(|rule| Rule { is_inside, ..rule });
                }
                // The remaining namespaces are visited only to remove their tables.
                Ok(_) => {}
                Err(error) => {
                    tracing::debug!(%error, "cannot read which firewall rules the packets have passed");
                }
            }
        }
        found
    }
}

impl TracedNamespace {
    /// Must run inside the namespace.
    fn end_ingress(&self) {
        if self.has_ingress
            && let Err(error) = load_rules(&end_ingress_rules())
        {
            tracing::warn!(%error, "an nftables table is left over from a trace");
        }
    }
}

impl Drop for RuleSearch {
    fn drop(&mut self) {
        for traced in self.0.drain(..) {
            let removed = traced.place.netns.run(|| {
                traced.end_ingress();
                load_rules(&end_trace_rules())
            });
            if let Err(error) = removed.map_err(Into::into).and_then(|removed| removed) {
                tracing::warn!(%error, "an nftables table is left over from a trace");
            }
        }
    }
}
