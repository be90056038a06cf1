// All specifications of a namespace, a page at a time.

import { h, name, visible } from '../dom.js';
import { api } from '../api.js';
import { ago, count, number } from '../format.js';
import { command, empty, headline, link, specLink, table } from '../parts.js';
import { violations } from '../rules.js';
import { modeOf } from './overview.js';

export const title = 'Specifications';
const page = 50;

export async function load({ query }, signal) {
  const [specs, { rules }] = await Promise.all([api.specifications({
    contains: query.q, page_size: Math.min(1000, Number(query.to) || page), order: query.sort === 'name' ? '' : 'SPECIFICATION_ORDER_DEVIATIONS',
  }, signal), api.deviations({ limit: 1 }, signal)]);
  return { ...specs, violated: rules.filter(violations).map(r => r.spec) };
}

let typing = 0;

export function view({ specifications: all, total, deviating, violated }, { query }) {
  const rulesOf = Map.groupBy(violated, spec => spec);
  const sort = (key, text) => h('a', { href: link(['specifications'], { q: query.q, sort: key }), 'aria-current': (query.sort || '') === key ? 'true' : null }, text);
  return h('div', null, headline('', query.q ? `${count(total, 'specification')} with “${visible(query.q)}”` : count(total, 'specification'), deviating ? `${number(deviating)} with deviations to review.` : total ? 'None has deviations to review.' : ''),
    total || query.q ? h('div.filters', null, h('input.filter', { type: 'search', placeholder: 'Filter by name', 'aria-label': 'Filter by name', value: query.q || '', oninput: e => {
      const q = e.target.value;
      clearTimeout(typing);
      typing = setTimeout(() => { location.replace(link(['specifications'], { sort: query.sort, q })); }, 250);
    } }), sort('', 'Deviations first'), sort('name', 'By name')) : null,
    all.length ? table([['Name'], ['Version', 'number'], ['States', 'number.wide'], ['Steps', 'number.wide'], ['Model'], ['To review', 'number'], ['Violated rules', 'number'], ['Applied', 'wide']], all.map(s => ({
      key: s.name, class: s.model?.deviations || rulesOf.has(s.name) ? 'odd' : '',
      cells: [h('a.main', { href: specLink(s.name) }, name(s.name)), s.version, number(s.states), number(s.transitions), modeOf(s.model), s.model?.deviations ? number(s.model.deviations) : '',
        rulesOf.get(s.name)?.length, [ago(s.applied_at), s.applied_by && s.applied_by !== 'anonymous' ? h('small', null, 'by ', name(s.applied_by.replace(/^[a-z]+:/, ''))) : null]],
    }))) : empty(query.q ? 'No specification has this name' : 'No specification yet', h('code', null, 'spex spec apply order.yaml'), ' applies one.'),
    total > all.length && all.length < 1000 ? h('p', null, h('a', { href: link(['specifications'], { ...query, to: all.length * 4 }) }, `Show more of ${number(total)}`)) : null,
    command('spex spec list'));
}
