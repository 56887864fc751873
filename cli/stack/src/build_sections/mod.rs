//! Decides which services are built. Only their `build` sections are read, so a fault in another one cannot fail a deploy.

mod read;

use crate::build::{Build, BuildPolicy, ImageSource};
use crate::fields::Findings;
use crate::scope::Scope;
use crate::stack::StackService;
use crate::yaml::{Entry, Value};
use read::{mark_secrets, read_build};
use std::collections::BTreeMap;
use swarm_spec::{MountType, image};

/// Limits the recursion over builds that use each other's images.
const MAX_BUILD_DEPTH: usize = 32;

struct Selection<'s> {
    /// The services that have `build`, including those whose profiles are not active.
    buildable: BTreeMap<&'s str, &'s Entry>,
    scope: &'s Scope<'s>,
    findings: &'s Findings,
    builds: BTreeMap<String, Build>,
    /// The length of the longest chain of builds that begins at each one. `None` while its bases are read.
    depths: BTreeMap<&'s str, Option<usize>>,
}

/// Sets the source of each service's image, and returns the builds that these need. `entries` are all services of the files.
pub fn select_builds<'s>(
    services: &mut [StackService],
    entries: impl Iterator<Item = &'s Entry>,
    scope: &'s Scope<'s>,
    findings: &'s Findings,
) -> BTreeMap<String, Build> {
    let policy = scope.build;
    let has_build = |entry: &&Entry| entry.node.get("build").is_some_and(|node| node.value != Value::Null);
    let buildable = entries.filter(has_build).map(|entry| (entry.key.as_str(), entry)).collect();
    let mut selection =
        Selection { buildable, scope, findings, builds: BTreeMap::new(), depths: BTreeMap::new() };
    selection.buildable.values().for_each(|entry| mark_secrets(&entry.node, scope));
    // The keys of the services that have both `build` and `image`, by image.
    let mut producers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for service in services.iter_mut() {
        let Some(&entry) = selection.buildable.get(service.key.as_str()) else { continue };
        if !service.image.is_empty() {
            if policy != BuildPolicy::Always {
                continue;
            }
            producers.entry(image::canonical(&service.image)).or_default().push(service.key.clone());
        }
        if policy == BuildPolicy::Never {
            service.source = ImageSource::SkippedBuild;
        } else {
            service.source = ImageSource::Build(service.key.clone());
            selection.read(entry, 0);
        }
    }
    for service in services.iter_mut().filter(|service| service.source == ImageSource::Named) {
        let keys = producers.get(&image::canonical(&service.image));
        let Some((first, others)) = keys.and_then(|keys| keys.split_first()) else { continue };
        let builds = &selection.builds;
        if let Some(other) = others.iter().find(|other| builds.get(*other) != builds.get(first)) {
            let cause = format!("services \"{first}\" and \"{other}\" build different images of that name");
            findings
                .error(service.at, format!("the image of service \"{}\" is ambiguous: {cause}", service.key));
        }
        service.source = ImageSource::Build(first.clone());
    }
    for service in services.iter() {
        reject_mounts_of_builds(service, &producers, findings);
    }
    selection.builds
}

/// A build never sets the tag in `image`, so such a mount would get an older image.
fn reject_mounts_of_builds(
    service: &StackService,
    producers: &BTreeMap<String, Vec<String>>,
    findings: &Findings,
) {
    for mount in &service.spec.task.container.mounts {
        if mount.kind == Some(MountType::Image) && producers.contains_key(&image::canonical(&mount.source)) {
            let cause = format!(
                "service \"{}\" mounts image \"{}\", which `--build` replaces only in `image`",
                service.key, mount.source
            );
            findings.error(
                service.at,
                format!("{cause}; upload it with `swarmctl image push`, and mount that reference"),
            );
        }
    }
}

impl<'s> Selection<'s> {
    /// Reads a build and its bases, and returns its depth. `users` counts the builds that led to it.
    fn read(&mut self, entry: &'s Entry, users: usize) -> usize {
        let (key, scope, findings) = (entry.key.as_str(), self.scope, self.findings);
        match self.depths.get(key) {
            Some(Some(depth)) if users + depth <= MAX_BUILD_DEPTH => return *depth,
            None if users < MAX_BUILD_DEPTH => {}
            _ => {
                let cause = format!("a cycle, or a chain of more than {MAX_BUILD_DEPTH} builds");
                findings.error(entry.at, format!("service \"{key}\": `additional_contexts` form {cause}"));
                return 0;
            }
        }
        self.depths.insert(key, None);
        let build = findings.in_service(key, || read_build(&entry.node, scope, findings)).unwrap_or_default();
        let mut depth = 1;
        for base in build.bases() {
            match self.buildable.get(base.as_str()).copied() {
                Some(base) => depth = depth.max(1 + self.read(base, users + 1)),
                None => findings.error(
                    entry.at,
                    format!("service \"{key}\": context \"service:{base}\" names no service with `build`"),
                ),
            }
        }
        self.depths.insert(key, Some(depth));
        self.builds.insert(key.to_owned(), build);
        depth
    }
}
