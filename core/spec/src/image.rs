//! Image references: `[REGISTRY/]PATH[:TAG][@DIGEST]`.

use alloc::format;
use alloc::string::String;

pub fn without_digest(image: &str) -> &str {
    image.split_once('@').map_or(image, |(name, _)| name)
}

pub fn digest(image: &str) -> Option<&str> {
    image.split_once('@').map(|(_, digest)| digest)
}

pub fn has_tag(image: &str) -> bool {
    split_tag(image).1.is_some()
}

/// The name and the tag, which defaults to `latest`, without the digest.
pub fn with_tag(image: &str) -> String {
    let (name, tag) = split_tag(image);
    format!("{name}:{}", tag.unwrap_or("latest"))
}

/// One spelling for references that mean the same, such as `nginx` and `docker.io/library/nginx:latest`.
pub fn canonical(image: &str) -> String {
    let image = image.trim();
    let on_hub = ["docker.io/", "index.docker.io/"].into_iter().find_map(|hub| image.strip_prefix(hub));
    let path = on_hub.unwrap_or(image);
    let short = path.strip_prefix("library/").filter(|name| !name.contains('/')).unwrap_or(path);
    match digest(short) {
        Some(digest) => format!("{}@{digest}", with_tag(short)),
        None => with_tag(short),
    }
}

/// True if both references name the same repository and tag, whatever their digests.
pub fn has_same_tag(image: &str, other: &str) -> bool {
    canonical(without_digest(image)) == canonical(without_digest(other))
}

/// The canonical name without tag and digest.
pub fn repository(image: &str) -> String {
    split_tag(&canonical(image)).0.into()
}

/// True for a well-formed reference, and for an image ID.
pub fn is_valid(image: &str) -> bool {
    let (name, tag) = split_tag(image);
    let (registry, path) = match name.split_once('/') {
        Some((first, rest)) if first == "localhost" || first.contains(['.', ':']) => (first, rest),
        _ => ("", name),
    };
    registry.bytes().all(|byte| is_word_byte(byte) || b":[]".contains(&byte))
        && path.split('/').all(is_path_component)
        && tag.is_none_or(|tag| !tag.is_empty() && tag.bytes().all(is_word_byte))
}

fn is_path_component(part: &str) -> bool {
    let is_lowercase_word = part.bytes().all(|byte| is_word_byte(byte) && !byte.is_ascii_uppercase());
    is_lowercase_word && !part.is_empty() && !part.starts_with(['.', '-'])
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"._-".contains(&byte)
}

fn split_tag(image: &str) -> (&str, Option<&str>) {
    let name = without_digest(image);
    // A colon before a slash belongs to the registry's port.
    match name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')) {
        Some((name, tag)) => (name, Some(tag)),
        None => (name, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_valid_as_in_docker() {
        for name in [
            "busybox",
            "busybox:lab",
            "registry.example:5000/team/app",
            "localhost/app:V2",
            "nginx:1@sha256:abc",
            "sha256:0a1b2c",
            "[::1]:5000/app",
        ] {
            assert!(is_valid(name), "{name}");
        }
        for name in ["Bad:Image", "registry.example/Team/app", "a b", "app:", "/app", "app/", "-app", ":1"] {
            assert!(!is_valid(name), "{name}");
        }
    }

    #[test]
    fn spellings_of_one_image_have_one_canonical_form() {
        for (given, expected) in [
            ("nginx", "nginx:latest"),
            ("docker.io/library/nginx:1", "nginx:1"),
            ("docker.io/team/app@sha256:ab", "team/app:latest@sha256:ab"),
            ("registry:5000/library/app", "registry:5000/library/app:latest"),
        ] {
            assert_eq!(canonical(given), expected);
        }
    }
}
