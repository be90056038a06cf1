// The steps of a history, for the pages of an instance and of a deviation.

import { h, name, visible } from './dom.js';
import { possibleAtStep, possibleMark } from './doubts.js';
import { clock, date, duration, moment } from './format.js';
import { actionName, arrowOf } from './steptext.js';
import { deviationLink, mark, step, styleOf } from './parts.js';
import { particulars, ruleLink, ruleMark, styleOfWord, wordOf } from './rules.js';

export const timeOf = s => Date.parse(s.event_time || s.time);

export const dataOf = s => Object.keys(s.data).length ? h('span.data', null, Object.entries(s.data).map(([k, v]) => h('span', null, name(k), ' ', h('code', null, name(v))))) : null;

// senderOf names the program that took a step, such as "shop 2.4.0 on shop-7".
export function senderOf({ service, release, replica }) {
  const program = `${service} ${release}`.trim();
  return name([program, replica].filter(Boolean).join(' on '));
}

// traceOf shows the trace of a step, as a link if the cluster has the setting for that.
export function traceOf({ trace_id: id, trace_url: url }) {
  return /^https?:/.test(url) ? h('a.trace', { href: url, target: '_blank', rel: 'noreferrer' }, name(id)) : h('span.trace', null, name(id));
}

function provenanceOf(s) {
  const tx = s.transaction;
  if (!s.sender && !s.trace_id && !tx) return null;
  return h('span.from', null,
    s.sender ? h('span', null, senderOf(s.sender)) : null,
    s.trace_id ? h('span', null, 'trace ', traceOf(s)) : null,
    tx ? h('span', null, 'transaction ', name(tx.id), tx.changes ? [', which changed ', name(tx.changes)] : null) : null);
}

// How a step came into the history, unless it was reported with its action.
const kindNotes = {
  STEP_KIND_INFERRED: 'inferred from the states', STEP_KIND_ADOPTED: 'first seen in this state',
  STEP_KIND_RESYNCED: 'found in this state; the steps before it are unknown', STEP_KIND_MISSED: 'the next step came from this state',
};

const actionOf = s => s.kind === 'STEP_KIND_ADOPTED' ? 'adopted' : actionName(s.action);

/** The action stands out, or the state if the step has no action. @type {(s: {action: string, state: string, kind: string}) => unknown[]} */
function moveOf(s) {
  if (s.action === '__unknown__') return [actionOf(s), arrowOf(s.action), h('b', name(s.state))];
  return [h('b', name(actionOf(s))), s.action === s.state ? null : [arrowOf(s.action), name(s.state)]];
}

const kindNote = s => kindNotes[s.kind] && s.action !== '__unknown__' ? h('span.quiet', null, ` (${kindNotes[s.kind]})`) : null;

const arrival = s => s.late && !s.part_of?.in_order ? h('span.tag', { title: `Spex received it at ${moment(s.time)}, after a step that happened later` }, 'arrived late') : null;

const toldTwice = s => s.told_twice ? h('span.quiet', null, ' (told by a program and by a source)') : null;

const broke = rules => rules.length ? `, and broke ${rules.length === 1 ? 'rule' : 'rules'} ${rules.join(', ')}` : null;

// revised says what a step was before a late step changed that.
const revised = ({ revision: r, part_of: fold }) => r ? h('div.why.withdrawn', null, h('b', null, 'Revised'), ` at ${moment(r.time)}, ${fold?.in_order ? 'with the rest of its transaction' : 'after a late step'}. At first it was ${r.conformance}`,
  r.transition ? [', as ', step(r.transition)] : null, broke(r.broken_rules), '.') : null;

export const isSetAside = s => s.kind === 'STEP_KIND_SET_ASIDE';

export const toRule = (spec, version, rule, title) => h('a', { href: ruleLink(spec, version, rule), title: title && visible(rule) }, name(title || rule));

// finding shows a finding. shownRule is a rule that the page has explained already.
export function finding(spec, version, f, shownRule) {
  const word = wordOf(f);
  const box = (...content) => h(`div.why.${styleOfWord(word)}`, null, ruleMark(word), ': ', content);
  if (f.rule === shownRule?.name && ['broken', 'overdue'].includes(word)) return box(name(particulars(f.explanation, shownRule)));
  return box(f.rule ? [toRule(spec, version, f.rule, f.rule_title), '. '] : null, name(f.cause_and_cure || f.explanation));
}

// violatedBy returns the rules that a step broke, or whose deadline it opened in vain.
const violatedBy = s => s.findings.filter(f => ['broken', 'overdue'].includes(wordOf(f))).map(f => f.rule);

/** Reports whether a step shows an unchecked finding as a possible deviation. @type {(s: object, f: {listed_as?: string, rule: string}) => boolean} */
const isPossibleAt = (s, f) => f.listed_as === 'possible' && s.possible_deviations.some(p => p.rule === f.rule);

// reasons shows what is wrong with a step. With repeats, an earlier step of its line has told why it is a consequence.
function reasons(spec, version, s, repeats, told) {
  const kind = styleOf(s), consequence = s.origin?.deviates;
  // The explanation of a step repeats those of its findings. If nothing else is left but that it was moved, there is no deviation to review.
  const why = s.findings.reduce((text, f) => text.replace(f.explanation, ''), s.explanation).trim(), deviates = kind && (why && !why.startsWith('The step was moved') || !s.findings.length);
  const transition = consequence ? s.origin.transition : { from: s.from_state, action: s.action, to: s.state };
  const said = consequence && repeats || why === told.explanation;
  return [
    deviates && !said ? h(`div.why.${kind}`, null, mark(kind), why ? [': ', name(why)] : null,
      kind === 'pending' ? null : [' ', h('a', { href: deviationLink({ spec, spec_version: version, transition }) }, consequence ? `Review step ${s.origin.seq}` : 'Review')]) : null,
    s.findings.filter(f => !isPossibleAt(s, f)).map(f => finding(spec, version, f, told.rule)), why && !deviates ? h('p.quiet', null, name(why)) : null,
  ];
}

const timeout = s => s.timed_out && !s.findings.some(f => !f.rule) ? h('div.why.timeout', null, h('b', null, 'Timed out'), ': the next step did not come in time.') : null;

/** Shows a possible deviation that the page has explained already. Only a rule has values to add. @type {(p: {explanation?: string}, rule?: object) => HTMLElement | null} */
const valuesOf = (p, rule) => rule && p.explanation ? h('div.why.possible', null, possibleMark(), ': ', name(particulars(p.explanation, rule))) : null;

const lookOf = s => violatedBy(s).length || s.timed_out ? 'violates' : styleOf(s) || (s.conformance === 'unchecked' ? 'possible' : '');

// line shows one step, or with fold the steps of a transaction.
function line({ spec, spec_version: version }, { steps, fold }, before, longest, marked, told) {
  const s = steps[0], t = timeOf(steps.at(-1)), wait = before ? t - timeOf(before) : 0, seqs = steps.map(s => Number(s.seq));
  const looks = steps.map(lookOf), look = looks.includes('violates') ? 'violates' : looks.find(Boolean);
  const label = steps.map(s => marked.get(s.seq)).find(label => label !== undefined), tag = label ? h('span.tag.marked', null, label) : null;
  const what = fold
    ? [name(fold.changes.join('; ')), arrival(steps.find(s => s.late) ?? s), tag]
    : [moveOf(s), kindNote(s), toldTwice(s), arrival(s), tag, dataOf(s)];
  return h(`li${look ? '.' + look : ''}${label === undefined ? '' : '.here'}`, { id: `step-${s.seq}`, 'data-key': s.seq },
    h('span.seq', { title: 'Steps are numbered as they arrive' }, steps.length > 1 ? `${Math.min(...seqs)}–${Math.max(...seqs)}` : s.seq, steps.slice(1).map(s => h('span', { id: `step-${s.seq}` }))),
    h('span.when', { title: new Date(t).toString() }, clock(t), !before || date(t) !== date(timeOf(before)) ? h('small', null, date(t)) : null),
    h('span.wait', { title: 'Time since the step before' }, before ? `+${duration(Math.max(0, wait))}` : '', h('i', { style: { width: `${(100 * Math.max(0, wait) / longest).toFixed(1)}%` } })),
    h('div', null, what, provenanceOf(s),
      steps.map((s, n) => [reasons(spec, version, s, steps.slice(0, n).some(styleOf), told), s.possible_deviations.map(p => p.id === told.possible ? valuesOf(p, told.rule) : possibleAtStep(p)), fold?.in_order ? null : revised(s), timeout(s)])));
}

// withoutRows returns a step as it is without the findings about existing rows, which are only stored with it.
function withoutRows(s) {
  const ofRows = s.findings.filter(f => f.existing_rows), findings = s.findings.filter(f => !f.existing_rows);
  const explanation = ofRows.reduce((text, f) => text.replace(f.explanation, ''), s.explanation).trim();
  return { ...s, findings, explanation, conformance: ofRows.length && !explanation && s.conformance === 'forbidden' ? 'ok' : s.conformance };
}

// shownSteps returns the steps that have happened, in their order. A step has its transaction as part_of, if that has a fold, and
// all its steps are there.
export function shownSteps(stored) {
  const steps = stored.filter(s => !isSetAside(s)).map(withoutRows).sort((a, b) => Number(a.place) - Number(b.place));
  const bySeq = new Map(steps.map(s => [s.seq, s]));
  for (const { fold } of steps) {
    if (fold?.seqs.every(seq => bySeq.has(seq))) fold.seqs.forEach(seq => { bySeq.get(seq).part_of = fold; });
  }
  return steps;
}

// linesOf returns the lines of a history: one for each transaction with a fold, unless single is set, and one for each other step.
export const linesOf = (steps, single) => [...Map.groupBy(steps, s => !single && s.part_of || s).values()].map(steps => ({ steps, fold: single ? null : steps[0].part_of }));

// historyOf lists lines of an instance. marked has the label, or '', for the number of each step that is to stand out.
// told has the explanation, the rule or the id of the possible deviation that the page shows above.
export function historyOf(instance, lines, marked, told = {}) {
  const lasts = lines.map(l => l.steps.at(-1)), longest = Math.max(1, ...lasts.map((s, n) => n ? timeOf(s) - timeOf(lasts[n - 1]) : 0));
  return h(lines.some(l => l.fold) ? 'ol.run.folded' : 'ol.run', null, lines.map((l, n) => line(instance, l, lasts[n - 1], longest, marked, told)));
}
