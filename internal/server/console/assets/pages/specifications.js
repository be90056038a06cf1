// All specifications of a namespace, a page at a time.

import { h, name, visible } from '../dom.js';
import { api } from '../api.js';
import { ago, count, number } from '../format.js';
import { atLeast } from '../counts.js';
import { command, empty, headline, link, mark, specLink, table } from '../parts.js';
import { headlineOf, lookOfAll, missing, unsettled, worstFirst } from '../deviations.js';
import { isPossible } from '../unchecked.js';

export const title = 'Specifications';
const page = 50;

export async function load({ query }, signal) {
  const [specs, found] = await Promise.all([api.specifications({
    contains: query.q, page_size: Math.min(1000, Number(query.to) || page), order: query.sort === 'name' ? '' : 'SPECIFICATION_ORDER_DEVIATIONS',
    without_deviations: query.sort === 'name',
  }, signal), api.deviations({ ...worstFirst, states: unsettled, limit: 1000 }, signal)]);
  return { ...specs, found };
}

let typing = 0;

/** Says how many of the entries of a specification are proved, possible or unchecked. @type {(deviations?: object[], doubts?: object[]) => unknown[]} */
function breakdown(deviations = [], doubts = []) {
  const possible = doubts.filter(isPossible).length, unchecked = doubts.length - possible;
  const parts = [
    deviations.length && count(deviations.length, 'deviation'),
    possible && mark('possible', count(possible, 'possible deviation'), null),
    unchecked && h('span.quiet', `${number(unchecked)} not checked`),
  ];
  return parts.filter(Boolean).map((part, i) => [i ? ', ' : null, part]);
}

export function view({ specifications: all, total, found }, { query }) {
  const open = Map.groupBy(found.list, d => d.spec), doubts = Map.groupBy(found.blind_spots, b => b.spec), partial = found.list_truncated || found.failures.length > 0;
  const rows = query.sort === 'name' ? all : all.toSorted((a, b) => open.has(b.name) - open.has(a.name) || doubts.has(b.name) - doubts.has(a.name));
  const openOf = spec => {
    const n = (open.get(spec)?.length ?? 0) + (doubts.get(spec)?.length ?? 0);
    return n ? h('a', { href: link([], { spec }) }, atLeast(n, { partial })) : partial ? '?' : '';
  };
  const sort = (key, text) => h('a', { href: link(['specifications'], { q: query.q, sort: key }), 'aria-current': (query.sort || '') === key ? 'true' : null }, text);
  return h('div', null, headline(total ? lookOfAll(found) : '', query.q ? `${count(total, 'specification')} with “${visible(query.q)}”` : count(total, 'specification'), total ? headlineOf(found) : ''), missing(found),
    total || query.q ? h('div.filters', null, h('input.filter', { type: 'search', placeholder: 'Filter by name', 'aria-label': 'Filter by name', value: query.q || '', oninput: e => {
      const q = e.target.value;
      clearTimeout(typing);
      typing = setTimeout(() => { location.replace(link(['specifications'], { sort: query.sort, q })); }, 250);
    } }), sort('', 'Deviations first'), sort('name', 'By name')) : null,
    all.length ? table([['Name'], ['Version', 'number'], ['States', 'number.wide'], ['Transitions', 'number.wide'], ['Open or back', 'number'], ['Of these'], ['Applied', 'wide']], rows.map(s => ({
      key: s.name, class: open.has(s.name) ? 'odd' : '',
      cells: [h('a.main', { href: specLink(s.name) }, name(s.name)), s.version, number(s.states), number(s.transitions), openOf(s.name),
        breakdown(open.get(s.name), doubts.get(s.name)), [ago(s.applied_at), s.applied_by && s.applied_by !== 'anonymous' ? h('small', null, 'by ', name(s.applied_by.replace(/^[a-z]+:/, ''))) : null]],
    }))) : empty(query.q ? 'No specification has this name' : 'No specification yet', h('code', null, 'spex spec apply order.yaml'), ' applies one.'),
    total > all.length && all.length < 1000 ? h('p', null, h('a', { href: link(['specifications'], { ...query, to: all.length * 4 }) }, `Show more of ${number(total)}`)) : null,
    command('spex spec list'));
}
