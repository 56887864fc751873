//! Parses YAML into trees, and resolves aliases and `<<`.

use super::{Entry, MAX_FILE_BYTES, MergeTag, Node, Size, Value};
use crate::problem::{At, Problem};
use granit_parser::{ErrorKind, Event, Marker, Parser, ScalarStyle, ScanError, StrInput, Tag};
use std::collections::BTreeMap;

const MAX_DEPTH: usize = 64;
const MAX_DOCUMENTS: usize = 100;
/// Limits how much the anchors and aliases of one file may copy.
const MAX_COPIED_VALUES: usize = 1_000_000;
const MAX_COPIED_BYTES: usize = 16 << 20;

/// Returns the documents of a file, except for empty ones. `file` is its number.
pub fn read(file: usize, text: &str) -> Result<Vec<Node>, Problem> {
    if text.len() > MAX_FILE_BYTES {
        let start = At { file, line: 1, column: 1 };
        return Err(Problem::new(start, format!("the file exceeds the limit of {MAX_FILE_BYTES} bytes")));
    }
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n");
    // Docker and Compose read YAML with a port of libyaml.
    let options = granit_parser::options! { block_scalar_eof_without_line_feed: true };
    let mut reader = Reader {
        file,
        parser: Parser::new_from_str_with_options(&text, options),
        odd_indents: odd_indents(&text),
        anchors: BTreeMap::new(),
        copied: Size::default(),
    };
    reader.documents()
}

/// The lines whose indentation has whitespace other than spaces, with the first such character. That is valid inside of a value.
fn odd_indents(text: &str) -> BTreeMap<usize, char> {
    let odd = |line: &str| line.trim_start_matches(' ').chars().next().filter(|first| first.is_whitespace());
    text.lines().zip(1..).filter_map(|(line, number)| Some((number, odd(line)?))).collect()
}

/// For messages about whitespace other than a space.
pub fn space_name(space: char) -> String {
    match space {
        '\t' => "a tab".into(),
        '\u{a0}' => "a no-break space (U+00A0)".into(),
        other => format!("the space character U+{:04X}", u32::from(other)),
    }
}

struct Reader<'t> {
    file: usize,
    parser: Parser<'t, StrInput<'t>>,
    odd_indents: BTreeMap<usize, char>,
    anchors: BTreeMap<usize, (Node, Size)>,
    copied: Size,
}

impl<'t> Reader<'t> {
    fn at(&self, marker: &Marker) -> At {
        At { file: self.file, line: marker.line(), column: marker.col() + 1 }
    }

    fn next(&mut self) -> Result<(Event<'t>, At), Problem> {
        let (event, span) = match self.parser.next_event() {
            Some(next) => next.map_err(|error| self.syntax_error(&error))?,
            None => return Ok((Event::stream_end(), At { file: self.file, line: 1, column: 1 })),
        };
        let at = self.at(&span.start);
        // To YAML, a no-break space is a letter. Text that is copied from a web page is often indented with it.
        if let Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } = &event
            && value.starts_with(char::is_whitespace)
            && let Some(problem) = self.indent_error(at.line)
        {
            return Err(problem);
        }
        Ok((event, at))
    }

    fn syntax_error(&self, error: &ScanError) -> Problem {
        let at = self.at(error.marker());
        // The parser looks ahead, so it can reach its own, higher limit first.
        if matches!(error.kind(), ErrorKind::RecursionLimitExceeded) {
            return too_deep(at);
        }
        self.indent_error(at.line)
            .unwrap_or_else(|| Problem::new(at, format!("invalid YAML: {}", error.info())))
    }

    fn indent_error(&self, line: usize) -> Option<Problem> {
        let what = space_name(*self.odd_indents.get(&line)?);
        Some(Problem::new(At { file: self.file, line, column: 1 }, format!("{what} cannot indent YAML")))
    }

    fn documents(&mut self) -> Result<Vec<Node>, Problem> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                (Event::StreamEnd { .. }, _) => return Ok(documents),
                (Event::DocumentStart { .. }, _) => {
                    let (event, at) = self.next()?;
                    let root = self.node(event, at, 0)?;
                    if root.value != Value::Null {
                        documents.push(root);
                    }
                    if documents.len() > MAX_DOCUMENTS {
                        return Err(Problem::new(
                            at,
                            format!("the file exceeds the limit of {MAX_DOCUMENTS} documents"),
                        ));
                    }
                }
                _ => {}
            }
        }
    }

    fn node(&mut self, event: Event<'t>, at: At, depth: usize) -> Result<Node, Problem> {
        check_depth(depth, at)?;
        let anchor = event.anchor_id();
        let tag = event.tag().map(Tag::suffix);
        let is_text = tag == Some("str");
        let merge_tag = match tag {
            Some("reset") => MergeTag::Reset,
            Some("override") => MergeTag::Override,
            _ => MergeTag::None,
        };
        let is_literal = !is_text
            && matches!(&event, Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if !value.contains('$'));
        let value = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, at, depth),
            Event::Scalar { value, style, .. } => {
                let is_null = matches!(style, ScalarStyle::Plain { .. })
                    && matches!(&*value, "" | "~" | "null" | "Null" | "NULL");
                if is_null && !is_text { Value::Null } else { Value::Text(value.into_owned()) }
            }
            Event::SequenceStart { .. } => Value::List(self.items(depth)?),
            Event::MappingStart { .. } => Value::Map(self.entries(depth)?),
            _ => return Err(Problem::new(at, "a value is missing")),
        };
        let value = if merge_tag == MergeTag::Reset { Value::Null } else { value };
        let node = Node { at, value, merge_tag, is_literal, is_anchored: false };
        if let Some(anchor) = anchor {
            let size = node.size();
            count_copy(&mut self.copied, size, at)?;
            self.anchors.insert(anchor, (node.clone(), size));
        }
        Ok(Node { is_anchored: anchor.is_some(), ..node })
    }

    fn alias(&mut self, anchor: usize, at: At, depth: usize) -> Result<Node, Problem> {
        let (node, size) =
            self.anchors.get(&anchor).ok_or_else(|| Problem::new(at, "this anchor contains itself"))?;
        check_depth(depth + size.depth, at)?;
        count_copy(&mut self.copied, *size, at)?;
        Ok(node.clone())
    }

    fn items(&mut self, depth: usize) -> Result<Vec<Node>, Problem> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd { .. }, _) => return Ok(items),
                (event, at) => {
                    let item = self.node(event, at, depth + 1)?;
                    if item.merge_tag != MergeTag::Reset {
                        items.push(item);
                    }
                }
            }
        }
    }

    fn entries(&mut self, depth: usize) -> Result<Vec<Entry>, Problem> {
        let mut entries: Vec<Entry> = Vec::new();
        // The values of `<<` keys.
        let mut merged: Vec<Node> = Vec::new();
        // The line on which each key is defined.
        let mut lines: BTreeMap<String, usize> = BTreeMap::new();
        loop {
            let (key, is_plain, at) = match self.next()? {
                (Event::MappingEnd { .. }, _) => break,
                (Event::Scalar { value, style, anchor_id, .. }, at) => {
                    // The parser numbers anchors from 1.
                    if anchor_id > 0 {
                        let key = Node::new(at, Value::Text(value.as_ref().into()));
                        self.anchors.insert(anchor_id, (key.clone(), key.size()));
                    }
                    (value.into_owned(), matches!(style, ScalarStyle::Plain { .. }), at)
                }
                (_, at) => {
                    return Err(Problem::new(
                        at,
                        "a key must be a string; quote a value that starts with `{`",
                    ));
                }
            };
            let (event, value_at) = self.next()?;
            let node = self.node(event, value_at, depth + 1)?;
            if is_plain && key == "<<" {
                match node.value {
                    Value::List(nodes) => merged.extend(nodes),
                    _ => merged.push(node),
                }
            } else if let Some(line) = lines.insert(key.clone(), at.line) {
                return Err(Problem::new(at, format!("key `{key}` is defined twice, first on line {line}")));
            } else {
                entries.push(Entry { key, at, node });
            }
        }
        // The mapping's own keys take precedence over merged ones, and earlier merges over later ones.
        for node in merged {
            let Value::Map(more) = node.value else {
                return Err(Problem::new(node.at, "the value of `<<` must be a mapping"));
            };
            for entry in more {
                let is_new = lines.insert(entry.key.clone(), entry.at.line).is_none();
                if is_new {
                    entries.push(entry);
                }
            }
        }
        Ok(entries)
    }
}

fn check_depth(depth: usize, at: At) -> Result<(), Problem> {
    if depth > MAX_DEPTH { Err(too_deep(at)) } else { Ok(()) }
}

fn too_deep(at: At) -> Problem {
    Problem::new(at, format!("values are nested deeper than the limit of {MAX_DEPTH} levels"))
}

fn count_copy(copied: &mut Size, size: Size, at: At) -> Result<(), Problem> {
    copied.values += size.values;
    copied.bytes += size.bytes;
    let exceeded = |limit: usize, unit: &str| {
        Problem::new(at, format!("aliases expand to more than the limit of {limit} {unit}"))
    };
    if copied.values > MAX_COPIED_VALUES {
        return Err(exceeded(MAX_COPIED_VALUES, "values"));
    }
    if copied.bytes > MAX_COPIED_BYTES {
        return Err(exceeded(MAX_COPIED_BYTES, "bytes"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn root(text: &str) -> Node {
        read(0, text).unwrap().remove(0)
    }

    fn error(text: &str) -> String {
        let Problem { at, text } = read(0, text).unwrap_err();
        format!("{}:{}: {text}", at.line, at.column)
    }

    #[test]
    fn values_keep_their_text_and_position() {
        let root = root("\u{feff}a: 0440\r\nb:\r\n  c: ~\r\n  d: '~'\r\n  e: !!str null\r\n");
        assert_eq!(root.get("a").unwrap().as_text(), Some("0440"));
        let b = root.get("b").unwrap();
        assert_eq!(["c", "d", "e"].map(|key| b.get(key).unwrap().as_text()), [None, Some("~"), Some("null")]);
        assert_eq!(b.get("d").unwrap().at, At { file: 0, line: 4, column: 6 });
    }

    #[test]
    fn own_keys_take_precedence_over_merged_ones() {
        let root = root("x: &x {a: 1, b: 2}\ny: &y {b: 3, c: 4}\nz:\n  <<: [*x, *y]\n  a: 9\n");
        let z = root.get("z").unwrap();
        assert_eq!(["a", "b", "c"].map(|key| z.get(key).unwrap().as_text().unwrap()), ["9", "2", "4"]);
    }

    #[test]
    fn brackets_and_quotes_may_continue_at_any_indentation() {
        let root = root("a:\n  b: [\n  x,\ny\n  ]\n  c: \"one\n  two\"\n");
        let a = root.get("a").unwrap();
        assert_eq!((a.get("b").unwrap().items().len(), a.get("c").unwrap().as_text()), (2, Some("one two")));
    }

    #[test]
    fn empty_documents_are_skipped() {
        let count = |text| read(0, text).unwrap().len();
        assert_eq!(["# nothing\n", "---\na: 1\n---\n", "a: 1\n---\nb: 2\n"].map(count), [0, 1, 2]);
    }

    #[test]
    fn errors_name_cause_and_position() {
        assert_eq!(error("services:\n  web:\n\timage: busybox:lab\n"), "3:1: a tab cannot indent YAML");
        assert_eq!(error("a:\n\u{a0} b: 1\n"), "2:1: a no-break space (U+00A0) cannot indent YAML");
        let script = "s: |\n  a\n  \tb\n  \u{a0}c\n";
        assert_eq!(error(&format!("{script}s: 2\n")), "5:1: key `s` is defined twice, first on line 1");
        assert!(error(&format!("{script}a: [1\nb: 2\n")).contains("invalid YAML"));
    }

    #[test]
    fn oversized_trees_are_rejected_with_their_limit() {
        let aliases = |lines: usize, value: &dyn Fn(String) -> String| {
            let line = |n: usize| format!("a{n}: &a{n} [{}]\n", value(format!("*a{}, ", n - 1)));
            format!("a0: &a0 x\n{}", (1..lines).map(line).collect::<String>())
        };
        assert!(error(&aliases(10, &|alias| alias.repeat(10))).contains("limit of 1000000 values"));
        assert!(error(&aliases(100, &|alias| alias)).contains("limit of 64 levels"));
        assert!(error(&"[".repeat(2000)).contains("limit of 64 levels"));
        assert!(error(&"---\na: 1\n".repeat(101)).contains("limit of 100 documents"));
    }
}
