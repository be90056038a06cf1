// Where the traffic of a specification goes, what never happened, and what deviates.

import { h, name } from '../dom.js';
import { aboutVersion, api } from '../api.js';
import { count, number } from '../format.js';
import { graph, keyOf, legend } from '../graph.js';
import { many, moves } from '../charts.js';
import { change, command, headline, link, quoted, step } from '../parts.js';
import { countBadges, countsNote, loadCounts } from '../counts.js';
import { headlineOf, linkTo, lookOfAll, missing, stateOf, titleOf, worstFirst } from '../deviations.js';
import { entryTable } from '../rows.js';
import { ruleLink, violations } from '../rules.js';
import { doubtsIn } from '../unchecked.js';

export const title = ({ path }) => path[1];
const shownDeviations = 200;

export async function load({ path, query }, signal) {
  const spec = path[1], asked = { spec, order: worstFirst.order, limit: shownDeviations };
  const [model, steps, changes, counts] = await Promise.all([
    api.model(spec, query.version, signal), api.deviations({ ...asked, spec_version: query.version }, signal),
    api.changes({ subject: spec, limit: 20 }, signal).catch(() => ({ changes: [] })), loadCounts(spec, signal),
  ]);
  // The state of a deviation is about all versions.
  const [found, { learned, stays }] = await Promise.all([
    query.version ? api.deviations({ ...asked, only_list: true }, signal) : steps,
    aboutVersion(spec, model.info.spec_version, signal),
  ]);
  const own = list => list.filter(one => one.spec_version === model.info.spec_version);
  return {
    model, learned, stays, found, counts, changes: changes.changes, rules: own(steps.rules), deviations: own(steps.deviations),
  };
}

const modeOf = info => ({ SEALED: 'sealed', LEARNING: 'learning', SEALING: 'being sealed' })[info.mode.replace('MODEL_MODE_', '')] || 'none';

const item = (href, content, n, sign = null) => h('li', { 'data-key': href + content.textContent }, sign, href ? h('a', { href }, content) : content, h('span', null, n));

const ruleItem = r => item(ruleLink(r.spec, r.spec_version, r.rule.name), name(r.rule_title || r.rule.name),
  [[r.counts.passed, 'passed'], [violations(r), r.rule.expect.length ? 'overdue' : 'broken'], [r.counts.unchecked, 'unchecked']].filter(([n], i) => !i || Number(n)).map(([n, word]) => `${number(n)} ${word}`).join(', '));

const stayItem = ({ part, actions, states }) => item('', h('span.step', null, h('b', null, name(actions.join(', '))),
  ' in ', states === 'any' ? 'any state' : name(states.join(', ')), part ? [' of ', name(part)] : null), '');

function listed(heading, items, open, total = items.length) {
  return total === 0 ? null : h('details', { 'data-key': heading, open }, h('summary', null, heading, h('small', null, number(total))), h('ul.steps', null, items.slice(0, 200)),
    total > 200 ? h('p.quiet', null, `and ${number(total - 200)} more`) : null);
}

const sentence = {
  all: g => g.total > many ? `All ${g.total} kinds of steps. Double-click a place to enlarge it.` : '',
  main: g => `${g.shown} of ${g.total} kinds of steps, with ${Math.floor(100 * g.share)} % of all steps. Double-click a place to enlarge it.`,
  deviations: g => `The deviations, how instances get there, and what follows most often: ${g.shown} of ${g.total} kinds of steps. Double-click a place to enlarge it.`,
};

export function view({ model, learned, stays, found, rules, counts, deviations, changes }, { path, query }) {
  const spec = path[1], { info } = model;
  const undrawn = m => m.mark === 'never' && m.from === m.to && stays.some(s => s.actions.includes(m.action)); // as the server leaves them out
  const all = moves(model, deviations).filter(m => !undrawn(m));
  const views = all.length > many;
  const mode = views ? query.view || 'main' : 'all';
  const fields = { spec_version: info.spec_version, view: { main: 'GRAPH_VIEW_MAIN', deviations: 'GRAPH_VIEW_DEVIATIONS' }[mode] };
  const said = h('p.quiet', { 'data-own': keyOf(spec, fields, all) });
  const choice = (key, text) => h('a', { href: link(['specifications', spec], { version: query.version, view: key }), 'aria-current': mode === key ? 'true' : null }, text);
  const notFixed = entry => entry.state !== 'fixed';
  const s = found.summary, list = found.list.filter(notFixed), doubts = doubtsIn(found, {}).filter(notFixed);
  // What a sealed model did not have may have happened since.
  const taken = new Set(deviations.map(d => JSON.stringify(d.transition))), unseen = (model.coverage?.unseen || []).filter(t => !taken.has(JSON.stringify(t)));
  const grade = info.equivalent ? ', and allows the same as the specification' : '';
  return h('div', null, h('p.crumbs', null, h('a', { href: link(['specifications']) }, 'Specifications')),
    headline(lookOfAll(found), [name(spec), h('small', null, ` version ${info.spec_version}`)],
      [headlineOf(found), '. ', learned ? `Its model is ${modeOf(info)}${grade}. ` : null,
        `${number((model.coverage?.total ?? 0) - unseen.length)} of ${number(model.coverage?.total ?? 0)} transitions have been taken.`]),
    missing(found.failures.length ? found : model),
    model.warnings.length ? h('details.warnings', { 'data-key': 'warnings', open: model.warnings.length <= 3 }, h('summary', null, `${count(model.warnings.length, 'warning')}${learned ? ' about its model' : ''}`),
      model.warnings.map(text => h('p.why.unknown', null, name(text)))) : null,
    h('div.split', null,
      h('div', null, views ? h('div.choice', null, choice('main', 'Main routes'), choice('deviations', 'Deviations'), choice('all', 'Everything')) : null,
        mode === 'deviations' && !deviations.length ? h('p.quiet', null, 'The graph has no step that deviates.')
          : graph(spec, fields, all, { tall: true, badges: countBadges(counts, spec, info.spec_version), said: g => { if (sentence[mode]) said.textContent = sentence[mode](g); } }), legend(learned || all.some(m => ['unknown', 'new'].includes(m.mark))), said, countsNote(counts, spec)),
      h('aside', null,
        listed('Deviations', list.map(d => item(linkTo(d), titleOf(d), number(d.count), stateOf(d))), true, s.back + s.open + s.known),
        listed('Rules', rules.map(ruleItem), true),
        listed('Keeps the state', stays.map(stayItem), true),
        listed('Never happened', unseen.map(t => item('', step(t), '')), false),
        listed('Happened', all.filter(m => !m.mark).sort((a, b) => b.count - a.count).map(m => item('', step(m), number(m.count))), !deviations.length),
        h('details', { 'data-key': 'changes' }, h('summary', null, 'Who changed what'), changes.length ? h('ul.changes', null, changes.map(c => change(c, false))) : h('p.quiet', null, 'Nothing yet.')),
        h('p', null, h('a', { href: link(['instances'], { spec }) }, 'Its instances'), ' · ', h('a', { href: link([], { spec }) }, 'Its deviations')))),
    doubts.length ? entryTable(doubts, { periods: found.periods }) : null,
    command(learned ? `spex model get ${quoted(spec)}` : `spex deviations --spec ${quoted(spec)}`));
}
