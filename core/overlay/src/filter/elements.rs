//! The elements of a bridge's filter, in a form that is cheap to copy and to compare however many callers the policies allow.

use crate::policy::{AllowedCallers, PolicyElement, RuleId};
use crate::{FilterElement, PortName};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use swarm_model::{HostPort, MacAddr};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FilterElements {
    /// By receiver. None of them is empty.
    callers: BTreeMap<PortName, AllowedCallers>,
    others: BTreeSet<FilterElement>,
}

impl FilterElements {
    pub fn is_empty(&self) -> bool {
        self.callers.is_empty() && self.others.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = FilterElement> {
        let callers =
            self.callers.iter().flat_map(|(receiver, all)| all.iter().map(|entry| caller(*receiver, entry)));
        self.others.iter().copied().chain(callers)
    }

    pub fn contains(&self, element: &FilterElement) -> bool {
        match *element {
            FilterElement::Policy(PolicyElement::Caller { receiver, mac, port, rule }) => {
                self.callers.get(&receiver).and_then(|all| all.get(&(mac, port))) == Some(&rule)
            }
            _ => self.others.contains(element),
        }
    }

    pub fn remove(&mut self, element: &FilterElement) {
        if let FilterElement::Policy(PolicyElement::Caller { receiver, mac, port, .. }) = *element {
            let mut all = self.callers.remove(&receiver).unwrap_or_default();
            all.remove(&(mac, port));
            self.set_callers(receiver, all);
        }
        self.others.remove(element);
    }

    /// For a receiver that has no callers yet.
    pub(crate) fn set_callers(&mut self, receiver: PortName, callers: AllowedCallers) {
        if !callers.is_empty() {
            self.callers.insert(receiver, callers);
        }
    }

    /// The elements that `other` lacks.
    pub(crate) fn difference(&self, other: &Self) -> Vec<FilterElement> {
        let mut elements: Vec<FilterElement> = self.others.difference(&other.others).copied().collect();
        let none = AllowedCallers::default();
        for (receiver, all) in &self.callers {
            let (_, lacking) = other.callers.get(receiver).unwrap_or(&none).difference(all);
            elements.extend(lacking.into_iter().map(|entry| caller(*receiver, entry)));
        }
        elements
    }
}

fn caller(
    receiver: PortName,
    (&(mac, port), &rule): (&(MacAddr, Option<HostPort>), &RuleId),
) -> FilterElement {
    FilterElement::Policy(PolicyElement::Caller { receiver, mac, port, rule })
}

impl Extend<FilterElement> for FilterElements {
    fn extend<I: IntoIterator<Item = FilterElement>>(&mut self, elements: I) {
        for element in elements {
            if let FilterElement::Policy(PolicyElement::Caller { receiver, mac, port, rule }) = element {
                self.callers.entry(receiver).or_default().insert((mac, port), rule);
            } else {
                self.others.insert(element);
            }
        }
    }
}

impl FromIterator<FilterElement> for FilterElements {
    fn from_iter<I: IntoIterator<Item = FilterElement>>(elements: I) -> Self {
        let mut all = Self::default();
        all.extend(elements);
        all
    }
}
