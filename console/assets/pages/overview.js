// What deviates, since when, whether it goes on, and who changed what.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { ago, count, list as listed, moment, number } from '../format.js';
import { change, command, consequences, deviationLink, empty, firstOf, going, headline, instanceLink, lastOf, link, mark, overflowed, specLink, step, styleOf, table, worst } from '../parts.js';
import { rulesTable, summary, violations, withFindings } from '../rules.js';
import { health, latest } from './cluster.js';

const limit = 60, perSpec = 5, shownRules = 8;

export const title = 'Overview';

export async function load(_, signal) {
  latest.ask(signal); // a lost node takes its time: the page does not wait for it
  const [specs, deviations, changes] = await Promise.all([
    api.specifications({ page_size: 10, order: 'SPECIFICATION_ORDER_DEVIATIONS' }, signal), api.deviations({ order: 'DEVIATION_ORDER_NEWEST', limit }, signal),
    api.changes({ limit: 8 }, signal).catch(() => ({ changes: [] })),
  ]);
  return { specs, ...deviations, changes: changes.changes };
}

const row = d => ({
  key: JSON.stringify([d.spec, d.spec_version, d.transition]),
  cells: [
    mark(styleOf(d)),
    [h('a.main', { href: deviationLink(d) }, step(d.transition)), h('small', null, name(d.explanation)), d.consequences ? h('small', null, consequences(d, 1)) : null],
    number(d.count), moment(firstOf(d)), [ago(lastOf(d)), h('small', null, h('a', { href: instanceLink(d.last_instance) }, name(d.last_instance)))],
  ],
});

const columns = [['', 'brief'], ['Step'], ['Times', 'number.brief'], ['Since', 'brief.named'], ['Last', 'brief']];

export function view(data) {
  const open = data.deviations.filter(d => !d.rejection), rejected = data.deviations.filter(d => d.rejection);
  const still = open.filter(going).length;
  const well = latest.status && health(latest.status);
  const aside = well && h(`a.aside${well.kind ? '.' + well.kind : ''}`, { href: link(['cluster']) }, h('b', null, well.kind ? `✕ ${well.title}` : '✓ Cluster healthy'), h('span', null, well.line));
  const { specifications: specs, total } = data.specs;
  if (!specs.length) {
    return h('div', null, headline('', 'No specification yet', 'Spex compares what your programs do with a specification of what they may do.', aside),
      empty('Begin with one of these', h('code', null, 'spex spec apply order.yaml'), ' applies a specification that you wrote, and ', h('code', null, 'spex spec discover log.csv'), ' makes one from a log of events.'),
      command('spex spec list'));
  }
  const bySpec = Map.groupBy(open, d => d.spec);
  const all = data.truncated ? data.specs.deviations : open.length;
  const toReview = s => data.truncated ? Number(s.model?.deviations || 0) : bySpec.get(s.name)?.length || 0;
  const last = open.reduce((a, d) => !a || Date.parse(lastOf(d)) > Date.parse(a) ? lastOf(d) : a, '');
  const kinds = Map.groupBy(open, d => d.conformance);
  const rules = withFindings(data.rules), violated = rules.some(violations), ofRules = summary(rules);
  const missing = data.failures.length;
  return h('div', null,
    open.length ? headline(violated ? 'violates' : worst(open), `${count(all, 'deviation')} to review, ${still ? `${still}${data.truncated ? ' or more' : ''} still going on` : 'none going on'}${violated ? `; ${ofRules[0]}` : ''}`,
      data.truncated ? `In ${count(data.specs.deviating, 'specification')}. These are the newest that violate one.` : [listed([...kinds].map(([word, some]) => `${some.length} ${word}`)), ', the last one ', ago(last), '.'], aside)
      : rules.length ? headline(violated ? 'violates' : 'unknown', listed(ofRules), data.overflow.length ? null : 'No deviation to review.', aside)
      : data.overflow.length ? headline('unknown', 'Some deviations are not listed', null, aside) : headline('', 'Nothing deviates', rejected.length ? 'Each deviation is reviewed.' : 'Each step so far is one that its model knows.', aside),
    overflowed(data.overflow),
    missing ? h('p.violates', null, `${count(missing, 'shard')} did not answer: deviations of their instances are missing here.`) : null,
    [...bySpec].map(([spec, list]) => h('section', { 'data-key': spec }, h('h2', null, h('a', { href: specLink(spec) }, name(spec)), data.truncated ? null : h('small', null, count(list.length, 'deviation'))),
      table(columns, list.slice(0, perSpec).map(row)),
      list.length > perSpec ? h('p', null, h('a', { href: specLink(spec) }, `${data.truncated ? 'More' : list.length - perSpec + ' more'} in `, name(spec))) : null)),
    rules.length ? h('section.rules', { 'data-key': ' rules' }, h('h2', null, 'Rules', h('small', null, listed(ofRules))), rulesTable(rules.slice(0, shownRules)),
      rules.length > shownRules ? h('details', null, h('summary', null, `${rules.length - shownRules} more`), rulesTable(rules.slice(shownRules))) : null) : null,
    rejected.length ? h('details', { 'data-key': 'rejected' }, h('summary', null, `${count(rejected.length, 'deviation')} reviewed and rejected, ${rejected.filter(going).length} still going on`), table(columns, rejected.map(row))) : null,
    h('div.columns', { 'data-key': 'columns' },
      h('section', null, h('h2', null, 'Specifications'), table([['Name'], ['Model'], ['To review', 'number']], specs.map(s => ({
        key: s.name, cells: [h('a', { href: specLink(s.name) }, name(s.name)), modeOf(s.model), toReview(s) ? number(toReview(s)) : ''],
      }))), total > specs.length ? h('p', null, h('a', { href: link(['specifications']) }, `All ${number(total)}`)) : null),
      h('section', null, h('h2', null, 'Who changed what'), data.changes.length ? h('ul.changes', null, data.changes.map(c => change(c))) : h('p.quiet', null, 'Nothing yet.'))),
    command('spex deviations'));
}

export const modeOf = model => ({ SEALED: 'sealed', LEARNING: 'learning', SEALING: 'being sealed' })[model?.mode.replace('MODEL_MODE_', '')] || 'none';
