//! Finds executables in the file system that an image's layers add up to. A layer is read only if those above it lack a path.

use super::{SavedImage, SavedLayer};
use flate2::bufread::MultiGzDecoder;
use std::collections::HashMap;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Component, Path, PathBuf};
use tar::{Archive, EntryType};

/// Both limits are those of Linux.
const HEAD_BYTES: u64 = 256;
const MAX_SYMLINKS: usize = 40;
const BUFFER_BYTES: usize = 256 * 1024;
const WHITEOUT_PREFIX: &str = ".wh.";
const OPAQUE_MARKER: &str = ".wh..wh..opq";

#[derive(Clone)]
enum Inode {
    Directory,
    Symlink(PathBuf),
    /// With its first bytes.
    Executable(Vec<u8>),
    Other,
}

/// By absolute path.
type Listing = HashMap<PathBuf, Inode>;

pub struct Files<R> {
    archive: R,
    /// Highest first.
    layers: Vec<(SavedLayer, Option<Listing>)>,
}

impl<R: Read + Seek> Files<R> {
    pub fn new(image: &SavedImage, archive: R) -> Self {
        let layers = image.config.layers.iter().rev().filter_map(|digest| image.layers.get(digest));
        Self { archive, layers: layers.map(|layer| (*layer, None)).collect() }
    }

    /// The first bytes of the executable at this path.
    pub fn head(&mut self, path: &Path) -> io::Result<Option<Vec<u8>>> {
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
    fn walk(&mut self, path: &Path) -> io::Result<Option<Inode>> {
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

    fn find(&mut self, path: &Path) -> io::Result<Option<Inode>> {
        for (layer, listing) in &mut self.layers {
            let listing = match listing {
                Some(listing) => listing,
                None => listing.insert(read_layer(&mut self.archive, *layer)?),
            };
            if listing.contains_key(path) || path.ancestors().any(|path| hides_lower_layers(listing, path)) {
                return Ok(listing.get(path).cloned());
            }
        }
        Ok(None)
    }
}

fn hides_lower_layers(listing: &Listing, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    listing.contains_key(&path.with_file_name(format!("{WHITEOUT_PREFIX}{name}")))
        || listing.contains_key(&path.join(OPAQUE_MARKER))
        || listing.get(path).is_some_and(|inode| !matches!(inode, Inode::Directory))
}

fn read_layer(archive: &mut (impl Read + Seek), layer: SavedLayer) -> io::Result<Listing> {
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
