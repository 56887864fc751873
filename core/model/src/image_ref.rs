//! The name of an image that the cluster stores: `cluster.invalid/STACK/NAME@sha256:…`.
//!
//! The domain `invalid` never resolves (RFC 6761), so no engine can pull another image in its place. The digest is that of the image's
//! config, because Docker's two image stores give one image different IDs.

use crate::Digest;
use crate::plain::shorten;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "cluster.invalid/";
/// Docker limits a whole repository name to 255 bytes.
const MAX_COMPONENT_BYTES: usize = 80;
const MAX_NAME_CHARS: usize = 63;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ImageRef {
    /// `STACK/NAME`, or `NAME` for an image of no stack.
    path: String,
    config: Digest,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid image {0:?}: an image of the cluster needs its whole digest, as in {PREFIX}STACK/NAME@sha256:…"
)]
pub struct ImageRefError(String);

impl ImageRef {
    /// Accepts any stack and name, and respells those that Docker would reject in a reference.
    pub fn new(stack: Option<&str>, name: &str, config: Digest) -> Self {
        let name = respell(name);
        let path = stack.map_or_else(|| name.clone(), |stack| format!("{}/{name}", stack_component(stack)));
        Self { path, config }
    }

    /// True if the text claims to name an image of the cluster, even if it does not parse. No registry has such an image.
    pub fn is_meant_by(image: &str) -> bool {
        image.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
    }

    pub fn config(&self) -> Digest {
        self.config
    }

    /// `STACK/NAME`, or `NAME`.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// As in `shop/web@3fa2b1c4d5e6`, for lists and messages. `image rm` accepts it.
    pub fn short(&self) -> String {
        format!("{}@{:.12}", self.path, self.config.hex())
    }

    /// True if the text is this reference, its path, a prefix of its digest, or the path and such a prefix.
    pub fn is_named_by(&self, text: &str) -> bool {
        let text = text.strip_prefix(PREFIX).unwrap_or(text);
        let is_digest = |text: &str| {
            let digits = text.strip_prefix("sha256:").unwrap_or(text);
            !digits.is_empty() && self.config.hex().starts_with(digits)
        };
        match text.split_once('@') {
            Some((path, digest)) => path == self.path && is_digest(digest),
            None => text == self.path || is_digest(text),
        }
    }

    /// True if [`Self::new`] gives this reference for the stack.
    pub fn is_of_stack(&self, stack: Option<&str>) -> bool {
        self.path.split_once('/').map(|(own, _)| own) == stack.map(stack_component).as_deref()
    }

    /// The name of the image in a node's engine. `load` cannot give an image a digest, so the digest becomes its tag.
    pub fn local_tag(&self) -> String {
        format!("{PREFIX}{}:{}", self.path, self.config.hex())
    }
}

/// Stacks whose names had to be respelled get a checksum, so that `Shop` and `shop` stay apart.
fn stack_component(stack: &str) -> String {
    let plain = respell(stack);
    if plain == stack && !stack.contains('.') {
        return plain;
    }
    let fnv = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    format!("{plain}.{:08x}", stack.bytes().fold(0x811c_9dc5, fnv))
}

fn respell(name: &str) -> String {
    let lowercase: String = name.chars().take(MAX_NAME_CHARS).map(|c| c.to_ascii_lowercase()).collect();
    if is_component(&lowercase) {
        return lowercase;
    }
    let words: Vec<&str> =
        lowercase.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    if words.is_empty() { "image".to_string() } else { words.join("-") }
}

/// Docker's rule for one part of a repository's path.
fn is_component(text: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator = |run: &str| matches!(run, "." | "_" | "__") || run.bytes().all(|byte| byte == b'-');
    text.len() <= MAX_COMPONENT_BYTES
        && text.starts_with(is_plain)
        && text.ends_with(is_plain)
        && text.split(is_plain).all(is_separator)
}

impl FromStr for ImageRef {
    type Err = ImageRefError;

    /// Ignores a tag before the digest, as Docker does. Some clients add one.
    fn from_str(text: &str) -> Result<Self, ImageRefError> {
        let invalid = || ImageRefError(shorten(text));
        let (name, digest) =
            text.strip_prefix(PREFIX).and_then(|rest| rest.split_once('@')).ok_or_else(invalid)?;
        let path = name.split_once(':').map_or(name, |(path, _)| path);
        if !path.splitn(2, '/').all(is_component) {
            return Err(invalid());
        }
        Ok(Self { path: path.to_string(), config: digest.parse().map_err(|_| invalid())? })
    }
}

impl TryFrom<String> for ImageRef {
    type Error = ImageRefError;

    fn try_from(text: String) -> Result<Self, ImageRefError> {
        text.parse()
    }
}

impl From<ImageRef> for String {
    fn from(reference: ImageRef) -> Self {
        reference.to_string()
    }
}

impl fmt::Display for ImageRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}@{}", self.path, self.config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: Digest = Digest([0xab; 32]);

    #[test]
    fn any_stack_and_name_give_a_reference_that_parses() {
        let long = "X".repeat(300);
        for text in ["web", "Web", "_a", "a-_b", "a___b", "é", "", "a/b:c@d", long.as_str()] {
            let reference = ImageRef::new(Some(text), text, CONFIG);
            assert_eq!(reference.to_string().parse().as_ref(), Ok(&reference), "{text}");
            assert!(reference.is_of_stack(Some(text)) && !reference.is_of_stack(None), "{text}");
        }
    }

    #[test]
    fn plain_names_are_kept() {
        assert_eq!(ImageRef::new(Some("my_shop"), "web--1", CONFIG).path(), "my_shop/web--1");
        assert_eq!(ImageRef::new(None, "Web", CONFIG).local_tag(), format!("{PREFIX}web:{}", CONFIG.hex()));
    }

    #[test]
    fn stacks_with_the_same_respelling_stay_apart() {
        let respelled = ImageRef::new(Some("Shop"), "web", CONFIG);
        let (imitation, _) = respelled.path().split_once('/').unwrap();
        for other in ["shop", "shop_", "SHOP", imitation] {
            assert!(!respelled.is_of_stack(Some(other)), "{other}");
        }
    }

    #[test]
    fn reference_needs_a_digest_and_may_have_a_tag() {
        let tagged = format!("{PREFIX}shop/web:latest@{CONFIG}");
        assert_eq!(tagged.parse(), Ok(ImageRef::new(Some("shop"), "web", CONFIG)));
        for wrong in [format!("{PREFIX}shop/web:1"), format!("{PREFIX}a/b/c@{CONFIG}")] {
            assert!(ImageRef::is_meant_by(&wrong) && wrong.parse::<ImageRef>().is_err(), "{wrong}");
        }
    }
}
