// Builds elements. Texts are always inserted as text, never as HTML.

// Characters that change how the text around them is shown. `swarmctl` escapes the same ones on a terminal.
// eslint-disable-next-line no-control-regex -- matching them is the purpose
const CONTROL = /[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/gu;

const SVG = 'http://www.w3.org/2000/svg';
const UNITS = ['B', 'kB', 'MB', 'GB', 'TB'];
const BINARY_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
/** @type {[unit: string, seconds: number][]} */
const TIME_UNITS = [['year', 365 * 86400], ['day', 86400], ['hour', 3600], ['minute', 60]];

/** @type {(text: unknown) => string} */
export const plain = text => String(text).replace(CONTROL, c => `\\u{${c.charCodeAt(0).toString(16)}}`);

/** `1 node`, `2 nodes` @type {(number: number, noun: string) => string} */
export const count = (number, noun) => `${number} ${noun}${number === 1 ? '' : 's'}`;

/** `1.2 MB/s` @type {(bytes: number) => string} */
export function perSecond(bytes) {
  let value = bytes;
  let unit = 0;
  while (value >= 1000 && unit < UNITS.length - 1) {
    value /= 1000;
    unit += 1;
  }
  const hasDecimal = unit > 0 && value < 10;
  return `${hasDecimal ? value.toFixed(1) : Math.round(value)} ${UNITS[unit]}/s`;
}

/** `1.5 GiB` @type {(bytes: number) => string} */
export function binarySize(bytes) {
  const unit = Math.max(0, BINARY_UNITS.findLastIndex((_, index) => bytes >= 1024 ** index));
  const value = bytes / 1024 ** unit;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${BINARY_UNITS[unit]}`;
}

/**
 * An element with attributes and children. `null`, `undefined`, `false` and '' are left out.
 * @type {(tag: string, attributes?: Attributes, ...children: Child[]) => HTMLElement}
 */
export const h = (tag, attributes = {}, ...children) => fill(document.createElement(tag), attributes, children);

/** Like `h`, inside a graph. @type {(tag: string, attributes?: Attributes, ...children: Child[]) => Element} */
export const svg = (tag, attributes = {}, ...children) => fill(document.createElementNS(SVG, tag), attributes, children);

/** @type {<E extends Element>(element: E, attributes: Attributes, children: Child[]) => E} */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== undefined && value !== false) element.setAttribute(name, plain(value));
  }
  element.append(...texts(children));
  return element;
}

/** @type {(text: string) => HTMLElement} */
export const code = text => h('code', {}, text);

/** A part of the overview. @type {(id: string, header: [title: string, note?: Child], ...children: Child[]) => HTMLElement} */
export const card = (id, [title, note], ...children) => h('section', { id, class: 'card' },
  h('header', {}, h('h2', {}, title), note && h('small', {}, note)), children);

/** Ends a list that lacks this many entries. @type {(number: number) => Child} */
export const rest = number => number > 0 && h('p', { class: 'hint' }, `and ${number} more; use the search to find them`);

/**
 * A link to a route, or plain text for a wildcard or another scheme. It sends no referrer, which would reveal this page's address.
 * @type {(url: string, text?: string) => Child}
 */
export const siteLink = (url, text = url) => /^https?:\/\/[^*]+$/u.test(url) ? h('a', { href: url, target: '_blank', rel: 'noopener noreferrer' }, text) : text;

/** @type {(time: string) => Child} */
export const when = time => time && h('time', { datetime: time, title: time }, local(time));

/** In the browser's own time; with the date only if it is not today. @type {(time: string) => string} */
function local(time) {
  const date = new Date(time);
  const isToday = date.toDateString() === new Date().toDateString();
  return isToday ? date.toLocaleTimeString() : date.toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' });
}

/** `5 minutes`. A unit is used from its double on, so 90 minutes stay minutes. @type {(ms: number) => string} */
export function duration(ms) {
  const seconds = Math.max(0, ms / 1000);
  const [unit, length] = TIME_UNITS.find(([, length]) => seconds >= (length > 60 ? 2 * length : length)) ?? ['second', 1];
  return count(Math.round(seconds / length), unit);
}

/** @type {(time: string) => string} */
export const age = time => duration(Date.now() - Date.parse(time));

/** @type {(time: string) => string} */
export const until = time => duration(Date.parse(time) - Date.now());

/** `5 minutes ago`, with the exact time on hover. @type {(time: string) => Child} */
export const ago = time => time && h('time', { datetime: time, title: new Date(time).toLocaleString() }, `${age(time)} ago`);

/** The checker cannot follow `flat(Infinity)` through a recursive type. @type {(children: Child[]) => Exclude<Child, Child[]>[]} */
const flatten = children => children.flatMap(child => Array.isArray(child) ? flatten(child) : child);

/** @type {(children: Child[]) => (Node | string)[]} */
const texts = children => flatten(children)
  .filter(child => child !== null && child !== undefined && child !== false && child !== '')
  .map(child => child instanceof Node ? child : plain(child));

/** @type {(element: HTMLElement, box: { left?: number, top?: number, width?: number, height?: number }) => HTMLElement} */
export function place(element, { left, top, width, height }) {
  const px = { left, top, width, height };
  for (const [name, value] of Object.entries(px)) if (value !== undefined) element.style.setProperty(name, `${value}px`);
  return element;
}

/**
 * Puts these children into the parent. Those that look the same stay, with their focus and selected text.
 * @type {(parent: Element, ...children: Elements[]) => void}
 */
export function show(parent, ...children) {
  const wanted = flatten(children).filter(child => child instanceof Element);
  wanted.forEach((child, index) => {
    const there = parent.children[index];
    if (!there) parent.append(child);
    else if (!there.isEqualNode(child)) replace(there, child);
  });
  while (parent.children.length > wanted.length) parent.lastElementChild?.remove();
}

/**
 * Replaces an element. The focus goes to the element with the same `data-key`, or the same link.
 * @type {(old: Element, now: Element) => void}
 */
export function replace(old, now) {
  const focused = old.contains(document.activeElement) ? /** @type {HTMLElement} */ (document.activeElement) : null;
  const { key } = focused?.dataset ?? {};
  const href = focused?.getAttribute('href');
  old.replaceWith(now);
  if (!focused) return;
  const all = /** @type {HTMLElement[]} */ ([now, ...now.querySelectorAll('[data-key], a[href]')]);
  /** @param {HTMLElement} element */
  const hasKey = element => element.dataset.key === key;
  /** @param {HTMLElement} element */
  const hasLink = element => href && element.getAttribute('href') === href;
  all.find(key ? hasKey : hasLink)?.focus({ preventScroll: true });
}
