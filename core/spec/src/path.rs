//! Gives a path its shortest spelling, as Compose and Docker's client do. No symbolic link is followed.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Removes `.`, `..` and surplus slashes from an absolute path. Any other path stays as it is.
pub fn clean(path: &str) -> String {
    if path.starts_with('/') { from_root(path) } else { path.into() }
}

/// Like [`clean`], but a relative path starts at the root.
pub fn from_root(path: &str) -> String {
    format!("/{}", components(path).join("/"))
}

/// Returns the names that remain when `.` and `..` are resolved.
pub fn components(path: &str) -> Vec<String> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(String::from(name)),
        }
    }
    names
}

#[cfg(test)]
#[test]
fn cleaned_path_has_no_dots_and_stays_below_the_root() {
    assert_eq!(["/a/b/../c/", "/a/.//b", "/a/../../b", "/a/.."].map(clean), ["/a/c", "/a/b", "/b", "/"]);
}
