//! Merges a later file into an earlier one, and a service into the one that it extends, by Compose's rules.

mod lists;

use crate::keyed::keyed;
use crate::yaml::{Entry, MergeTag, Node, Value};
use lists::{append, merge_hosts, merge_lists, merge_ports, merge_routes, merge_subnets};
use std::collections::BTreeSet;

/// Merges two values at the same `path` from the top of the file. `after` takes precedence. Its tags stay in the result, because they
/// also apply to earlier files; [`apply_tags`] removes them.
pub fn merge(path: &[&str], before: Node, after: Node) -> Node {
    if after.merge_tag != MergeTag::None || before.value == Value::Null {
        return after;
    }
    match path {
        // These are replaced as a whole, even by a key without a value.
        ["services", _, "command" | "entrypoint"]
        | ["services", _, "healthcheck", "test"]
        | ["services", _, "ulimits" | "environment" | "annotations" | "sysctls", _]
        | ["services", _, "deploy", "labels", _]
        | ["services", _, "build", "args" | "labels" | "ssh" | "ulimits", _]
        | [_, _, "labels", _] => after,
        _ if after.value == Value::Null => before,
        ["services", _, "environment" | "annotations" | "sysctls"]
        | ["services", _, "deploy", "labels"]
        | ["services", _, "build", "additional_contexts" | "args" | "labels" | "ssh"]
        | [_, _, "labels"] => merge_as_maps(path, before, after, pair),
        ["services", _, "networks"] => {
            merge_as_maps(path, before, after, |name, item| Entry::new(name, item.at, Value::Null))
        }
        ["services", _, "depends_on"] => merge_as_maps(path, before, after, dependency),
        ["services", _, "dns" | "dns_opt" | "dns_search" | "env_file" | "label_file" | "tmpfs"] => {
            merge_lists(path, before, after)
        }
        ["services", _, "pre_start"] => append(before, after),
        ["services", _, "x-ports"] => merge_routes(path, before, after),
        ["services", _, "ports"] => merge_ports(path, before, after),
        ["services", _, "extra_hosts"] | ["services", _, "build", "extra_hosts"] => {
            merge_hosts(path, before, after)
        }
        ["services", _, "build"] => merge_maps(path, long_build(before), long_build(after)),
        // The options of one logging driver mean nothing to another.
        ["services", _, "logging"] if changes_driver(&before, &after) => after,
        ["networks", _, "ipam", "config"] => merge_subnets(before, after),
        _ => match (&before.value, &after.value) {
            (Value::List(_), Value::List(_)) => merge_lists(path, before, after),
            _ => merge_maps(path, before, after),
        },
    }
}

/// Removes the keys with `!reset`, and all tags.
pub fn apply_tags(node: &mut Node) {
    node.merge_tag = MergeTag::None;
    match &mut node.value {
        Value::Map(entries) => {
            entries.retain(|entry| entry.node.merge_tag != MergeTag::Reset);
            entries.iter_mut().for_each(|entry| apply_tags(&mut entry.node));
        }
        Value::List(items) => items.iter_mut().for_each(apply_tags),
        Value::Null | Value::Text(_) => {}
    }
}

/// Rewrites a list of `KEY=VALUE` as a mapping. Returns false if the node is neither.
pub fn pairs_to_map(node: &mut Node) -> bool {
    list_to_map(node, pair)
}

/// A text that is equal for equal values, whatever their positions and the order of their keys.
pub fn fingerprint(node: &Node) -> String {
    match &node.value {
        Value::Null => "{}".into(),
        Value::Text(text) => format!("{}:{text}", text.len()),
        Value::List(items) => format!("[{}]", items.iter().map(fingerprint).collect::<String>()),
        Value::Map(entries) => {
            let of_entry =
                |Entry { key, node, .. }: &Entry| format!("{}:{key}{}", key.len(), fingerprint(node));
            format!("{{{}}}", String::from_iter(entries.iter().map(of_entry).collect::<BTreeSet<_>>()))
        }
    }
}

/// Rewrites `build: PATH` as `build: {context: PATH}`.
fn long_build(mut build: Node) -> Node {
    if let Value::Text(_) = build.value {
        build.value = Value::Map([Entry::new("context", build.at, build.value)].into());
    }
    build
}

fn changes_driver(before: &Node, after: &Node) -> bool {
    text(before, "driver").zip(text(after, "driver")).is_some_and(|(old, new)| old != new)
}

fn text<'n>(node: &'n Node, key: &str) -> Option<&'n str> {
    node.get(key)?.as_text()
}

/// Merges two mappings key by key. If either value is not a mapping, `after` replaces `before`.
fn merge_maps(path: &[&str], before: Node, mut after: Node) -> Node {
    let (Value::Map(earlier), Value::Map(later)) = (before.value, &mut after.value) else { return after };
    let mut merged = keyed(earlier, |entry| entry.key.clone());
    for entry in later.drain(..) {
        merged.add(entry.key.clone(), entry, |existing, Entry { key, at, node }| Entry {
            node: merge(&[path, &[&key]].concat(), existing.node, node),
            key,
            at,
        });
    }
    *later = merged.into_vec();
    after
}

type ToEntry = fn(&str, &Node) -> Entry;

/// Merges the values of a key that takes a mapping or a list. An invalid value survives the merge, so that the reader reports it:
/// `before` is returned here, and `merge_maps` returns `after`.
fn merge_as_maps(path: &[&str], mut before: Node, mut after: Node, entry: ToEntry) -> Node {
    let is_before_valid = list_to_map(&mut before, entry);
    let is_after_valid = list_to_map(&mut after, entry);
    if is_after_valid && !is_before_valid { before } else { merge_maps(path, before, after) }
}

/// Converts a list of texts to a mapping. Returns whether the node is a mapping afterward.
fn list_to_map(node: &mut Node, entry: ToEntry) -> bool {
    if let Value::List(items) = &node.value
        && let Some(entries) = items.iter().map(|item| Some(entry(item.as_text()?, item))).collect()
    {
        node.value = Value::Map(keyed(entries, |entry: &Entry| entry.key.clone()).into_vec());
    }
    matches!(node.value, Value::Map(_))
}

fn pair(text: &str, item: &Node) -> Entry {
    match text.split_once('=') {
        Some((key, value)) => Entry::new(key, item.at, Value::Text(value.to_owned())),
        None => Entry::new(text, item.at, Value::Null),
    }
}

fn dependency(name: &str, item: &Node) -> Entry {
    let field = |(key, value): (&str, &str)| Entry::new(key, item.at, Value::Text(value.to_owned()));
    Entry::new(
        name,
        item.at,
        Value::Map([("condition", "service_started"), ("required", "true")].map(field).into()),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::yaml::read;

    /// The expected values are those of `docker compose config`.
    #[test]
    fn keys_of_a_service_are_merged_as_by_compose() {
        for (before, after, expected) in [
            ("image: a, user: u", "image: b, user: ~", "image: b, user: u"),
            ("command: [x, y], entrypoint: e", "command: [z], entrypoint: ~", "command: [z], entrypoint: ~"),
            (
                "healthcheck: {test: [CMD, a], retries: 2}",
                "healthcheck: {test: [CMD, b]}",
                "healthcheck: {test: [CMD, b], retries: 2}",
            ),
            (
                "environment: [A=1, B=2, test=3]",
                "environment: {A: , B: 4}",
                "environment: {A: , B: 4, test: 3}",
            ),
            ("labels: {a: 1, b: 2}", "labels: {a: !reset ~}", "labels: {b: 2}"),
            ("ports: [1], dns: a", "ports: !override [2], dns: !reset []", "ports: [2]"),
            ("user: u", "labels: {a: !reset ~}", "user: u, labels: {}"),
            (
                "ports: ['80:80', '53:53']",
                "ports: [{target: 80, published: 80, mode: host}, '53:53/udp']",
                "ports: [{target: 80, published: 80, mode: host}, '53:53', '53:53/udp']",
            ),
            (
                "volumes: ['a:/a', /b]",
                "volumes: [{source: c, target: /a}, 'd:/b:ro']",
                "volumes: [{source: c, target: /a}, 'd:/b:ro']",
            ),
            (
                "secrets: [a, b]",
                "secrets: [{source: c, target: /run/secrets/a}]",
                "secrets: [{source: c, target: /run/secrets/a}, b]",
            ),
            ("env_file: a, dns: x", "env_file: b, dns: [x, y]", "env_file: [a, b], dns: [x, y]"),
            ("extra_hosts: ['a:1', 'b:2']", "extra_hosts: {a: 1, b: 3}", "extra_hosts: [a=1, 'b:2', b=3]"),
            ("networks: {a: {aliases: [x]}}", "networks: [a, b]", "networks: {a: {aliases: [x]}, b: }"),
            (
                "depends_on: {a: {condition: service_healthy}}",
                "depends_on: [a]",
                "depends_on: {a: {condition: service_started, required: true}}",
            ),
            ("logging: {driver: a, options: {x: 1}}", "logging: {driver: b}", "logging: {driver: b}"),
            (
                "logging: {driver: a, options: {x: 1}}",
                "logging: {options: {y: 2}}",
                "logging: {driver: a, options: {x: 1, y: 2}}",
            ),
            ("ports: [{target: 91, published: 81}]", "ports: ['80-81:90-91']", "ports: ['81:91', '80:90']"),
            ("environment: [{A: 1}]", "environment: [B=2]", "environment: [{A: 1}]"),
        ] {
            let file = |keys: &str| read(0, &format!("services: {{test: {{{keys}}}}}")).unwrap().remove(0);
            let mut merged = merge(&[], file(before), file(after));
            apply_tags(&mut merged);
            assert_eq!(fingerprint(&merged), fingerprint(&file(expected)), "{before} + {after}");
        }
    }
}
