// What a rule demands, how often it held, and the instances for which it did not.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { moves, many } from '../charts.js';
import { ago, count, number } from '../format.js';
import { actionName, graph } from '../graph.js';
import { command, facts, headline, instanceLink, link, quoted, specLink, table } from '../parts.js';
import { linkOf, loadOverdue, overdueNote, ruleMark, selecting, statusOf, styleOfWord, violation, violations, wordOf } from '../rules.js';

export const title = ({ query }) => query.name || 'Rule';
const listed = 20;

export async function load({ path, query }, signal) {
  const spec = path[1], found = await api.deviations({ spec, rule: query.name, occurrences: listed }, signal);
  const versions = found.rules.filter(r => r.rule.name === query.name);
  const r = versions.findLast(v => !query.version || v.spec_version === query.version);
  const [model, odd, overdue] = r?.rule.expect.length ? await Promise.all([
    api.model(spec, r.spec_version, signal), api.deviations({ spec, spec_version: r.spec_version, limit: 200 }, signal),
    loadOverdue(spec, selecting(r.spec_version, r.rule.name, 'overdue'), signal),
  ]) : [];
  return { r, versions, all: model && moves(model, odd.deviations), overdue, failures: found.failures };
}

const names = (list, word) => list.map((a, i) => [i ? ` ${word} ` : null, h('b', null, name(actionName(a)))]);
const expression = text => h('code', null, name(text.trim().replace(/\s*\n\s*/g, ' ')));

const demand = rule => h('p.demand', null,
  rule.expect.length ? ['After ', names(rule.actions, 'or'), ', it expects ', names(rule.expect, 'or'), ' within ', expression(rule.within)] : ['At each ', names(rule.actions, 'or'), ', it requires ', expression(rule.require)],
  rule.per.length ? [', separately for each ', names(rule.per, 'and')] : null, '.');

function outcome(r) {
  const status = statusOf(r), c = r.counts;
  if (!status) return Number(c.passed) ? 'It has held each time.' : 'It has no result yet.';
  const last = r.occurrences.find(o => wordOf(o.finding) === status)?.time || (violations(r) ? c.last_violation_time : c.last_unchecked_time);
  return [ruleMark(status), ` ${count(violations(r) || c.unchecked, 'time')}, last `, ago(last), '.'];
}

function findings(r, heading, word) {
  const list = r.occurrences.filter(o => wordOf(o.finding) === word);
  return h('section', { 'data-key': word }, h('h2', null, heading, h('small', null, 'the newest first')),
    list.length ? table([['Instance'], ['When', 'brief']], list.map(o => ({
      key: `${o.instance} ${o.finding.seq} ${o.time}`, cells: [[h('a.main', { href: instanceLink(o.instance, o.finding.seq) }, name(o.instance)), h('div.quiet', null, name(o.finding.explanation))], ago(o.time)],
    }))) : h('p.quiet', null, 'The cluster no longer keeps their reports.'),
    h('p', null, h('a', { href: link(['instances'], { spec: r.spec, where: selecting(r.spec_version, r.rule.name, word) }) }, 'All such instances')));
}

function waiting(r, all, overdue) {
  const fields = { spec_version: r.spec_version, view: all.length > many ? 'GRAPH_VIEW_MAIN' : '' };
  return h('aside', null, h('h2', null, 'Where instances are overdue'), graph(r.spec, fields, all, { tall: true, badges: overdue.badges }), overdueNote(overdue));
}

export function view({ r, versions, all, overdue, failures }, { path, query }) {
  const spec = path[1], crumbs = h('p.crumbs', null, h('a', { href: specLink(spec, r?.spec_version) }, name(spec)), ' / rule');
  const missing = failures.length ? h('p.violates', null, `${count(failures.length, 'shard')} did not answer: their findings are missing here.`) : null;
  if (!r) return h('div', null, crumbs, headline('', name(title({ query })), 'No instance has used a rule with this name and version.'), missing, command(`spex spec get ${quoted(spec)}`));
  const c = r.counts, deadline = violation(r) === 'overdue';
  return h('div', null, crumbs, headline(styleOfWord(statusOf(r)), [name(r.rule.name), h('small', null, ` version ${r.spec_version}`)], outcome(r)), missing,
    versions.length > 1 ? h('div.choice', null, versions.map(v => h('a', { href: linkOf(v), 'aria-current': v === r ? 'true' : null }, `Version ${v.spec_version}`))) : null,
    h(deadline ? 'div.split' : 'div', null, h('div', null,
      r.rule.description ? h('p.explanation', null, name(r.rule.description.trim().replace(/\s+/g, ' '))) : null, demand(r.rule),
      facts([['Passed', number(c.passed)], [deadline ? 'Overdue' : 'Broken', number(violations(r))], deadline && ['Withdrawn', number(c.withdrawn)], ['Unchecked', number(c.unchecked)]]),
      violations(r) ? findings(r, 'Violations', violation(r)) : null, Number(c.unchecked) ? findings(r, 'Not checked', 'unchecked') : null,
      violations(r) ? h('p.quiet', null, 'A violation cannot be accepted into the model: fix the program, or change the rule.') : null),
    deadline ? waiting(r, all, overdue) : null),
    command(`spex deviations --spec ${quoted(spec)}`));
}
