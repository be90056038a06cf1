// Where the traffic of a specification goes, what never happened, and what deviates.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { count, number } from '../format.js';
import { graph, keyOf, legend } from '../graph.js';
import { many, moves } from '../charts.js';
import { change, command, deviationLink, headline, link, mark, overflowed, quoted, step, styleOf, worst } from '../parts.js';
import { countBadges, countsNote, loadCounts } from '../counts.js';
import { linkOf, ruleMark, statusOf, summary, violations } from '../rules.js';
import { modeOf } from './overview.js';

export const title = ({ path }) => path[1];
const shownDeviations = 200;

export async function load({ path, query }, signal) {
  const [model, deviations, changes, counts] = await Promise.all([
    api.model(path[1], query.version, signal), api.deviations({ spec: path[1], spec_version: query.version, limit: shownDeviations, order: 'DEVIATION_ORDER_NEWEST' }, signal),
    api.changes({ subject: path[1], limit: 20 }, signal).catch(() => ({ changes: [] })), loadCounts(path[1], signal),
  ]);
  const own = deviations.deviations.filter(d => d.spec_version === model.info.spec_version);
  const rules = deviations.rules.filter(r => r.spec_version === model.info.spec_version);
  return { model, rules, counts, deviations: own, more: deviations.truncated, overflow: deviations.overflow, others: deviations.deviations.length - own.length, changes: changes.changes };
}

const item = (href, content, n, sign = null) => h('li', { 'data-key': href + content.textContent }, sign, href ? h('a', { href }, content) : content, h('span', null, n));

const ruleItem = r => item(linkOf(r), h('b', null, name(r.rule.name)), `${number(violations(r) || Number(r.counts.unchecked) || r.counts.passed)} ${statusOf(r) || 'passed'}`, ruleMark(statusOf(r), ''));

function listed(heading, items, open, total = items.length) {
  return total === 0 ? null : h('details', { 'data-key': heading, open }, h('summary', null, heading, h('small', null, number(total))), h('ul.steps', null, items.slice(0, 200)),
    total > 200 ? h('p.quiet', null, `and ${number(total - 200)} more`) : null);
}

const sentence = {
  all: g => g.total > many ? `All ${g.total} kinds of steps. Double-click a place to enlarge it.` : '',
  main: g => `${g.shown} of ${g.total} kinds of steps, with ${Math.floor(100 * g.share)} % of all steps. Double-click a place to enlarge it.`,
  deviations: g => `The deviations, how instances get there, and what follows most often: ${g.shown} of ${g.total} kinds of steps. Double-click a place to enlarge it.`,
};

export function view({ model, rules, counts, deviations, more, overflow, others, changes }, { path, query }) {
  const spec = path[1], { info } = model;
  const all = moves(model, deviations);
  const views = all.length > many;
  const mode = views ? query.view || 'main' : 'all';
  const fields = { spec_version: info.spec_version, view: { main: 'GRAPH_VIEW_MAIN', deviations: 'GRAPH_VIEW_DEVIATIONS' }[mode] };
  const said = h('p.quiet', { 'data-own': keyOf(spec, fields, all) });
  const choice = (key, text) => h('a', { href: link(['specifications', spec], { version: query.version, view: key }), 'aria-current': mode === key ? 'true' : null }, text);
  const open = deviations.filter(d => !d.rejection).length;
  // What a sealed model did not have may have happened since.
  const taken = new Set(deviations.map(d => JSON.stringify(d.transition))), unseen = (model.coverage?.unseen || []).filter(t => !taken.has(JSON.stringify(t)));
  const grade = info.equivalent ? ', and allows the same as the specification' : '';
  return h('div', null, h('p.crumbs', null, h('a', { href: link(['specifications']) }, 'Specifications')),
    headline(rules.some(violations) ? 'violates' : worst(deviations.filter(d => !d.rejection)), [name(spec), h('small', null, ` version ${info.spec_version}`)],
      [open ? `${count(more ? info.deviations : open, 'deviation')} to review. ` : 'Nothing to review. ', summary(rules).map(words => `${words}. `), `Its model is ${modeOf(info)}${grade}. `,
        `${number((model.coverage?.total ?? 0) - unseen.length)} of ${number(model.coverage?.total ?? 0)} steps of the specification have happened.`]),
    model.failures?.length ? h('p.violates', null, `${count(model.failures.length, 'shard')} did not answer: their steps are missing in these numbers.`) : null,
    overflowed(overflow),
    model.warnings.length ? h('details.warnings', { 'data-key': 'warnings', open: model.warnings.length <= 3 }, h('summary', null, `${count(model.warnings.length, 'warning')} about its model`),
      model.warnings.map(text => h('p.why.unknown', null, name(text)))) : null,
    h('div.split', null,
      h('div', null, views ? h('div.choice', null, choice('main', 'Main routes'), choice('deviations', 'Deviations'), choice('all', 'Everything')) : null,
        mode === 'deviations' && !deviations.length ? h('p.quiet', null, 'Nothing deviates.')
          : graph(spec, fields, all, { tall: true, badges: countBadges(counts, spec, info.spec_version), said: g => { if (sentence[mode]) said.textContent = sentence[mode](g); } }), legend(), said, countsNote(counts, spec)),
      h('aside', null,
        listed('Deviates', deviations.map(d => item(deviationLink(d), h('span', null, step(d.transition), d.rejection ? h('small', null, ' rejected') : null), number(d.count), mark(styleOf(d), ''))), true, more ? Math.max(info.deviations, deviations.length) : deviations.length),
        listed('Rules', rules.map(ruleItem), true),
        listed('Never happened', unseen.map(t => item('', step(t), '')), false),
        listed('Happened', all.filter(m => !m.mark).sort((a, b) => b.count - a.count).map(m => item('', step(m), number(m.count))), !deviations.length),
        h('details', { 'data-key': 'changes' }, h('summary', null, 'Who changed what'), changes.length ? h('ul.changes', null, changes.map(c => change(c, false))) : h('p.quiet', null, 'Nothing yet.')),
        h('p', null, h('a', { href: link(['instances'], { spec }) }, 'Its instances')),
        others ? h('p.quiet', null, `${count(others, 'deviation')} of other versions: `, h('a', { href: link([]) }, 'overview')) : null)),
    command(`spex model get ${quoted(spec)}`));
}
