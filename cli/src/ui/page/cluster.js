// What the page knows of the cluster. `swarmctl` sends everything once, and then what has changed.

const KEPT_EVENTS = 200;
const order = new Intl.Collator('en', { numeric: true });

// n2 comes before n10.
export const byName = (a, b) => order.compare(a, b);

export const hostname = node => node.Description.Hostname;

export class Cluster {
  constructor() {
    this.clear();
  }

  clear() {
    this.source = '';
    this.link = { State: 'live' };
    this.info = {};
    this.nodes = new Map();
    this.idsByHostname = new Map();
    this.networks = new Map();
    this.endpoints = new Map();
    this.services = new Map();
    this.events = [];
    this.traffic = {};
    this.usage = {};
  }

  apply(patch) {
    if (patch.Whole) this.clear();
    this.source = patch.Source ?? this.source;
    this.link = patch.Link ?? this.link;
    this.info = patch.Cluster ?? this.info;
    change(this.nodes, patch.Nodes);
    if (patch.Nodes) this.idsByHostname = new Map([...this.nodes].map(([id, node]) => [hostname(node), id]));
    change(this.networks, patch.Networks);
    change(this.endpoints, patch.Endpoints);
    if (patch.Services) this.services = new Map(patch.Services.map(service => [service.ID, service]));
    this.traffic = patch.Traffic ?? this.traffic;
    this.usage = patch.Usage ?? this.usage;
    this.events = [...this.events, ...patch.Events ?? []].slice(-KEPT_EVENTS);
  }

  // What `swarmctl doctor` would say. Managers of an older release do not have it.
  get findings() {
    return this.info.Cluster?.Findings ?? [];
  }

  // The ids of the nodes that a finding is about.
  concerned({ NodeID, OtherID, Also }) {
    return [NodeID, OtherID, ...Also.map(name => this.idsByHostname.get(name))].filter(Boolean);
  }

  hostnameOf(id) {
    const node = this.nodes.get(id);
    return node ? hostname(node) : id;
  }

  networkName(id) {
    return this.networks.get(id)?.Name ?? id;
  }

  // Bytes per second in both directions, over the endpoints for which `wanted` returns true.
  trafficWhere(wanted) {
    const sum = [0, 0];
    for (const [id, rate] of Object.entries(this.traffic)) {
      const endpoint = this.endpoints.get(id);
      if (endpoint && wanted(endpoint, id)) rate.forEach((bytes, index) => { sum[index] += bytes; });
    }
    return sum;
  }

  // Endpoints for which `wanted` returns true, by name.
  endpointsWhere(wanted) {
    const found = [...this.endpoints].filter(([, endpoint]) => wanted(endpoint));
    return found.sort(([, a], [, b]) => byName(a.Name, b.Name));
  }
}

function change(objects, changes = {}) {
  for (const [id, now] of Object.entries(changes)) {
    if (now) objects.set(id, now);
    else objects.delete(id);
  }
}

// Normalizes case, surrounding whitespace and the encoding of accented letters.
export const folded = text => String(text).trim().normalize('NFKC').toLowerCase();

const texts = new WeakMap();

// What a search looks at: names, ids, addresses, labels and states of a node, a network or an endpoint, in lower case.
export function searchText(object) {
  if (!texts.has(object)) texts.set(object, folded(words(object).join('\n')));
  return texts.get(object);
}

function words(object) {
  const labels = Object.entries(object.Spec?.Labels ?? object.Labels ?? {}).map(([key, value]) => `${key}=${value}`);
  if (object.Description) {
    const { Spec, Status, ID, Description: { Hostname, Version } } = object;
    return [Hostname, ID, Version, Spec.Role, Spec.Availability, Status.State, Status.Addr, Status.DataPathAddr, ...labels];
  }
  if (object.IPAM) {
    const subnets = object.IPAM.Config.map(config => config.Subnet);
    return [object.Name, object.Id, object.Driver, object.Encrypted && 'encrypted', `vni ${object.VNI}`, ...subnets, ...labels];
  }
  const { Name, SandboxID, MacAddress, Aliases, Addresses, Ports, VirtualAddresses } = object;
  return [Name, SandboxID, MacAddress, ...Aliases, ...Addresses, ...Ports, ...Object.values(VirtualAddresses)];
}

// Whether too few containers of a service run: `broken` if none does, otherwise `risk`.
export function shortage({ Mode, Running, Wanted }) {
  if (Mode.endsWith('job') || Running >= Wanted) return null;
  return Running ? 'risk' : 'broken';
}

// The worst severity of each node, by ID: `broken` or `risk`. Healthy nodes are omitted.
export function severities(cluster) {
  const unhealthy = new Map();
  const note = (id, severity) => {
    if (id && unhealthy.get(id) !== 'broken') unhealthy.set(id, severity);
  };
  for (const [id, node] of cluster.nodes) {
    if (node.Status.State === 'down') note(id, 'broken');
    if (node.Status.State === 'unknown' || node.Status.Message && node.Status.State === 'ready') note(id, 'risk');
    if (node.ManagerStatus?.Reachability === 'unreachable') note(id, 'broken');
  }
  // Mark only the node that needs the fix, so that it stands out.
  for (const { NodeID, Severity } of cluster.findings) note(NodeID, Severity);
  return unhealthy;
}

// Pairs of nodes between which something is wrong, as [id, id, severity].
export const brokenPaths = cluster => cluster.findings.filter(({ OtherID }) => OtherID).flatMap(finding => {
  const [node, ...others] = cluster.concerned(finding);
  return others.map(other => [node, other, finding.Severity]);
});
