// The steps of an instance in the order in which they happened, with their data, how long each took, and where it deviated.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { doubtsOf, fully, labelsOf } from '../doubts.js';
import { ago, count, duration, moment } from '../format.js';
import { graph } from '../graph.js';
import { actionNoun } from '../steptext.js';
import { dataOf, finding, historyOf, isSetAside, linesOf, shownSteps, timeOf, toRule } from '../history.js';
import { aboutLinks, linksOf, loadLinks, lookOfLinks } from '../links.js';
import { command, facts, headline, instanceLink, link, mark, quoted, specLink, styleOf } from '../parts.js';
import { ruleMark, wordOf } from '../rules.js';

export const title = ({ path }) => path[1];
const page = 300;

export async function load({ path, query }, signal) {
  const newest = await api.steps(path[1], { page_size: Number(query.to) || page, newest_first: true }, signal);
  return { ...newest, steps: newest.steps.reverse(), links: await loadLinks(newest.instance, query.links, signal) };
}

const setAside = list => list.length ? h('p.quiet', null, `Left out: ${list.length === 1 ? 'step' : 'steps'} ${list.map(s => s.seq).join(', ')}, which Spex had inferred before a late step arrived.`) : null;

const heldName = s => name(actionNoun(s.action) || `to ${s.to_state}`);

const expectation = (i, e, title) => h(e.overdue ? 'p.why' : 'p', null, toRule(i.spec, i.spec_version, e.rule, title), e.key.length ? [' (', name(e.key.join(', ')), ')'] : null,
  `: the rule waits for a step after step ${e.seq}, which ${e.overdue ? 'was' : 'is'} due at ${moment(e.deadline)}.`);

export function view({ instance: i, steps: stored, held, lost, links, first_kept_seq: first, next_page_token: older }, { path, query }) {
  const steps = shownSteps(stored), ofRows = stored.flatMap(s => s.findings.filter(f => f.existing_rows)), rowsBreak = ofRows.some(f => wordOf(f) === 'broken');
  const odd = steps.find(s => s.conformance === i.conformance);
  const moves = steps.filter(s => !s.part_of || s.from_state !== s.state);
  const way = [...Map.groupBy(moves, s => JSON.stringify([s.from_state, s.action, s.state])).values()].map(list => ({
    from: list[0].from_state, action: list[0].action, to: list[0].state, count: list.length, mark: styleOf(list.find(styleOf) || list[0]).replace('pending', ''),
  }));
  const titles = new Map(stored.flatMap(s => s.findings).map(f => [f.rule, f.rule_title]));
  const rules = word => i[`${word}_rules`].length ? [ruleMark(word), ': ', i[`${word}_rules`].map((rule, n) => [n ? '; ' : null, toRule(i.spec, i.spec_version, rule, titles.get(rule))]), '. '] : null;
  const badges = i.timed_out || i.expected.some(e => e.overdue) ? [{ state: i.state, text: 'overdue' }] : [];
  const timedOut = i.timed_out || steps.some(s => s.timed_out), wrong = timedOut || badges.length || i.lost || i.broken_rules.length || i.overdue_rules.length;
  const linked = lookOfLinks(links), doubts = doubtsOf(i), unchecked = doubts.length > 0;
  const at = seq => h('a', { href: instanceLink(i.id, seq) }, `step ${seq}`);
  return h('div', null,
    h('p.crumbs', null, h('a', { href: link(['instances']) }, 'Instances'), ' / ', i.spec ? h('a', { href: specLink(i.spec, i.spec_version) }, name(i.spec)) : null),
    headline(wrong || linked === 'violates' ? 'violates' : styleOf(i) || (unchecked ? 'unknown' : linked), name(i.id), [
      rowsBreak ? [mark('violates', 'Existing rows break a rule', 'Rows that were there before Spex saw them change'), '. '] : null,
      styleOf(i) && (odd || !rowsBreak) ? [mark(styleOf(i)), odd ? [' at ', at(odd.seq)] : steps.length ? ' at an earlier step' : null, '. '] : i.conformance === 'ok' && !wrong && !unchecked ? linked ? 'Its own steps are ok. ' : 'Each step of its history is ok. ' : null,
      timedOut ? [ruleMark('timeout', i.timed_out ? 'overdue' : 'timeout'), i.timed_out ? ': it has timed out. ' : ' at an earlier step. '] : null,
      ['broken', 'overdue'].map(rules), labelsOf(i).map(label => [label, '. ']),
      'It is in ', h('b', null, name(i.state || 'no state yet')), ', last step ', ago(steps.length ? new Date(timeOf(steps.at(-1))).toISOString() : i.updated_at), '.', aboutLinks(links)]),
    doubts.map(fully),
    !odd && i.run_violation ? h('p.explanation', null, name(i.run_violation.explanation)) : null,
    facts([[i.adopted ? 'Adopted' : 'Began', moment(steps[0]?.seq === '1' ? timeOf(steps[0]) : i.created_at)], ['Took', duration(steps.length ? timeOf(steps.at(-1)) - timeOf(steps[0]) : 0)], ['Steps', i.seq], i.deadline && [i.timed_out ? 'Timed out' : 'Times out', moment(i.deadline)],
      ...Object.entries(i.meta).slice(0, 12).map(([k, v]) => [name(k), name(v)])]),
    held.length ? h('p', null, `${count(held.length, 'step')} waits for others that have not arrived: `, held.slice(0, 5).map(heldName).flatMap((x, n) => n ? [', ', x] : [x])) : null,
    held.slice(0, 5).map(s => dataOf(s) && h('p', null, 'Held: ', h('b', null, heldName(s)), dataOf(s))),
    ofRows.length ? h('section.existing', null, ofRows.map(f => finding(i.spec, i.spec_version, f))) : null,
    i.expected.map(e => expectation(i, e, titles.get(e.rule))),
    lost.map(s => h('p.why.loss', null, h('b', null, 'Lost step'), ` of ${moment(timeOf(s))}: `, name(s.explanation))),
    linksOf(links, i.more_links, { path, query }),
    h('div.split', null, h('div', null,
      Number(first) > 1 ? h('p.quiet', null, `Steps before ${first} are no longer kept.`) : null,
      older ? h('p', null, h('a', { href: link(['instances', path[1]], { ...query, to: 1000 }) }, 'Show older steps')) : null,
      historyOf(i, linesOf(steps, query.single), new Map([[query.step, '']])),
      steps.some(s => s.part_of) ? h('p', null, h('a', { href: link(path, { ...query, single: query.single ? '' : 1 }) }, query.single ? 'Show one row for each transaction' : 'Show the single steps')) : null,
      setAside(stored.filter(isSetAside))),
    h('aside', null, h('h2', null, 'Its path'), way.length ? graph(i.spec, { instance: i.id, spec_version: i.spec_version }, way, { tall: true, here: i.state, badges }) : null)),
    i.positions.length ? h('details.quiet.positions', { 'data-key': 'positions' }, h('summary', null, 'How far its sources are read'),
      i.positions.map(p => h('p', null, name(`${p.source}:${p.major}.${p.minor}`)))) : null,
    command(`spex instance get ${quoted(i.id)}`));
}
