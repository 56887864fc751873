// Follows the logs of the selected service while their panel is open.

import { h, plain, when } from './dom.js';

const NO_LINES = 'No log lines yet.';
const KEPT_LINES = 500;
// The panel follows new lines while it is scrolled to within this many pixels of its end.
const NEAR_END = 20;
// eslint-disable-next-line no-control-regex -- a terminal's color codes begin with ESC
const COLOR = /\u001b\[[0-9;:]*m/gu;

export class LogPanel {
  /** @type {EventSource | null} */
  stream = null;
  /** The ID of the service whose logs are shown, or empty. */
  followed = '';

  /** @param {HTMLDetailsElement} box */
  constructor(box) {
    this.box = box;
    this.title = h('summary');
    this.status = h('p', { role: 'status' });
    this.lines = h('ol', { tabindex: 0, 'aria-label': 'Log lines' });
    box.append(this.title, this.status, this.lines);
  }

  /** @type {(service?: Service) => void} */
  update(service) {
    this.box.hidden = !service;
    this.title.textContent = plain(`Logs of ${service?.Name ?? ''}`);
    const wanted = service && this.box.open && !document.hidden ? service.ID : '';
    if (wanted === this.followed) return;
    this.followed = wanted;
    this.stream?.close();
    this.lines.replaceChildren();
    this.status.textContent = NO_LINES;
    if (wanted) this.follow(wanted);
  }

  /** @type {(id: string) => void} */
  follow(id) {
    const stream = new EventSource(`logs/${encodeURIComponent(id)}`);
    this.stream = stream;
    // Each connection begins with the last lines again, so they replace what the panel has.
    let isFirst = true;
    stream.onopen = () => {
      isFirst = true;
      this.status.textContent = this.lines.firstChild ? '' : NO_LINES;
    };
    stream.onmessage = ({ data }) => {
      const { Lines, End } = /** @type {LogUpdate} */ (JSON.parse(data));
      if (End?.IsFinal) stream.close();
      this.status.textContent = End ? plain(`Cannot read the logs: ${End.Reason}`) : '';
      if (!Lines) return;
      if (isFirst) this.lines.replaceChildren();
      isFirst = false;
      this.append(Lines);
    };
  }

  /** @type {(added: LogLine[]) => void} */
  append(added) {
    const { lines } = this;
    const isAtEnd = lines.scrollHeight - lines.scrollTop - lines.clientHeight < NEAR_END;
    lines.append(...added.map(logLine));
    while (lines.children.length > KEPT_LINES) lines.firstElementChild?.remove();
    if (isAtEnd) lines.scrollTop = lines.scrollHeight;
  }
}

/** Tabs stay, color codes are dropped, and `h` escapes all other control characters. @type {(line: LogLine) => HTMLElement} */
function logLine({ Time, Task, Text: text, IsProblem }) {
  const parts = text.replace(COLOR, '').split('\t').map((part, index) => [index > 0 && new Text('\t'), part]);
  return h('li', { class: IsProblem && 'warning' }, when(Time), h('b', {}, IsProblem ? 'warning' : Task), h('span', {}, parts));
}
