// What the page knows of the cluster. `swarmctl` sends everything once, and then what has changed.

const order = new Intl.Collator('en', { numeric: true });
const STACK_LABEL = 'com.docker.stack.namespace';
// swarmd and Docker keep their own settings in labels. Only the exceptions are written by users, and shown nowhere else.
const INTERNAL_LABEL = /^(com\.docker\.|swarm\.(?!allow-from|keep-client-ip|prefer-local|socket|leave-volumes|reschedule-after))/u;

/** n2 comes before n10. @type {(a: string, b: string) => number} */
export const byName = (a, b) => order.compare(a, b);

/** @type {(node: ClusterNode) => string} */
export const hostname = node => node.Description.Hostname;

/** Empty without a stack. @type {(service: Service) => string} */
export const stackOf = service => service.Labels[STACK_LABEL] ?? '';

/** @type {(all: Record<string, string>) => [key: string, value: string][]} */
export const userLabels = all => Object.entries(all).filter(([key]) => !INTERNAL_LABEL.test(key));

export class Cluster {
  source = '';
  /** @type {Link} */
  link = { State: 'live' };
  /** @type {Partial<ClusterInfo>} */
  info = {};
  /** @type {Map<string, ClusterNode>} */
  nodes = new Map();
  /** @type {Map<string, string>} */
  idsByHostname = new Map();
  /** @type {Map<string, Network>} */
  networks = new Map();
  /** @type {Map<string, Endpoint>} */
  endpoints = new Map();
  /** @type {Map<string, Service>} */
  services = new Map();
  /** @type {Record<string, Rate>} */
  traffic = {};
  /** @type {Record<string, Usage | undefined>} */
  usage = {};
  /** By the name of a stack as a URL has it, oldest first. @type {Map<string, Release[]>} */
  releases = new Map();
  /** @type {Volume[]} */
  volumes = [];
  /** By host and path. @type {Map<string, RouteTraffic>} */
  routeTraffic = new Map();
  /** Why requests are missing. @type {string[]} */
  trafficWarnings = [];
  /** @type {Record<string, HostUsage | undefined>} */
  hostUsages = {};

  /** @type {(patch: Patch) => void} */
  apply(patch) {
    if (patch.Whole) Object.assign(this, new Cluster());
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
    this.volumes = patch.Volumes ?? this.volumes;
    this.hostUsages = patch.HostUsages ?? this.hostUsages;
    this.trafficWarnings = patch.SiteTraffic?.Warnings ?? this.trafficWarnings;
    if (patch.SiteTraffic) this.routeTraffic = new Map(Object.entries(patch.SiteTraffic.Routes));
    if (patch.Releases) this.releases = new Map(Object.entries(patch.Releases).map(([stack, list]) => [encodeURIComponent(stack), list]));
  }

  /** False while the page may show a past state. Nothing is then called healthy. @returns {boolean} */
  get isCurrent() {
    return this.link.State === 'live';
  }

  /** What `swarmctl doctor` would say. Managers of an older release do not have it. @returns {Finding[]} */
  get findings() {
    return this.info.Cluster?.Findings ?? [];
  }

  /** The ids of the nodes that a finding is about. @type {(finding: Finding) => string[]} */
  concerned({ NodeID, OtherID, Also }) {
    return [NodeID, OtherID, ...Also.map(name => this.idsByHostname.get(name) ?? '')].filter(Boolean);
  }

  /** @type {(id: string) => string} */
  hostnameOf(id) {
    const node = this.nodes.get(id);
    return node ? hostname(node) : id;
  }

  /** @type {(name: string) => Service | undefined} */
  serviceNamed(name) {
    return [...this.services.values()].find(({ Name }) => Name === name);
  }

  /** One entry for each copy, although the slots on a node share it. @type {(wanted: (volume: Volume) => boolean) => Volume[]} */
  volumesWhere(wanted) {
    return [...new Map(this.volumes.filter(wanted).map(volume => [`${volume.Name} ${volume.NodeID}`, volume])).values()];
  }

  /** @type {(id: string) => string} */
  networkName(id) {
    return this.networks.get(id)?.Name ?? id;
  }

  /**
   * Bytes per second in both directions, over the endpoints for which `wanted` returns true.
   * @type {(wanted: (endpoint: Endpoint, id: string) => boolean) => Rate}
   */
  trafficWhere(wanted) {
    /** @type {Rate} */
    const sum = [0, 0];
    for (const [id, rate] of Object.entries(this.traffic)) {
      const endpoint = this.endpoints.get(id);
      if (endpoint && wanted(endpoint, id)) rate.forEach((bytes, index) => { sum[index] += bytes; });
    }
    return sum;
  }

  /** Endpoints for which `wanted` returns true, by name. @type {(wanted: (endpoint: Endpoint) => boolean) => [string, Endpoint][]} */
  endpointsWhere(wanted) {
    const found = [...this.endpoints].filter(([, endpoint]) => wanted(endpoint));
    return found.sort(([, a], [, b]) => byName(a.Name, b.Name));
  }
}

/** @type {<T>(objects: Map<string, T>, changes?: Record<string, T | null>) => void} */
function change(objects, changes = {}) {
  for (const [id, now] of Object.entries(changes)) {
    if (now) objects.set(id, now);
    else objects.delete(id);
  }
}

/** Normalizes case, surrounding whitespace and the encoding of accented letters. @type {(text: string) => string} */
export const folded = text => String(text).trim().normalize('NFKC').toLowerCase();

/** The items whose texts contain all words of the search. @type {<T>(items: T[], search: string, textsOf: (item: T) => string[]) => T[]} */
export function matching(items, search, textsOf) {
  const wanted = folded(search).split(/\s+/).filter(Boolean);
  return items.filter(item => wanted.every(word => folded(textsOf(item).join('\n')).includes(word)));
}

/** @type {WeakMap<object, string>} */
const texts = new WeakMap();

/**
 * What a search looks at: names, ids, addresses, labels and states of a node, a network or an endpoint, in lower case.
 * @type {(object: ClusterNode | Network | Endpoint) => string}
 */
export function searchText(object) {
  const text = texts.get(object) ?? folded(words(object).join('\n'));
  texts.set(object, text);
  return text;
}

/** @type {(object: ClusterNode | Network | Endpoint) => (string | false)[]} */
function words(object) {
  /** @param {Record<string, string>} all */
  const labels = all => Object.entries(all).map(([key, value]) => `${key}=${value}`);
  if ('Description' in object) {
    const { Spec, Status, ID, Description: { Hostname, Version } } = object;
    return [Hostname, ID, Version, Spec.Role, Spec.Availability, Status.State, Status.Addr, Status.DataPathAddr, ...labels(Spec.Labels)];
  }
  if ('IPAM' in object) {
    const subnets = object.IPAM.Config.map(config => config.Subnet);
    const { Name, Id, Driver, Encrypted, VNI, Labels } = object;
    return [Name, Id, Driver, Encrypted && 'encrypted', `vni ${VNI}`, ...subnets, ...labels(Labels)];
  }
  const { Name, SandboxID, MacAddress, Aliases, Addresses, Ports, VirtualAddresses } = object;
  return [Name, SandboxID, MacAddress, ...Aliases, ...Addresses, ...Ports, ...Object.values(VirtualAddresses)];
}

/**
 * Whether too few tasks of a service run: `broken` if none does, otherwise `risk`. A job whose last run failed is at risk.
 * @type {(service: Service) => Severity | null}
 */
export function shortage({ Mode, Running, Wanted, Job }) {
  if (Job?.LastResult === 'failed') return 'risk';
  if (Mode.endsWith('job') || Running >= Wanted) return null;
  return Running ? 'risk' : 'broken';
}

/**
 * The worst severity of each node, by ID: `broken` or `risk`. Healthy nodes are omitted.
 * @type {(cluster: Cluster) => Map<string, Severity>}
 */
export function severities(cluster) {
  /** @type {Map<string, Severity>} */
  const unhealthy = new Map();
  /** @type {(id: string, severity: Severity) => void} */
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

/** Pairs of nodes between which something is wrong. @type {(cluster: Cluster) => BrokenPath[]} */
export const brokenPaths = cluster => cluster.findings.filter(({ OtherID }) => OtherID).flatMap(finding => {
  const [node, ...others] = cluster.concerned(finding);
  return others.map(other => /** @type {BrokenPath} */ ([node, other, finding.Severity]));
});
