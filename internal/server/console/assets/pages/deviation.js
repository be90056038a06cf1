// A deviation of any kind: why, how often, in which instances, and the decision about it. An address names it by its id,
// its step or its rule. A rule has this page also while it holds.

import { h, name } from '../dom.js';
import { aboutVersion, api, transition } from '../api.js';
import { many, moves } from '../charts.js';
import { triageForm } from '../decision.js';
import { course, decided, firstOf, lastOf, lookOf, missing, span, stateOf, titleOf, worstFirst } from '../deviations.js';
import { exampleOf, inCommon, loadDiagnosis, loadPossibleExample } from '../diagnosis.js';
import { ago, moment, number } from '../format.js';
import { graph } from '../graph.js';
import { actionNoun } from '../steptext.js';
import { change, command, consequences, facts, headline, instanceLink, link, listLink, quoted, specLink, step, styleOf, table } from '../parts.js';
import { loadOverdue, oneLine, overdueNote, particulars, ruleLink, selecting, violations, wordOf } from '../rules.js';
import { mayDecide, mayReadAll } from '../session.js';
import { allDoubts, doubtTitle, headingOf, newestCaseOf, whyUnchecked } from '../unchecked.js';

const listed = 10, minute = 60e3;

// named returns the fields of a request for what an address names.
function named({ path, query }) {
  if (path[0] === 'deviations') return { ids: path[1] };
  return { spec: path[1], ...(path[2] === 'rule' ? { rule: query.name } : transition('transition', stepOf(query))) };
}
const stepOf = query => ({ from: query.from || '', action: query.action || '', to: query.to || '' });

export const title = ({ query }, { d, spot }) => spot ? spot.possible ? `Possible deviation: ${spot.possible.title}` : spot.title : d && titleOf(d).textContent || query.name || 'Deviation';

// loadRule returns the versions of a rule, the one to show, and for a deadline where instances are overdue.
async function loadRule(spec, { rules }, rule, version, signal) {
  const versions = rules.filter(r => r.rule.name === rule), r = versions.find(v => v.spec_version === version) || versions.at(-1);
  if (!r?.rule.expect.length) return { r, versions };
  const [model, odd, overdue] = await Promise.all([
    api.model(spec, r.spec_version, signal).catch(() => null), api.deviations({ spec, spec_version: r.spec_version, limit: 200 }, signal),
    loadOverdue(spec, selecting(r.spec_version, rule, 'overdue'), signal),
  ]);
  return { r, versions, all: model && moves(model, odd.deviations), overdue };
}

/** The chart begins with the first time, and has at least as many minutes as it has bars. @type {(d?: {first_time?: string, last_stored_time?: string}) => string | undefined} */
const chartStart = d => d?.first_time && new Date(Math.min(Date.parse(d.first_time), Date.parse(d.last_stored_time || d.first_time), Date.now() - 23 * minute)).toISOString();

/** Adds the occurrences to a doubt, and to a possible deviation its course and an example. @type {(b: object, query: object, signal: AbortSignal) => Promise<object>} */
async function loadDoubt(b, query, signal) {
  const found = await api.deviations({ ...worstFirst, ids: b.id, since: b.possible && chartStart(b), occurrences: listed }, signal);
  // A list with a time counts a doubt that has ended as open, so it does not give the state.
  const detailed = allDoubts(found).find(each => each.id === b.id);
  const spot = { ...b, occurrences: (detailed ?? b).occurrences, course: detailed?.course ?? [] };
  return { found, spot, spec: b.spec, example: b.possible ? await loadPossibleExample(spot, query, signal) : null };
}

export async function load(params, signal) {
  const asked = named(params), first = await api.deviations({ ...worstFirst, ...asked, limit: 1 }, signal);
  const doubt = allDoubts(first).find(b => asked.ids && b.id === asked.ids);
  if (doubt) return loadDoubt(doubt, params.query, signal);
  const known = asked.ids || asked.rule || params.query.action ? first.list[0] : null;
  const spec = known?.spec ?? asked.spec, rule = known?.rule || asked.rule, version = params.query.version || known?.spec_version;
  const since = chartStart(known);
  const [found, { changes }, learned, story] = await Promise.all([
    known || rule ? api.deviations({ spec, rule, ids: known?.id, since, only_list: !rule, occurrences: listed }, signal) : first,
    spec ? api.changes({ subject: spec, limit: 50 }, signal).catch(() => ({ changes: [] })) : { changes: [] },
    known?.kind === 'step' && Number(version) && aboutVersion(spec, version, signal).then(v => v.learned),
    known && loadDiagnosis(known.id, params.query, signal),
  ]);
  const d = known && found.list[0];
  return { found, d, spec, version, changes, learned, ...story, ...(rule ? await loadRule(spec, found, rule, version, signal) : {}) };
}

const names = (list, word) => list.map((a, i) => [i ? ` ${word} ` : null, h('b', null, name(actionNoun(a)))]);
const atEach = action => action === actionNoun(action) ? 'At each ' : 'At '; // a noun has its own article
const expression = text => h('code', null, name(text.trim().replace(/\s*\n\s*/g, ' ')));

// instances lists occurrences. An explanation that all of them have stands once, unless the page has told it.
function instances(all, told = '') {
  const timeOf = o => o.event_time || o.time;
  const list = all.toSorted((a, b) => Date.parse(timeOf(b)) - Date.parse(timeOf(a))).slice(0, listed);
  const alike = list.every(o => o.explanation === list[0].explanation);
  const inTold = alike && told.endsWith(list[0].explanation);
  const shared = alike && list.length > 1;
  const rows = list.map(o => ({
    key: `${o.instance} ${o.seq} ${o.time}`,
    cells: [[h('a.main', { href: instanceLink(o.instance, o.seq) }, name(o.instance)), h('span.quiet', null, Number(o.seq) && !o.ofRows ? ` step ${o.seq}` : null),
      shared || inTold ? null : h('div.quiet', null, name(o.explanation))], ago(timeOf(o))],
  }));
  return [shared && !inTold ? h('p.quiet', 'Each of these: ', name(list[0].explanation)) : null, table([['Instance'], ['When', 'brief']], rows)];
}

// demand shows what a rule demands, and what its description adds to the title of the page.
function demand({ rule }, title = '') {
  const deadline = rule.expect.length > 0;
  const description = oneLine(rule.description);
  const more = `${description}.`.startsWith(`${title}.`) ? description.slice(title.length + 2) : description;
  return [more ? h('p.explanation', name(more)) : null,
    h('p.demand', null,
      deadline ? 'After ' : atEach(rule.actions[0]), names(rule.actions, 'or'), rule.when ? [', when ', expression(rule.when)] : null,
      deadline ? [', it expects ', names(rule.expect, 'or'), ' within ', expression(rule.within)] : [', it requires ', expression(rule.require)],
      rule.for_every.length ? [' for every ', names(rule.for_every, 'and')] : null,
      rule.per.length ? [', separately for each ', names(rule.per, 'and')] : null, '.')];
}

// aboutRule shows how often a rule held, and where it could not be checked.
function aboutRule({ r, versions, all, overdue }) {
  const { rule, counts: c } = r, deadline = rule.expect.length > 0;
  const why = o => whyUnchecked(rule.name, o.instance, o.finding.cause_and_cure || o.finding.explanation);
  const unchecked = r.occurrences.filter(o => wordOf(o.finding) === 'unchecked').map(o => ({ ...o, seq: o.finding.seq, ofRows: o.finding.existing_rows, explanation: why(o) }));
  return h('section', { 'data-key': 'rule' }, h('h2', null, 'The rule', h('small', null, `in version ${r.spec_version}`)),
    versions.length > 1 ? h('div.choice', null, versions.map(v => h('a', { href: ruleLink(v.spec, v.spec_version, rule.name), 'aria-current': v === r ? 'true' : null }, `Version ${v.spec_version}`))) : null,
    facts([['Passed', number(c.passed)], [deadline ? 'Overdue' : 'Broken', number(violations(r))], (deadline || Number(c.withdrawn) > 0) && ['Withdrawn', number(c.withdrawn)], ['Unchecked', number(c.unchecked)]]),
    Number(c.unchecked) ? [h('h2', null, 'Not checked', h('small', null, 'the newest first')), unchecked.length ? instances(unchecked) : null,
      h('p', null, h('a', { href: link(['instances'], { spec: r.spec, where: selecting(r.spec_version, rule.name, 'unchecked') }) }, 'List the instances that were not checked'))] : null,
    all ? [h('h2', null, 'Where instances are overdue'),
      graph(r.spec, { spec_version: r.spec_version, view: all.length > many ? 'GRAPH_VIEW_MAIN' : '' }, all, { tall: true, badges: overdue.badges }), overdueNote(overdue)] : null);
}

function changed(d, changes) {
  const began = Date.parse(d.first_time), late = began - Date.parse(firstOf(d)) > minute, lines = list => h('ul.changes', null, list.slice(0, 3).map(c => change(c, false)));
  const marks = c => c.action.startsWith('deviation '); // a mark is no cause, and those of other deviations say nothing here
  const before = changes.filter(c => !marks(c) && Date.parse(c.time) <= began + 1000), after = changes.filter(c => marks(c) ? c.detail.includes(d.id) : !before.includes(c));
  return h('section', { 'data-key': 'changes' }, h('h2', null, late ? 'What changed before Spex heard of it' : 'What changed just before'),
    before.length ? lines(before) : h('p.quiet', null, 'Nobody changed the specification before. Look at what changed in your programs at that time.'),
    after.length ? [h('h2', null, 'And since then'), lines(after)] : null);
}

function chart(d, periods) {
  return h('div.times', null, course(d, periods, { width: 640, height: 60 }), h('p', null, h('span', null, moment(span(periods)[0])), h('span', 'when Spex received it'), h('span', null, 'now')));
}

function newest({ d, r, diagnosis: { affected } }) {
  const shorten = o => r ? particulars(o.explanation, r.rule) : o.explanation.replace(`${JSON.stringify(o.instance)} `, '');
  const list = d.occurrences.map(o => ({ ...o, ofRows: d.existing_rows, explanation: d.kind === 'step' ? '' : shorten(o) }));
  return h('section.newest', { 'data-key': 'instances' }, h('h2', null, 'Instances', h('small', null, 'the newest first')),
    list.length ? instances(list, r ? '' : d.explanation) : h('p.quiet', null, 'The cluster has no reports of it.'),
    affected ? h('p', null, affected.text, ' ', h('a', { href: link(['deviations', d.id, 'instances']) }, 'List and export them')) : null,
    !affected || d.kind === 'timeout' ? h('p', null, h('a', { href: link(['instances'], { spec: d.spec, where: d.where }) },
      d.kind === 'step' ? `List all instances with a step that is ${d.conformance}` : d.kind === 'timeout' ? 'List the instances that are overdue now' : 'List its instances')) : null);
}

// absent is the page of something that is not in the list.
function absent(data, { path, query }) {
  const { found, r, spec, changes } = data, incomplete = found.failures.length > 0;
  const words = incomplete ? 'It is not known whether it has happened.'
    : path[0] === 'deviations' && !mayReadAll() ? 'Your token may read only some specifications, and these have no deviation with this id.'
    : path[0] === 'deviations' ? 'This namespace has no deviation with this id. Perhaps it was withdrawn or accepted, or its specification was deleted.'
      : path[2] !== 'rule' ? 'No step is known to deviate in this way. Perhaps it was accepted.'
        : !r ? 'No instance has used a rule with this name.' : Number(r.counts.unchecked) ? 'It has no deviation, and was not always checked.' : Number(r.counts.passed) ? 'It has held each time.' : 'It has no result yet.';
  return [headline(incomplete ? 'violates' : Number(r?.counts.unchecked) ? 'unknown' : '', path[0] === 'deviations' ? name(path[1]) : path[2] === 'rule' ? name(r?.rule_title || query.name || 'Rule') : step(stepOf(query)), words), missing(found),
    r ? [demand(r, r.rule_title), aboutRule(data)] : changes.length ? h('section', null, h('h2', null, 'Who changed what'), h('ul.changes', null, changes.slice(0, 10).map(c => change(c, false)))) : null,
    command(`spex deviations${spec ? ` --spec ${quoted(spec)}` : ''}`)];
}

/** Says what to do about a doubt: in a sentence, and then at length. @type {(b: object) => HTMLElement} */
function toDo(b) {
  const more = b.advice && b.remedy.startsWith(b.advice) ? b.remedy.slice(b.advice.length).trim() : b.remedy;
  return h('section.todo', { 'data-key': 'todo' }, h('h2', headingOf(b) || 'What to do'),
    b.advice ? h('p', name(b.advice)) : null, more ? h('p', name(more)) : null,
    h('p.quiet', 'See ', h('code', b.possible?.reason || b.kind), ' in docs/verdicts.md#not-checked.'));
}

/** Returns what an occurrence of a doubt adds to the page's title and to its instance's name. @type {(b: object, o: object, rule?: object) => string} */
function particularsOfCase(b, o, rule) {
  if (!b.possible) return whyUnchecked(b.rule, o.instance, o.explanation).replace(` for ${JSON.stringify(o.instance)}:`, ':');
  if (!b.possible.explanation || b.possible.kind === 'REPORT_KIND_DEVIATION') return ''; // it has no values
  return rule ? particulars(o.explanation, rule) : o.explanation;
}

/** The page of a possible deviation, or of anything else that was not checked. @type {(data: object, params: object) => unknown[]} */
function doubtPage({ found, spot: b, example }, params) {
  const form = mayDecide(b.spec) ? triageForm({ heading: h('h2', 'Triage'), d: b }) : h('p.quiet', null, 'Your token may read, and not set the state of this entry.');
  const [fault, why] = b.possible?.explanation ? [b.possible.explanation, b.possible.why] : [b.text, newestCaseOf(b)];
  const last = b.example?.instance ? [' ', h('a', { href: instanceLink(b.example.instance, b.example.seq) }, name(b.example.instance))] : null;
  const rule = found.rules.findLast(r => r.spec === b.spec && r.rule.name === b.possible?.rule)?.rule;
  const cases = b.occurrences.map(o => ({ ...o, explanation: particularsOfCase(b, o, rule) }));
  const howMany = Number(b.total) && !b.possible ? `${number(b.count)} of ${number(b.total)}` : number(b.count);
  return [headline(lookOf(b), doubtTitle(b), [stateOf(b), b.possible ? ' neither proved nor ruled out' : ' not checked']), missing(found),
    h('div.split.detail', { 'data-key': b.id },
      h('div', null, h('p.explanation', null, name(fault)), why && !fault.endsWith(why) ? h('p.explanation', null, name(why)) : null,
        b.triage ? h('p.decided', null, decided(b)) : null,
        facts([Number(b.count) > 0 && [b.possible ? 'Instances' : 'Count', howMany], !b.possible && Number(b.instances) > 0 && ['Instances in doubt', number(b.instances)],
          b.first_time && ['Since', moment(b.first_time)], b.last_time && ['Last', [ago(b.last_time), last]]]),
        toDo(b), exampleOf(b, example, {}, params, rule)),
      h('aside', null, b.course.length ? chart(b, found.periods) : null, b.marks.length ? form : null),
      h('div', null, b.occurrences.length ? h('section.newest', null, h('h2', null, 'Instances', h('small', null, 'the newest first')), instances(cases, fault)) : null,
        b.where ? h('p', null, h('a', { href: link(['instances'], { spec: b.spec, where: b.where }) }, 'List its instances')) : null)),
    command(`spex deviations ${b.id}`)];
}

export function view(data, params) {
  const { found, d, r, spec, version, changes, learned, diagnosis, example } = data;
  const crumbs = h('p.crumbs', null, h('a', { href: listLink() }, 'Deviations'), spec ? [' / ', h('a', { href: specLink(spec) }, name(spec))] : null, d || data.spot ? ` / ${(d || data.spot).id}` : null);
  if (data.spot) return h('div', null, crumbs, doubtPage(data, params));
  if (!d) return h('div', null, crumbs, absent(data, params));
  const t = d.transition, at = (time, instance) => time && [time, instance ? [' ', h('a', { href: instanceLink(instance) }, name(instance))] : null];
  return h('div', null, crumbs,
    headline(lookOf(d), titleOf(d), [stateOf(d), d.rule_title ? [' rule ', name(d.rule)] : null, lookOf(d) === 'unknown' ? ' (accepted by on_error)' : null]), missing(found),
    h('div.split.detail', { 'data-key': d.id },
      h('div', null, r ? demand(r, d.rule_title) : h('p.explanation', null, name(d.explanation)),
        d.allowed_actions.some(a => !d.explanation.includes(JSON.stringify(a))) ? h('p.allowed', null, 'Allowed in “', name(t.from), '”: ', d.allowed_actions.map((a, i) => [i ? ', ' : null, h('b', null, name(actionNoun(a)))])) : null,
        d.consequences ? h('p.consequences', null, consequences(d)) : null,
        d.triage ? h('p.decided', null, decided(d)) : null,
        d.advice ? h('p', null, name(d.advice)) : null,
        facts([['Times', number(d.count)], firstOf(d) && ['First', at(moment(firstOf(d)), d.first_instance)], lastOf(d) && ['Last', at(ago(lastOf(d)), d.last_instance)]]),
        inCommon(diagnosis), exampleOf(d, example, diagnosis, params, r?.rule)),
      h('aside', null, d.course.length ? chart(d, found.periods) : null,
        mayDecide(spec) ? triageForm({ heading: h('h2', 'Triage'), d, acceptInto: learned ? version : '' }) : h('p.quiet', null, 'Your token may read, and not set the state of this deviation.'),
        d.first_time && spec ? changed(d, changes) : null),
      h('div', null, newest(data), r ? aboutRule(data) : null,
        d.kind === 'step' && Number(version) ? h('section', { 'data-key': 'around' }, h('h2', null, 'Around it'),
          graph(spec, { spec_version: version, ...transition('around', t) }, [{ ...t, count: Number(d.count), mark: styleOf(d) }], { here: t.from })) : null)),
    command(`spex deviations ${d.id}`));
}
