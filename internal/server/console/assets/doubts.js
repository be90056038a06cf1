// Why an instance is not fully checked, and its possible deviations. The server says both.

import { h, name, visible } from './dom.js';
import { link, mark, step } from './parts.js';

/** @typedef {{kind: string, label: string, text: string}} Doubt */

/** Returns every reason for which an instance is not fully checked. @type {(i: object) => Doubt[]} */
export const doubtsOf = i => i.not_checked.reasons;

// A lost step is also in the list of deviations.
const looks = { possible_deviation: 'possible', lost: 'violates' };
const lookOf = doubt => looks[doubt.kind] || 'unknown';

/** Says what may deviate, as the list of deviations would. @type {(p: {kind: string, title: string, transition: object}) => HTMLElement} */
export const possibleTitle = p => p.kind === 'REPORT_KIND_DEVIATION' ? step(p.transition) : name(p.title);

/** Shows each label of the reasons of an instance once, and names its possible deviations. @type {(i: object) => unknown[]} */
export const labelsOf = i => [...Map.groupBy(doubtsOf(i), doubt => doubt.label)].map(([label, doubts]) => [
  mark(lookOf(doubts[0]), name(label), visible(doubts.map(doubt => doubt.text).join(' '))),
  lookOf(doubts[0]) === 'possible' ? i.possible_deviations.map((p, n) => [n ? '; ' : ': ', possibleTitle(p)]) : null,
]);

/** Shows the text of a reason. @type {(doubt: Doubt) => HTMLElement} */
export const fully = doubt => h(`p.why.${lookOf(doubt)}`, null, name(doubt.text));

/** @type {() => HTMLElement} */
export const possibleMark = () => mark('possible', 'possible deviation', 'A missing step, or another order of the steps, could explain this. It is neither a pass nor proved');

/** Shows a possible deviation at its step. @type {(p: {id: string, title: string, why: string, remedy: string, explanation?: string}) => HTMLElement} */
export const possibleAtStep = p => h('div.why.possible', null,
  possibleMark(), ': ', h('a', { href: link(['deviations', p.id]) }, possibleTitle(p)), '. ', p.explanation ? [name(p.explanation), ' '] : null, name(p.why), ' ', name(p.remedy));
