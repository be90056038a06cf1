// Find an instance, or those that wait or deviate.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { ago, moment, number } from '../format.js';
import { command, empty, headline, instanceLink, link, quoted, specLink, styleOf, table } from '../parts.js';
import { atLeast, byState, loadCounts, sumOf } from '../counts.js';
import { findingsOf, violates } from '../rules.js';

export const title = 'Instances';
const page = 50, shownStates = 16;

// where returns the expression for the filters of the address.
function where(q) {
  return [q.off && 'off_model', q.rules && 'size(broken_rules + overdue_rules) > 0', q.overdue && 'overdue', q.where && `(${q.where})`,
    q.q && `id.contains(${JSON.stringify(q.q)})`].filter(Boolean).join(' && ');
}

export async function load({ query }, signal) {
  const order = query.by === 'id' ? {} : { order: 'INSTANCE_ORDER_UPDATED', paged: true };
  const fields = {
    spec: query.spec, state: query.state, where: where(query), stuck_nanos: query.waits ? 3600e9 : '',
    page_size: Number(query.to) || page, page_token: query.after, ...order,
  };
  const [found, specs, counts] = await Promise.all([
    api.instances(fields, signal),
    api.specifications({ page_size: 12, order: 'SPECIFICATION_ORDER_APPLIED', without_deviations: true }, signal),
    loadCounts(query.spec, signal),
  ]);
  // No index knows the middle of an identifier. One knows its beginning, also where the search has not come yet.
  if (query.q && !query.after && found.next_page_token && found.instances.length < fields.page_size) {
    const begun = await api.instances({ ...fields, id_prefix: query.q }, signal), have = new Set(found.instances.map(i => i.id));
    return { ...found, early: true, instances: [...found.instances, ...begun.instances.filter(i => !have.has(i.id))], specs: specs.specifications, counts };
  }
  return { ...found, specs: specs.specifications, counts };
}

// counted returns the field of the counts that says how many instances the filters select, or '' if none does.
const counted = q => q.where || q.q || q.rules || q.waits || q.off && q.overdue ? '' : q.off ? 'off_model' : q.overdue ? 'overdue' : 'instances';

// filter is a link that sets or clears a filter. Where the counts tell, it says how many instances there are with it.
function filter(query, counts, text, key, value) {
  const chosen = { ...query, [key]: value }, field = counts && !counts.absent && counted(chosen);
  return h('a', { href: link(['instances'], { ...query, after: '', [key]: query[key] === value ? '' : value }), 'aria-current': query[key] === value ? 'true' : null }, name(text),
    field ? h('small', null, atLeast(sumOf(counts.states.filter(s => !chosen.state || s.state === chosen.state), field), counts)) : null);
}

// stateFilters offers the fullest states, and the one that is chosen.
function stateFilters(query, counts) {
  const all = byState(counts.states, counted(query) || 'instances').map(([state]) => state), shown = all.slice(0, shownStates);
  if (query.state && !shown.includes(query.state)) shown.push(query.state);
  const more = all.filter(state => !shown.includes(state)).length;
  return shown.length ? h('div.filters.states', { role: 'group', 'aria-label': 'States' }, h('span.quiet', null, 'In state'), shown.map(state => filter(query, counts, state, 'state', state)),
    more ? h('span.quiet', null, `and ${number(more)} more`) : null) : null;
}

// further leads to the next page. A search that finds little ends its page before that is full.
function further({ instances, early, next_page_token: next, reached_time: reached }, query) {
  if (!next) return null;
  const full = !early && instances.length >= (Number(query.to) || page);
  return h('p.further', null, full ? null : [h('b', null, 'The search stopped early'), reached ? `, back at ${moment(reached)}` : null, ': more instances may match. '],
    h('a', { href: link(['instances'], { ...query, after: next }) }, full ? 'Next page' : 'Search further'));
}

export function view(data, { query }) {
  const { instances, specs, counts, failures, next_page_token: next } = data, byID = query.by === 'id';
  const flag = (text, key) => filter(query, counts, text, key, '1');
  const expression = h('input', { name: 'where', value: query.where || '', placeholder: 'an expression, for example: seq > 10 && meta["customer"] == "acme"', 'aria-label': 'Filter by an expression', spellcheck: 'false' });
  const flags = [query.spec && `--spec ${quoted(query.spec)}`, query.state && `--state ${quoted(query.state)}`, where(query) && `--where ${quoted(where(query))}`, query.waits && '--stuck 1h'].filter(Boolean).join(' ');
  const other = h('a', { href: link(['instances'], { ...query, by: byID ? '' : 'id', after: '' }) }, byID ? 'Those with the newest steps first' : 'By identifier');
  return h('div', null, headline('', 'Instances', [byID ? 'By identifier. ' : 'Those with the newest steps first. ', other]),
    h('div.filters', null, specs.map(s => filter(query, null, s.name, 'spec', s.name)), flag('Took a deviating step', 'off'), flag('Broke a rule or deadline', 'rules'), flag('Overdue', 'overdue'), flag('Waits for more than an hour', 'waits'),
      query.q ? filter(query, null, `…${query.q}…`, 'q', query.q) : null),
    stateFilters(query, counts),
    h('form.expression', { onsubmit: e => { e.preventDefault(); location.hash = link(['instances'], { ...query, after: '', where: expression.value }).slice(1); } }, expression, h('button', null, 'Filter')),
    failures.length ? h('p.violates', null, `${failures.length} shards do not answer: their instances are missing here.`) : null,
    instances.length ? table([['Instance'], ['State'], ['Specification', 'wide'], ['Steps', 'number'], ['Began', 'wide'], ['Last step']], instances.map(i => ({
      key: i.id, class: styleOf(i) || violates(i) ? 'odd' : '',
      cells: [[h('a.main', { href: instanceLink(i.id) }, name(i.id)), findingsOf(i)],
        i.state ? name(i.state) : h('i', null, 'waits to begin'), i.spec ? h('a', { href: specLink(i.spec) }, name(i.spec)) : '', i.seq, moment(i.created_at), ago(i.updated_at)],
    }))) : next || query.after ? h('p', null, 'None on this page.') : flags ? empty('No instance matches', 'Remove a filter, or ', h('a', { href: link(['instances']) }, 'show all'), '.')
      : empty('No instance yet', h('code', null, `spex instance init ${specs.length ? quoted(specs[0].name) : 'order'} order-1`), ' begins one.'),
    further(data, query),
    command(`spex instance list ${byID ? '' : '--sort updated '}${flags}`.trim()));
}
