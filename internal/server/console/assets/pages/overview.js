// The list of deviations, with what was checked and what was not.

import { h, name } from '../dom.js';
import { api, settings } from '../api.js';
import { ago, count, number } from '../format.js';
import { change, command, empty, headline, lastViews, link, specLink } from '../parts.js';
import { headlineOf, lookOfAll, missing } from '../deviations.js';
import { commandOf, countIn, filters, requestOf, toView, withDoubts } from '../filters.js';
import { entryTable } from '../rows.js';
import { holdStill, selectionBar } from '../selection.js';
import { health, latest } from './cluster.js';

const page = 50, most = 1000, shownBeside = 8;

export const title = 'Deviations';

const limitOf = ({ to }) => Math.min(most, Number(to) || page);

export async function load({ query }, signal) {
  latest.ask(signal); // a lost node takes its time: the page does not wait for it
  const [found, { changes }, all] = await Promise.all([
    api.deviations({ ...requestOf(query), limit: limitOf(query) }, signal),
    api.changes({ limit: 6 }, signal).catch(() => ({ changes: [] })),
    query.spec ? api.namespaces().catch(() => null) : null, // the list of one specification does not name the others
  ]);
  lastViews.set(settings.namespace, query);
  return { ...found, changes, specs: all?.namespaces.find(n => n.name === settings.namespace)?.specs };
}

// some shows the first items of a list, and the others on demand.
const some = (items, show) => [show(items.slice(0, shownBeside)),
  items.length > shownBeside ? h('details', null, h('summary', null, `${number(items.length - shownBeside)} more`), show(items.slice(shownBeside))) : null];

const checkedList = all => h('ul.notes', null, all.map(c => h('li', { 'data-key': c.spec }, h('a', { href: specLink(c.spec) }, name(c.spec)), `: ${count(c.steps, 'step')}`,
  h('small', null, count(c.instances, 'instance'), c.last_step_time ? [', last step ', ago(c.last_step_time)] : null))));

const reasons = counts => Object.keys(counts).length ? ` (${Object.entries(counts).map(([reason, n]) => `${number(n)} ${reason}`).join(', ')})` : '';

const accountList = all => h('ul.notes', null, all.map(a => h('li', { 'data-key': `${a.spec} ${a.reporter}` },
  name(a.spec || 'Any specification'), `: ${number(a.received)} from `, name(a.reporter),
  h('small', null, `${number(a.judged)} judged, ${number(a.ignored)} ignored${reasons(a.ignored_reasons)}, ${number(a.unchecked)} unchecked${reasons(a.unchecked_reasons)}`))));

const beside = (found, checked) => h('aside', null,
  checked.length ? h('section', { 'data-key': 'checked' }, h('h2', null, 'Checked'), some(checked, checkedList)) : null,
  found.accounts.length ? h('section', { 'data-key': 'accounts' }, h('h2', null, 'Received'), some(found.accounts, accountList)) : null,
  found.changes.length ? h('section', { 'data-key': 'changes' }, h('h2', null, 'Who changed what'), h('ul.changes', null, found.changes.map(c => change(c)))) : null);

// none says why the list is empty, and where else to look.
function none({ failures, summary }, facets, query) {
  if (failures.length) return 'The shards that answered have none to list here.';
  const others = countIn(facets, 'all');
  if (summary.nothing_checked && !others) return 'There is nothing to list.';
  return ['The list has none that match these filters. ',
    others ? h('a', toView({ state: 'all' }), `Show ${number(others)} in other states`) : null,
    !others && query.q ? h('a', { href: link(['instances'], { q: query.q.trim() }) }, 'Find an instance with this text') : null];
}

function rows(found, { doubts, facets }, query) {
  const limit = limitOf(query);
  const entries = holdStill([...found.list, ...doubts.slice(0, limit)]);
  if (!entries.length) return h('p.quiet.none', none(found, facets, query));
  const chart = query.since ? 'Received' : query.until ? 'Received that day' : 'Received, 24 h';
  const further = (shown, all) => h('p.further', `These are the first ${number(shown)} of ${number(all)}. `,
    limit < most ? h('a', toView({ to: Math.min(most, 4 * limit) }), 'Show more') : 'Search or filter to see others.');
  const moreDeviations = found.list_truncated ? further(found.list.length, countIn(found.facets, query.state)) : null;
  return [entryTable(entries, { periods: found.periods, chart, selectable: true, moreDeviations }), doubts.length > limit ? further(limit, doubts.length) : null];
}

/** The headline begins with the deviations. What follows may be long, so it is smaller. @type {(found: object) => unknown} */
function twoLevels(found) {
  const [first, ...rest] = found.summary.headline.split('; ');
  return rest.length ? [name(first), h('span.hidden', '; '), h('span.rest', name(rest.join('; ')))] : headlineOf(found);
}

export function view(found, { query }) {
  const well = latest.status && health(latest.status);
  const aside = well && h(`a.aside${well.kind ? '.' + well.kind : ''}`, { href: link(['cluster']) }, h('b', null, well.kind ? `✕ ${well.title}` : '✓ Cluster healthy'), h('span', null, well.line));
  const top = [headline(lookOfAll(found), twoLevels(found), null, aside), missing(found)];
  const checked = found.checked.filter(c => c.spec);
  if (!checked.length && found.summary.nothing_checked && !found.blind_spots.length && !query.spec) {
    return h('div', null, top,
      empty('Begin with one of these', h('code', null, 'spex spec apply order.yaml'), ' applies a specification that you wrote, and ', h('code', null, 'spex spec discover log.csv'), ' makes one from a log of events.'),
      command('spex spec list'));
  }
  const shown = withDoubts(found, query);
  const controls = filters(query, shown.facets, found.specs ?? checked.map(c => c.spec));
  return h('div', null, top,
    h('div.split.list', { 'data-key': 'list' }, h('div', null, controls, rows(found, shown, query), selectionBar()), beside(found, checked)),
    command(commandOf(query)));
}
