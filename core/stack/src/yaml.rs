//! Reads YAML into a tree in which every value has its position. Values keep the text that was written.

use crate::problem::{At, Problem};
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use saphyr_parser::{Event, Marker, Parser, ScalarStyle};

/// For stack files and env files. Secrets and configs have lower limits.
pub const MAX_FILE_BYTES: usize = 1 << 20;
/// These limits are about a hundred times the size of real files.
const MAX_NODES: usize = 100_000;
const MAX_DEPTH: usize = 64;
/// For the text that anchors and aliases copy.
const MAX_COPIED_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    pub at: At,
    pub value: Value,
    /// How this value is merged with that of an earlier file.
    pub merge_tag: MergeTag,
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
    /// `!reset`: removes it.
    Reset,
}

impl Node {
    pub fn new(at: At, value: Value) -> Self {
        Self { at, value, merge_tag: MergeTag::None }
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
}

/// Reads one file. `file` is its number.
pub fn read(file: usize, text: &str) -> Result<Node, Problem> {
    let start = At { file, line: 1, column: 1 };
    if text.len() > MAX_FILE_BYTES {
        return Err(Problem::new(start, format!("the file has more than {MAX_FILE_BYTES} bytes")));
    }
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n");
    let mut reader = Reader {
        file,
        parser: Parser::new_from_str(&text),
        anchors: BTreeMap::new(),
        nodes: 0,
        copied_bytes: 0,
    };
    reader.document().map_err(|problem| find_tab_indent(file, &text, problem.at.line).unwrap_or(problem))
}

/// The first line up to this one that is indented with a tab. The parser's own message does not name the cause.
fn find_tab_indent(file: usize, text: &str, until: usize) -> Option<Problem> {
    let indent = |line: &str| line.len() - line.trim_start().len();
    let has_tab = |line: &str| line.get(..indent(line)).is_some_and(|begin| begin.contains('\t'));
    let is_indented = |(_, line): &(usize, &str)| !line.trim().is_empty() && has_tab(line);
    let (number, _) = text.lines().take(until + 1).enumerate().find(is_indented)?;
    Some(Problem::new(At { file, line: number + 1, column: 1 }, "a tab cannot indent YAML".to_owned()))
}

struct Reader<'t> {
    file: usize,
    parser: Parser<'t, saphyr_parser::StrInput<'t>>,
    anchors: BTreeMap<usize, Node>,
    nodes: usize,
    copied_bytes: usize,
}

impl<'t> Reader<'t> {
    fn at(&self, marker: &Marker) -> At {
        At { file: self.file, line: marker.line(), column: marker.col() + 1 }
    }

    fn next(&mut self) -> Result<(Event<'t>, At), Problem> {
        match self.parser.next_event() {
            Some(Ok((event, span))) => Ok((event, self.at(&span.start))),
            Some(Err(error)) => {
                Err(Problem::new(self.at(error.marker()), format!("this is not YAML: {}", error.info())))
            }
            None => Ok((Event::StreamEnd, At { file: self.file, line: 1, column: 1 })),
        }
    }

    fn document(&mut self) -> Result<Node, Problem> {
        loop {
            match self.next()? {
                (Event::DocumentStart(_), _) => break,
                (Event::StreamEnd, at) => return Err(Problem::new(at, "the file is empty".to_owned())),
                _ => {}
            }
        }
        let (event, at) = self.next()?;
        let root = self.node(event, at, 0)?;
        loop {
            match self.next()? {
                (Event::StreamEnd, _) => return Ok(root),
                (Event::DocumentStart(_), at) => {
                    return Err(Problem::new(
                        at,
                        "a stack file has one document: remove this line".to_owned(),
                    ));
                }
                _ => {}
            }
        }
    }

    fn node(&mut self, event: Event<'t>, at: At, depth: usize) -> Result<Node, Problem> {
        self.nodes += 1;
        if depth > MAX_DEPTH || self.nodes > MAX_NODES {
            return Err(Problem::new(
                at,
                format!(
                    "the file has too many values, or is nested too deeply: the limits are {MAX_NODES} and {MAX_DEPTH} levels"
                ),
            ));
        }
        let tagged = |tag: Option<&saphyr_parser::Tag>| match tag.map(|tag| tag.suffix.as_ref()) {
            Some("reset") => MergeTag::Reset,
            Some("override") => MergeTag::Override,
            _ => MergeTag::None,
        };
        let (value, anchor, merge_tag) = match event {
            Event::Alias(anchor) => {
                let known = self.anchors.get(&anchor).cloned();
                let node = known.ok_or_else(|| Problem::new(at, "this anchor contains itself".to_owned()))?;
                // An alias counts with all that it copies, so that nested aliases cannot fill the memory.
                self.nodes += count(&node);
                self.count_copy(&node, at)?;
                return Ok(node);
            }
            Event::Scalar(text, style, anchor, tag) => {
                let is_null =
                    style == ScalarStyle::Plain && matches!(&*text, "" | "~" | "null" | "Null" | "NULL");
                let value = if is_null { Value::Null } else { Value::Text(text.into_owned()) };
                (value, anchor, tagged(tag.as_deref()))
            }
            Event::SequenceStart(anchor, tag) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        (Event::SequenceEnd, _) => break,
                        (event, at) => items.push(self.node(event, at, depth + 1)?),
                    }
                }
                (Value::List(items), anchor, tagged(tag.as_deref()))
            }
            Event::MappingStart(anchor, tag) => {
                (Value::Map(self.entries(depth)?), anchor, tagged(tag.as_deref()))
            }
            _ => return Err(Problem::new(at, "a value is missing".to_owned())),
        };
        let node = Node { at, value, merge_tag };
        // The parser numbers anchors from 1; 0 means that the node has none.
        if anchor > 0 {
            self.count_copy(&node, at)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn count_copy(&mut self, node: &Node, at: At) -> Result<(), Problem> {
        self.copied_bytes += text_bytes(node);
        match self.copied_bytes > MAX_COPIED_BYTES {
            true => Err(Problem::new(
                at,
                format!("aliases expand to more than the limit of {MAX_COPIED_BYTES} bytes"),
            )),
            false => Ok(()),
        }
    }

    fn entries(&mut self, depth: usize) -> Result<Vec<Entry>, Problem> {
        let (mut entries, mut merged): (Vec<Entry>, Vec<Node>) = (Vec::new(), Vec::new());
        loop {
            let (event, at) = self.next()?;
            let (key, is_plain) = match event {
                Event::MappingEnd => break,
                Event::Scalar(text, style, ..) => (text.to_string(), style == ScalarStyle::Plain),
                _ => return Err(Problem::new(at, "a key must be a text".to_owned())),
            };
            let (event, value_at) = self.next()?;
            let node = self.node(event, value_at, depth + 1)?;
            if is_plain && key == "<<" {
                merged.push(node);
                continue;
            }
            if let Some(first) = entries.iter().find(|entry| entry.key == key) {
                let line = first.at.line;
                return Err(Problem::new(
                    at,
                    format!("key {key} is there twice: the first is in line {line}"),
                ));
            }
            entries.push(Entry { key, at, node });
        }
        // The mapping's own keys take precedence over merged ones, and earlier merges over later ones.
        for node in merged.into_iter().flat_map(|node| match node.value {
            Value::List(nodes) => nodes,
            _ => [node].into(),
        }) {
            let Value::Map(more) = node.value else {
                return Err(Problem::new(node.at, "<< needs a mapping".to_owned()));
            };
            for entry in more {
                if entries.iter().all(|own| own.key != entry.key) {
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }
}

fn count(node: &Node) -> usize {
    match &node.value {
        Value::Null | Value::Text(_) => 1,
        Value::List(items) => 1 + items.iter().map(count).sum::<usize>(),
        Value::Map(entries) => 1 + entries.iter().map(|entry| count(&entry.node)).sum::<usize>(),
    }
}

fn text_bytes(node: &Node) -> usize {
    match &node.value {
        Value::Null => 0,
        Value::Text(text) => text.len(),
        Value::List(items) => items.iter().map(text_bytes).sum(),
        Value::Map(entries) => entries.iter().map(|entry| entry.key.len() + text_bytes(&entry.node)).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        let Problem { at, text } = read(0, text).unwrap_err();
        format!("{}:{}: {text}", at.line, at.column)
    }

    #[test]
    fn values_keep_their_text_and_position() {
        let root = read(0, "\u{feff}a: 0440\r\nb:\r\n  c: ~\r\n  d: '~'\r\n").unwrap();
        assert_eq!(root.get("a").unwrap().value, Value::Text("0440".into()));
        let b = root.get("b").unwrap();
        assert_eq!(b.get("c").unwrap().value, Value::Null);
        assert_eq!(b.get("d").unwrap().value, Value::Text("~".into()));
        assert_eq!(b.get("d").unwrap().at, At { file: 0, line: 4, column: 6 });
    }

    #[test]
    fn merged_mappings_give_way_to_what_stands_beside_them() {
        let root = read(0, "x: &x {a: 1, b: 2}\ny: &y {b: 3, c: 4}\nz:\n  <<: [*x, *y]\n  a: 9\n").unwrap();
        let z = root.get("z").unwrap();
        let text = |key: &str| z.get(key).unwrap().value.clone();
        assert_eq!([text("a"), text("b"), text("c")], ["9", "2", "4"].map(|text| Value::Text(text.into())));
    }

    #[test]
    fn what_is_wrong_is_named_with_its_place() {
        assert_eq!(error("services:\n  web:\n\timage: busybox:lab\n"), "3:1: a tab cannot indent YAML");
        assert_eq!(error("a: 1\na: 2\n"), "2:1: key a is there twice: the first is in line 1");
        assert_eq!(error("a: 1\n---\nb: 2\n"), "2:1: a stack file has one document: remove this line");
        assert!(error("a: [1\nb: 2\n").contains("this is not YAML"));
        assert!(error("").contains("empty"));
        // Each line has ten aliases of the line before.
        let bomb = "a: &a [x, x, x, x, x, x, x, x, x, x]\n".to_owned()
            + &(0..8)
                .map(|n| {
                    format!(
                        "b{n}: &b{n} [{}]\n",
                        ["*a", "*b0", "*b1", "*b2", "*b3", "*b4", "*b5", "*b6"][n].to_owned()
                            + ", "
                            + &[["*a", "*b0", "*b1", "*b2", "*b3", "*b4", "*b5", "*b6"][n]; 9].join(", ")
                    )
                })
                .collect::<String>();
        assert!(error(&bomb).contains("too many values"));
        assert!(error(&"[".repeat(200)).contains("nested too deeply"));
    }
}
