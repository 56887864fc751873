//! A repository in a temporary directory, with files to back up and ways to damage it.
//!
//! It begins as a copy of `empty/`. That is the result of `restic init`, but its key file has scrypt's N set to 16, which saves half a
//! second in each run.

use crate::rest_server::RestServer;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use swarm_model::{Backup, KeyText, Repository, SavedVolume};
use swarm_restic::{Damage, FETCHED, Restic, ResticError, Zeros};
use tempfile::TempDir;

pub const PASSWORD: &str = "a test password";
const VOLUME: &str = "data";
const FILE_BYTES: usize = 20_000;

pub struct Fixture {
    pub root: TempDir,
    pub server: Option<RestServer>,
}

/// A snapshot, and the files that it has added to the repository.
pub struct Saved {
    pub id: String,
    pub data_pack: PathBuf,
    pub tree_pack: PathBuf,
    pub index: PathBuf,
    pub snapshot: PathBuf,
}

fn draft() -> Backup {
    Backup {
        origin: None,
        id: String::new(),
        cluster: "a".repeat(25).parse().unwrap(),
        at_ms: 1,
        order: swarm_os::now_ms(),
        pause_ms: 0,
        volumes: vec![SavedVolume { name: VOLUME.into(), ..SavedVolume::default() }],
    }
}

impl Fixture {
    pub fn in_directory() -> Self {
        let fixture = Self { root: tempfile::tempdir().unwrap(), server: None };
        let empty = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/restic/empty");
        for name in ["data", "index", "keys", "locks", "snapshots"] {
            fs::create_dir_all(fixture.repository().join(name)).unwrap();
        }
        for file in files_below(&empty) {
            fs::copy(&file, fixture.repository().join(file.strip_prefix(&empty).unwrap())).unwrap();
        }
        fs::create_dir_all(fixture.volume().join("sub")).unwrap();
        fixture.write("a");
        fixture.write("sub/b");
        fixture
    }

    pub fn remote() -> Self {
        let fixture = Self::in_directory();
        Self { server: Some(RestServer::start(fixture.repository())), ..fixture }
    }

    pub fn repository(&self) -> PathBuf {
        self.root.path().join("repository")
    }

    pub fn volume(&self) -> PathBuf {
        self.root.path().join("source").join(VOLUME)
    }

    /// Fills a file with bytes that depend on its name, and do not compress.
    pub fn write(&self, name: &str) {
        let mut state = name.bytes().fold(1, |state: u64, byte| state * 31 + u64::from(byte));
        let mut bytes = Vec::new();
        for _ in 0..FILE_BYTES {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            bytes.push((state >> 56) as u8);
        }
        fs::write(self.volume().join(name), bytes).unwrap();
    }

    /// Each node has its own cache.
    pub fn node(&self, name: &str) -> Restic {
        let directory = self.repository().display().to_string();
        let location = KeyText(self.server.as_ref().map_or(directory, RestServer::location));
        let environment = [("RESTIC_PASSWORD".to_owned(), KeyText(PASSWORD.into()))].into();
        Restic::new(Repository { location, environment }, &self.root.path().join(name)).unwrap()
    }

    pub async fn store(&self, node: &Restic) -> String {
        let source = File::open(self.root.path().join("source")).unwrap();
        node.store(&draft(), &source, &[VOLUME]).await.unwrap().id
    }

    /// The files must have changed since the last backup.
    pub async fn save(&self, node: &Restic) -> Saved {
        let before = files_below(&self.repository());
        let id = self.store(node).await;
        let added = &files_below(&self.repository()) - &before;
        let below = |name| added.iter().filter(move |path| path.starts_with(self.repository().join(name)));
        Saved {
            data_pack: below("data").max_by_key(|path| size(path)).unwrap().clone(),
            tree_pack: below("data").min_by_key(|path| size(path)).unwrap().clone(),
            index: below("index").next().unwrap().clone(),
            snapshot: self.repository().join("snapshots").join(self.full_id(&id)),
            id: self.full_id(&id),
        }
    }

    /// restic 0.14 reports only the beginning.
    fn full_id(&self, id: &str) -> String {
        self.snapshots().into_iter().find(|name| name.starts_with(id)).unwrap()
    }

    pub fn snapshots(&self) -> BTreeSet<String> {
        files_below(&self.repository().join("snapshots")).iter().map(|path| name_of(path)).collect()
    }

    /// Returns the contents of the files, as `contents` does.
    pub async fn fetch(&self, node: &Restic, id: &str) -> Result<Vec<Vec<u8>>, ResticError> {
        let target = tempfile::tempdir_in(self.root.path()).unwrap();
        node.fetch(id, &[VOLUME], &File::open(target.path()).unwrap(), Zeros::Written).await?;
        Ok(contents(&target.path().join(FETCHED)))
    }

    pub async fn assert_restorable(&self, id: &str) {
        let node = self.node(&format!("blank-{id}"));
        assert!(self.fetch(&node, id).await.unwrap() == contents(&self.volume()));
        assert_eq!(node.is_whole(id).await, Ok(true));
    }
}

pub async fn find_damage(node: &Restic) -> Damage {
    node.check(1, 1).await.unwrap().expect("no damage was found")
}

pub fn can_repair_packs() -> bool {
    let version = Command::new("restic").arg("version").output().unwrap().stdout;
    !["restic 0.14.", "restic 0.15.", "restic 0.16."].iter().any(|old| version.starts_with(old.as_bytes()))
}

pub fn contents(directory: &Path) -> Vec<Vec<u8>> {
    files_below(directory).iter().map(|path| fs::read(path).unwrap()).collect()
}

pub fn files_below(directory: &Path) -> BTreeSet<PathBuf> {
    let paths = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { [path].into() }).collect()
}

pub fn name_of(path: &Path) -> String {
    path.file_name().unwrap().to_str().unwrap().to_owned()
}

fn size(path: &Path) -> u64 {
    path.metadata().unwrap().len()
}

pub fn delete(path: &Path) {
    fs::remove_file(path).unwrap();
}

pub fn change_byte(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[30] ^= 1;
    replace(path, &bytes);
}

pub fn truncate(path: &Path) {
    let bytes = fs::read(path).unwrap();
    replace(path, &bytes[..bytes.len() * 3 / 4]);
}

pub fn empty(path: &Path) {
    replace(path, &[]);
}

/// restic's files are read-only.
fn replace(path: &Path, bytes: &[u8]) {
    delete(path);
    fs::write(path, bytes).unwrap();
}
