//! Looks at what this machine has at the source of a mount.

use std::fs::{self, File, Metadata};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use swarm_stack::project_mounts::{InitialDirectory, OnClient, Ownership};

/// These keep an empty directory in Git, or are left by a file manager.
const PLACEHOLDERS: [&str; 4] = [".gitkeep", ".keep", ".gitignore", ".DS_Store"];
/// The specs list the directories, so a larger tree has to be imported.
const MAX_EMPTY_DIRECTORIES: usize = 64;

/// Whatever cannot be read counts as having data, so that packing it reports the real cause.
pub fn look_at(path: &str) -> OnClient {
    match fs::metadata(path) {
        Ok(found) if found.is_dir() => {
            empty_directories(Path::new(path), &found).map_or(OnClient::Directory, OnClient::Empty)
        }
        Err(e) if e.kind() == ErrorKind::NotFound => OnClient::Missing,
        Ok(_) | Err(_) => OnClient::File,
    }
}

/// False for an empty file too, which may be a database that its program has not opened yet.
pub fn is_text(path: &str) -> bool {
    const SAMPLE_BYTES: u64 = 8 << 10;
    let mut sample = Vec::new();
    // Opening a pipe would block.
    let is_read = Path::new(path).is_file()
        && File::open(path).and_then(|file| file.take(SAMPLE_BYTES).read_to_end(&mut sample)).is_ok();
    is_read && !sample.is_empty() && !sample.contains(&0)
}

/// `None` if there is a file.
fn empty_directories(root: &Path, found: &Metadata) -> Option<Vec<InitialDirectory>> {
    let mut listed = Vec::new();
    // With sudo, or in CI, the checkout belongs to another user than this process.
    let parent = root.ancestors().nth(1).and_then(|parent| parent.metadata().ok());
    let clients = [Some(nix::unistd::geteuid().as_raw()), parent.map(|parent| parent.uid())];
    let mut pending = vec![describe(String::new(), found, clients)];
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(root.join(&directory.path)).ok()? {
            let entry = entry.ok()?;
            let found = entry.metadata().ok()?;
            // A node would expand a placeholder in the label.
            let name = entry.file_name().into_string().ok().filter(|name| !name.contains("{{"))?;
            if found.is_dir() && listed.len() + pending.len() + 1 < MAX_EMPTY_DIRECTORIES {
                pending.push(describe(
                    Path::new(&directory.path).join(name).to_str()?.into(),
                    &found,
                    clients,
                ));
            } else if !(found.is_file() && PLACEHOLDERS.contains(&name.as_str())) {
                return None;
            }
        }
        listed.push(directory);
    }
    listed.sort_by(|a, b| a.path.cmp(&b.path));
    Some(listed)
}

fn describe(path: String, found: &Metadata, clients: [Option<u32>; 2]) -> InitialDirectory {
    let ownership = Ownership { uid: found.uid(), gid: found.gid(), mode: found.mode() & 0o777 };
    InitialDirectory { path, ownership, is_clients: clients.contains(&Some(found.uid())) }
}

#[cfg(test)]
#[test]
fn directory_is_empty_until_it_has_a_file_other_than_a_placeholder() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("a/b")).unwrap();
    fs::write(root.path().join("a/.gitkeep"), "").unwrap();
    let look = || look_at(root.path().to_str().unwrap());
    let OnClient::Empty(listed) = look() else { panic!("{:?}", look()) };
    assert_eq!(Vec::from_iter(listed.iter().map(|directory| &directory.path)), ["", "a", "a/b"]);
    fs::write(root.path().join("a/b/.hidden"), "").unwrap();
    assert_eq!(look(), OnClient::Directory);
}

#[cfg(test)]
#[test]
fn database_is_no_text() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (contents, expected) in [("listen 80;", true), ("SQLite format 3\0", false), ("", false)] {
        fs::write(file.path(), contents).unwrap();
        assert_eq!(is_text(file.path().to_str().unwrap()), expected, "{contents}");
    }
}
