// The list of deviations, with what was checked and what was not.

import { h, name } from '../dom.js';
import { api, settings } from '../api.js';
import { ago, count, moment, number } from '../format.js';
import { change, command, consequences, empty, headline, instanceLink, lastViews, link, specLink, table } from '../parts.js';
import { allBlindSpots, blindSpots, course, firstOf, headlineOf, isPossible, lastDecision, lastOf, linkTo, lookOf, lookOfAll, missing, nearbyLosses, possibleList, stateOf, titleOf, upgrade } from '../deviations.js';
import { commandOf, countIn, filters, requestOf, toView } from '../filters.js';
import { boxOf, boxOfAll, holdStill, selectionBar } from '../selection.js';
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
  const facets = found.facets ?? { states: found.summary, owners: [] }; // a server of an earlier release has none
  return { ...found, facets, changes, specs: all?.namespaces.find(n => n.name === settings.namespace)?.specs };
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

function possible(found) {
  const all = allBlindSpots(found).filter(isPossible);
  return all.length ? h('section', { 'data-key': 'possible' }, h('h2', null, 'Possible deviations', h('small', null, number(all.length))), some(all, possibleList)) : null;
}

function notChecked(found) {
  const all = allBlindSpots(found).filter(b => !isPossible(b));
  return all.length ? h('section', { 'data-key': 'blind' }, h('h2', null, 'Not checked'), some(all, blindSpots)) : null;
}

const beside = (found, checked) => h('aside', null,
  notChecked(found),
  checked.length ? h('section', { 'data-key': 'checked' }, h('h2', null, 'Checked'), some(checked, checkedList)) : null,
  found.accounts?.length ? h('section', { 'data-key': 'accounts' }, h('h2', null, 'Received'), some(found.accounts, accountList)) : null,
  found.changes.length ? h('section', { 'data-key': 'changes' }, h('h2', null, 'Who changed what'), h('ul.changes', null, found.changes.map(c => change(c)))) : null);

function row(d, periods) {
  const title = titleOf(d);
  const owner = d.triage?.owner;
  const about = [d.spec && h('a', { href: specLink(d.spec) }, name(d.spec)), d.rule_title && name(d.rule), firstOf(d) && `since ${moment(firstOf(d))}`, d.id];
  return {
    key: d.id, class: lookOf(d),
    cells: [
      boxOf(d, title.textContent), d.left ? '?' : stateOf(d),
      [h('a.main', { href: linkTo(d) }, title), h('small', about.filter(Boolean).map((part, i) => [i ? ' · ' : null, part])),
        d.left ? h('small.unknown', 'It has left this view. Somebody may have marked or assigned it.') : null,
        d.consequences ? h('small', consequences(d, 1)) : null,
        d.triage?.state ? h('small.decided', lastDecision(d.triage, d.state)) : null,
        d.advice ? h('small', name(d.advice)) : null,
        ...nearbyLosses(d, 'small')],
      owner ? h('a', toView({ owner, unassigned: '' }), name(owner)) : null,
      course(d, periods), number(d.count),
      [ago(lastOf(d)), d.last_instance ? h('small', h('a', { href: instanceLink(d.last_instance) }, name(d.last_instance))) : null],
    ],
  };
}

// none says why the list is empty, and where else to look.
function none({ failures, summary, facets }, query) {
  if (failures.length) return 'The shards that answered have none to list here.';
  if (summary.nothing_checked) return 'There is nothing to list.';
  const others = countIn(facets, 'all');
  return ['The list has none that match these filters. ',
    others ? h('a', toView({ state: 'all' }), `Show ${number(others)} in other states`) : null,
    !others && query.q ? h('a', { href: link(['instances'], { q: query.q.trim() }) }, 'Find an instance with this text') : null];
}

function rows(found, query) {
  const { periods, facets } = found;
  const list = holdStill(found.list);
  if (!list.length) return h('p.quiet.none', none(found, query));
  const chart = query.since ? 'Received' : query.until ? 'Received that day' : 'Received, 24 h';
  const columns = [[boxOfAll(list), 'box'], ['State', 'brief'], ['Deviation'], ['Owner', 'owned'], [chart, 'brief.chart'], ['Times', 'number.brief'], ['Last', 'brief']];
  const more = limitOf(query) < most ? h('a', toView({ to: Math.min(most, 4 * limitOf(query)) }), 'Show more') : 'Search or filter to see others.';
  return [h('div.deviations', { 'data-key': 'rows' }, table(columns, list.map(d => row(d, periods)))),
    found.list_truncated ? h('p.further', `These are the first ${number(list.length)} of ${number(countIn(facets, query.state))}. `, more) : null];
}

export function view(found, { query }) {
  const well = latest.status && health(latest.status);
  const aside = well && h(`a.aside${well.kind ? '.' + well.kind : ''}`, { href: link(['cluster']) }, h('b', null, well.kind ? `✕ ${well.title}` : '✓ Cluster healthy'), h('span', null, well.line));
  const top = [headline(lookOfAll(found), headlineOf(found), null, aside), missing(found)];
  if (!found.summary) return h('div', null, top, upgrade());
  const checked = found.checked.filter(c => c.spec);
  if (!checked.length && found.summary.nothing_checked && !found.blind_spots.length && !query.spec) {
    return h('div', null, top,
      empty('Begin with one of these', h('code', null, 'spex spec apply order.yaml'), ' applies a specification that you wrote, and ', h('code', null, 'spex spec discover log.csv'), ' makes one from a log of events.'),
      command('spex spec list'));
  }
  const controls = filters(query, found.facets, found.specs ?? checked.map(c => c.spec));
  return h('div', null, top,
    h('div.split.list', { 'data-key': 'list' }, h('div', null, controls, rows(found, query), selectionBar(), possible(found)), beside(found, checked)),
    command(commandOf(query)));
}
