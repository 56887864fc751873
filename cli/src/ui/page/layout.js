// Decides what the map shows, and where: a row for each host, a column for each network. Does not touch the DOM.

import { byName, folded, hostname, severities, searchText } from './cluster.js';

const HOST_WIDTH = 216;
const NARROW_HOST_WIDTH = 160;
const NARROW = 520;
// With more hosts than this, a cell shows how many endpoints it has, not their names.
const MAX_NAMED_HOSTS = 24;
// With more hosts than this, they are in groups, and those with problems come first.
const MAX_UNGROUPED_HOSTS = 40;
const MAX_NAMED_IN_CELL = 8;
// The width of a host's column that is not available for its address, and the width of one character.
const BESIDE_ADDRESS = 34;
const LETTER = 7.3;
const NAMES = { column: 132, widest: 320, head: 46, row: 56, line: 20, margin: 22 };
const COUNTS = { column: 38, widest: 38, head: 132, row: 28, line: 0, margin: 0 };
const GROUP_HEIGHT = 30;
// A column's padding, and the width that an address needs beside a name.
const BESIDE_NAME = 30;
const ADDRESS_WIDTH = 100;
const PROBLEM_GROUP = 'Nodes with problems';

/** @typedef {typeof NAMES} Size */
/** @typedef {{ id: string, node: ClusterNode, cells: Map<string, Cell>, unmatched: string[] }} Host */
/** @typedef {{ title?: string, hosts: Host[], open: boolean }} Group */

/** @param {Cluster} cluster @param {View & { width: number }} view */
export function layout(cluster, view) {
  const words = folded(view.search).split(/\s+/).filter(Boolean);
  const shown = select(cluster, words);
  const names = view.names ?? shown.hosts.length <= MAX_NAMED_HOSTS;
  const size = names ? NAMES : COUNTS;
  const unhealthy = severities(cluster);
  const hostWidth = view.width < NARROW ? NARROW_HOST_WIDTH : HOST_WIDTH;
  const letters = Math.floor((hostWidth - BESIDE_ADDRESS) / LETTER);
  const rows = stack(groups(shown.hosts, view, unhealthy, words), size, letters);
  const columns = columnsOf(shown.networks, size, { hostWidth, width: view.width }, rows);
  return {
    names, size, rows, columns, unhealthy, hostWidth,
    addresses: columns.every(({ width, nameWidth }) => width >= nameWidth + ADDRESS_WIDTH),
    hosts: shown.hosts.length,
    endpoints: shown.endpoints,
    width: columns.reduce((sum, { width }) => sum + width, hostWidth),
    height: size.head + (rows.at(-1)?.bottom ?? 0),
  };
}

/**
 * Every word must be in an endpoint, its network or its host. A host is also shown if it has all the words itself. If there is a `host2`,
 * this word does not find `host20`.
 * @type {(cluster: Cluster, words: string[]) => { hosts: Host[], networks: [string, Network][], endpoints: number }}
 */
function select(cluster, words) {
  /** @type {(node: ClusterNode) => string} */
  const nameOf = node => hostname(node).toLowerCase();
  const names = new Set([...cluster.nodes.values()].map(nameOf));
  /** @type {(word: string, node: ClusterNode) => boolean} */
  const isIn = (word, node) => names.has(word) ? nameOf(node) === word : searchText(node).includes(word);
  /** @type {(object: Network | Endpoint, wanted: string[]) => string[]} */
  const lackedBy = (object, wanted) => wanted.filter(word => !searchText(object).includes(word));
  /** @type {Map<string, Host>} */
  const hosts = new Map();
  for (const [id, node] of cluster.nodes) {
    hosts.set(id, { id, node, cells: new Map(), unmatched: words.filter(word => !isIn(word, node)) });
  }
  let endpoints = 0;
  /** @type {Set<string>} */
  const used = new Set();
  for (const [id, endpoint] of cluster.endpoints) {
    const host = hosts.get(endpoint.NodeID);
    const network = cluster.networks.get(endpoint.NetworkID);
    if (!host || !network) continue;
    const unmatched = lackedBy(endpoint, lackedBy(network, host.unmatched));
    if (unmatched.length > 0) continue;
    if (!host.cells.has(endpoint.NetworkID)) host.cells.set(endpoint.NetworkID, []);
    host.cells.get(endpoint.NetworkID)?.push({ id, endpoint });
    used.add(endpoint.NetworkID);
    endpoints += 1;
  }
  return {
    hosts: [...hosts.values()].filter(host => host.cells.size > 0 || host.unmatched.length === 0),
    networks: [...cluster.networks].filter(([id, network]) => used.has(id) || lackedBy(network, words).length === 0),
    endpoints,
  };
}

/** @type {(hosts: Host[], view: View, unhealthy: Map<string, Severity>, words: string[]) => Group[]} */
function groups(hosts, { group, toggled }, unhealthy, words) {
  hosts.sort((a, b) => byName(hostname(a.node), hostname(b.node)));
  const isLarge = hosts.length > MAX_UNGROUPED_HOSTS;
  if (!group && !isLarge) return [{ hosts, open: true }];
  const by = group || (hosts.some(({ node }) => Object.hasOwn(node.Spec.Labels, 'zone')) ? 'label zone' : 'role');
  /** @type {Map<string, Host[]>} */
  const found = new Map();
  for (const host of hosts) {
    const own = isLarge && unhealthy.has(host.id) ? PROBLEM_GROUP : groupOf(host.node, by);
    const title = [...found.keys()].find(known => folded(known) === folded(own)) ?? own;
    if (!found.has(title)) found.set(title, []);
    found.get(title)?.push(host);
  }
  const titles = [...found.keys()].sort((a, b) => Number(b === PROBLEM_GROUP) - Number(a === PROBLEM_GROUP) || byName(a, b));
  return titles.map(title => {
    // A large cluster begins with an overview. What was searched for is always visible.
    const open = !isLarge || title === PROBLEM_GROUP || words.length > 0;
    return { title, hosts: found.get(title) ?? [], open: toggled.has(title) ? !open : open };
  });
}

/** `group` is `role` or `label KEY`. @type {(node: ClusterNode, group: string) => string} */
function groupOf({ Spec }, group) {
  const label = group.replace(/^label /, '');
  if (label === group) return Spec.Role === 'manager' ? 'Managers' : 'Workers';
  return Object.hasOwn(Spec.Labels, label) ? `${label} ${Spec.Labels[label].trim()}` : `Without ${label}`;
}

/**
 * Puts the rows below each other. `letters`: how much of an address fits into a line.
 * @type {(groups: Group[], size: Size, letters: number) => Row[]}
 */
function stack(groups, size, letters) {
  /** @type {Row[]} */
  const rows = [];
  /** @type {(row: HostContent | GroupContent, height: number) => void} */
  const put = (row, height) => {
    const top = rows.at(-1)?.bottom ?? 0;
    rows.push({ ...row, top, height, bottom: top + height });
  };
  for (const { title, hosts, open } of groups) {
    if (title) put({ kind: 'group', key: title, title, open, hosts: hosts.length, cells: sums(hosts) }, GROUP_HEIGHT);
    if (!open) continue;
    for (const { id, node, cells } of hosts) {
      const endpointLines = Math.max(0, ...[...cells.values()].map(cell => Math.min(cell.length, MAX_NAMED_IN_CELL + 1)));
      const extraAddressLines = Math.max(0, Math.ceil((node.Status.Addr ?? '').length / letters) - 1);
      const height = Math.max(size.row + extraAddressLines * size.line, endpointLines * size.line + size.margin);
      put({ kind: 'host', key: id, node, cells }, height);
    }
  }
  return rows;
}

/** @type {(hosts: Host[]) => Map<string, number>} */
function sums(hosts) {
  /** @type {Map<string, number>} */
  const sums = new Map();
  for (const { cells } of hosts) {
    for (const [network, cell] of cells) sums.set(network, (sums.get(network) ?? 0) + cell.length);
  }
  return sums;
}

/**
 * Networks of users come first. A column fits its longest name, and gets a share of the spare width. Each knows its first and last host.
 * @type {(networks: [string, Network][], size: Size, widths: { hostWidth: number, width: number }, rows: Row[]) => Column[]}
 */
function columnsOf(networks, size, { hostWidth, width }, rows) {
  networks.sort(([, a], [, b]) => Number(a.Ingress) - Number(b.Ingress) || byName(a.Name, b.Name));
  const nameWidths = networks.map(([key, network]) => size === NAMES ? longestName(network, key, rows) * LETTER + BESIDE_NAME : 0);
  const needed = nameWidths.map(nameWidth => Math.ceil(Math.max(size.column, nameWidth)));
  const spare = Math.max(0, needed.reduce((rest, one) => rest - one, width - hostWidth));
  const share = Math.min(size.widest - size.column, Math.floor(spare / networks.length));
  /** @type {Map<string, { first: Row, last: Row }>} */
  const lines = new Map();
  for (const row of rows) {
    for (const network of row.cells.keys()) lines.set(network, { first: lines.get(network)?.first ?? row, last: row });
  }
  let right = hostWidth;
  return networks.map(([key, network], index) => {
    const left = right;
    right += needed[index] + share;
    return { key, network, index, left, width: right - left, nameWidth: nameWidths[index], ...lines.get(key) };
  });
}

/** @type {(network: Network, key: string, rows: Row[]) => number} */
function longestName(network, key, rows) {
  const endpoints = rows.filter(row => row.kind === 'host').flatMap(row => row.cells.get(key) ?? []);
  return endpoints.reduce((longest, { endpoint }) => Math.max(longest, endpoint.Name.length), network.Name.length);
}

/**
 * What a cell shows with names: its endpoints, and how many there are beyond the last one.
 * @type {(cell: Cell) => { named: Cell, more: number }}
 */
export function namedIn(cell) {
  const named = [...cell].sort((a, b) => byName(a.endpoint.Name, b.endpoint.Name));
  if (named.length <= MAX_NAMED_IN_CELL + 1) return { named, more: 0 };
  return { named: named.slice(0, MAX_NAMED_IN_CELL), more: named.length - MAX_NAMED_IN_CELL };
}
