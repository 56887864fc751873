// Renders the first view: the sites, the last releases, how full the hosts are, and the age of the backups.

import { byName, hostname, matching } from './cluster.js';
import { ago, binarySize, card, code, count, h, rest } from './dom.js';
import { releasesCard } from './releases.js';
import { sitesCard } from './sites.js';

const MAX_HOSTS = 12;
const MAX_VOLUMES = 8;
// In percent. They only color a bar; the cluster decides what is a problem.
const FILLING = 80;
const FULL = 90;
/** The worst first. @type {Record<string, [text: string, kind: string] | undefined>} */
const BACKUP_STATES = {
  damaged: ['Damaged', 'down'],
  failed: ['Failed', 'down'],
  overdue: ['Overdue', 'down'],
  paused: ['Paused', 'degraded'],
  pending: ['Pending', 'starting'],
  current: ['Current', 'up'],
  off: ['Off', ''],
};

/** @type {(cluster: Cluster, search: string) => Elements} */
export const overview = (cluster, search) => [sitesCard, releasesCard, backupsCard, hostsCard].map(render => render(cluster, search));

/** @type {(capacity: Capacity) => number} */
const percentUsed = ({ TotalBytes, AvailableBytes }) => TotalBytes && 100 * (1 - AvailableBytes / TotalBytes);

/** @type {(capacity: Capacity) => string} */
export const freeSpace = ({ TotalBytes, AvailableBytes }) => `${binarySize(AvailableBytes)} free of ${binarySize(TotalBytes)}`;

/** @type {(usage: HostUsage) => [directory: string, disk: Capacity] | undefined} */
const fullestDisk = ({ Disks }) => Object.entries(Disks).sort(([, a], [, b]) => percentUsed(b) - percentUsed(a))[0];

/** A host without readings counts as the fullest. @type {(usage?: HostUsage) => number} */
const fullness = usage => usage?.Memory ? Math.max(...[usage.Memory, ...Object.values(usage.Disks)].map(percentUsed)) : 101;

/** @type {(cluster: Cluster, search: string) => HTMLElement} */
function hostsCard(cluster, search) {
  const nodes = matching([...cluster.nodes.values()], search, node => [hostname(node), node.Spec.Role, node.Status.State, node.Status.Addr]);
  nodes.sort((a, b) => byName(hostname(a), hostname(b)));
  const isCut = nodes.length > MAX_HOSTS;
  if (isCut) nodes.sort((a, b) => fullness(cluster.hostUsages[b.ID]) - fullness(cluster.hostUsages[a.ID]));
  const rows = nodes.slice(0, MAX_HOSTS).map(node => hostRow(node, cluster.hostUsages[node.ID]));
  return card('hosts', ['Hosts', isCut && 'Unmeasured and fullest first'],
    rows.length ? h('ul', {}, rows) : h('p', { class: 'hint' }, 'No host matches the search.'),
    rest(nodes.length - MAX_HOSTS));
}

/** @type {(node: ClusterNode, usage?: HostUsage) => HTMLElement} */
function hostRow(node, usage) {
  const { ID, Spec: { Role, Availability }, Status: { State }, ManagerStatus } = node;
  const notes = [ManagerStatus?.Leader ? 'leader' : Role, Availability !== 'active' && Availability, State !== 'ready' && State];
  const isDown = State === 'down';
  const missing = isDown ? 'No data: the node is down' : usage ? usage.Error && `No data: ${usage.Error}` : 'Measuring…';
  return h('li', { class: isDown && 'down' },
    h('p', { class: 'about' }, h('a', { href: `#host/${ID}` }, hostname(node)), ' ', h('small', {}, notes.filter(Boolean).join(', '))),
    usage && !missing ? gauges(usage) : h('p', { class: 'no-data' }, missing));
}

/** @type {(usage: HostUsage) => Elements} */
function gauges(usage) {
  const { CPUPercent, CPUs, Memory } = usage;
  const [directory = '', disk] = fullestDisk(usage) ?? [];
  return [
    gauge('CPU', CPUPercent, count(CPUs, 'core')),
    gauge('Memory', Memory && percentUsed(Memory), Memory && freeNote(Memory, 'Memory')),
    gauge('Disk', disk ? percentUsed(disk) : null, disk && freeNote(disk, directory)),
  ];
}

/** @type {(capacity: Capacity, name: string) => HTMLElement} */
const freeNote = (capacity, name) => h('span', { title: `${name}: ${freeSpace(capacity)}` }, `${binarySize(capacity.AvailableBytes)} free`);

/** @type {(name: string, percent: number | null, note: Child) => HTMLElement} */
function gauge(name, percent, note) {
  if (percent === null) return h('div', { class: 'gauge' }, h('small', {}, name), h('b', {}, '–'), h('small', { class: 'note' }, 'No data'));
  const value = Math.round(percent);
  return h('div', { class: `gauge ${value >= FULL ? 'full' : value >= FILLING ? 'filling' : ''}` },
    h('small', {}, name), h('b', {}, `${value}%`), h('small', { class: 'note' }, note),
    h('progress', { value, max: 100, 'aria-label': name }));
}

/** @type {(backup: BackupState) => string} */
const backupStatus = ({ Status, Damaged }) => Damaged ? 'damaged' : Status;

/** @type {(cluster: Cluster, search: string) => HTMLElement} */
function backupsCard(cluster, search) {
  const info = cluster.info.Cluster;
  const order = Object.keys(BACKUP_STATES);
  const volumes = cluster.volumesWhere(({ Status }) => Status !== 'outdated')
    .map(({ Name, Node, Backup }) => ({ name: Name, place: `on ${Node}`, backup: Backup }));
  const all = [...volumes, ...info?.BackupRepository ? [{ name: 'Cluster state', place: '', backup: info.StateBackup }] : []];
  const entries = matching(all, search, ({ name, place, backup }) => [name, place, backupStatus(backup)]);
  entries.sort((a, b) => order.indexOf(backupStatus(a.backup)) - order.indexOf(backupStatus(b.backup)));
  return card('backups', ['Backups'],
    !info?.BackupRepository && h('p', { class: 'hint' }, 'Nothing is backed up. Set a repository with ', code('swarmctl update --backup-repository'), '.'),
    all.length > 0 && !entries.length && h('p', { class: 'hint' }, 'No volume matches the search.'),
    entries.length > 0 && h('ul', {}, entries.slice(0, MAX_VOLUMES).map(entry => backupRow(entry, cluster.isCurrent))),
    rest(entries.length - MAX_VOLUMES));
}

/** @type {(entry: { name: string, place: string, backup: BackupState }, isCurrent: boolean) => HTMLElement} */
function backupRow({ name, place, backup }, isCurrent) {
  const { LastAt, Error, VerifiedAt } = backup;
  const status = backupStatus(backup);
  const verified = VerifiedAt ? ['verified ', ago(VerifiedAt)] : 'not verified yet';
  const [text, kind] = BACKUP_STATES[status] ?? [status, ''];
  return h('li', { class: isCurrent && kind },
    h('p', {}, h('b', {}, name), ' ', h('small', {}, place, place && LastAt && ', ', LastAt && verified)),
    h('p', { class: 'age' }, LastAt ? ago(LastAt) : 'no backup'),
    h('p', {}, h('span', { class: 'badge' }, isCurrent || status === 'off' ? text : `Was ${status}`)),
    Error && h('p', { class: 'reason' }, Error));
}
