// Renders the side panel: the selected object or the quorum and the certificates, and the problems and events.

import { byName, hostname, userLabels } from './cluster.js';
import { age, ago, duration, h, perSecond, siteLink, when } from './dom.js';
import { freeSpace } from './overview.js';
import { releaseEntry } from './releases.js';
import { cpu, lastRun, memory, progress, schedule } from './services.js';
import { expiry } from './sites.js';

const MAX_LISTED = 100;
// Nodes that are named beside a problem.
const MAX_HOSTS = 4;

/** Names and values. Empty values are left out. @type {(pairs: [string, Child][]) => HTMLElement | false} */
function facts(pairs) {
  const there = pairs.filter(([, value]) => Array.isArray(value) ? value.length : value);
  return there.length > 0 && h('dl', {}, there.map(([name, value]) => {
    return h('div', {}, h('dt', {}, name), (Array.isArray(value) ? value : [value]).map(one => h('dd', {}, one)));
  }));
}

/** @type {(all: Record<string, string>) => string[]} */
const labels = all => userLabels(all ?? {}).map(([key, value]) => value ? `${key}=${value}` : key);

/** @type {(line: string) => HTMLElement} */
const command = line => h('p', { class: 'command' }, h('code', {}, line), copier(line));

/** @type {(line: string) => HTMLElement} */
const copier = line => h('button', { type: 'button', 'data-copy': line, title: 'Copy this command' }, 'Copy');

/** @type {(title: string, links: Child[]) => Elements} */
function list(title, links) {
  if (!links.length) return null;
  const rest = links.length - MAX_LISTED;
  return [
    h('h3', {}, title, ' ', h('small', {}, links.length)),
    h('ul', { class: 'links' }, links.slice(0, MAX_LISTED).map(link => h('li', {}, link)),
      rest > 0 && h('li', {}, `and ${rest} more; use the search to find them`)),
  ];
}

/** @type {(kind: string, name: string) => HTMLElement} */
const heading = (kind, name) => h('header', {}, h('h2', {}, h('small', {}, kind), ' ', name),
  h('a', { href: '#', class: 'close', 'aria-label': 'Close the details' }, '×'));

/**
 * `place`: host/ID, network/ID, endpoint/ID, service/ID, stack/NAME or host/ID/network/ID.
 * @type {(cluster: Cluster, place: string) => Elements}
 */
export function details(cluster, place) {
  const [kind, id, , network] = place.split('/');
  /** @type {<T>(objects: Map<string, T>, render: (cluster: Cluster, id: string, object: T) => Elements) => Elements} */
  const panel = (objects, render) => {
    const object = objects.get(id);
    if (!object) return null;
    return network ? cellDetails(cluster, id, network) : render(cluster, id, object);
  };
  const found = kind === 'host' && panel(cluster.nodes, hostDetails)
    || kind === 'network' && panel(cluster.networks, networkDetails)
    || kind === 'endpoint' && panel(cluster.endpoints, endpointDetails)
    || kind === 'service' && panel(cluster.services, serviceDetails)
    || kind === 'stack' && panel(cluster.releases, stackDetails);
  if (found) return found;
  return place ? [heading(kind, 'is gone'), h('p', {}, 'It is no longer in the cluster.')] : clusterDetails(cluster);
}

/** Empty if there is no traffic. @type {(rate: Rate) => string | false} */
const traffic = ([received, sent]) => received + sent > 0 && `${perSecond(received)} in, ${perSecond(sent)} out`;

/** @type {(usage?: Usage) => [string, Child][]} */
const usageFacts = usage => [['CPU of tasks', cpu(usage)], ['Memory of tasks', memory(usage)], ['Not measured', usage?.Error]];

/** @type {(usage?: HostUsage) => [string, Child][]} */
const capacityFacts = usage => usage ? [
  ['Memory', usage.Memory && freeSpace(usage.Memory)],
  ['Disks', Object.entries(usage.Disks).map(([directory, disk]) => `${directory}: ${freeSpace(disk)}`)],
] : [];

/** @type {(cluster: Cluster, wanted: (volume: Volume) => boolean) => string[]} */
const volumes = (cluster, wanted) => cluster.volumesWhere(wanted).map(({ Name, Node, Status }) => `${Name} on ${Node}, ${Status}`);

/** @type {(entry: [string, Endpoint], where?: string) => HTMLElement} */
const endpointLink = ([id, { Name, Addresses }], where) => h('a', { href: `#endpoint/${id}` }, h('b', {}, Name),
  h('small', {}, [Addresses[0]?.split('/')[0], where].filter(Boolean).join(' · ')));

/** @type {(cluster: Cluster, id: string, node: ClusterNode) => Elements} */
function hostDetails(cluster, id, node) {
  const { Spec, Status, Description, Liveness, ManagerStatus } = node;
  const manager = ManagerStatus && [ManagerStatus.Leader ? 'leader' : ManagerStatus.Reachability, ManagerStatus.Trouble];
  const endpoints = cluster.endpointsWhere(endpoint => endpoint.NodeID === id);
  const problems = cluster.findings.filter(finding => cluster.concerned(finding).includes(id));
  return [
    heading('Node', hostname(node)),
    facts([
      ['Problems', problems.map(({ What }) => What)],
      ['State', Status.State],
      ['Message', Status.Message],
      ['Since', ago(Status.Since)],
      ['Role', Spec.Role],
      ['Manager', manager?.filter(Boolean).join(': ')],
      ['Availability', Spec.Availability],
      ['Address', Status.Addr],
      ...capacityFacts(cluster.hostUsages[id]),
      ['Volumes', volumes(cluster, ({ NodeID }) => NodeID === id)],
      ...usageFacts(cluster.usage[id]),
      ['Traffic', traffic(cluster.trafficWhere(({ NodeID }) => NodeID === id))],
      ['Data path', Status.DataPathAddr !== Status.Addr && Status.DataPathAddr],
      ['Gossip', [Liveness.Gossip, Liveness.RoundTrip].filter(Boolean).join(', ')],
      ['Session', Liveness.Session === 'held' ? `with ${cluster.hostnameOf(Liveness.SessionManagerID)}` : Liveness.Session],
      ['Certificate', node.TLSStatus === 'Needs Rotation' ? 'issued by the old root CA, renewal pending' : 'issued by the current root CA'],
      ['Labels', labels(Spec.Labels)],
      ['Version', Description.Version],
      ['Joined', ago(node.CreatedAt)],
      ['ID', h('code', {}, id)],
    ]),
    command(`swarmctl node inspect --pretty ${id}`),
    list('Endpoints', endpoints.map(entry => endpointLink(entry, cluster.networkName(entry[1].NetworkID)))),
  ];
}

/** @type {(cluster: Cluster, id: string, network: Network) => Elements} */
function networkDetails(cluster, id, network) {
  const endpoints = cluster.endpointsWhere(endpoint => endpoint.NetworkID === id);
  const hosts = [...new Set(endpoints.map(([, endpoint]) => endpoint.NodeID))];
  const virtual = new Map(endpoints.flatMap(([, endpoint]) => Object.entries(endpoint.VirtualAddresses)));
  const kinds = { encrypted: network.Encrypted, internal: network.Internal, attachable: network.Attachable, IPv6: network.EnableIPv6 };
  return [
    heading('Network', network.Name),
    facts([
      ['Kind', [network.Driver, ...Object.entries(kinds).filter(([, isSet]) => isSet).map(([kind]) => kind)].join(', ')],
      ['Subnets', network.IPAM.Config.map(({ Subnet, Gateway }) => `${Subnet}, gateway ${Gateway}`)],
      ['Traffic', traffic(cluster.trafficWhere(({ NetworkID }) => NetworkID === id))],
      ['VNI', network.VNI],
      ['Virtual IPs', [...virtual].map(([alias, ip]) => `${alias} ${ip}`)],
      ['Options', labels(network.Options)],
      ['Labels', labels(network.Labels)],
      ['Created', ago(network.Created)],
      ['ID', h('code', {}, id)],
    ]),
    command(`swarmctl network inspect -v ${id}`),
    list('Nodes', hosts.sort((a, b) => byName(cluster.hostnameOf(a), cluster.hostnameOf(b)))
      .map(host => h('a', { href: `#host/${host}` }, h('b', {}, cluster.hostnameOf(host))))),
    list('Endpoints', endpoints.map(entry => endpointLink(entry, cluster.hostnameOf(entry[1].NodeID)))),
  ];
}

/** @type {(cluster: Cluster, id: string, endpoint: Endpoint) => Elements} */
function endpointDetails(cluster, id, endpoint) {
  return [
    heading('Endpoint', endpoint.Name),
    facts([
      ['Node', h('a', { href: `#host/${endpoint.NodeID}` }, cluster.hostnameOf(endpoint.NodeID))],
      ['Network', h('a', { href: `#network/${endpoint.NetworkID}` }, cluster.networkName(endpoint.NetworkID))],
      ['Addresses', endpoint.Addresses],
      ['Traffic', traffic(cluster.traffic[id] ?? [0, 0])],
      ['Published', endpoint.Ports],
      ['Aliases', endpoint.Aliases],
      ['Virtual IPs', Object.entries(endpoint.VirtualAddresses).map(([alias, ip]) => `${alias} ${ip}`)],
      ['MAC', endpoint.MacAddress],
      ['Sandbox', h('code', {}, endpoint.SandboxID)],
      ['Created', ago(endpoint.CreatedAt)],
      ['ID', h('code', {}, id)],
    ]),
  ];
}

/** @type {(job: Job) => [string, Child][]} */
const jobFacts = job => [
  ['Schedule', schedule(job)],
  ['Last run', lastRun(job)],
  ['Error', job.Error],
  ['Next run', when(job.NextRun)],
];

/** @type {(cluster: Cluster, id: string, service: Service) => Elements} */
function serviceDetails(cluster, id, service) {
  const { Name, Mode, Running, Wanted, Image, Update, Gate, Ports, URLs, Labels, Tasks, Job } = service;
  /** @type {(task: Task) => Child} */
  const task = ({ ID, Name: name, Image: image, Node, NodeDown, Canary, State, Since, Message, Output }) => {
    const usage = cluster.usage[ID];
    const why = State === 'running' ? usage?.Error : [Message, Output].filter(Boolean).join(': ');
    const state = NodeDown ? `${State} (node down)` : [State, Since && age(Since)].filter(Boolean).join(' for ');
    const link = h('a', { href: `#host/${cluster.idsByHostname.get(Node) ?? Node}` }, h('b', {}, name),
      h('small', {}, [Node, state, ...Canary ? ['canary'] : []].join(' · ')));
    const amounts = cpu(usage) && `CPU ${cpu(usage)} · memory ${memory(usage) ?? 'unknown'}`;
    return [link, [image, amounts].map(line => line && h('small', {}, line)), why && h('p', { class: 'warning' }, why)];
  };
  // The sandbox of a task has the task's id.
  const own = new Set(Tasks.map(({ ID }) => ID));
  return [
    heading('Service', Name),
    facts([
      ['Tasks', Mode.endsWith('job') ? progress(service) : `${Running} of ${Wanted} running`],
      ...Job ? jobFacts(Job) : [],
      ['Mode', Mode],
      ['Image', Image],
      ...usageFacts(cluster.usage[id]),
      ['Traffic', traffic(cluster.trafficWhere(({ SandboxID }) => own.has(SandboxID)))],
      ['Last update', Update.replace('_', ' ')],
      ['Rollout', Gate ? `${Gate.Message} (${age(Gate.Since)})` : ''],
      ['URLs', URLs.map(url => siteLink(url))],
      ['Published', Ports],
      ['Volumes', volumes(cluster, ({ Service }) => Service === Name)],
      ['Labels', labels(Labels)],
      ['ID', h('code', {}, id)],
    ]),
    command(`swarmctl service logs --tail 100 ${Name}`),
    list('Tasks', Tasks.map(task)),
  ];
}

/** @type {(cluster: Cluster, id: string, releases: Release[]) => Elements} */
function stackDetails(_, id, releases) {
  const entries = releases.map(release => releaseEntry(release, `Release ${release.Number}`)).reverse();
  return [heading('Stack', decodeURIComponent(id)), list('Releases', entries)];
}

/** @type {(cluster: Cluster, host: string, network: string) => Elements} */
function cellDetails(cluster, host, network) {
  const endpoints = cluster.endpointsWhere(endpoint => endpoint.NodeID === host && endpoint.NetworkID === network);
  return [
    heading('Endpoints', `of ${cluster.networkName(network)} on ${cluster.hostnameOf(host)}`),
    facts([
      ['Node', h('a', { href: `#host/${host}` }, cluster.hostnameOf(host))],
      ['Network', h('a', { href: `#network/${network}` }, cluster.networkName(network))],
    ]),
    list('Endpoints', endpoints.map(entry => endpointLink(entry))),
  ];
}

/** @type {(id: string, node: ClusterNode) => HTMLElement} */
function managerLink(id, node) {
  const { Leader, Reachability, Member, Trouble } = /** @type {ManagerStatus} */ (node.ManagerStatus);
  const notes = [Leader ? 'leader' : Reachability || 'unknown', Member !== 'voter' && Member, Trouble].filter(Boolean);
  return h('a', { href: `#host/${id}` }, h('b', {}, hostname(node)),
    h('small', { class: Reachability === 'unreachable' ? 'broken' : null }, notes.join(', ')));
}

/** @type {(cluster: Cluster) => Elements} */
function clusterDetails(cluster) {
  const { Cluster: info, RootExpiresAt, CertificateLifetimeMs, KeyRotationMs, Sites = [] } = cluster.info;
  if (!info) return [];
  const managers = [...cluster.nodes].filter(([, node]) => node.ManagerStatus);
  managers.sort(([, a], [, b]) => byName(hostname(a), hostname(b)));
  const waiting = [...cluster.nodes.values()].filter(node => node.TLSStatus === 'Needs Rotation').length;
  const rotation = info.RootRotation;
  return [
    h('h2', {}, 'Quorum'),
    h('p', {}, quorum(info)),
    info.Warnings.map(warning => h('p', { class: 'warning' }, warning)),
    h('ul', { class: 'links' }, managers.map(([id, node]) => h('li', {}, managerLink(id, node)))),
    h('h2', {}, 'Certificates'),
    facts([
      ['Sites', siteCertificates(Sites)],
      ['Root CA', RootExpiresAt && expiry(RootExpiresAt)],
      ['Root rotation', rotation && `${rotation.Renewed} of ${rotation.Nodes} nodes have the new root`],
      ['Nodes', CertificateLifetimeMs && `issued for ${duration(CertificateLifetimeMs)}`],
      ['Renewal', waiting && `${waiting} waiting for a certificate from the new root CA`],
      ['Key rotation', KeyRotationMs && `every ${duration(KeyRotationMs)}`],
      ['Autolock', info.Autolock ? 'on' : 'off'],
    ]),
  ];
}

/** Names the one that expires first. @type {(sites: Site[]) => string} */
function siteCertificates(sites) {
  const [first, ...others] = [...new Set(sites.map(site => site.CertificateExpiresAt).filter(Boolean))].sort();
  if (!first) return '';
  return others.length ? `the first to expire is ${expiry(first)}` : expiry(first);
}

/** @type {(info: ClusterView) => string} */
export function quorum({ Managers, ReachableManagers, Survives }) {
  if (ReachableManagers < Math.floor(Managers / 2) + 1) {
    return `Lost: ${ReachableManagers} of ${Managers} managers are reachable. No changes are possible until a majority is back.`;
  }
  const more = Survives === 1 ? '1 more manager' : `${Survives} more managers`;
  return `${ReachableManagers} of ${Managers} managers are reachable; the cluster survives the loss of ${Survives ? more : 'none'}.`;
}

/** @type {(cluster: Cluster, finding: Finding) => HTMLElement} */
export function problem(cluster, finding) {
  const { Severity, What, Breaks, Cure, Since } = finding;
  const hosts = cluster.concerned(finding).slice(0, MAX_HOSTS)
    .map(id => [h('a', { href: `#host/${id}` }, cluster.hostnameOf(id)), ' ']);
  return h('li', { class: Severity },
    h('p', { class: 'where' }, hosts, Since && `for ${age(Since)}`),
    h('p', {}, h('strong', {}, Severity === 'broken' ? 'Broken' : 'At risk'), ' ', What),
    Breaks && h('p', { class: 'breaks' }, 'Impact: ', Breaks),
    Cure && fix(Cure));
}

/** A command, or sentences with commands in backticks. @type {(text: string) => Elements} */
function fix(text) {
  if (!text.includes('`') && !text.endsWith('.')) return [h('p', {}, 'Fix:'), command(text)];
  const parts = text.split('`').map((part, index) => index % 2 ? [h('code', {}, part), ' ', copier(part)] : part);
  return h('p', {}, 'Fix: ', parts);
}

/** @type {(event: ClusterEvent) => HTMLElement} */
export function eventLine({ Time, Type, Action, ID, Sentence: { Before, Name, After, IsProblem } }) {
  const place = {
    node: `host/${ID}`, network: `network/${ID}`, endpoint: `endpoint/${ID}`, service: `service/${ID}`, release: `stack/${encodeURIComponent(Name)}`,
  }[Type];
  const name = place && Action !== 'remove' ? h('a', { href: `#${place}` }, Name) : h('b', {}, Name);
  return h('li', { class: IsProblem && 'broken', 'data-type': Type }, when(Time), h('span', {}, Before, Name && [' ', name], After && ` ${After}`));
}
