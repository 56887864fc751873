//! Finds executables in the file system that an image's layers add up to.
//!
//! A layer is needed only if those above it lack a path, and if no earlier search has looked for that path in it.

use super::SavedLayer;
use flate2::bufread::MultiGzDecoder;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};
use swarm_model::Digest;
use tar::{Archive, EntryType};

/// Both limits are those of Linux.
const HEAD_BYTES: u64 = 256;
const MAX_SYMLINKS: usize = 40;
const BUFFER_BYTES: usize = 256 * 1024;
const WHITEOUT_PREFIX: &str = ".wh.";
const OPAQUE_MARKER: &str = ".wh..wh..opq";

#[derive(Clone, Serialize, Deserialize)]
enum Inode {
    Directory,
    Symlink(PathBuf),
    /// With its first bytes.
    Executable(Vec<u8>),
    Other,
}

/// By absolute path.
type Listing = HashMap<PathBuf, Inode>;

#[derive(Clone, Serialize, Deserialize)]
enum Lookup {
    Found(Inode),
    /// The layer hides what the lower ones have at the path.
    Removed,
    Absent,
}

/// The results of path lookups in one layer. They depend only on its content, so a cache can store them under its digest.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Lookups(BTreeMap<PathBuf, Lookup>);

/// The search must be repeated after [`Files::read_layer`] for this layer.
#[derive(Debug, PartialEq, Eq)]
pub struct UnreadLayer(pub Digest);

pub struct Files {
    /// Highest first.
    layers: Vec<Digest>,
    lookups: BTreeMap<Digest, Lookups>,
    listings: HashMap<Digest, Listing>,
}

impl Files {
    /// `layers` has the lowest first. `earlier` may have the results of searches in any image.
    pub fn new(layers: &[Digest], earlier: &BTreeMap<Digest, Lookups>) -> Self {
        let lookups = layers.iter().map(|layer| (*layer, earlier.get(layer).cloned().unwrap_or_default()));
        Self {
            layers: layers.iter().rev().copied().collect(),
            lookups: lookups.collect(),
            listings: HashMap::new(),
        }
    }

    /// Has an entry for each layer of the image.
    pub fn into_lookups(self) -> BTreeMap<Digest, Lookups> {
        self.lookups
    }

    /// Blocks.
    pub fn read_layer(
        &mut self,
        digest: Digest,
        archive: impl Read + Seek,
        layer: SavedLayer,
    ) -> io::Result<()> {
        self.listings.insert(digest, list_layer(archive, layer)?);
        Ok(())
    }

    /// The first bytes of the executable at this path.
    pub(super) fn head(&mut self, path: &Path) -> Result<Option<Vec<u8>>, UnreadLayer> {
        let mut path = path.to_owned();
        for _ in 0..MAX_SYMLINKS {
            match self.walk(&path)? {
                Some(Inode::Symlink(next)) => path = next,
                Some(Inode::Executable(head)) => return Ok(Some(head)),
                _ => break,
            }
        }
        Ok(None)
    }

    /// Stops at the first symlink, and returns it with the whole path that remains to be walked.
    fn walk(&mut self, path: &Path) -> Result<Option<Inode>, UnreadLayer> {
        let mut current = PathBuf::from("/");
        let mut found = None;
        let mut rest = path.components();
        while let Some(component) = rest.next() {
            match component {
                Component::Normal(name) => current.push(name),
                Component::ParentDir => _ = current.pop(),
                _ => continue,
            }
            found = self.find(&current)?;
            if let Some(Inode::Symlink(target)) = &found {
                return Ok(Some(Inode::Symlink(current.with_file_name(target).join(rest))));
            }
        }
        Ok(found)
    }

    fn find(&mut self, path: &Path) -> Result<Option<Inode>, UnreadLayer> {
        for layer in &self.layers {
            let Lookups(known) = self.lookups.entry(*layer).or_default();
            if let Some(listing) = self.listings.get(layer) {
                known.insert(path.to_owned(), look_up(listing, path));
            }
            match known.get(path).ok_or(UnreadLayer(*layer))? {
                Lookup::Found(inode) => return Ok(Some(inode.clone())),
                Lookup::Removed => break,
                Lookup::Absent => {}
            }
        }
        Ok(None)
    }
}

fn look_up(listing: &Listing, path: &Path) -> Lookup {
    match listing.get(path) {
        Some(inode) => Lookup::Found(inode.clone()),
        None if path.ancestors().any(|path| hides_lower_layers(listing, path)) => Lookup::Removed,
        None => Lookup::Absent,
    }
}

fn hides_lower_layers(listing: &Listing, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    listing.contains_key(&path.with_file_name(format!("{WHITEOUT_PREFIX}{name}")))
        || listing.contains_key(&path.join(OPAQUE_MARKER))
        || listing.get(path).is_some_and(|inode| !matches!(inode, Inode::Directory))
}

fn list_layer(mut archive: impl Read + Seek, layer: SavedLayer) -> io::Result<Listing> {
    archive.seek(SeekFrom::Start(layer.extent.offset))?;
    let mut content = BufReader::with_capacity(BUFFER_BYTES, archive.take(layer.extent.size));
    if layer.is_gzip {
        list(&mut BufReader::with_capacity(BUFFER_BYTES, MultiGzDecoder::new(content)))
    } else {
        list(&mut content)
    }
}

fn list(layer: &mut dyn Read) -> io::Result<Listing> {
    let root = Path::new("/");
    let mut listing = Listing::new();
    for entry in Archive::new(layer).entries()? {
        let mut entry = entry?;
        let target = entry.link_name()?.unwrap_or_default().into_owned();
        let inode = match entry.header().entry_type() {
            EntryType::Directory => Inode::Directory,
            EntryType::Symlink => Inode::Symlink(target),
            EntryType::Link => listing.get(&root.join(target)).cloned().unwrap_or(Inode::Other),
            EntryType::Regular if entry.header().mode()? & 0o111 != 0 => {
                let mut head = Vec::new();
                entry.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
                Inode::Executable(head)
            }
            _ => Inode::Other,
        };
        listing.insert(root.join(entry.path()?), inode);
    }
    Ok(listing)
}
