// @ts-check
// The view of the list of deviations. The address holds it: this file has its controls, its request and its command.

import { addressQuery } from './api.js';
import { kinds, unsettled } from './deviations.js';
import { h, name, visible } from './dom.js';
import { moment, number } from './format.js';
import { link, quoted } from './parts.js';
import { allDoubts, doubtsIn } from './unchecked.js';

/** @typedef {Record<string, string>} Query */
/** @typedef {{states: Record<string, number>, owners: string[]}} Facets */
/** @typedef {[value: string, text: string]} Option */

const typingPause = 200;
const longestSearch = 85; // characters of up to three bytes, of which the server takes 256
const times = { '1h': 'Last hour', '24h': 'Last 24 hours', '168h': 'Last 7 days', '720h': 'Last 30 days' };
const sorts = { last: 'Last seen', first: 'First seen', count: 'Most frequent' };
const orders = new Map(Object.entries({ last: 'LAST_SEEN', first: 'FIRST_SEEN', count: 'COUNT' }));

/** The address has a time as the command has: minutes or hours before now, or a moment. @type {(text: string) => string} */
function timeOf(text) {
  const [, n, unit] = /^(\d{1,5})([mh])$/.exec(text) ?? [];
  return n ? new Date(Date.now() - Number(n) * (unit === 'h' ? 3600e3 : 60e3)).toISOString() : text;
}

/** @type {(query: Query) => string[]} */
function statesOf({ state }) {
  if (state === 'all') return [];
  return state ? [state] : unsettled;
}

/** Returns the fields of the request for a view. @type {(query: Query) => object} */
export const requestOf = query => ({
  only_list: true,
  order: `DEVIATION_ORDER_${orders.get(query.sort) ?? 'WORST'}`,
  search: query.q,
  spec: query.spec,
  owner: query.owner,
  unassigned: Boolean(query.unassigned),
  states: statesOf(query),
  kinds: query.kind,
  since: timeOf(query.since),
  until: timeOf(query.until),
});

/**
 * Returns the doubts of a view, from the response to its request, and the facets of deviations and doubts together.
 * @type {(found: {facets: Facets} & import('./unchecked.js').Response, query: Query) => {doubts: object[], facets: Facets}}
 */
export function withDoubts(found, query) {
  const inAllStates = doubtsIn(found, query, timeOf(query.until));
  const states = { ...found.facets.states };
  for (const { state } of inAllStates) states[state] = (states[state] ?? 0) + 1;
  const owners = new Set([...found.facets.owners, ...allDoubts(found).map(b => b.triage?.owner ?? '')]);
  const wanted = statesOf(query);
  const doubts = inAllStates.filter(b => !wanted.length || wanted.includes(b.state));
  return { doubts, facets: { states, owners: [...owners].filter(Boolean).sort() } };
}

/** Returns the command that lists the same. @type {(query: Query) => string} */
export function commandOf(query) {
  const { q, spec, owner, kind, since, until, sort } = query;
  const values = { search: q, spec, owner, state: statesOf(query).join(), kind, since, until, sort };
  const words = ['spex deviations'];
  for (const [flag, value] of Object.entries(values)) {
    if (value) words.push(`--${flag} ${quoted(value)}`);
  }
  if (query.unassigned) words.push('--unassigned');
  return words.join(' ');
}

/** Returns the address of the current view with some changes. @type {(changes: Query) => string} */
const viewWith = changes => link([], { ...addressQuery(), to: '', ...changes });

/**
 * Returns the attributes of a link to such a view. A search may change the address before the link is drawn again.
 * @type {(changes: Query) => {href: string, onclick: (this: HTMLAnchorElement) => void}}
 */
export const toView = changes => ({
  href: viewWith(changes),
  onclick() {
    this.href = viewWith(changes);
  },
});

/** @type {(label: string, key: string, value: string, options: Option[], changesOf: (value: string) => Query) => HTMLElement} */
function menu(label, key, value, options, changesOf) {
  const all = new Map(options);
  if (!all.has(value)) all.set(value, key === 'since' && Date.parse(value) ? `Since ${moment(value)}` : value);
  const items = [...all].map(([each, text]) => h('option', { value: each, selected: each === value }, visible(text)));
  const select = h('select', { name: key, 'aria-label': label, 'data-own': key }, items);
  select.onchange = () => location.assign(viewWith(changesOf(select.value)));
  /** The element stays, since it may be open or have the focus. @type {(next: HTMLSelectElement) => void} */
  select.adopt = next => {
    const wanted = next.value;
    if (!select.isEqualNode(next)) select.replaceChildren(...next.options);
    if (select.value !== wanted) select.value = wanted;
  };
  return select;
}

/** A name follows an @, so that no owner can be taken for nobody. @type {(query: Query, owners: string[]) => HTMLElement} */
function ownerMenu({ owner, unassigned }, owners) {
  /** @type {Option[]} */
  const named = [...owners, owner].filter(Boolean).map(each => [`@${each}`, each]);
  const unnamed = unassigned ? 'nobody' : '';
  /** @type {(value: string) => Query} */
  const changesOf = value => (value === 'nobody' ? { owner: '', unassigned: '1' } : { owner: value.slice(1), unassigned: '' });
  return menu('Owner', 'by-owner', owner ? `@${owner}` : unnamed, [['', 'All owners'], ['nobody', 'No owner'], ...named], changesOf);
}

/** @type {(text: string) => HTMLElement} */
function searchField(text) {
  const label = 'Search titles, rules, owners and notes';
  const input = h('input', { type: 'search', id: 'search', value: text, placeholder: label, 'aria-label': label });
  Object.assign(input, { maxLength: longestSearch, autocomplete: 'off', spellcheck: false });
  const form = h('form.search', { role: 'search', 'data-own': 'search' }, input, h('kbd', { 'aria-hidden': 'true' }, 'f'));
  let typing = 0;
  const search = () => {
    clearTimeout(typing);
    typing = 0;
    if (/^#\/\w/.test(location.hash)) return; // another page has been asked for meanwhile
    const address = viewWith({ q: input.value });
    const refines = addressQuery().q; // the Back button undoes a search, and not each letter
    if (refines) location.replace(address);
    else location.assign(address);
  };
  input.oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(search, typingPause);
  };
  /** @type {(event: SubmitEvent) => void} */
  form.onsubmit = event => {
    event.preventDefault();
    search();
    input.blur();
  };
  form.adopt = () => {
    const wanted = addressQuery().q ?? '';
    if (!typing && input.value !== wanted) input.value = wanted;
  };
  return form;
}

/** Counts the entries that fit the other filters, and are in a state of the address. @type {(facets: Facets, state: string) => number} */
export function countIn(facets, state) {
  const states = state === 'all' ? [...unsettled, 'known', 'fixed'] : statesOf({ state });
  return states.reduce((sum, each) => sum + (facets.states[each] ?? 0), 0);
}

/** @type {(query: Query, facets: Facets) => HTMLElement[]} */
function stateLinks({ state: current = '' }, facets) {
  const texts = { '': 'Open or back', back: 'Back', open: 'Open', known: 'Known', fixed: 'Fixed', all: 'All' };
  const offered = Object.entries(texts).filter(([state]) => state !== 'open' || current === 'open');
  return offered.map(([state, text]) => {
    const attributes = { ...toView({ state }), 'aria-current': state === current && 'true' };
    return h('a', attributes, text, h('small', number(countIn(facets, state))));
  });
}

/** Returns the controls of a view. @type {(query: Query, facets: Facets, specs: string[]) => HTMLElement[]} */
export function filters(query, facets, specs) {
  /** @type {(label: string, key: string, none: string, options: Option[]) => HTMLElement} */
  const choice = (label, key, none, options) => menu(label, key, query[key] ?? '', [['', none], ...options], value => ({ [key]: value }));
  /** @type {Option[]} */
  const specOptions = specs.map(spec => [spec, spec]);
  const removal = { ...toView({ until: '' }), 'aria-current': 'true', title: 'Remove this filter' };
  const until = query.until ? h('a', removal, 'Until ', name(query.until), ' ✕') : null;
  const sort = h('label.sort', { 'data-key': 'sort' }, h('span', 'Sort'), choice('Sort', 'sort', 'Worst', Object.entries(sorts)));
  return [
    h(
      'div.menus',
      searchField(query.q ?? ''),
      choice('Specification', 'spec', 'All specifications', specOptions),
      ownerMenu(query, facets.owners),
      choice('Kind', 'kind', 'All kinds', Object.entries(kinds)),
      choice('Time', 'since', 'All time', Object.entries(times)),
    ),
    h('div.filters', stateLinks(query, facets), until, sort),
  ];
}
