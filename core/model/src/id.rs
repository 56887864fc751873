//! Identifiers: 25 characters of `0-9a-z`, compared as text. The random bytes they are made from come from the caller.

use alloc::string::{String, ToString};
use core::fmt;
use core::marker::PhantomData;
use core::str::FromStr;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Length of every id in characters.
pub const ID_LEN: usize = 25;

/// An identifier of the kind `K`. The kind only prevents mistakes, such as passing a node's id as a network's id.
pub struct Id<K> {
    text: [u8; ID_LEN],
    kind: PhantomData<fn() -> K>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{given:?} is not an ID: expected {ID_LEN} characters of 0-9a-z")]
pub struct IdParseError {
    pub given: String,
}

impl<K> Id<K> {
    /// Makes an id from 16 random bytes: the number in base 36, padded on the left to 25 characters.
    pub fn from_random(bytes: [u8; 16]) -> Self {
        let mut number = u128::from_be_bytes(bytes);
        let mut text = [b'0'; ID_LEN];
        for digit in text.iter_mut().rev() {
            *digit = match (number % 36) as u8 {
                value @ 10.. => b'a' + (value - 10),
                value => b'0' + value,
            };
            number /= 36;
        }
        Self { text, kind: PhantomData }
    }

    /// The bytes that `from_random` was given. `None` if the id's number does not fit into 16 bytes: 36^25 is more than 2^128, so
    /// `from_str` also accepts larger numbers.
    pub fn to_bytes(&self) -> Option<[u8; 16]> {
        let digit =
            |c: &u8| u128::from(if c.is_ascii_digit() { c - b'0' } else { c.saturating_sub(b'a') + 10 });
        let number = self.text.iter().try_fold(0_u128, |sum, c| sum.checked_mul(36)?.checked_add(digit(c)));
        number.map(u128::to_be_bytes)
    }

    pub fn as_str(&self) -> &str {
        // Ids come only from `from_random` and `from_str`, which both ensure ASCII.
        core::str::from_utf8(&self.text).unwrap_or_default()
    }

    /// The first characters as a number that is ordered like them. Ids are random, so it nearly always decides which of two is
    /// greater, and costs much less than comparing texts.
    fn prefix_key(&self) -> u64 {
        self.text.first_chunk().map_or(0, |first| u64::from_be_bytes(*first))
    }

    /// The first 12 characters, as tables of networks show them.
    pub fn short(&self) -> &str {
        self.as_str().get(..12).unwrap_or_default()
    }
}

impl<K> FromStr for Id<K> {
    type Err = IdParseError;

    fn from_str(given: &str) -> Result<Self, IdParseError> {
        let is_allowed = |c: &u8| c.is_ascii_digit() || c.is_ascii_lowercase();
        match <[u8; ID_LEN]>::try_from(given.as_bytes()) {
            Ok(text) if text.iter().all(is_allowed) => Ok(Self { text, kind: PhantomData }),
            _ => Err(IdParseError { given: given.chars().take(64).collect() }),
        }
    }
}

impl<K> Clone for Id<K> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<K> Copy for Id<K> {}
impl<K> PartialEq for Id<K> {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}
impl<K> Eq for Id<K> {}
impl<K> PartialOrd for Id<K> {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl<K> Ord for Id<K> {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        self.prefix_key().cmp(&other.prefix_key()).then_with(|| self.text.cmp(&other.text))
    }
}
impl<K> core::hash::Hash for Id<K> {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}
impl<K> fmt::Display for Id<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
impl<K> fmt::Debug for Id<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
impl<K> Serialize for Id<K> {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(self.as_str())
    }
}
impl<'de, K> Deserialize<'de> for Id<K> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let text = String::deserialize(d)?;
        text.parse().map_err(|e: IdParseError| de::Error::custom(e.to_string()))
    }
}

/// Kinds of ids; never instantiated.
pub mod kind {
    pub enum Cluster {}
    pub enum Node {}
    pub enum Network {}
    pub enum Endpoint {}
    pub enum Sandbox {}
    pub enum Session {}
    pub enum Request {}
    pub enum Token {}
    pub enum User {}
    pub enum Service {}
    pub enum Task {}
    pub enum File {}
}

pub type ClusterId = Id<kind::Cluster>;
pub type NodeId = Id<kind::Node>;
pub type NetworkId = Id<kind::Network>;
pub type EndpointId = Id<kind::Endpoint>;
/// A sandbox is a network namespace. It can have endpoints on several networks.
pub type SandboxId = Id<kind::Sandbox>;
/// Identifies a worker's session with one manager. The manager chooses the id.
pub type SessionId = Id<kind::Session>;
/// Chosen by the caller of a change. A request that is sent again with the same id is not carried out twice.
pub type RequestId = Id<kind::Request>;
/// Identifies a join token that an operator created. Knowing the id does not let anybody join.
pub type TokenId = Id<kind::Token>;
/// Identifies a person or program that calls managers with its own certificate.
pub type UserId = Id<kind::User>;
pub type ServiceId = Id<kind::Service>;
pub type TaskId = Id<kind::Task>;
/// The id of a secret or config.
pub type SecretOrConfigId = Id<kind::File>;

impl TaskId {
    /// The sandbox of the task's container. It has the same text, so that an endpoint of a task is recognized by its sandbox.
    pub fn sandbox(self) -> SandboxId {
        Id { text: self.text, kind: PhantomData }
    }
}

impl SandboxId {
    /// The task to which the sandbox belongs, if there is a task with this id.
    pub fn task(self) -> TaskId {
        Id { text: self.text, kind: PhantomData }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::vec::Vec;

    #[test]
    fn an_id_converts_back_to_its_bytes() {
        for bytes in [[0; 16], [255; 16], [7; 16]] {
            assert_eq!(NodeId::from_random(bytes).to_bytes(), Some(bytes));
        }
        let largest: NodeId = "zzzzzzzzzzzzzzzzzzzzzzzzz".parse().expect("an id");
        assert_eq!(largest.to_bytes(), None);
    }

    #[test]
    fn ids_are_ordered_like_their_texts() {
        let texts =
            ["a", "b"].map(|end| [format!("{end:0>25}"), format!("{end:0<25}"), format!("0{end:z<24}")]);
        let mut ids: Vec<NodeId> = texts.iter().flatten().map(|text| text.parse().expect("an id")).collect();
        ids.sort();
        assert!(ids.is_sorted_by_key(NodeId::to_string), "{ids:?}");
    }
}
