//! Notices that a build lacks a variable from which the running image was built. An image does not show its inputs, so a label of the
//! service names them.

use super::listed_names;
use crate::plan::DeployedService;
use crate::stack::BUILD_VARIABLES_LABEL;
use crate::{ImageSource, Stack};
use std::collections::BTreeMap;

/// Labels the services that are built. Each gets a gap for the unset variables that its running label names.
pub fn note_build_variables(stack: &mut Stack, deployed: &BTreeMap<String, DeployedService>) {
    for service in &mut stack.services {
        let running = deployed.get(&service.name).map(|known| &known.spec);
        let Some(origins) = stack.origins.get_mut(&service.key) else { continue };
        let label = match service.source {
            ImageSource::Named => None,
            ImageSource::SkippedBuild(_) => {
                running.and_then(|spec| spec.labels.get(BUILD_VARIABLES_LABEL)).cloned()
            }
            ImageSource::Build(_) => {
                let earlier =
                    running.map(|spec| listed_names(spec, BUILD_VARIABLES_LABEL)).unwrap_or_default();
                let lost = origins.build.gaps.iter().filter(|gap| earlier.contains(gap.missing.name()));
                origins.gaps.extend(lost.cloned());
                let names = &origins.build.variables;
                (!names.is_empty()).then(|| serde_json::Value::from_iter(names.clone()).to_string())
            }
        };
        service.spec.labels.extend(label.map(|label| (BUILD_VARIABLES_LABEL.into(), label)));
    }
}
