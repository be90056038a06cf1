// Pieces that several pages have.

import { h, name, visible } from './dom.js';
import { settings } from './api.js';
import { signs } from './graph.js';
import { actionName, arrowOf } from './steptext.js';
import { ago, count, moment } from './format.js';

// link returns an address of the console. Empty values are left out.
export function link(path, query = {}) {
  const q = new URLSearchParams();
  if (settings.namespace !== 'default') q.set('ns', settings.namespace);
  for (const [k, v] of Object.entries(query)) if (v) q.set(k, v);
  const text = q.toString();
  return `#/${path.map(encodeURIComponent).join('/')}${text && '?' + text}`;
}

/** The last view of the list of deviations, by namespace. @type {Map<string, Record<string, string>>} */
export const lastViews = new Map();

/** Leads back to the list of deviations as it was left. @type {() => string} */
export const listLink = () => link([], lastViews.get(settings.namespace));

export const specLink = (spec, version) => link(['specifications', spec], { version });
export const instanceLink = (id, step) => link(['instances', id], { step });
export const deviationLink = d => link(['specifications', d.spec, 'deviation'], {
  version: d.spec_version, from: d.transition.from, action: d.transition.action, to: d.transition.to,
});

// styleOf returns the class that shows the conformance of a step, a deviation or an instance. What is ok has none.
const styles = { forbidden: 'violates', unclear: 'unknown', new: 'new', pending: 'pending' };
export const styleOf = s => styles[s.conformance] || '';
const words = { violates: 'forbidden', unknown: 'unclear', new: 'new', pending: 'pending' };
const meanings = {
  violates: 'The specification does not allow this', unknown: 'Spex cannot tell whether this is allowed', new: 'The specification allows this; it was seen for the first time',
  pending: 'Spex has not judged this step yet',
};

// consequences shows the forbidden steps that a deviation led to.
export const consequences = ({ consequences: c }, most = Infinity) => [`↳ then ${count(c.count, 'forbidden step')}`, c.examples.length ? ', such as ' : null, c.examples.slice(0, most).map((t, i) => [i ? '; ' : null, step(t)])];

// mark says with a sign, a word and a colour what is wrong with a step.
export const mark = (kind, text = words[kind], title = meanings[kind]) => h(`span.mark.${kind}`, { title }, h('span', { 'aria-hidden': 'true' }, `${signs[kind] || '…'} `), text);

// step shows a transition. A state with the name of the action is named once.
export const step = t => h('span.step', null, t.from ? [name(t.from), arrowOf(t.action)] : null, actionIn(t),
  t.to && t.to !== t.action ? [t.from ? arrowOf(t.action) : ' in ', name(t.to)] : null);

/** The author's names stand out, and our words for a step without an action do not. @type {(t: {action: string}) => Node | string} */
const actionIn = ({ action }) => action === actionName(action) ? h('b', name(action)) : actionName(action);

// command shows the command that answers the same question.
export const command = text => {
  const full = settings.namespace === 'default' ? text : `${text} --namespace ${quoted(settings.namespace)}`;
  return h('p.command', null, 'The same in a terminal: ', h('code', visible(full)),
    h('button.plain', { type: 'button', onclick: async e => {
      const button = e.currentTarget;
      try { await navigator.clipboard.writeText(full); button.textContent = 'Copied'; } catch { getSelection().selectAllChildren(button.previousElementSibling); }
    } }, navigator.clipboard ? 'Copy' : 'Select'));
};

// quoted makes one word of a shell of a text.
export const quoted = text => /^[\w@%+=:,./-]+$/.test(text) ? text : `'${String(text).replaceAll("'", "'\\''")}'`;

/** @typedef {unknown[]} Column Its title and its class. */

/** @type {(columns: Column[]) => HTMLElement} */
export const tableHead = columns => h('thead', null, h('tr', null, columns.map(([title, c]) => h(`th${c ? '.' + c : ''}`, { scope: 'col' }, title))));

/** @type {(columns: Column[], r: {key: string, cells: unknown[], class?: string}) => HTMLElement} */
export const tableRow = (columns, r) => h(`tr${r.class ? '.' + r.class : ''}`, { 'data-key': r.key },
  r.cells.map((cell, i) => h(`td${columns[i][1] ? '.' + columns[i][1] : ''}`, { 'data-label': typeof columns[i][0] === 'string' && columns[i][0] }, cell)));

// table has columns [title, class] and rows {key, cells, href, class}.
export const table = (columns, rows) => h('table', null, tableHead(columns), h('tbody', null, rows.map(r => tableRow(columns, r))));

// facts shows pairs of a name and a value.
export const facts = pairs => h('dl.facts', null, pairs.filter(Boolean).map(([term, value]) => h('div', null, h('dt', null, term), h('dd', null, value))));

// headline is the answer of a page, in words. Something is wrong if it has a kind.
export const headline = (kind, title, more, aside) => h(`section.headline${kind ? '.' + kind : ''}`, null,
  h('div', null, h('h1', null, title), more ? h('p', null, more) : null), aside || null);

export const empty = (title, ...more) => h('section.empty', null, h('h2', null, title), h('p', null, more));

const verbs = {
  'specification applied': 'applied', 'specification deleted': 'deleted', 'model imported': 'changed the model', 'model sealed': 'sealed the model', 'model learns': 'lets the model learn',
  'deviations accepted': 'accepted a deviation', 'deviations rejected': 'rejected a deviation', 'migration begun': 'began a migration', 'restore begun': 'began a restore',
};

// verbOf turns an action such as "instances erased" into what somebody did.
const verbOf = action => verbs[action] || action.replace(/^(\w+) (\w+ed)$/, '$2 $1');

// detailOf takes the detail of a change apart.
function detailOf({ action, detail }) {
  const [, state] = /^deviation marked (\w+)$/.exec(action) || [];
  if (!state && action !== 'deviation assigned') {
    const [, version, owner, reason] = /^(version \d+)(?:, \d+ transitions?, for ([^]*?): ([^]*))?$/.exec(detail) || [];
    return { verb: verbOf(action), owner, reason, rest: owner ? '' : version || detail };
  }
  const [, id, others, release, until, owner, reason] = /^(\w+)([\w ]*)(?:, in release ([^]*?))?(?:, until (\S+Z))?(?:, for ([^]*?))?(?:: ([^]*))?$/.exec(detail) || [];
  const what = id && !others ? h('a', { href: link(['deviations', id]) }, 'an entry') : 'several entries';
  if (!state) return { verb: ['assigned ', what], after: [' to ', name(owner || 'nobody')] };
  return { verb: ['marked ', what], after: [` as ${state}`, release ? [' in release ', name(release)] : null, until ? ` until ${moment(until)}` : null], owner, reason };
}

// author names the caller who did something. A cluster without tokens does not know its callers.
export const author = principal => h('b', null, name(principal && principal !== 'anonymous' ? principal.replace(/^[a-z]+:/, '') : 'Somebody'));

// change is a line about who changed what; see ListChanges.
export const change = (c, where = true) => {
  const { verb, after, owner, reason, rest } = detailOf(c);
  const of = where && c.subject ? [c.namespace && !c.action.startsWith('specification') ? ' of ' : ' ', c.namespace ? h('a', { href: specLink(c.subject) }, name(c.subject)) : name(c.subject)] : null;
  return h('li', { 'data-key': `${c.time} ${c.action} ${c.subject}` }, ago(c.time), h('div', null, author(c.principal), ' ', verb, of, after, owner ? [', for ', name(owner)] : null,
    reason ? [': ', h('q', null, name(reason))] : null, rest ? h('small', null, ' ', name(rest)) : null));
};

// sentence makes a sentence of the message of an error.
export const sentence = text => text[0].toUpperCase() + text.slice(1) + (/[.!?]$/.test(text) ? '' : '.');
