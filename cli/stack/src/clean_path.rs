//! Gives a path on a host its shortest spelling, as Compose does.

/// Removes `.`, `..` and surplus slashes from an absolute path, without following symbolic links. Any other path stays as it is.
pub fn clean(path: &str) -> String {
    if !path.starts_with('/') {
        return path.to_owned();
    }
    let mut parts = Vec::new();
    for part in path.split('/').filter(|part| !matches!(*part, "" | ".")) {
        if part == ".." {
            parts.pop();
        } else {
            parts.push(part);
        }
    }
    format!("/{}", parts.join("/"))
}

#[cfg(test)]
#[test]
fn cleaned_path_has_no_dots_and_stays_below_the_root() {
    assert_eq!(["/a/b/../c/", "/a/.//b", "/a/../../b", "/a/.."].map(clean), ["/a/c", "/a/b", "/b", "/"]);
}
