//! Decides which id prefixes a command accepts in place of the whole id.

use alloc::string::String;

/// Why a command looks an object up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// To show it. Any unique prefix of its id is accepted.
    Show,
    /// To change or remove it, or to run something in it.
    Change,
}

impl Purpose {
    /// The minimum length of an id prefix with which a command may change something. Lists show this many characters. A shorter
    /// text may be a mistyped name, or one that was typed too early.
    pub const MIN_PREFIX: usize = 12;

    /// Call this if nothing has the name `reference`, but an id begins with it.
    pub fn check_prefix(self, reference: &str) -> Result<(), ShortPrefix> {
        match self {
            Self::Change if reference.len() < Self::MIN_PREFIX => Err(ShortPrefix(reference.into())),
            Self::Show | Self::Change => Ok(()),
        }
    }
}

/// An id prefix is too short for a command that changes something.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "\"{0}\" is too short for an ID; to change an object, specify its full name or at least the first \
     {least} characters of its ID",
    least = Purpose::MIN_PREFIX
)]
pub struct ShortPrefix(String);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeId;
    use alloc::string::ToString;

    #[test]
    fn changes_need_as_much_of_an_id_as_lists_show() {
        let id = NodeId::from_random([7; 16]);
        let check = |purpose: Purpose, length| purpose.check_prefix(id.as_str().get(..length).unwrap());
        assert_eq!(check(Purpose::Change, id.short().len()), Ok(()));
        assert_eq!(check(Purpose::Show, 1), Ok(()));
        let refused = check(Purpose::Change, id.short().len() - 1).unwrap_err().to_string();
        assert!(refused.contains("is too short for an ID"), "{refused}");
    }
}
