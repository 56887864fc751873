//! Lists the services that have `build`, with the names of their images, and decides which of them are built.

use crate::build::{BuildOptions, BuildPolicy, BuildReason, ImageSource};
use crate::fields::{self, Findings};
use crate::inputs::Inputs;
use crate::scope::Scope;
use crate::stack::StackService;
use crate::yaml::{Entry, Node, Value};
use std::collections::{BTreeMap, BTreeSet};
use swarm_spec::image;
use swarm_spec::path::clean;

pub struct Producer<'s> {
    pub entry: &'s Entry,
    /// The service's `image`, in canonical form.
    pub image: Option<String>,
    /// All canonical names that Compose would give the result.
    pub names: BTreeSet<String>,
    /// `None` if its profile is not active.
    pub source: Option<ImageSource>,
}

pub fn read_producers<'s>(
    active: &[StackService],
    entries: impl Iterator<Item = &'s Entry>,
    root: &Node,
    scope: &Scope<'_>,
    findings: &Findings,
) -> Vec<Producer<'s>> {
    let projects = project_names(root, scope.inputs);
    let mut producers: Vec<_> = entries.filter_map(|entry| Producer::read(entry, &projects)).collect();
    let is_active = |producer: &Producer<'_>| active.iter().any(|service| service.key == producer.entry.key);
    // Reasons belong to images, so that the services that share one never run different code.
    let mut reasons = scope.build.reasons.clone();
    if scope.build.policy != BuildPolicy::Never {
        let forced =
            producers.iter().filter(|producer| is_active(producer) && producer.has_pull_policy_build());
        reasons
            .extend(forced.filter_map(|producer| Some((producer.image.clone()?, BuildReason::PullPolicy))));
    }
    for producer in producers.iter_mut().filter(|producer| is_active(producer)) {
        producer.choose_source(scope.build, &reasons, findings);
    }
    producers
}

/// Compose names an image `PROJECT-SERVICE`, and takes the project's name from any of these places.
fn project_names(root: &Node, inputs: &Inputs<'_>) -> Vec<String> {
    let directory = clean(&(inputs.absolute)("./"));
    let variable = (inputs.variables)("COMPOSE_PROJECT_NAME");
    let in_file = root.get("name").and_then(Node::as_text).or(directory.rsplit('/').next());
    let is_dropped = |c: char| !c.is_ascii_alphanumeric() && c != '-' && c != '_';
    let names = [Some(inputs.stack), variable.as_deref(), in_file].into_iter().flatten();
    names.map(|name| name.replace(is_dropped, "")).collect()
}

impl<'s> Producer<'s> {
    fn read(entry: &'s Entry, projects: &[String]) -> Option<Self> {
        let build = entry.node.get("build").filter(|node| node.value != Value::Null)?;
        let image = entry.node.get("image").and_then(Node::as_text).filter(|text| !text.trim().is_empty());
        let image = image.map(image::canonical);
        let tags = build.get("tags").map(Node::items).unwrap_or_default().iter().filter_map(Node::as_text);
        let mut names: BTreeSet<String> = tags.map(image::canonical).chain(image.clone()).collect();
        for project in projects.iter().filter(|_| image.is_none()) {
            // The first version of Compose used an underscore.
            names.extend(
                ['-', '_'].map(|joint| format!("{project}{joint}{}:latest", entry.key).to_lowercase()),
            );
        }
        Some(Self { entry, image, names, source: None })
    }

    /// True if its names stand for a built image, of this deploy or an earlier one.
    pub fn is_used(&self) -> bool {
        self.source.as_ref().is_some_and(|source| *source != ImageSource::Named)
    }

    fn has_pull_policy_build(&self) -> bool {
        self.entry.node.get("pull_policy").and_then(Node::as_text) == Some("build")
    }

    fn choose_source(
        &mut self,
        options: &BuildOptions,
        reasons: &BTreeMap<String, BuildReason>,
        findings: &Findings,
    ) {
        let Entry { key, at, node } = self.entry;
        let mut source = match options.policy {
            BuildPolicy::Never => ImageSource::SkippedBuild(key.clone()),
            BuildPolicy::Always | BuildPolicy::WithoutImage => ImageSource::Build(key.clone()),
        };
        if let Some(image) = self.image.as_ref().filter(|_| options.policy != BuildPolicy::Always) {
            let reason = reasons.get(image).copied();
            let build = fields::entries(node, findings).iter().find(|entry| entry.key == "build");
            findings.note(build.map_or(*at, |build| build.at), explanation(key, options.policy, reason));
            if reason.is_none() {
                source = ImageSource::Named;
            }
        }
        self.source = Some(source);
    }
}

fn explanation(key: &str, policy: BuildPolicy, reason: Option<BuildReason>) -> String {
    const WAY_BACK: &str = "use `--no-build --pull` to run its `image` instead";
    let built = format!("service \"{key}\" is built, because");
    match reason {
        None => "`build` has no effect: the service runs its `image`; use `--build` to build and upload it instead".into(),
        Some(_) if policy == BuildPolicy::Never => format!("service \"{key}\" keeps its built image; {WAY_BACK}"),
        Some(BuildReason::PullPolicy) => format!("{built} of `pull_policy: build`"),
        Some(BuildReason::RunsBuiltImage) => format!("{built} it runs a built image now; {WAY_BACK}"),
        Some(BuildReason::ExistsNowhere) => format!("{built} its `image` was found neither in a registry nor on a node"),
    }
}
