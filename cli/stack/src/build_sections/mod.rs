//! Decides which services are built. Only their `build` sections are read, so a fault in another one cannot fail a deploy.

mod bases;
mod producers;
mod read;

use crate::At;
use crate::build::{Build, ImageSource};
use crate::fields::Findings;
use crate::scope::Scope;
use crate::stack::StackService;
use crate::yaml::{Entry, Node};
use bases::{link_bases, read_dockerfile};
use producers::{Producer, read_producers};
use read::{mark_secrets, read_build};
use std::collections::{BTreeMap, BTreeSet};
use swarm_spec::image;

/// Limits the recursion over builds that use each other's images.
const MAX_BUILD_DEPTH: usize = 32;

struct Selection<'s> {
    producers: &'s [Producer<'s>],
    scope: &'s Scope<'s>,
    findings: &'s Findings,
    builds: BTreeMap<String, Build>,
    /// The length of the longest chain of builds that begins at each one. `None` while its bases are read.
    depths: BTreeMap<&'s str, Option<usize>>,
    /// The canonical names that services and Dockerfiles use, with the position of one such service.
    uses: BTreeMap<String, At>,
    /// The names from `--build-arg` that no Dockerfile has declared so far.
    unused_args: BTreeSet<&'s String>,
}

/// Sets the source of each service's image, and returns `Stack::builds` and `Stack::build_names`. `entries` are all services of the files.
pub fn select_builds<'s>(
    services: &mut [StackService],
    entries: impl Iterator<Item = &'s Entry>,
    root: &Node,
    scope: &'s Scope<'s>,
    findings: &'s Findings,
) -> (BTreeMap<String, Build>, BTreeMap<String, ImageSource>) {
    let producers = read_producers(services, entries, root, scope, findings);
    let mut selection = Selection {
        producers: &producers,
        scope,
        findings,
        builds: BTreeMap::new(),
        depths: BTreeMap::new(),
        uses: BTreeMap::new(),
        unused_args: scope.build.args.keys().filter(|name| !is_predefined_argument(name)).collect(),
    };
    for producer in &producers {
        mark_secrets(&producer.entry.node, scope);
        if matches!(producer.source, Some(ImageSource::Build(_))) {
            selection.read(producer, 0);
        }
    }
    let names = build_names(&producers);
    for service in services {
        selection.set_source(service, &names);
    }
    selection.reject_ambiguous_uses();
    for name in selection.unused_args.iter().filter(|_| !selection.builds.is_empty()) {
        findings.note(root.at, format!("`--build-arg {name}` has no effect: no Dockerfile has `ARG {name}`"));
    }
    (selection.builds, names)
}

pub fn is_predefined_argument(name: &str) -> bool {
    name == "SOURCE_DATE_EPOCH"
        || name.starts_with("BUILDKIT_")
        || name.to_ascii_uppercase().ends_with("_PROXY")
}

/// The first service that builds an image wins.
fn build_names(producers: &[Producer<'_>]) -> BTreeMap<String, ImageSource> {
    let mut names = BTreeMap::new();
    for producer in producers.iter().rev() {
        match (&producer.source, &producer.image) {
            (Some(ImageSource::Named), Some(image)) => {
                names.entry(image.clone()).or_insert(ImageSource::Named);
            }
            (Some(source), _) => {
                names.extend(producer.names.iter().map(|name| (name.clone(), source.clone())))
            }
            (None, _) => {}
        }
    }
    names
}

impl<'s> Selection<'s> {
    fn producer(&self, key: &str) -> Option<&'s Producer<'s>> {
        self.producers.iter().find(|producer| producer.entry.key == key)
    }

    fn set_source(&mut self, service: &mut StackService, names: &BTreeMap<String, ImageSource>) {
        let mut used = service.extra_images();
        let source = match self.producer(&service.key).filter(|producer| producer.is_used()) {
            Some(own) => own.source.as_ref(),
            None => {
                used.push(service.image.clone());
                names.get(&image::canonical(&service.image))
            }
        };
        service.source = source.cloned().unwrap_or(ImageSource::Named);
        self.uses.extend(used.iter().map(|name| (image::canonical(name), service.at)));
    }

    fn reject_ambiguous_uses(&self) {
        for (name, at) in &self.uses {
            let producers =
                self.producers.iter().filter(|producer| producer.is_used() && producer.names.contains(name));
            let mut keys = producers.map(|producer| &producer.entry.key);
            if let Some(first) = keys.next()
                && let Some(other) = keys.find(|other| self.builds.get(*other) != self.builds.get(first))
            {
                let cause =
                    format!("services \"{first}\" and \"{other}\" build different images of that name");
                self.findings.error(*at, format!("image \"{name}\" is ambiguous: {cause}"));
            }
        }
    }

    /// Reads a `build` section and its Dockerfile.
    fn read_linked(&mut self, producer: &Producer<'_>) -> Build {
        let Self { scope, findings, .. } = *self;
        let Entry { key, at, node } = producer.entry;
        let mut build = findings.in_service(key, || read_build(node, scope, findings)).unwrap_or_default();
        let dockerfile = read_dockerfile(&build, scope.inputs);
        build.executed_platforms =
            dockerfile.iter().flat_map(|file| file.executed_platforms(build.target.as_deref())).collect();
        self.unused_args
            .retain(|name| dockerfile.as_ref().is_some_and(|file| !file.arguments.contains(*name)));
        let links = link_bases(&mut build, dockerfile.as_ref(), producer, self.producers);
        self.uses.extend(links.images.into_iter().map(|name| (name, *at)));
        for note in links.notes {
            findings.note(*at, format!("service \"{key}\": {note}"));
        }
        build
    }

    /// Reads a build and its bases, and returns its depth. `users` counts the builds that led to it.
    fn read(&mut self, producer: &'s Producer<'s>, users: usize) -> usize {
        let entry = producer.entry;
        let key = entry.key.as_str();
        let findings = self.findings;
        match self.depths.get(key) {
            Some(Some(depth)) if users + depth <= MAX_BUILD_DEPTH => return *depth,
            None if users < MAX_BUILD_DEPTH => {}
            _ => {
                let cause = format!("a cycle, or a chain of more than {MAX_BUILD_DEPTH} builds");
                findings.error(
                    entry.at,
                    format!(
                        "service \"{key}\": the images in Dockerfiles and `additional_contexts` form {cause}"
                    ),
                );
                return 0;
            }
        }
        self.depths.insert(key, None);
        let build = self.read_linked(producer);
        let mut depth = 1;
        for base in build.bases() {
            match self.producer(base) {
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
