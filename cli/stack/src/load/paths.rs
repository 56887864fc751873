//! Makes the paths in included and extended files relative to the stack's directory.

use crate::merge::pairs_to_map;
use crate::values::is_local_context;
use crate::yaml::{Entry, Node, Value};

pub fn directory_of(path: &str) -> String {
    match path.rsplit_once('/') {
        Some(("", _)) => "/".to_owned(),
        Some((directory, _)) => directory.to_owned(),
        None => String::new(),
    }
}

/// Turns a path relative to `directory` into one relative to the stack's directory. The same file always has the same path.
pub fn join(directory: &str, path: &str) -> String {
    let is_absolute = path.starts_with(['/', '~']);
    let joined =
        if is_absolute || directory.is_empty() { path.to_owned() } else { format!("{directory}/{path}") };
    let root = if joined.starts_with('/') { "/" } else { "" };
    let mut parts: Vec<&str> = Vec::new();
    for part in joined.split('/').filter(|part| !part.is_empty() && *part != ".") {
        let can_go_up = parts.last().is_some_and(|last| !matches!(*last, ".." | "~"));
        if part == ".." && can_go_up {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    let normalized = format!("{root}{}", parts.join("/"));
    // A relative path needs `./`, or a mount would take it for the name of a volume.
    if normalized.starts_with(['/', '~', '.']) { normalized } else { format!("./{normalized}") }
}

/// Rewrites the paths of a document, which are relative to `directory`.
pub fn rebase(root: &mut Node, directory: &str) {
    if directory.is_empty() {
        return;
    }
    let rebase_path = |node: Option<&mut Node>| {
        if let Some(Node { value: Value::Text(path), .. }) = node
            && !path.is_empty()
        {
            *path = join(directory, path);
        }
    };
    for service in objects(root, "services") {
        for key in ["env_file", "label_file"] {
            for item in items(service, key) {
                // An item is a mapping with `path`, or the path itself.
                rebase_path(item.get_mut("path"));
                rebase_path(Some(item));
            }
        }
        for mount in items(service, "volumes") {
            if mount.get("type").and_then(Node::as_text) == Some("bind") {
                rebase_path(mount.get_mut("source").filter(|source| is_relative(source)));
            } else if begins_with(mount, &['.']) {
                // The short syntax begins with the source, so the whole text can be rebased.
                rebase_path(Some(mount));
            }
        }
        if let Some(build) = service.get_mut("build") {
            rebase_build(build, directory);
        }
        rebase_path(service.get_mut("extends").and_then(|extends| extends.get_mut("file")));
    }
    for section in ["secrets", "configs"] {
        objects(root, section).for_each(|object| rebase_path(object.get_mut("file")));
    }
    for options in objects(root, "volumes").filter_map(|volume| volume.get_mut("driver_opts")) {
        let flags = options.get("o").and_then(Node::as_text).unwrap_or_default();
        if flags.split(',').any(|flag| matches!(flag.trim(), "bind" | "rbind")) {
            rebase_path(options.get_mut("device").filter(|device| is_relative(device)));
        }
    }
}

/// `dockerfile` is relative to the context, so it stays.
fn rebase_build(build: &mut Node, directory: &str) {
    rebase_context(build, directory);
    for Entry { key, node, .. } in build.entries_mut() {
        if key == "context" {
            rebase_context(node, directory);
        } else if matches!(key.as_str(), "additional_contexts" | "ssh") && pairs_to_map(node) {
            let paths = node.entries_mut().iter_mut().filter(|entry| entry.node.as_text() != Some(""));
            paths.for_each(|entry| rebase_context(&mut entry.node, directory));
        }
    }
}

fn rebase_context(node: &mut Node, directory: &str) {
    if let Value::Text(context) = &mut node.value
        && is_local_context(context)
    {
        *context = join(directory, context);
    }
}

/// Gives the directory of an included project to its builds that name no context.
pub fn add_default_contexts(root: &mut Node, directory: &str) {
    for build in objects(root, "services").filter_map(|service| service.get_mut("build")) {
        let context =
            build.remove("context").unwrap_or_else(|| Node::new(build.at, Value::Text(join(directory, "."))));
        if let Value::Map(entries) = &mut build.value {
            entries.push(Entry { key: "context".to_owned(), at: context.at, node: context });
        }
    }
}

/// A placeholder in braces may expand to an absolute path, so it does not count as relative.
fn is_relative(path: &Node) -> bool {
    !begins_with(path, &['/', '{'])
}

fn begins_with(node: &Node, any_of: &[char]) -> bool {
    node.as_text().is_some_and(|text| text.starts_with(any_of))
}

/// The objects in a section of a file, such as its services.
pub fn objects<'n>(root: &'n mut Node, section: &str) -> impl Iterator<Item = &'n mut Node> + use<'n> {
    root.get_mut(section).into_iter().flat_map(Node::entries_mut).map(|entry| &mut entry.node)
}

fn items<'n>(service: &'n mut Node, key: &str) -> &'n mut [Node] {
    service.get_mut(key).map(Node::items_mut).unwrap_or_default()
}

#[cfg(test)]
#[test]
fn paths_in_another_file_begin_at_its_directory() {
    let beside = |file| join(&directory_of(file), "data");
    assert_eq!(
        ["a.yml", "db/a.yml", "/srv/a.yml", "/a.yml"].map(beside),
        ["./data", "./db/data", "/srv/data", "/data"]
    );
}
