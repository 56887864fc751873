// Renders the sites: the cluster's conclusion on each, and graphs of its requests, errors and latency.

import { matching, stackOf } from './cluster.js';
import { card, code, count, duration, h, rest, siteLink, until } from './dom.js';
import { graph, peak } from './graph.js';

const MAX_SITES = 30;
// The graphs are never narrower in time than this.
const MIN_SPAN_MS = 5 * 60_000;
// An interval that has only just begun has too few requests for a rate.
const MIN_INTERVAL_MS = 5000;
/** The worst first. @type {Record<SiteState, string>} */
const STATES = { down: 'Down', degraded: 'Degraded', starting: 'Starting', unknown: 'Not checked', up: 'Up', stopped: 'Stopped' };

/** Three significant digits at most. @type {(value: number) => string} */
const figure = value => Number(value.toPrecision(value < 10 ? 2 : 3)).toLocaleString('en', { maximumFractionDigits: 3 });

/** The proxies round latencies, so a third digit would mean nothing. @type {(ms: number) => string} */
const latency = ms => ms < 1000 ? `${Number(ms.toPrecision(2))} ms` : `${Number((ms / 1000).toPrecision(2))} s`;

/** @type {(us: number | null) => number | null} */
const inMs = us => us === null ? null : us / 1000;

/** A value is `null` if the interval has none. `minTop` keeps small values from filling the graph. @type {Metric[]} */
const METRICS = [
  {
    kind: 'requests',
    name: 'Requests',
    value: ({ Requests, DurationMs }) => 1000 * Requests / DurationMs,
    format: perSecond => perSecond > 0 && perSecond < 1 ? `${figure(perSecond * 60)}/min` : `${figure(perSecond)}/s`,
    minTop: 0.1,
  },
  {
    kind: 'errors',
    name: 'Errors',
    value: ({ Requests, Errors }) => Requests ? 100 * Errors / Requests : null,
    format: percent => percent > 0 && percent < 0.01 ? '<0.01%' : `${figure(percent)}%`,
    minTop: 5,
  },
  {
    kind: 'latency',
    name: 'Latency p95',
    value: ({ P95Us }) => inMs(P95Us),
    median: ({ MedianUs }) => inMs(MedianUs),
    format: latency,
    minTop: 1,
    cutsSpikes: true,
  },
];

/** An older manager checks no sites, so only their URLs are known. @type {(cluster: Cluster) => Site[]} */
function allSites(cluster) {
  if (cluster.info.Sites?.length) return cluster.info.Sites;
  return [...cluster.services.values()].flatMap(({ Name, URLs }) => URLs.map(URL => {
    return { URL, Route: '', Service: Name, State: /** @type {const} */ ('unknown'), Reason: '', CertificateExpiresAt: '' };
  }));
}

/** @type {(cluster: Cluster, search: string) => HTMLElement} */
export function sitesCard(cluster, search) {
  const all = allSites(cluster);
  const order = Object.keys(STATES);
  const sites = matching(all, search, ({ URL, Service, State }) => [URL, Service, STATES[State]]);
  sites.sort((a, b) => order.indexOf(a.State) - order.indexOf(b.State));
  const span = timeSpan(cluster);
  const note = span && `Graphs: last ${duration(span.untilMs - span.fromMs)} · Figures: last 5 minutes`;
  const hint = all.length ? 'No site matches the search.' : ['No sites yet. Give a service ', code('x-ports'), ' in its stack file.'];
  return card('sites', ['Sites', note],
    cluster.trafficWarnings.map(warning => h('p', { class: 'warning' }, warning)),
    sites.length ? h('ul', {}, sites.slice(0, MAX_SITES).map(site => siteRow(cluster, site, span))) : h('p', { class: 'hint' }, hint),
    rest(sites.length - MAX_SITES));
}

/** All graphs share it. It follows the manager's clock, like the intervals. @type {(cluster: Cluster) => TimeSpan | null} */
function timeSpan(cluster) {
  const intervals = [...cluster.routeTraffic.values()].flatMap(({ Intervals }) => [...Intervals.slice(0, 1), ...Intervals.slice(-1)]);
  if (!intervals.length) return null;
  const untilMs = Math.max(...intervals.map(({ StartMs, DurationMs }) => StartMs + DurationMs));
  return { fromMs: Math.min(untilMs - MIN_SPAN_MS, ...intervals.map(({ StartMs }) => StartMs)), untilMs };
}

/** @type {(cluster: Cluster, site: Site, span: TimeSpan | null) => HTMLElement} */
function siteRow(cluster, { URL, Route, Service, State, Reason, CertificateExpiresAt }, span) {
  const service = cluster.serviceNamed(Service);
  const traffic = cluster.routeTraffic.get(Route);
  const releases = service && cluster.releases.get(encodeURIComponent(stackOf(service))) || [];
  const marks = releases.map(({ Number: number, StartedAt }) => ({ atMs: Date.parse(StartedAt), title: `Release ${number}` }));
  const isPast = !cluster.isCurrent && State !== 'unknown';
  return h('li', { class: isPast ? 'site' : `site ${State}` },
    h('div', { class: 'about' },
      h('h3', {}, siteLink(URL, URL.replace(/^https:\/\//u, ''))),
      h('p', {}, h('span', { class: 'badge' }, isPast ? `Was ${STATES[State].toLowerCase()}` : STATES[State]), ' ',
        service ? h('a', { href: `#service/${service.ID}` }, Service) : Service),
      CertificateExpiresAt && h('small', {}, 'Certificate ', expiry(CertificateExpiresAt))),
    METRICS.map(metric => metricFigure(metric, traffic, span && { ...span, marks })),
    Reason && h('p', { class: 'reason' }, Reason));
}

/** @type {(time: string) => string} */
export const expiry = time => Date.parse(time) > Date.now() ? `valid for ${until(time)}` : 'expired';

/** @type {(metric: Metric, traffic: RouteTraffic | undefined, frame: (TimeSpan & { marks: GraphMark[] }) | null) => HTMLElement} */
function metricFigure(metric, traffic, frame) {
  const { kind, name, value, median, format, minTop, cutsSpikes } = metric;
  const recent = traffic?.Recent;
  if (!recent || !frame) {
    return h('figure', { class: kind }, h('figcaption', {}, h('small', {}, name), h('b', {}, '–')), h('p', { class: 'no-data' }, 'No data'));
  }
  const series = [value, ...median ? [median] : []].map(read => samples(traffic.Intervals, read, format));
  const now = value(recent);
  const middle = median?.(recent);
  const highest = peak(series[0]);
  const note = middle ? `median ${format(middle)}` : highest > 0 && `peak ${format(highest)}`;
  const text = now === null ? '–' : format(now);
  return h('figure', { class: kind === 'errors' && !highest ? 'errors none' : kind },
    h('figcaption', {}, h('small', {}, name), h('b', {}, text),
      recent.IsPartial ? h('small', { class: 'incomplete' }, 'incomplete') : h('small', {}, note)),
    graph(series, { ...frame, minTop, cutsSpikes, label: `${name}: ${text}, at most ${format(highest)}` }));
}

/** @type {(intervals: RequestSummary[], read: Metric['value'], format: Metric['format']) => Sample[]} */
function samples(intervals, read, format) {
  return intervals.flatMap(interval => {
    const { StartMs, DurationMs, Requests, IsPartial } = interval;
    const value = read(interval);
    if (value === null || DurationMs < MIN_INTERVAL_MS) return [];
    const basis = `${count(Requests, 'request')}${IsPartial ? ', some nodes are missing' : ''}`;
    const title = `${new Date(StartMs).toLocaleTimeString()}: ${format(value)} (${basis})`;
    return [{ fromMs: StartMs, untilMs: StartMs + DurationMs, value, isPartial: IsPartial, title }];
  });
}
