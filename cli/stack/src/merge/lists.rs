//! Merges lists, and decides which of their items are the same.

use super::{fingerprint, merge_maps, text};
use crate::keyed::keyed;
use crate::yaml::{Entry, MergeTag, Node, Value};
use std::collections::{BTreeMap, BTreeSet};
use swarm_model::{HttpRoute, SiteName};

/// How many ports the ranges of one list are split into. Further ranges stay unsplit, so that a small file cannot exhaust memory.
const MAX_SPLIT_PORTS: usize = 256;

/// Appends the later items. An item replaces an earlier one with the same identity.
pub fn merge_lists(path: &[&str], before: Node, after: Node) -> Node {
    let (at, is_anchored) = (after.at, before.is_anchored || after.is_anchored);
    let into_items = |node: Node| match node.value {
        Value::List(items) => items,
        _ => [node].into(),
    };
    let items = [before, after].into_iter().flat_map(into_items).collect();
    let items = keyed(items, |item| identity(path, item).unwrap_or_else(|| fingerprint(item)));
    Node { is_anchored, ..Node::new(at, Value::List(items.into_vec())) }
}

/// Appends the later items, even those that equal an earlier one.
pub fn append(before: Node, mut after: Node) -> Node {
    if let (Value::List(mut items), Value::List(later)) = (before.value, &mut after.value) {
        items.append(later);
        *later = items;
    }
    after
}

/// Returns the key by which a later item replaces this one. `None` if only an equal item replaces it.
fn identity(path: &[&str], item: &Node) -> Option<String> {
    let ["services", _, key] = path else { return None };
    let short = item.as_text();
    match *key {
        "volumes" | "devices" => {
            let target = short.map(|short| short.split(':').nth(1).unwrap_or(short));
            Some(target.or_else(|| text(item, "target"))?.trim_end_matches('/').to_owned())
        }
        "tmpfs" => short?.split(':').next().map(ToOwned::to_owned),
        "secrets" | "configs" => {
            let target = short.or_else(|| text(item, "target")).or_else(|| text(item, "source"))?;
            let directory = if *key == "secrets" { "/run/secrets/" } else { "/" };
            Some(target.strip_prefix(directory).unwrap_or(target).to_owned())
        }
        "env_file" => short.or_else(|| text(item, "path")).map(ToOwned::to_owned),
        "extra_hosts" => short?.split_once(['=', ':']).map(|(name, address)| format!("{name}={address}")),
        "ports" => Some(port_identity(item)),
        "x-ports" => route_identity(item),
        _ => None,
    }
}

/// The route's host and path.
fn route_identity(item: &Node) -> Option<String> {
    if let Some(short) = item.as_text() {
        return short.parse::<HttpRoute>().ok().map(|route| route.name());
    }
    let host: SiteName = text(item, "host")?.trim().parse().ok()?;
    Some(format!("{host}{}", text(item, "path").unwrap_or_default().trim().trim_end_matches('/')))
}

/// A later route keeps the login of the one that it replaces, so that a file which only changes a port does not open a site.
pub fn merge_routes(path: &[&str], before: Node, mut after: Node) -> Node {
    if !matches!((&before.value, &after.value), (Value::List(_), Value::List(_))) {
        return after;
    }
    let logins: BTreeMap<String, &Node> = before
        .items()
        .iter()
        .filter_map(|item| Some((route_identity(item)?, item.get("basic_auth")?)))
        .collect();
    for item in after.items_mut() {
        if let Some(secret) = route_identity(item).and_then(|name| logins.get(&name)) {
            inherit_login(item, secret);
        }
    }
    merge_lists(path, before, after)
}

fn inherit_login(route: &mut Node, secret: &Node) {
    let at = route.at;
    if let Some(short) = route.as_text().and_then(|text| text.parse::<HttpRoute>().ok()) {
        let keys = short.to_keys().into_iter();
        route.value = Value::Map(keys.map(|(key, value)| Entry::new(key, at, Value::Text(value))).collect());
    }
    if let Value::Map(entries) = &mut route.value
        && !entries.iter().any(|entry| matches!(entry.key.as_str(), "basic_auth" | "redirect_to"))
    {
        entries.push(Entry { key: "basic_auth".into(), at: secret.at, node: secret.clone() });
    }
}

/// Splits ranges into single ports before the merge, so that a later port can replace part of an earlier range, and the reverse.
pub fn merge_ports(path: &[&str], mut before: Node, mut after: Node) -> Node {
    if !matches!(after.value, Value::List(_)) {
        return after;
    }
    for list in [&mut before, &mut after] {
        let mut room = MAX_SPLIT_PORTS;
        let mut ports = Vec::new();
        for item in list.items() {
            let split = split_range(item, room).unwrap_or_else(|| vec![item.clone()]);
            room = room.saturating_sub(split.len());
            ports.extend(split);
        }
        list.value = Value::List(ports);
    }
    merge_lists(path, before, after)
}

/// Returns the ports of a range such as `80-81:90-91`, unless there are more than `room`.
fn split_range(item: &Node, room: usize) -> Option<Vec<Node>> {
    let PortParts { target, published, address, protocol } = short_port(item.as_text()?);
    let range = |text: &str| {
        let (first, last) = text.split_once('-')?;
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    let (targets, host_ports) = (range(target?)?, range(published?)?);
    if targets.len() != host_ports.len() || targets.is_empty() || targets.len() > room {
        return None;
    }
    let address = address.map(|address| format!("{address}:")).unwrap_or_default();
    let protocol = protocol.map(|protocol| format!("/{protocol}")).unwrap_or_default();
    let port = |(published, target)| {
        Node::new(item.at, Value::Text(format!("{address}{published}:{target}{protocol}")))
    };
    Some(host_ports.zip(targets).map(port).collect())
}

/// The parts of a port, as written.
struct PortParts<'t> {
    target: Option<&'t str>,
    published: Option<&'t str>,
    address: Option<&'t str>,
    protocol: Option<&'t str>,
}

/// Splits `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`.
fn short_port(text: &str) -> PortParts<'_> {
    let (numbers, protocol) =
        text.rsplit_once('/').map_or((text, None), |(rest, protocol)| (rest, Some(protocol)));
    let mut parts = numbers.rsplitn(3, ':');
    PortParts { target: parts.next(), published: parts.next(), address: parts.next(), protocol }
}

fn port_identity(item: &Node) -> String {
    let PortParts { target, published, address, protocol } = match item.as_text() {
        Some(short) => short_port(short),
        None => PortParts {
            target: text(item, "target"),
            published: text(item, "published"),
            address: text(item, "host_ip"),
            protocol: text(item, "protocol"),
        },
    };
    let address = address.unwrap_or("0.0.0.0").trim_matches(['[', ']']);
    let protocol = protocol.unwrap_or("tcp").to_ascii_lowercase();
    format!("{address}:{}:{}/{protocol}", published.unwrap_or_default(), target.unwrap_or_default())
}

/// A host can have several addresses, so later ones are added, unless the host has `!override` or `!reset`.
pub fn merge_hosts(path: &[&str], before: Node, mut after: Node) -> Node {
    let tagged = after.entries_mut().iter().filter(|entry| entry.node.merge_tag != MergeTag::None);
    let replaced: BTreeSet<String> = tagged.map(|entry| entry.key.clone()).collect();
    let mut before = hosts_as_list(before);
    if let Value::List(items) = &mut before.value {
        let host = |item: &Node| Some(item.as_text()?.split_once(['=', ':'])?.0.to_owned());
        let is_replaced = |item: &Node| host(item).is_some_and(|host| replaced.contains(&host));
        items.retain(|item| !is_replaced(item));
    }
    merge_lists(path, before, hosts_as_list(after))
}

fn hosts_as_list(node: Node) -> Node {
    let Value::Map(entries) = &node.value else { return node };
    let line = |host: &str, address: &Node| match address.as_text() {
        Some(text) => Node::new(address.at, Value::Text(format!("{host}={text}"))),
        None => address.clone(),
    };
    let lines =
        entries.iter().flat_map(|entry| entry.node.items().iter().map(|address| line(&entry.key, address)));
    Node::new(node.at, Value::List(lines.collect()))
}

/// The later list says which subnets there are. Each keeps its earlier settings.
pub fn merge_subnets(before: Node, mut after: Node) -> Node {
    let subnet = |item: &Node| text(item, "subnet").map(ToOwned::to_owned);
    let mut earlier: BTreeMap<_, _> = before.items().iter().map(|item| (subnet(item), item)).collect();
    for item in after.items_mut() {
        if let Some(same) = earlier.remove(&subnet(item)) {
            *item = merge_maps(&[], same.clone(), item.clone());
        }
    }
    after
}
