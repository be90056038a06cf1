// Find an instance, or those that wait or deviate.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { ago, count, moment } from '../format.js';
import { command, empty, headline, instanceLink, link, mark, quoted, specLink, styleOf, table } from '../parts.js';
import { ruleMark } from '../rules.js';

export const title = 'Instances';
const page = 50;

// where returns the expression for the filters of the address.
function where(q) {
  const text = value => JSON.stringify(value);
  return [q.state && `state == ${text(q.state)}`, q.off && 'off_model', q.rules && 'size(broken_rules + overdue_rules) > 0', q.overdue && 'overdue', q.where && `(${q.where})`].filter(Boolean).join(' && ');
}

// The newest ones are found by a look at all. Where that takes too long, a list by identifier has pages.
export async function load({ query }, signal) {
  const order = query.by === 'id' ? { page_token: query.after } : { order: 'INSTANCE_ORDER_UPDATED' };
  const fields = { spec: query.spec, id_prefix: query.q, where: where(query), page_size: Number(query.to) || page, stuck_nanos: query.waits ? 3600e9 : '', ...order };
  const [found, specs] = await Promise.all([api.instances(fields, signal), api.specifications({ page_size: 12, order: 'SPECIFICATION_ORDER_APPLIED' }, signal)]);
  return { ...found, specs: specs.specifications };
}

// instead returns what a reader can do if the server refuses to look at all instances.
export const instead = ({ query }, problem) => problem.reason === 'LIMIT_EXCEEDED' && query.by !== 'id'
  ? h('a', { href: link(['instances'], { ...query, to: '', by: 'id' }) }, 'List them by identifier, in pages') : null;

const findings = i => ['broken', 'overdue', 'unchecked'].map(word => i[`${word}_rules`].length ? h('small', null, ruleMark(word), ': ', name(i[`${word}_rules`].join(', '))) : null);

export function view({ instances, specs, failures, next_page_token: next }, { query }) {
  const to = Number(query.to) || page, paged = query.by === 'id';
  const filter = (text, key, value) => h('a', { href: link(['instances'], { ...query, to: '', after: '', [key]: query[key] === value ? '' : value }), 'aria-current': query[key] === value ? 'true' : null }, name(text));
  const expression = h('input', { name: 'where', value: query.where || '', placeholder: 'an expression, for example: seq > 10 && meta["customer"] == "acme"', 'aria-label': 'Filter by an expression', spellcheck: 'false' });
  const flags = [query.spec && `--spec ${quoted(query.spec)}`, query.q && `--prefix ${quoted(query.q)}`, where(query) && `--where ${quoted(where(query))}`, query.waits && '--stuck 1h'].filter(Boolean).join(' ');
  return h('div', null, headline('', 'Instances', paged ? ['By identifier. ', h('a', { href: link(['instances'], { ...query, by: '', after: '' }) }, 'Those with the newest steps first')] : 'Those with the newest steps first.'),
    h('div.filters', null, specs.map(s => filter(s.name, 'spec', s.name)), filter('Left the model', 'off', '1'), filter('Violated a rule', 'rules', '1'), filter('Overdue', 'overdue', '1'), filter('Waits for more than an hour', 'waits', '1'),
      query.state ? filter(`in ${query.state}`, 'state', query.state) : null, query.q ? filter(`${query.q}…`, 'q', query.q) : null),
    h('form.expression', { onsubmit: e => { e.preventDefault(); location.hash = link(['instances'], { ...query, to: '', after: '', where: expression.value }).slice(1); } }, expression, h('button', null, 'Filter')),
    failures?.length ? h('p.violates', null, `${failures.length} shards do not answer: their instances are missing here.`) : null,
    instances.length ? table([['Instance'], ['State'], ['Specification', 'wide'], ['Steps', 'number'], ['Began', 'wide'], ['Last step']], instances.map(i => ({
      key: i.id, class: styleOf(i) || i.lost || i.overdue_rules.length ? 'odd' : '',
      cells: [[h('a.main', { href: instanceLink(i.id) }, name(i.id)), styleOf(i) ? h('small', null, mark(styleOf(i))) : null, i.lost ? h('small.violates', null, count(i.lost, 'lost step')) : null, findings(i)],
        i.state ? name(i.state) : h('i', null, 'waits to begin'), i.spec ? h('a', { href: specLink(i.spec) }, name(i.spec)) : '', i.seq, moment(i.created_at), ago(i.updated_at)],
    }))) : paged && (next || query.after) ? h('p', null, 'None on this page.') : flags || query.after ? empty('No instance matches', 'Remove a filter, or ', h('a', { href: link(['instances']) }, 'show all'), '.')
      : empty('No instance yet', h('code', null, `spex instance init ${specs.length ? quoted(specs[0].name) : 'order'} order-1`), ' begins one.'),
    paged ? next ? h('p', null, h('a', { href: link(['instances'], { ...query, after: next }) }, 'Next page')) : null : instances.length >= to && to < 1000 ? h('p', null, h('a', { href: link(['instances'], { ...query, to: Math.min(1000, to * 4) }) }, 'Show more')) : null,
    command(`spex instance list ${paged ? '' : '--sort updated '}${flags}`.trim()));
}
