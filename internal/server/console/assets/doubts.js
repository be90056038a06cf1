// Why an instance is not fully checked, and its possible deviations. The server says both.

import { h, name, visible } from './dom.js';
import { count } from './format.js';
import { link, mark, step } from './parts.js';

/** @typedef {{kind: string, label: string, text: string}} Doubt */

/** Builds the reasons from the fields that a shard's owner before v0.7.0 sends. @type {(i: object) => Doubt[]} */
const olderDoubts = i => [
  i.order_unknown && ['order_unknown', 'order unknown', 'It deviates by its event times, which are too close to trust.'],
  i.lacks_step && ['lacks_step', 'lacks a step', 'What the missing step could explain is not checked.'],
  ...i.unchecked_rules.map(rule => ['rule_unchecked', `unchecked: ${rule}`, 'The rule could not be checked.']),
  i.held && ['held', `${count(i.held, 'step')} held`, 'A step waits for the steps that it follows from.'],
  i.lost && ['lost', `${count(i.lost, 'step')} lost`, 'A held step could not be applied.'],
  i.awaiting && ['pending', `${count(i.awaiting, 'step')} not judged yet`, 'A step waits for its result.'],
].filter(Boolean).map(([kind, label, text]) => ({ kind, label, text }));

/** Returns every reason for which an instance is not fully checked. @type {(i: object) => Doubt[]} */
export const doubtsOf = i => i.not_checked ? i.not_checked.reasons : olderDoubts(i);

// A lost step is also in the list of deviations.
const looks = { possible_deviation: 'possible', lost: 'violates' };
const lookOf = doubt => looks[doubt.kind] || 'unknown';

/** Says what may deviate, as the list of deviations would. @type {(p: {kind: string, title: string, transition: object}) => HTMLElement} */
export const possibleTitle = p => p.kind === 'REPORT_KIND_DEVIATION' ? step(p.transition) : name(p.title);

/** Shows each label of the reasons of an instance once, and names its possible deviations. @type {(i: object) => unknown[]} */
export const labelsOf = i => [...Map.groupBy(doubtsOf(i), doubt => doubt.label)].map(([label, doubts]) => [
  mark(lookOf(doubts[0]), name(label), visible(doubts.map(doubt => doubt.text).join(' '))),
  lookOf(doubts[0]) === 'possible' ? (i.possible_deviations ?? []).map((p, n) => [n ? '; ' : ': ', possibleTitle(p)]) : null,
]);

/** Shows the text of a reason. @type {(doubt: Doubt) => HTMLElement} */
export const fully = doubt => h(`p.why.${lookOf(doubt)}`, null, name(doubt.text));

/** @type {() => HTMLElement} */
export const possibleMark = () => mark('possible', 'possible deviation', 'A missing step, or another order of the steps, could explain this. It is neither a pass nor proved');

/** Shows a possible deviation at its step. @type {(p: {id: string, title: string, why: string, remedy: string, explanation?: string}) => HTMLElement} */
export const possibleAtStep = p => h('div.why.possible', null,
  possibleMark(), ': ', h('a', { href: link(['deviations', p.id]) }, possibleTitle(p)), '. ', p.explanation ? [name(p.explanation), ' '] : null, name(p.why), ' ', name(p.remedy));
