//! Copies the attributes of files. Equal ones are not written, because a new change time makes restic read the file again.

use crate::entry::{Attributes, Kind};
use crate::foreign::ForeignMetadata;
use crate::owners::{MapId, translate};
use crate::pack::own_kind;
use crate::unpack::set_attributes;
use crate::walk::{Found, walk};
use crate::xattrs::path_in;
use rustix::fs::lremovexattr;
use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::path::Path;

pub fn translated(found: &Found<'_>, map: MapId<'_>) -> io::Result<Attributes> {
    let mut attributes = found.attributes(None)?;
    translate(&mut attributes, map)?;
    Ok(attributes)
}

pub fn ensure(parent: &File, name: &OsStr, kind: &Kind, wanted: &Attributes) -> io::Result<()> {
    let stat = super::stat(parent, name)?.ok_or(io::ErrorKind::NotFound)?;
    let current = Found { parent, name, path: Path::new(name), stat }.attributes(None)?;
    if current == *wanted {
        return Ok(());
    }
    for key in current.xattrs.keys().filter(|key| !wanted.xattrs.contains_key(*key)) {
        lremovexattr(path_in(parent, name), key.as_os_str())?;
    }
    set_attributes(parent, name, kind, wanted, &mut ForeignMetadata::default())
}

/// Gives the files of a tree that nothing else uses the owners that `map` gives.
pub fn translate_owners(root: &File, map: MapId<'_>) -> io::Result<()> {
    let mut linked = HashSet::new();
    walk(root, |found| {
        match own_kind(found)?.filter(|_| found.link_id().is_none_or(|id| linked.insert(id))) {
            Some(kind) => ensure(found.parent, found.name, &kind, &translated(found, map)?),
            None => Ok(()),
        }
    })
}
