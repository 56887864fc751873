// Renders the table of stacks and their services, with CPU and memory usage.

import { byName, matching, shortage, stackOf } from './cluster.js';
import { age, binarySize, count, h, siteLink } from './dom.js';

const COLUMNS = ['Service', 'Tasks', 'CPU', 'Memory', 'Nodes', 'Image and ports'];
const MAX_HOSTS = 3;
// In percent of a limit.
const NEAR_LIMIT = 90;

/** @type {(service: Service) => string[]} */
const hostsOf = service => [...new Set(service.Tasks.map(task => task.Node))].sort(byName);
/** @type {(service: Service) => number} */
const rank = service => ({ broken: 0, risk: 1, none: 2 }[shortage(service) ?? 'none']);
/** @param {unknown} value @returns {value is number} */
const isKnown = value => Number.isFinite(value);

/**
 * The head and one body for each stack. Stacks and services with missing replicas come first.
 * @type {(cluster: Cluster, search: string) => Elements}
 */
export function serviceTable(cluster, search) {
  const services = matching([...cluster.services.values()], search, service => {
    return [service.Name, service.ID, service.Image, stackOf(service), ...service.Ports, ...service.URLs, ...hostsOf(service)];
  });
  services.sort((a, b) => rank(a) - rank(b) || Number(!stackOf(a)) - Number(!stackOf(b)) || byName(a.Name, b.Name));
  /** @type {Map<string, Service[]>} */
  const stacks = new Map(services.map(service => [stackOf(service), []]));
  for (const service of services) stacks.get(stackOf(service))?.push(service);
  const hint = search.trim() ? 'No service matches the search.' : 'No services yet. Deploy a stack with `swarmctl stack deploy`.';
  return [
    h('thead', {}, h('tr', {}, COLUMNS.map(title => h('th', { scope: 'col' }, title)))),
    [...stacks].map(([stack, members]) => h('tbody', {},
      h('tr', { class: 'stack' }, h('th', { scope: 'rowgroup', colspan: COLUMNS.length },
        stack || 'Without a stack', ' ', h('small', {}, count(members.length, 'service')), releaseLink(cluster, stack))),
      members.map(service => row(cluster, service)))),
    !services.length && h('tbody', {}, h('tr', {}, h('td', { colspan: COLUMNS.length }, hint))),
  ];
}

/** Names the latest release, and opens the list. @type {(cluster: Cluster, stack: string) => Child} */
function releaseLink(cluster, stack) {
  const id = encodeURIComponent(stack);
  const latest = cluster.releases.get(id)?.at(-1);
  return latest && h('small', {}, ' · ', h('a', { href: `#stack/${id}`, title: latest.Reason || null }, `release ${latest.Number}: ${latest.Result}`));
}

/** @type {(cluster: Cluster, service: Service) => HTMLElement} */
function row(cluster, service) {
  const usage = cluster.usage[service.ID];
  const { ID, Name, Mode, Running, Wanted, Image, Ports, URLs, Update, Gate, Job } = service;
  const href = `#service/${ID}`;
  const hosts = hostsOf(service);
  const cpuShare = usage?.CPULimitPercent && 100 * (usage.CPUPercent ?? 0) / usage.CPULimitPercent;
  return h('tr', { class: shortage(service) },
    h('th', { scope: 'row' }, h('a', { href, 'aria-current': href === location.hash ? 'true' : null }, Name)),
    h('td', { class: 'number' }, Mode.endsWith('job') ? jobState(service) : `${Running}/${Wanted}`,
      Job?.Schedule && h('small', {}, schedule(Job)),
      Gate ? h('small', { class: Gate.State === 'hook_failed' ? 'warning' : null }, `${Gate.Message} (${age(Gate.Since)})`)
        : Update && Update !== 'completed' && h('small', {}, Update.replace('_', ' '))),
    h('td', { class: 'number' }, cpu(usage) ?? '–', meter(cpuShare, 'CPU usage')),
    h('td', { class: 'number' }, memory(usage) ?? '–', meter(usage?.MemoryPercent, 'Highest memory usage of a task')),
    h('td', {}, hosts.length > MAX_HOSTS ? count(hosts.length, 'node') : hosts.join(', '),
      cluster.volumesWhere(({ Service }) => Service === Name).map(backupState),
      usage?.Error && h('small', { class: 'warning' }, usage.Error)),
    h('td', {}, Image, Ports.length > 0 && h('small', {}, Ports.join(', ')), URLs.map(url => h('small', {}, siteLink(url)))));
}

/** @type {(volume: Volume) => HTMLElement} */
function backupState({ Name, Node, Backup: { Status, LastAt, Error } }) {
  const last = LastAt ? `backed up ${age(LastAt)} ago` : Status === 'off' ? 'backups are off' : 'no backup yet';
  const hasProblem = ['failed', 'overdue', 'paused'].includes(Status);
  return h('small', { class: hasProblem ? 'warning' : null, title: Error || `on ${Node}` }, `${Name}: ${last}`, hasProblem && ` (${Status})`);
}

/** @type {(job: Job) => string} */
export const schedule = ({ Schedule, Timezone }) => ['', 'manual'].includes(Schedule) ? Schedule : `${Schedule} ${Timezone}`;

/** Empty if no run has ended. @type {(job: Job) => string} */
export const lastRun = ({ LastResult, LastEnded }) => LastResult && `${LastResult} ${age(LastEnded)} ago`;

/** The progress of a job's current run. It is empty between runs. @type {(service: Service) => string} */
export function progress({ Job, Running, Completed, Wanted }) {
  if (Job?.RunningSince) return `${Running ? 'running' : 'pending'} for ${age(Job.RunningSince)}, ${Completed}/${Wanted} completed`;
  return Job?.Schedule || Job?.LastResult ? '' : `${Completed}/${Wanted} completed`;
}

/** @type {(service: Service) => string} */
const jobState = service => progress(service) || service.Job && lastRun(service.Job) || 'not run yet';

/** @type {(percent: number | null | undefined, name: string) => HTMLElement | null} */
function meter(percent, name) {
  if (!isKnown(percent)) return null;
  const value = Math.round(percent);
  return h('meter', { value, max: 100, high: NEAR_LIMIT, title: `${name}: ${value}% of the limit` });
}

/**
 * `null` if the value is unknown. A total that lacks a task ends in `+`.
 * @type {(value: unknown, limit: unknown, error: string | undefined, format: (value: number) => string) => string | null}
 */
function amount(value, limit, error, format) {
  if (!isKnown(value)) return null;
  return error ? `${format(value)}+` : [value, limit].filter(isKnown).map(format).join(' / ');
}

/** @type {(usage?: Partial<Usage>) => string | null} */
export const cpu = (usage = {}) => amount(usage.CPUPercent, usage.CPULimitPercent, usage.Error, value => `${Number(value.toFixed(1))}%`);

/** @type {(usage?: Partial<Usage>) => string | null} */
export const memory = (usage = {}) => amount(usage.MemoryBytes, usage.MemoryLimitBytes, usage.Error, binarySize);
