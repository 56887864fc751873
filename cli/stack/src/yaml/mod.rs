//! A YAML tree in which every value has its position. Values keep the text that was written.

mod reader;

use crate::problem::At;
pub use reader::{read, space_name};

/// For stack files and env files. Secrets and configs have lower limits.
pub const MAX_FILE_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub at: At,
    pub value: Value,
    /// How this value is merged with that of an earlier file.
    pub merge_tag: MergeTag,
    /// It was written without quotes and variables, so other readers may take it for a number or boolean.
    pub is_literal: bool,
    /// It was written with `&NAME`. False for the copies that aliases make.
    pub is_anchored: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    Map(Vec<Entry>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    pub at: At,
    pub node: Node,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MergeTag {
    None,
    /// `!override`: replaces it instead of being merged with it.
    Override,
    /// `!reset`: removes it. The value of such a node is `Null`.
    Reset,
}

impl Node {
    pub fn new(at: At, value: Value) -> Self {
        Self { at, value, merge_tag: MergeTag::None, is_literal: false, is_anchored: false }
    }

    /// True if this value, or one inside it, has an anchor.
    pub fn defines_anchor(&self) -> bool {
        match &self.value {
            _ if self.is_anchored => true,
            Value::List(items) => items.iter().any(Self::defines_anchor),
            Value::Map(entries) => entries.iter().any(|entry| entry.node.defines_anchor()),
            Value::Null | Value::Text(_) => false,
        }
    }

    pub fn get(&self, key: &str) -> Option<&Node> {
        match &self.value {
            Value::Map(entries) => entries.iter().find(|entry| entry.key == key).map(|entry| &entry.node),
            _ => None,
        }
    }

    pub fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        match &mut self.value {
            Value::Map(entries) => {
                entries.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.node)
            }
            _ => None,
        }
    }

    /// Removes a key from a mapping. A key without a value counts as missing.
    pub fn remove(&mut self, key: &str) -> Option<Node> {
        let Value::Map(entries) = &mut self.value else { return None };
        let index = entries.iter().position(|entry| entry.key == key)?;
        Some(entries.remove(index).node).filter(|node| node.value != Value::Null)
    }

    pub fn as_text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Empty unless this is a mapping.
    pub fn entries_mut(&mut self) -> &mut [Entry] {
        match &mut self.value {
            Value::Map(entries) => entries,
            _ => &mut [],
        }
    }

    /// The items of a list. Any other value counts as a list of one.
    pub fn items(&self) -> &[Node] {
        match &self.value {
            Value::Null => &[],
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    pub fn items_mut(&mut self) -> &mut [Node] {
        // The borrow checker rejects a single `match` that returns either the items or `self`.
        if !matches!(self.value, Value::List(_)) {
            return std::slice::from_mut(self);
        }
        match &mut self.value {
            Value::List(items) => items,
            _ => &mut [],
        }
    }

    pub fn size(&self) -> Size {
        let mut size = Size { values: 1, bytes: self.as_text().map_or(0, str::len), depth: 0 };
        let mut add = |key: &str, child: Size| {
            size.values += child.values;
            size.bytes += key.len() + child.bytes;
            size.depth = size.depth.max(child.depth + 1);
        };
        match &self.value {
            Value::List(items) => items.iter().for_each(|item| add("", item.size())),
            Value::Map(entries) => entries.iter().for_each(|entry| add(&entry.key, entry.node.size())),
            Value::Null | Value::Text(_) => {}
        }
        size
    }
}

impl Entry {
    pub fn new(key: impl Into<String>, at: At, value: Value) -> Self {
        Self { key: key.into(), at, node: Node::new(at, value) }
    }
}

/// What a copy of a node costs.
#[derive(Debug, Clone, Copy, Default)]
pub struct Size {
    pub values: usize,
    /// Of keys and texts.
    pub bytes: usize,
    pub depth: usize,
}
