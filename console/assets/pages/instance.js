// The steps of an instance in the order in which they happened, with their data, how long each took, and where it deviated.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { ago, clock, count, date, duration, moment } from '../format.js';
import { actionName, graph } from '../graph.js';
import { aboutLinks, linksOf, loadLinks, lookOfLinks } from '../links.js';
import { command, deviationLink, facts, headline, instanceLink, link, mark, quoted, specLink, step, styleOf } from '../parts.js';
import { orderUnknown, ruleLink, ruleMark, styleOfWord, wordOf } from '../rules.js';

export const title = ({ path }) => path[1];
const page = 300;

export async function load({ path, query }, signal) {
  const newest = await api.steps(path[1], { page_size: Number(query.to) || page, newest_first: true }, signal);
  const placeOf = s => Number(s.place) || Number(s.seq); // an older server has no places
  return { ...newest, steps: newest.steps.sort((a, b) => placeOf(a) - placeOf(b)), links: await loadLinks(newest.instance, query.links, signal) };
}

const timeOf = s => Date.parse(s.event_time || s.time);

const dataOf = s => Object.keys(s.data).length ? h('span.data', null, Object.entries(s.data).map(([k, v]) => h('span', null, name(k), ' ', h('code', null, name(v))))) : null;

// How a step came into the history, unless it was reported with its action.
const kindNotes = {
  STEP_KIND_INFERRED: 'inferred from the states', STEP_KIND_ADOPTED: 'first seen in this state',
  STEP_KIND_RESYNCED: 'found in this state; the steps before it are unknown', STEP_KIND_MISSED: 'the next step came from this state',
};

const actionOf = s => s.kind === 'STEP_KIND_ADOPTED' ? 'adopted' : actionName(s.action);

const kindNote = s => kindNotes[s.kind] && s.action !== '__unknown__' ? h('span.quiet', null, ` (${kindNotes[s.kind]})`) : null;

const arrival = s => s.late ? h('span.tag', { title: `Spex received it at ${moment(s.time)}, after a step that happened later` }, 'arrived late') : null;

const toldTwice = s => s.told_twice ? h('span.quiet', null, ' (told by a program and by a source)') : null;

const broke = rules => rules?.length ? `, and broke ${rules.length === 1 ? 'rule' : 'rules'} ${rules.join(', ')}` : null;

// revised says what a step was before a late step changed that.
const revised = ({ revision: r }) => r ? h('div.why.withdrawn', null, h('b', null, 'Revised'), ` at ${moment(r.time)}, after a late step. At first it was ${r.conformance}`,
  r.transition ? [', as ', step(r.transition)] : null, broke(r.broken_rules), '.') : null;

const isSetAside = s => s.kind === 'STEP_KIND_SET_ASIDE';

const setAside = list => list.length ? h('p.quiet', null, `Left out: ${list.length === 1 ? 'step' : 'steps'} ${list.map(s => s.seq).join(', ')}, which Spex had inferred before a late step arrived.`) : null;

const heldName = s => name(s.action || `to ${s.to_state}`);

const toRule = (spec, version, rule) => h('a', { href: ruleLink(spec, version, rule) }, name(rule));

const finding = (spec, version, f) => h(`div.why.${styleOfWord(wordOf(f))}`, null, ruleMark(wordOf(f)), f.rule ? [' ', toRule(spec, version, f.rule)] : null, ': ', name(f.explanation));

const expectation = (i, e) => h(e.overdue ? 'p.why' : 'p', null, 'Rule ', toRule(i.spec, i.spec_version, e.rule), e.key.length ? [' (', name(e.key.join(', ')), ')'] : null,
  ` waits for a step after step ${e.seq}, which ${e.overdue ? 'was' : 'is'} due at ${moment(e.deadline)}.`);

// violatedBy returns the rules that a step broke, or whose deadline it opened in vain.
const violatedBy = s => s.findings.filter(f => ['broken', 'overdue'].includes(wordOf(f))).map(f => f.rule);

function line(spec, version, s, before, longest, here) {
  const kind = styleOf(s), t = timeOf(s), wait = before ? t - timeOf(before) : 0;
  // The explanation of a step repeats those of its findings. If nothing else is left but that it was moved, there is no deviation to review.
  const why = s.findings.reduce((text, f) => text.replace(f.explanation, ''), s.explanation).trim(), deviates = kind && (why && !why.startsWith('The step was moved') || !s.findings.length);
  const consequence = s.origin?.deviates;
  const transition = consequence ? s.origin.transition : { from: s.from_state, action: s.action, to: s.state };
  const look = violatedBy(s).length || s.timed_out ? 'violates' : kind;
  return h(`li${look ? '.' + look : ''}${here ? '.here' : ''}`, { id: `step-${s.seq}`, 'data-key': s.seq },
    h('span.seq', { title: 'Steps are numbered as they arrive' }, s.seq), h('span.when', { title: new Date(t).toString() }, clock(t), !before || date(t) !== date(timeOf(before)) ? h('small', null, date(t)) : null),
    h('span.wait', { title: 'Time since the step before' }, before ? `+${duration(Math.max(0, wait))}` : '', h('i', { style: { width: `${(100 * Math.max(0, wait) / longest).toFixed(1)}%` } })),
    h('div', null, h('b', null, name(actionOf(s))), s.action === s.state ? null : [' → ', name(s.state)], kindNote(s), toldTwice(s), arrival(s), dataOf(s),
      deviates ? h(`div.why.${kind}`, null, mark(kind), why ? [': ', name(why)] : null,
        kind === 'pending' ? null : [' ', h('a', { href: deviationLink({ spec, spec_version: version, transition }) }, consequence ? `Review step ${s.origin.seq}` : 'Review')]) : null,
      s.findings.map(f => finding(spec, version, f)), why && !deviates ? h('p.quiet', null, name(why)) : null, revised(s),
      s.timed_out && !s.findings.some(f => !f.rule) ? h('div.why.timeout', null, h('b', null, 'Timed out'), ': the next step did not come in time.') : null));
}

// withoutRows returns a step as it is without the findings about existing rows, which are only stored with it.
function withoutRows(s) {
  const ofRows = s.findings.filter(f => f.existing_rows), findings = s.findings.filter(f => !f.existing_rows);
  const explanation = ofRows.reduce((text, f) => text.replace(f.explanation, ''), s.explanation).trim();
  return { ...s, findings, explanation, conformance: ofRows.length && !explanation && s.conformance === 'forbidden' ? 'ok' : s.conformance };
}

export function view({ instance: i, steps: stored, held, lost, links, first_kept_seq: first, next_page_token: older }, { path, query }) {
  const steps = stored.filter(s => !isSetAside(s)).map(withoutRows), ofRows = stored.flatMap(s => s.findings.filter(f => f.existing_rows)), rowsBreak = ofRows.some(f => wordOf(f) === 'broken');
  const odd = steps.find(s => s.conformance === i.conformance);
  const longest = Math.max(1, ...steps.map((s, n) => n ? timeOf(s) - timeOf(steps[n - 1]) : 0));
  const way = [...Map.groupBy(steps, s => JSON.stringify([s.from_state, s.action, s.state])).values()].map(list => ({
    from: list[0].from_state, action: list[0].action, to: list[0].state, count: list.length, mark: styleOf(list.find(styleOf) || list[0]).replace('pending', ''),
    rules: [...new Set(list.flatMap(violatedBy))],
  }));
  const rules = word => i[`${word}_rules`].length ? [ruleMark(word), ': ', i[`${word}_rules`].map((rule, n) => [n ? ', ' : null, toRule(i.spec, i.spec_version, rule)]), '. '] : null;
  const badges = i.timed_out || i.expected.some(e => e.overdue) ? [{ state: i.state, text: 'overdue' }] : [];
  const timedOut = i.timed_out || steps.some(s => s.timed_out), wrong = timedOut || badges.length || i.lost || i.broken_rules.length || i.overdue_rules.length;
  const linked = lookOfLinks(links), unchecked = i.unchecked_rules.length || i.order_unknown;
  const at = seq => h('a', { href: instanceLink(i.id, seq) }, `step ${seq}`);
  return h('div', null,
    h('p.crumbs', null, h('a', { href: link(['instances']) }, 'Instances'), ' / ', i.spec ? h('a', { href: specLink(i.spec, i.spec_version) }, name(i.spec)) : null),
    headline(wrong || linked === 'violates' ? 'violates' : styleOf(i) || (unchecked ? 'unknown' : linked), name(i.id), [
      rowsBreak ? [mark('violates', 'Existing rows break a rule', 'Rows that were there before Spex saw them change'), '. '] : null,
      styleOf(i) && (odd || !rowsBreak) ? [mark(styleOf(i)), odd ? [' at ', at(odd.seq)] : steps.length ? ' at an earlier step' : null, '. '] : i.conformance === 'ok' && !wrong && !unchecked ? linked ? 'Its own steps are ok. ' : 'Each step of its history is ok. ' : null,
      timedOut ? [ruleMark('timeout', i.timed_out ? 'overdue' : 'timeout'), i.timed_out ? ': it has timed out. ' : ' at an earlier step. '] : null,
      i.order_unknown ? [orderUnknown(), ': it is not checked. Its steps are correct as they arrived, but not by their event times, which are too close to trust. '] : null,
      ['broken', 'overdue', 'unchecked'].map(rules), i.lost ? [mark('violates', count(i.lost, 'lost step'), 'A held step could not be applied'), '. '] : null,
      'It is in ', h('b', null, name(i.state || 'no state yet')), ', last step ', ago(steps.length ? new Date(timeOf(steps.at(-1))).toISOString() : i.updated_at), '.', aboutLinks(links)]),
    !odd && i.run_violation ? h('p.explanation', null, name(i.run_violation.explanation)) : null,
    facts([[i.adopted ? 'Adopted' : 'Began', moment(steps[0]?.seq === '1' ? timeOf(steps[0]) : i.created_at)], ['Took', duration(steps.length ? timeOf(steps.at(-1)) - timeOf(steps[0]) : 0)], ['Steps', i.seq], i.deadline && [i.timed_out ? 'Timed out' : 'Times out', moment(i.deadline)],
      ...Object.entries(i.meta).slice(0, 12).map(([k, v]) => [name(k), name(v)])]),
    held?.length ? h('p', null, `${count(held.length, 'step')} waits for others that have not arrived: `, held.slice(0, 5).map(heldName).flatMap((x, n) => n ? [', ', x] : [x])) : null,
    held.slice(0, 5).map(s => dataOf(s) && h('p', null, 'Held: ', h('b', null, heldName(s)), dataOf(s))),
    ofRows.length ? h('section.existing', null, ofRows.map(f => finding(i.spec, i.spec_version, f))) : null,
    i.expected.map(e => expectation(i, e)),
    lost.map(s => h('p.why.loss', null, h('b', null, 'Lost step'), ` of ${moment(timeOf(s))}: `, name(s.explanation))),
    linksOf(links, i.more_links, { path, query }),
    h('div.split', null, h('div', null,
      Number(first) > 1 ? h('p.quiet', null, `Steps before ${first} are no longer kept.`) : null,
      older ? h('p', null, h('a', { href: link(['instances', path[1]], { ...query, to: 1000 }) }, 'Show older steps')) : null,
      h('ol.run', null, steps.map((s, n) => line(i.spec, i.spec_version, s, steps[n - 1], longest, query.step === s.seq))),
      setAside(stored.filter(isSetAside))),
    h('aside', null, h('h2', null, 'Its path'), way.length ? graph(i.spec, { instance: i.id, spec_version: i.spec_version }, way, { tall: true, here: i.state, badges }) : null)),
    i.positions.length ? h('details.quiet.positions', { 'data-key': 'positions' }, h('summary', null, 'How far its sources are read'),
      i.positions.map(p => h('p', null, name(`${p.source}:${p.major}.${p.minor}`)))) : null,
    command(`spex instance get ${quoted(i.id)}`));
}
