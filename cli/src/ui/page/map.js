// Draws the map. Only the rows and columns that can be seen are in the document, however large the cluster is.

import { hostname, brokenPaths } from './cluster.js';
import { count, h, perSecond, place, replace, show } from './dom.js';
import { layout, namedIn } from './layout.js';

// Pixels beyond the visible part that are drawn, too, so that scrolling shows no gaps.
const MARGIN = 300;
// Where the first endpoint of a cell is, below the row's top.
const FIRST_ITEM = 23;
const MAX_PATHS = 200;
/** @type {Record<string, string | undefined>} */
const STATES = { ready: 'Ready', pending: 'Pending', unknown: 'Unknown', down: 'Down', disconnected: 'Disconnected' };

/** @typedef {{ row: string, column: string, item: number }} Position */
/** @typedef {HTMLElement & { stop: Position }} Stop A link or button that arrow keys reach. */
/** @typedef {Row & { index: number }} IndexedRow */

export class HostMap {
  /** `box` scrolls. Everything is placed on a canvas inside of it. @param {HTMLElement} box @param {(title: string) => void} toggle */
  constructor(box, toggle) {
    this.box = box;
    /** @type {Map<string, HTMLElement>} */
    this.rows = new Map();
    /** Set by `update`, which must be called before any other method. */
    this.plan = /** @type {ReturnType<typeof layout>} */ ({});
    /** @type {Map<string, IndexedRow>} */
    this.byKey = new Map();
    /** Bytes per second, by node or network ID. @type {Map<string | undefined, number>} */
    this.traffic = new Map();
    this.at = { row: '', column: 'host', item: 0 };
    this.heads = h('div', { class: 'heads', role: 'row', 'aria-rowindex': 1 });
    this.lines = h('div', { class: 'lines', role: 'presentation' });
    this.paths = h('div', { class: 'paths', role: 'presentation' });
    this.canvas = h('div', { class: 'canvas', role: 'rowgroup' }, this.lines, this.heads, this.paths);
    box.append(this.canvas);
    let waiting = false;
    box.addEventListener('scroll', () => {
      if (!waiting) requestAnimationFrame(() => { waiting = false; this.draw(); });
      waiting = true;
    }, { passive: true });
    box.addEventListener('keydown', event => this.onKey(event));
    box.addEventListener('focusin', event => {
      const target = /** @type {HTMLElement | Stop} */ (event.target);
      if (!('stop' in target)) return;
      this.at = target.stop;
      // Drawing here would replace the link between the two halves of a click.
      for (const link of box.querySelectorAll('a[tabindex="0"], button[tabindex="0"]')) link.setAttribute('tabindex', '-1');
      target.tabIndex = 0;
    });
    box.addEventListener('click', ({ target }) => {
      const button = /** @type {Stop | null} */ (/** @type {Element} */ (target).closest('button'));
      if (button) toggle(button.stop.row);
    });
  }

  /** @type {(cluster: Cluster, view: View, selected: string) => void} */
  update(cluster, view, selected) {
    this.plan = layout(cluster, { ...view, width: this.box.clientWidth });
    const { rows, columns, size, names, height, width, hostWidth } = this.plan;
    this.selected = selected;
    this.byKey = new Map(rows.map((row, index) => [row.key, { ...row, index }]));
    if (!this.byKey.has(this.at.row) && this.at.row !== 'heads') {
      this.at = { row: rows[0]?.key ?? '', column: 'host', item: 0 };
    }
    this.box.setAttribute('aria-rowcount', String(rows.length + 1));
    this.box.setAttribute('aria-colcount', String(columns.length + 1));
    this.box.classList.toggle('names', names);
    this.box.style.setProperty('--host-width', `${hostWidth}px`);
    place(this.canvas, { width, height });
    place(this.heads, { width, height: size.head });
    this.traffic = new Map();
    for (const [id, rate] of Object.entries(cluster.traffic)) {
      const { NodeID, NetworkID } = cluster.endpoints.get(id) ?? {};
      for (const key of [NodeID, NetworkID]) this.traffic.set(key, (this.traffic.get(key) ?? 0) + rate[0] + rate[1]);
    }
    this.drawPaths(brokenPaths(cluster));
    this.draw(true);
  }

  /** `isChanged`: rows that are there already may show something else now. @type {(isChanged?: boolean) => void} */
  draw(isChanged = false) {
    const { rows, columns, size } = this.plan;
    const { scrollTop, clientHeight, scrollLeft, clientWidth } = this.box;
    const visibleColumns = columns.filter(({ key, left, width }) => key === this.at.column
      || left + width > scrollLeft - MARGIN && left < scrollLeft + clientWidth + MARGIN);
    const [from, to] = [scrollTop - size.head - MARGIN, scrollTop + clientHeight + MARGIN];
    const visibleRows = [];
    for (let index = firstBelow(rows, from); index < rows.length && rows[index].top < to; index += 1) {
      visibleRows.push(rows[index].key);
    }
    // The row with the focus stays, so that the focus is not lost by scrolling.
    const focused = this.byKey.get(this.at.row);
    if (focused && !visibleRows.includes(focused.key)) {
      if (focused.top < from) visibleRows.unshift(focused.key);
      else visibleRows.push(focused.key);
    }
    const range = visibleColumns.map(({ key }) => key).join(' ');
    const isSame = !isChanged && range === this.range;
    this.range = range;
    this.drawRows(visibleRows, visibleColumns, isSame);
    if (!isSame) this.drawHeads(visibleColumns);
  }

  /** @type {(keys: string[], columns: Column[], isSame: boolean) => void} */
  drawRows(keys, columns, isSame) {
    const wanted = new Set(keys);
    for (const [key, element] of this.rows) {
      if (wanted.has(key)) continue;
      element.remove();
      this.rows.delete(key);
    }
    // From the last to the first, so that each new row is inserted before the next one.
    let next = null;
    for (const key of keys.toReversed()) {
      const old = this.rows.get(key);
      const fresh = old && isSame ? old : this.row(/** @type {IndexedRow} */ (this.byKey.get(key)), columns);
      if (!old) this.canvas.insertBefore(fresh, next);
      else if (!old.isEqualNode(fresh)) replace(old, fresh);
      next = old?.isConnected ? old : fresh;
      this.rows.set(key, next);
    }
  }

  /** @type {(columns: Column[]) => void} */
  drawHeads(columns) {
    const { size, names } = this.plan;
    const corner = h('div', { class: 'corner', role: 'columnheader' }, 'Node');
    const heads = columns.map(({ key, network, index, left, width }) => {
      const kinds = [network.Encrypted && 'encrypted', network.Internal && 'internal'];
      const notes = [network.IPAM.Config[0]?.Subnet, ...kinds, this.rate(key)];
      const link = this.stop({ row: 'heads', column: key, item: 0 }, `#network/${key}`, { title: network.Name },
        h('b', {}, network.Name), names && h('small', {}, notes.filter(Boolean).join(', ')));
      return place(h('div', { class: 'network', role: 'columnheader', 'aria-colindex': index + 2 }, link), { left, width });
    });
    const lines = columns.flatMap(({ key, first, last, left, width }) => {
      if (!first || !last) return [];
      /** @param {Row} row */
      const below = row => names ? FIRST_ITEM : row.height / 2;
      const top = size.head + first.top + below(first);
      const end = size.head + last.top + below(last) + (this.items(last, key) - 1) * size.line;
      const line = h('i', { class: this.selected === `#network/${key}` && 'chosen' });
      return place(line, { left: left + (names ? 12 : width / 2 - 1), top, height: Math.max(0, end - top) });
    });
    show(this.heads, corner, heads);
    this.lines.replaceChildren(...lines);
  }

  /** @type {(row: IndexedRow, columns: Column[]) => HTMLElement} */
  row(row, columns) {
    const { size } = this.plan;
    const cells = columns.filter(({ key }) => row.cells.has(key)).map(({ key, network, index, left, width }) => {
      const content = row.kind === 'group' ? h('span', { class: 'count' }, row.cells.get(key)) : this.cell(row, key, network);
      return place(h('div', { class: 'cell', role: 'gridcell', 'aria-colindex': index + 2 }, content), { left, width });
    });
    const head = row.kind === 'group' ? this.groupHead(row) : this.hostHead(row);
    const isAway = row.kind === 'host' && row.node.Status.State !== 'ready';
    const attributes = { class: `row ${row.kind} ${isAway ? 'away' : ''}`, role: 'row', 'aria-rowindex': row.index + 2 };
    return place(h('div', attributes, head, cells), { top: size.head + row.top, height: row.height });
  }

  /** @type {(row: GroupContent) => HTMLElement} */
  groupHead({ key, title, open, hosts }) {
    const at = { row: key, column: 'host', item: 0 };
    const button = h('button', { ...this.focusable(at), type: 'button', 'aria-expanded': String(open) },
      h('b', {}, title), h('small', {}, hosts));
    return h('div', { class: 'head', role: 'rowheader' }, Object.assign(button, { stop: at }));
  }

  /** @type {(row: HostContent) => HTMLElement} */
  hostHead({ key, node }) {
    const { Status, Spec, ManagerStatus } = node;
    const unhealthy = this.plan.unhealthy.get(key);
    const role = ManagerStatus?.Leader ? 'leader' : Spec.Role === 'manager' && 'manager';
    const notes = [
      Status.State !== 'ready' && h('em', {}, STATES[Status.State] ?? Status.State),
      role && h('small', {}, role),
      Spec.Availability !== 'active' && h('small', {}, Spec.Availability),
      unhealthy && h('span', { class: 'hidden' }, 'has problems'),
    ];
    const link = this.stop({ row: key, column: 'host', item: 0 }, `#host/${key}`, { title: hostname(node) },
      h('i', { class: `state ${Status.State} ${unhealthy ?? ''}` }), h('b', {}, hostname(node)), notes,
      this.plan.names && [h('small', { class: 'rate' }, this.rate(key)), h('small', { class: 'address' }, Status.Addr)]);
    return h('div', { class: 'head', role: 'rowheader' }, link);
  }

  /** What a host or a network receives and sends. @type {(key: string) => string | false} */
  rate(key) {
    const bytes = this.traffic.get(key);
    return bytes !== undefined && perSecond(bytes);
  }

  /** @type {(row: HostContent, column: string, network: Network) => Child} */
  cell(row, column, network) {
    const cell = row.cells.get(column) ?? [];
    const whole = `#host/${row.key}/network/${column}`;
    /** @param {number} item */
    const at = item => ({ row: row.key, column, item });
    if (!this.plan.names) {
      const label = `${count(cell.length, 'endpoint')} of ${network.Name} on ${hostname(row.node)}`;
      return this.stop(at(0), whole, { class: 'count', 'aria-label': label }, cell.length);
    }
    const { named, more } = namedIn(cell);
    const links = named.map(({ id, endpoint: { Name, Addresses, Ports } }, item) => {
      const address = (Addresses[0] ?? '').split('/')[0];
      return this.stop(at(item), `#endpoint/${id}`, { title: `${Name} ${address}` }, h('b', {}, Name),
        this.plan.addresses && h('small', {}, [address, ...Ports].join(' ')));
    });
    if (more) links.push(this.stop(at(named.length), whole, {}, `${more} more`));
    return links;
  }

  /**
   * A link that arrow keys reach. Only the current one is reached by Tab.
   * @type {(at: Position, href: string, attributes: Attributes, ...children: Child[]) => Stop}
   */
  stop(at, href, attributes, ...children) {
    const current = href === this.selected ? 'true' : null;
    const link = h('a', { ...this.focusable(at), href, 'aria-current': current, ...attributes }, ...children);
    return Object.assign(link, { stop: at });
  }

  /** @type {(at: Position) => Attributes} */
  focusable(at) {
    return { 'data-key': keyOf(at), tabindex: keyOf(at) === keyOf(this.at) ? 0 : -1 };
  }

  /** Lines between hosts that do not reach each other. @type {(paths: BrokenPath[]) => void} */
  drawPaths(paths) {
    const svg = document.createElementNS('http://www.w3.org/2000/svg', 'svg');
    svg.setAttribute('width', '20');
    svg.setAttribute('height', String(this.plan.height));
    /** @param {string} id */
    const middle = id => {
      const row = this.byKey.get(id);
      return row && this.plan.size.head + row.top + (this.plan.names ? FIRST_ITEM : row.height / 2);
    };
    for (const [one, other, severity] of paths.slice(0, MAX_PATHS)) {
      const [from, to] = [middle(one), middle(other)];
      if (!from || !to) continue;
      const path = document.createElementNS('http://www.w3.org/2000/svg', 'path');
      path.setAttribute('class', severity);
      path.setAttribute('d', `M16 ${from} C-3 ${from} -3 ${to} 16 ${to}`);
      svg.append(path);
    }
    this.paths.replaceChildren(svg);
  }

  /** The number of links in a cell. `row` is undefined for column headers. @type {(row: Row | undefined, column: string) => number} */
  items(row, column) {
    if (column === 'host') return row ? 1 : 0;
    if (!row) return 1;
    if (!row.cells.has(column) || row.kind === 'group') return 0;
    if (!this.plan.names) return 1;
    const { named, more } = namedIn(row.cells.get(column) ?? []);
    return named.length + (more ? 1 : 0);
  }

  /** @type {(event: KeyboardEvent) => void} */
  onKey(event) {
    const next = !event.ctrlKey && !event.altKey && !event.metaKey && this.next(event.key);
    if (!next) return;
    event.preventDefault();
    this.focus(next);
  }

  /** @type {(key: string) => Position | null} */
  next(key) {
    const { rows, columns } = this.plan;
    const { column, item } = this.at;
    const index = this.byKey.get(this.at.row)?.index ?? -1;
    /** @param {number} at */
    const rowKey = at => rows[at]?.key ?? 'heads';
    /** @param {number} start @param {number} step */
    const inColumn = (start, step) => {
      for (let at = start; at >= -1 && at < rows.length; at += step) {
        const items = this.items(rows[at], column);
        if (items) return { row: rowKey(at), column, item: step < 0 ? items - 1 : 0 };
      }
      return null;
    };
    /** @param {number} step */
    const inRow = step => {
      const order = ['host', ...columns.map(one => one.key)];
      for (let at = order.indexOf(column) + step; at >= 0 && at < order.length; at += step) {
        if (this.items(rows[index], order[at])) return { row: rowKey(index), column: order[at], item: 0 };
      }
      return null;
    };
    const page = Math.max(1, Math.floor(this.box.clientHeight / this.plan.size.row) - 2);
    switch (key) {
      case 'ArrowDown': return item + 1 < this.items(rows[index], column) ? { ...this.at, item: item + 1 } : inColumn(index + 1, 1);
      case 'ArrowUp': return item > 0 ? { ...this.at, item: item - 1 } : inColumn(index - 1, -1);
      case 'ArrowRight': return inRow(1);
      case 'ArrowLeft': return inRow(-1);
      case 'PageDown': return inColumn(Math.min(index + page, rows.length - 1), 1) ?? inColumn(rows.length - 1, -1);
      case 'PageUp': return inColumn(Math.max(index - page, 0), 1);
      case 'Home': return inColumn(0, 1);
      case 'End': return inColumn(rows.length - 1, -1);
      default: return null;
    }
  }

  /** @type {(at: Position) => void} */
  focus(at) {
    const { size, columns, hostWidth } = this.plan;
    this.at = at;
    const row = this.byKey.get(at.row);
    if (row) {
      const top = row.top + at.item * size.line;
      const lowest = top + size.row - (this.box.clientHeight - size.head);
      this.box.scrollTop = Math.min(Math.max(this.box.scrollTop, lowest), top);
    }
    const column = columns.find(({ key }) => key === at.column);
    if (column) {
      const left = column.left - hostWidth;
      const furthest = column.left + column.width - this.box.clientWidth;
      this.box.scrollLeft = Math.min(Math.max(this.box.scrollLeft, furthest), left);
    }
    this.draw();
    const links = /** @type {Stop[]} */ ([...this.box.querySelectorAll('[data-key]')]);
    links.find(({ stop }) => keyOf(stop) === keyOf(at))?.focus({ preventScroll: true });
  }

  focusFirst() {
    const first = this.plan.rows.find(row => row.kind === 'host');
    if (first) this.focus({ row: first.key, column: 'host', item: 0 });
  }
}

/** @type {(at: Position) => string} */
const keyOf = ({ row, column, item }) => `${row} ${column} ${item}`;

/** The first row that ends below `top`. @type {(rows: Row[], top: number) => number} */
function firstBelow(rows, top) {
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (rows[middle].bottom <= top) low = middle + 1;
    else high = middle;
  }
  return low;
}
