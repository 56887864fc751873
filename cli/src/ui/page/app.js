// Connects the stream from `swarmctl ui`, the user's input and the parts of the page.

import { Cluster, byName, userLabels } from './cluster.js';
import { details, eventLine, problem, quorum } from './details.js';
import { count, h, perSecond, plain, show } from './dom.js';
import { LogPanel } from './logs.js';
import { HostMap } from './map.js';
import { overview } from './overview.js';
import { serviceTable } from './services.js';

// The limit applies to the events of endpoints and to the other events separately.
const KEPT_EVENTS = 200;
// Ages change without a message from `swarmctl`.
const REDRAW_MS = 5000;

/** Only for elements that index.html contains. @param {string} selector */
const find = selector => /** @type {HTMLElement} */ (document.querySelector(selector));
const searchBox = /** @type {HTMLInputElement} */ (find('#words'));
const groupMenu = /** @type {HTMLSelectElement} */ (find('#group'));
const namesMenu = /** @type {HTMLSelectElement} */ (find('#names'));
const tabs = find('#tabs').querySelectorAll('button');
const logs = new LogPanel(/** @type {HTMLDetailsElement} */ (find('#logs')));
const cluster = new Cluster();
/** @type {View} */
const view = { tab: null, search: '', group: '', names: null, toggled: new Set() };
const map = new HostMap(find('#map'), title => {
  if (view.toggled.has(title)) view.toggled.delete(title);
  else view.toggled.add(title);
  drawMap();
});

// The selected object, which is also in the URL fragment: `host/ID` and so on.
const chosen = () => location.hash.slice(1);

function draw() {
  // A cluster that is used only for its networks opens on the map.
  view.tab ??= !cluster.services.size && cluster.endpoints.size ? 'topology' : 'overview';
  drawLink();
  drawVitals();
  drawProblems();
  drawGroups();
  drawTab();
  drawDetails();
}

function drawLink() {
  const { State, Reason } = cluster.link;
  const words = { live: 'live', slow: 'waiting for a response', stale: 'out of date', lost: 'not connected', ended: 'stopped' };
  find('#source').textContent = plain(cluster.source || 'Swarm');
  show(find('#link'), h('span', { class: State }, words[State]));
  document.body.classList.toggle('past', !cluster.isCurrent);
  const trouble = {
    live: '',
    slow: '',
    stale: 'The cluster has no quorum, or this manager is lagging behind. Showing its last known state.',
    lost: `No connection to the cluster: ${Reason}. Retrying; showing the last known state.`,
    ended: '`swarmctl ui` is not responding. If it has exited, restart it and open the new URL.',
  }[State];
  const box = find('#trouble');
  box.hidden = !trouble;
  if (trouble && box.textContent !== plain(trouble)) box.textContent = plain(trouble);
}

function drawVitals() {
  const info = cluster.info.Cluster;
  if (!info) return;
  /** @type {Map<string, number>} */
  const states = new Map();
  for (const { Status: { State } } of cluster.nodes.values()) states.set(State, (states.get(State) ?? 0) + 1);
  const hosts = [...states].map(([state, count]) => h('span', { class: state }, `${count} ${state}`));
  const isLost = info.ReachableManagers < Math.floor(info.Managers / 2) + 1;
  /** @type {(name: string, value: Child, severity?: Severity | false, title?: string) => HTMLElement} */
  const vital = (name, value, severity, title) => h('div', { class: severity, title }, h('dt', {}, name), h('dd', {}, value));
  show(find('#vitals'),
    vital('Nodes', hosts),
    vital('Services', cluster.services.size),
    view.tab === 'topology' && [
      vital('Networks', cluster.networks.size),
      vital('Endpoints', cluster.endpoints.size),
      vital('Traffic', perSecond(cluster.trafficWhere(() => true)[0])),
    ],
    vital('Managers', `${info.ReachableManagers} of ${info.Managers}`, isLost && 'broken', quorum(info)),
    vital('Leader', info.Leader ? cluster.hostnameOf(info.Leader) : 'none', !info.Leader && 'broken'),
    vital('Survives the loss of', isLost ? 'none: no quorum' : count(info.Survives, 'manager'), isLost && 'broken'));
}

function drawProblems() {
  const { findings } = cluster;
  find('#problems').hidden = !findings.length;
  const { AllClear, IsAllChecked } = cluster.info;
  const allClear = cluster.isCurrent ? AllClear : 'The current problems are not known.';
  show(find('#all-clear'), !findings.length && h('span', { class: cluster.isCurrent && IsAllChecked && 'up' }, allClear));
  find('#problems-title').textContent = count(findings.length, 'problem');
  show(find('#problems ul'), findings.map(finding => problem(cluster, finding)));
  document.title = plain(`${findings.length ? `(${findings.length}) ` : ''}${cluster.source || 'Swarm'}`);
}

function drawTab() {
  for (const button of tabs) {
    button.setAttribute('aria-pressed', String(button.value === view.tab));
    find(`#${button.value}`).hidden = button.value !== view.tab;
  }
  if (view.tab === 'overview') show(find('#overview'), overview(cluster, view.search));
  else if (view.tab === 'services') show(find('#services table'), serviceTable(cluster, view.search));
  else if (view.tab) drawMap();
}

// Hosts can be grouped by each label that some of them have.
function drawGroups() {
  const keys = new Set([...cluster.nodes.values()].flatMap(node => userLabels(node.Spec.Labels).map(([key]) => key)));
  const options = [['', 'automatic'], ['role', 'role'], ...[...keys].sort(byName).map(key => [`label ${key}`, `label ${key}`])];
  show(groupMenu, options.map(([value, name]) => h('option', { value }, name)));
  groupMenu.value = view.group;
}

function drawMap() {
  map.update(cluster, view, location.hash);
  const { hosts, endpoints } = map.plan;
  const hint = cluster.networks.size ? '' : 'No networks yet. Create one with `swarmctl network create`.';
  find('#found').textContent = view.search.trim() ? `Found ${count(endpoints, 'endpoint')} on ${count(hosts, 'node')}` : hint;
}

function drawDetails() {
  show(find('#details'), details(cluster, chosen()));
  drawLogs();
}

// On a narrow screen, the details are below everything else.
function showChosen() {
  drawTab();
  drawDetails();
  if (chosen()) find('#details').scrollIntoView({ block: 'nearest' });
}

function drawLogs() {
  const [kind, id] = chosen().split('/');
  logs.update(kind === 'service' ? cluster.services.get(id) : undefined);
}

/** @type {(events: ClusterEvent[], isAll?: boolean) => void} */
function drawEvents(events, isAll) {
  const list = find('#events ol');
  if (isAll) list.replaceChildren();
  list.prepend(...events.map(eventLine).reverse());
  for (const kind of ['[data-type=endpoint]', 'li:not([data-type=endpoint])']) {
    for (const line of [...list.querySelectorAll(kind)].slice(KEPT_EVENTS)) line.remove();
  }
}

/** A hidden page closes its stream, because browsers open only six connections to one server. @type {EventSource | null} */
let stream = null;

function connect() {
  if (document.hidden) {
    stream?.close();
    stream = null;
  } else if (!stream) {
    stream = new EventSource('live');
    stream.onmessage = ({ data }) => receive(JSON.parse(data));
    stream.onerror = () => {
      cluster.link = { State: 'ended' };
      if (view.tab) draw();
      else drawLink();
    };
  }
}

// Several messages in a row are drawn once.
let isDrawing = false;

/** @type {(patch: Patch) => void} */
function receive(patch) {
  const { Events = [], Whole, ...others } = patch;
  cluster.apply(patch);
  if (Events.length || Whole) drawEvents(Events, Whole);
  if (isDrawing || !Object.keys(others).length) return;
  isDrawing = true;
  requestAnimationFrame(() => { isDrawing = false; draw(); });
}

function listen() {
  searchBox.addEventListener('input', () => { view.search = searchBox.value; drawTab(); });
  find('#search').addEventListener('submit', event => {
    event.preventDefault();
    if (view.tab === 'topology') map.focusFirst();
    else /** @type {HTMLElement | null} */ (find(`#${view.tab}`).querySelector('li a, tr:not(.stack) a'))?.focus();
  });
  for (const button of tabs) button.addEventListener('click', () => { view.tab = button.value; draw(); });
  groupMenu.addEventListener('change', () => { view.group = groupMenu.value; drawMap(); });
  namesMenu.addEventListener('change', () => {
    view.names = { names: true, counts: false }[namesMenu.value] ?? null;
    drawMap();
  });
  addEventListener('hashchange', showChosen);
  new ResizeObserver(() => view.tab === 'topology' && drawMap()).observe(find('#map'));
  document.addEventListener('visibilitychange', () => { connect(); drawLogs(); });
  logs.box.addEventListener('toggle', drawLogs);
  setInterval(() => view.tab && !document.hidden && draw(), REDRAW_MS);
  document.addEventListener('click', async ({ target }) => {
    if (!(target instanceof HTMLElement) || !target.dataset.copy) return;
    await navigator.clipboard.writeText(target.dataset.copy);
    target.textContent = 'Copied';
  });
  document.addEventListener('keydown', onKey);
}

/** @type {(event: KeyboardEvent) => void} */
function onKey(event) {
  if (event.key === '/' && !(/** @type {Element} */ (event.target)).closest('#words, select')) {
    event.preventDefault();
    searchBox.select();
  }
  if (event.key !== 'Escape') return;
  if (chosen()) location.hash = '';
  else if (searchBox.value) {
    searchBox.value = '';
    view.search = '';
    drawTab();
  }
}

listen();
connect();
