//! Translates user and group IDs. An archive has the IDs that containers see, which differ from the host's under `userns-remap`.

use crate::entry::{Attributes, invalid};
use crate::xattrs::ACLS;
use std::ffi::OsStr;
use std::io;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IdKind {
    User,
    Group,
}

/// Returns `None` for an ID that has no counterpart.
pub type MapId<'a> = &'a dyn Fn(IdKind, u32) -> Option<u32>;

/// An ACL is a version, and then entries of a tag, permissions and an ID (`linux/posix_acl_xattr.h`).
const ACL_HEADER_BYTES: usize = 4;
const ACL_USER: u8 = 2;
const ACL_GROUP: u8 = 8;
/// Revision 3 of a file's capabilities appends the root of their user namespace to revision 2 (`linux/capability.h`).
const CAPABILITIES_V2_BYTES: usize = 20;

pub fn translate(attributes: &mut Attributes, map: MapId<'_>) -> io::Result<()> {
    let mapped = |kind, id| {
        // `chown` takes the highest ID to mean "unchanged".
        let mapped = map(kind, id).filter(|id| *id != u32::MAX);
        mapped.ok_or_else(|| {
            invalid(format!(
                "owner {id} is outside the range of IDs that the Docker engine gives to containers"
            ))
        })
    };
    attributes.uid = mapped(IdKind::User, attributes.uid)?;
    attributes.gid = mapped(IdKind::Group, attributes.gid)?;
    for name in ACLS {
        let entries =
            attributes.xattrs.get_mut(OsStr::new(name)).and_then(|acl| acl.get_mut(ACL_HEADER_BYTES..));
        for [tag, _, _, _, id @ ..] in entries.unwrap_or_default().as_chunks_mut::<8>().0 {
            let kind = match *tag {
                ACL_USER => IdKind::User,
                ACL_GROUP => IdKind::Group,
                _ => continue,
            };
            *id = mapped(kind, u32::from_le_bytes(*id))?.to_le_bytes();
        }
    }
    if let Some(capabilities) = attributes.xattrs.get_mut(OsStr::new("security.capability"))
        && let Some(Ok(root)) = capabilities.get(CAPABILITIES_V2_BYTES..).map(<[u8; 4]>::try_from)
    {
        capabilities.truncate(CAPABILITIES_V2_BYTES);
        match (mapped(IdKind::User, u32::from_le_bytes(root))?, capabilities.as_mut_slice()) {
            // The kernel shows those of the real root as revision 2.
            (0, [_, _, _, revision, ..]) => *revision = 2,
            (root, _) => capabilities.extend(root.to_le_bytes()),
        }
    }
    Ok(())
}
