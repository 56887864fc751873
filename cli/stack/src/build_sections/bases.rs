//! Points the images in a Dockerfile to the builds that produce them. A deploy sets no tags, so the builder would otherwise find old copies.

use super::producers::Producer;
use crate::build::dockerfile::Dockerfile;
use crate::build::{Build, BuildContext};
use crate::inputs::Inputs;
use swarm_spec::image;

/// `None` if only the builder can read it.
pub fn read_dockerfile(build: &Build, inputs: &Inputs<'_>) -> Option<Dockerfile> {
    if let Some(text) = &build.dockerfile_inline {
        return Some(Dockerfile::parse(text, &build.args));
    }
    let path = build.dockerfile_path()?;
    let read_lowercase = || (inputs.read)(&format!("{}/dockerfile", path.strip_suffix("/Dockerfile")?)).ok();
    let bytes = (inputs.read)(&path).ok().or_else(read_lowercase)?;
    Some(Dockerfile::parse(&String::from_utf8_lossy(&bytes), &build.args))
}

#[derive(Default)]
pub struct Links {
    /// The canonical names that now stand for builds.
    pub images: Vec<String>,
    /// Why an image may not be the built one.
    pub notes: Vec<String>,
}

/// Adds a named context to the build of `user` for each image that another service builds.
pub fn link_bases(
    build: &mut Build,
    dockerfile: Option<&Dockerfile>,
    user: &Producer<'_>,
    producers: &[Producer<'_>],
) -> Links {
    const USE_CONTEXT: &str =
        "if it uses an image of this stack, map that to `service:NAME` in `additional_contexts`";
    let mut links = Links::default();
    let is_other_base =
        |other: &Producer<'_>| other.is_used() && other.image.is_some() && other.image != user.image;
    let may_miss_base = producers.iter().any(is_other_base) && build.bases().next().is_none();
    if dockerfile.is_none() && may_miss_base {
        links.notes.push(format!("its Dockerfile cannot be read before the build; {USE_CONTEXT}"));
    }
    // A build that names its own image extends the registry's.
    for (context, name) in
        named_images(build, dockerfile).into_iter().filter(|(_, name)| !user.names.contains(name))
    {
        if name.contains('$') && may_miss_base {
            links.notes.push(format!("\"{context}\" in its Dockerfile cannot be expanded; {USE_CONTEXT}"));
        }
        let named = producers.iter().filter(|producer| producer.names.contains(&name));
        let Some(producer) = named.min_by_key(|producer| !producer.is_used()) else { continue };
        let key = &producer.entry.key;
        let stale = format!("its build may get an old copy of \"{context}\", because");
        // A context would replace the stage of its name too.
        let is_stage = dockerfile.is_some_and(|file| file.stage(&context).is_some());
        if !producer.is_used() {
            links.notes.push(format!("{stale} service \"{key}\" is not built; add `{context}=service:{key}` to `additional_contexts`"));
        } else if is_stage && !build.additional_contexts.contains_key(&context) {
            links.notes.push(format!("{stale} a stage has the same name; rename the stage"));
        } else {
            build.additional_contexts.insert(context, BuildContext::Service(key.clone()));
            links.images.push(name);
        }
    }
    links
}

/// The canonical name of each image that the builder would look up, after the name of the context that replaces it.
fn named_images(build: &Build, dockerfile: Option<&Dockerfile>) -> Vec<(String, String)> {
    let mut images = Vec::new();
    for name in dockerfile.iter().flat_map(|file| file.images(build.target.as_deref())).map(image::canonical)
    {
        if !build.additional_contexts.keys().any(|context| image::canonical(context) == name) {
            // BuildKit looks for the shortest spelling.
            images.push((name.trim_end_matches(":latest").to_owned(), name));
        }
    }
    for (context, value) in &build.additional_contexts {
        if let BuildContext::Location(location) = value
            && let Some(name) = location.strip_prefix("docker-image://")
        {
            images.push((context.clone(), image::canonical(name)));
        }
    }
    images
}
