// Renders releases with their changes: the latest of each stack, and the history of one.

import { matching } from './cluster.js';
import { ago, card, code, count, h, rest } from './dom.js';

const MAX_STACKS = 5;
// For each stack in the overview.
const MAX_CHANGES = 5;
/** @type {Record<string, string | undefined>} */
const RESULT_CLASSES = { succeeded: 'up', failed: 'down', deploying: 'starting', 'awaiting promotion': 'starting' };
/** By the first character of a plan's line. @type {Record<string, string | undefined>} */
const CHANGE_CLASSES = { '+': 'added', '~': 'changed', '-': 'removed' };

/** The most recently deployed stacks come first. @type {(cluster: Cluster, search: string) => HTMLElement} */
export function releasesCard(cluster, search) {
  const all = [...cluster.releases].flatMap(([id, list]) => list.slice(-1).map(release => ({ id, release })));
  const latest = matching(all, search, ({ id, release }) => [decodeURIComponent(id), release.Result, release.User, ...release.Changes]);
  latest.sort((a, b) => b.release.StartedAt.localeCompare(a.release.StartedAt));
  const hint = all.length ? 'No release matches the search.' : ['No releases yet. Deploy with ', code('swarmctl stack deploy'), '.'];
  const entries = latest.slice(0, MAX_STACKS).map(({ id, release }) => {
    const title = h('a', { href: `#stack/${id}` }, `${decodeURIComponent(id)}, release ${release.Number}`);
    return h('li', {}, releaseEntry(release, title, MAX_CHANGES));
  });
  return card('releases', ['Last release'],
    entries.length ? h('ul', {}, entries) : h('p', { class: 'hint' }, hint),
    rest(latest.length - MAX_STACKS));
}

/** @type {(release: Release, title: Child, maxChanges?: number) => HTMLElement} */
export function releaseEntry({ Result, StartedAt, User, RollbackTo, Message, Reason, Changes }, title, maxChanges = Infinity) {
  const hidden = Changes.length - maxChanges;
  return h('div', { class: `release ${RESULT_CLASSES[Result] ?? ''}` },
    h('p', { class: 'title' }, h('b', {}, title), h('span', { class: 'badge' }, Result),
      h('small', {}, ago(StartedAt), User && ` by ${User}`)),
    RollbackTo && h('p', {}, `Rollback to release ${RollbackTo}`),
    Message && h('p', {}, Message),
    Reason && h('p', { class: 'reason' }, Reason),
    Changes.length ? h('ul', { class: 'changes' }, Changes.slice(0, maxChanges).map(change)) : h('small', {}, 'No changes'),
    hidden > 0 && h('small', {}, `and ${count(hidden, 'more change')}`));
}

/** @type {(line: string) => HTMLElement} */
const change = line => h('li', { class: CHANGE_CLASSES[line[0]] }, line);
