// Renders the side panel: the selected object or the cluster overview, and the problems and events.

import { byName, hostname } from './cluster.js';
import { age, h, perSecond, siteLink, when } from './dom.js';
import { cpu, lastRun, memory, progress, schedule } from './services.js';

const MAX_LISTED = 100;
// Nodes that are named beside a problem.
const MAX_HOSTS = 4;

/** @type {(time: string) => HTMLElement} */
const day = time => h('time', { datetime: time, title: time }, new Date(time).toLocaleDateString(undefined, { dateStyle: 'medium' }));

/** Names and values. Empty values are left out. @type {(pairs: [string, Child][]) => HTMLElement | false} */
function facts(pairs) {
  const there = pairs.filter(([, value]) => Array.isArray(value) ? value.length : value);
  return there.length > 0 && h('dl', {}, there.map(([name, value]) => {
    return h('div', {}, h('dt', {}, name), (Array.isArray(value) ? value : [value]).map(one => h('dd', {}, one)));
  }));
}

/** @type {(all: Record<string, string>) => string[]} */
const labels = all => Object.entries(all ?? {}).map(([key, value]) => value ? `${key}=${value}` : key);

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
  return place ? [heading(kind, 'is gone'), h('p', {}, 'It is no longer in the cluster.')] : overview(cluster);
}

/** Empty if there is no traffic. @type {(rate: Rate) => string | false} */
const traffic = ([received, sent]) => received + sent > 0 && `${perSecond(received)} in, ${perSecond(sent)} out`;

/** @type {(usage?: Usage) => [string, Child][]} */
const usageFacts = usage => [['CPU of tasks', cpu(usage)], ['Memory of tasks', memory(usage)], ['Not measured', usage?.Error]];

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
      ['Since', when(Status.Since)],
      ['Role', Spec.Role],
      ['Manager', manager?.filter(Boolean).join(': ')],
      ['Availability', Spec.Availability],
      ['Address', Status.Addr],
      ...usageFacts(cluster.usage[id]),
      ['Traffic', traffic(cluster.trafficWhere(({ NodeID }) => NodeID === id))],
      ['Data path', Status.DataPathAddr !== Status.Addr && Status.DataPathAddr],
      ['Gossip', [Liveness.Gossip, Liveness.RoundTrip].filter(Boolean).join(', ')],
      ['Session', Liveness.Session === 'held' ? `with ${cluster.hostnameOf(Liveness.SessionManagerID)}` : Liveness.Session],
      ['Certificate', node.TLSStatus === 'Needs Rotation' ? 'issued by the old root CA, renewal pending' : 'issued by the current root CA'],
      ['Labels', labels(Spec.Labels)],
      ['Version', Description.Version],
      ['Joined', when(node.CreatedAt)],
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
      ['Created', when(network.Created)],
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
      ['Created', when(endpoint.CreatedAt)],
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
      ['Last update', Update],
      ['Gate', Gate ? `${Gate.Message} (${age(Gate.Since)})` : ''],
      ['URLs', URLs.map(siteLink)],
      ['Published', Ports],
      // The table shows the stack and the image.
      ['Labels', labels(Labels).filter(label => !label.startsWith('com.docker.stack.'))],
      ['ID', h('code', {}, id)],
    ]),
    command(`swarmctl service logs --tail 100 ${Name}`),
    list('Tasks', Tasks.map(task)),
  ];
}

/** @type {(release: Release) => Child} */
const releaseEntry = release => [
  h('p', {}, h('b', {}, `${release.Number} ${release.Result}`), release.RollbackTo && ` (rollback to ${release.RollbackTo})`),
  h('small', {}, when(release.StartedAt), ' · ', release.User),
  release.Message && h('p', {}, release.Message),
  release.Reason && h('p', { class: 'warning' }, release.Reason),
];

/** @type {(cluster: Cluster, id: string, releases: Release[]) => Elements} */
function stackDetails(_, id, releases) {
  return [heading('Stack', decodeURIComponent(id)), list('Releases', releases.map(releaseEntry).reverse())];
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
function overview(cluster) {
  const { Cluster: info, RootExpiresAt } = cluster.info;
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
      ['Root CA', RootExpiresAt && h('span', {}, 'valid until ', day(RootExpiresAt))],
      ['Root rotation', rotation && `${rotation.Renewed} of ${rotation.Nodes} nodes have the new root`],
      ['Nodes', waiting ? `${waiting} waiting for a certificate from the new root CA` : 'all have a certificate from the current root CA'],
      ['Valid for', info.CertExpiry],
      ['Key rotation', info.KeyRotation && `every ${info.KeyRotation}`],
      ['Autolock', info.Autolock ? 'on' : 'off'],
    ]),
  ];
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
    h('p', { class: 'where' }, hosts, Since && ['since ', when(Since)]),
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

/** @type {Record<string, ((attributes: Record<string, string>) => string) | undefined>} */
const SENTENCES = {
  'endpoint create': ({ network, node }) => `joined ${network} on ${node}`,
  'endpoint remove': ({ network, node }) => `left ${network} on ${node}`,
  'endpoint rename': ({ network, node }) => `is the new name of an endpoint of ${network} on ${node}`,
  'network create': ({ subnets }) => `was created with ${subnets}`,
  'network remove': () => 'was removed',
  'node create': ({ role }) => `joined the cluster as a ${role}`,
  'node update': attributes => changes(attributes).join(', '),
  'node remove': () => 'was removed from the cluster',
  'node trouble': ({ message }) => message,
  'node trouble-over': () => 'has recovered',
  'service create': () => 'was created',
  'service update': attributes => changes(attributes).join(', ') || 'was updated',
  'service remove': () => 'was removed',
  'task fail': ({ node, reason, exitCode }) => `failed on ${node}: ${[reason, exitCode && `code ${exitCode}`].filter(Boolean).join(' ') || 'unknown reason'}`,
  'task oom': ({ node }) => `ran out of memory on ${node}`,
  'cluster leader': () => 'is the new leader',
  'cluster no-leader': () => 'The cluster has no leader; no changes are possible',
};

/** Shows unknown events, too, with everything they say. @type {(event: ClusterEvent) => HTMLElement} */
export function eventLine({ Time, Type, Action, ID, Name, Attributes }) {
  const sentence = SENTENCES[`${Type} ${Action}`]?.(Attributes) ?? `${Type} ${Action}: ${changes(Attributes).join(', ')}`;
  const isBad = Attributes['state.new'] === 'down' || ['trouble', 'no-leader', 'fail', 'oom'].includes(Action);
  const place = { node: 'host', network: 'network', endpoint: 'endpoint', service: 'service' }[Type];
  const name = place && Action !== 'remove' ? h('a', { href: `#${place}/${ID}` }, Name || ID) : Name && h('b', {}, Name);
  return h('li', { class: isBad && 'broken', 'data-type': Type }, when(Time), h('span', {}, name, ' ', sentence));
}

/** `state.old` and `state.new` become `state ready → down`. @type {(attributes: Record<string, string>) => string[]} */
function changes(attributes) {
  return Object.entries(attributes).filter(([key]) => !key.endsWith('.old')).map(([key, value]) => {
    const name = key.replace(/\.new$/, '');
    const old = attributes[`${name}.old`];
    return old === undefined ? `${name} ${value}` : `${name} ${old || 'none'} → ${value || 'none'}`;
  });
}
