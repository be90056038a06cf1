// @ts-check
// The doubts in the list of deviations: possible deviations, and all else that was not checked. The API calls them blind spots.
//
// A response has every doubt of its specification and time, so the other filters and the order are applied here.

import { h, name } from './dom.js';
import { possibleMark, possibleTitle } from './doubts.js';

/** @typedef {{instance: string, seq: string, time: string, event_time?: string, explanation: string}} Occurrence */
/** @typedef {{kind: string, title: string, transition: object, reason: string, why: string, explanation?: string}} Possible */
/**
 * @typedef {object} Doubt
 * @property {string} id
 * @property {string} kind
 * @property {string} spec
 * @property {string} rule
 * @property {string} reason
 * @property {string} state
 * @property {boolean} note
 * @property {string[]} marks
 * @property {string} text
 * @property {string} count
 * @property {string} total
 * @property {string} title
 * @property {string} task
 * @property {string} advice
 * @property {string} [first_time]
 * @property {string} [last_time]
 * @property {string[]} course
 * @property {Occurrence} [example]
 * @property {Possible} [possible]
 * @property {{state: string, owner: string, note: string}} [triage]
 */
/** @typedef {{blind_spots: Doubt[], marked_blind_spots: Doubt[]}} Response */
/** @typedef {Record<string, string>} Query */

/** The heading for each task. The command and the notifications have the same. */
export const tasks = new Map([
  ['wait', 'Wait, or mend the cluster or source'],
  ['send', 'Send the missing steps'],
  ['report', 'Change what you report'],
  ['specification', 'Change the specification'],
  ['accept', 'Accept the unknown past, once'],
]);

/** Returns the doubts of a response, in all states. @type {(found: Response) => Doubt[]} */
export const allDoubts = found => [...found.blind_spots, ...found.marked_blind_spots];

/** Tells a doubt from a deviation. @type {(entry: object) => boolean} */
export const isDoubt = entry => 'marks' in entry;

/** @type {(b: Doubt) => boolean} */
export const isPossible = b => Boolean(b.possible);

/** Returns the heading under which a doubt stands, or '' if its task is unknown. @type {(b: Doubt) => string} */
export const headingOf = b => tasks.get(b.task) ?? '';

/** Says what is in doubt. @type {(b: Doubt) => HTMLElement} */
export function doubtTitle(b) {
  if (b.possible) return h('span.title', possibleMark(), ': ', possibleTitle(b.possible));
  return h('span.title', name(b.title));
}

/**
 * Returns what went wrong in the newest case: the values of a possible deviation, what a rule has lacked, or a source's own words.
 * @type {(b: Doubt) => string}
 */
export function newestCaseOf(b) {
  if (b.possible) return b.possible.explanation ?? '';
  if (b.kind === 'source_lost' && b.reason) return b.text.split('. ').slice(1).join('. '); // the first sentence has the count
  if (b.kind !== 'rule_unchecked' || !b.example) return '';
  return `${b.example.instance}: ${whyUnchecked(b.rule, b.example.instance, b.example.explanation)}`;
}

/**
 * Returns the explanation of an unchecked rule without its beginning, which names the rule and the instance.
 * @type {(rule: string, instance: string, explanation: string) => string}
 */
export const whyUnchecked = (rule, instance, explanation) =>
  explanation.replace(`Rule ${JSON.stringify(rule)} was not checked for ${JSON.stringify(instance)}: `, '');

const shortestIdPrefix = 6; // a shorter word, such as a ticket's number, would match some ids by chance

/** Searches as the server does in deviations: each word must be in a text, or begin the id. @type {(b: Doubt, search: string) => boolean} */
function mentions(b, search) {
  const words = search.toLowerCase().match(/\S+/g);
  if (!words) return true;
  const texts = [b.spec, b.kind, b.possible?.reason, b.title, doubtTitle(b).textContent, b.text, b.triage?.owner, b.triage?.note];
  const text = texts.join(' ').toLowerCase();
  const bare = words.map(word => word.replace(/^[:"→…]+|[:"→…]+$/g, ''));
  return bare.every(word => text.includes(word) || (word.length >= shortestIdPrefix && b.id.startsWith(word)));
}

/** @type {(b: Doubt, query: Query) => boolean} */
function fitsOwner(b, { owner, unassigned }) {
  const anybody = !owner && !unassigned;
  return anybody || (b.triage?.owner ?? '') === (owner ?? '');
}

/** The kind that a possible deviation would have if it were proved. */
const provedKinds = new Map([
  ['REPORT_KIND_DEVIATION', 'step'],
  ['REPORT_KIND_RULE_BROKEN', 'rule_broken'],
  ['REPORT_KIND_RULE_OVERDUE', 'rule_overdue'],
  ['REPORT_KIND_TIMEOUT', 'timeout'],
]);

/** Returns the kind of deviation that a doubt may be, or ''. @type {(b: Doubt) => string} */
export const faultKindOf = b => (b.possible ? (provedKinds.get(b.possible.kind) ?? 'unlisted') : '');

/** @type {(time?: string) => number} */
const millis = time => Date.parse(time ?? '') || 0;

/** @type {Map<string, (b: Doubt) => number>} */
const sortKeys = new Map([
  ['last', b => millis(b.last_time)],
  ['first', b => millis(b.first_time)],
  ['count', b => Number(b.count)],
]);

/** A doubt that is back is the worst, then one that is open. Among equals, a possible deviation is worse. @type {(b: Doubt) => number} */
const severity = b => 2 * ['fixed', 'known', 'open', 'back'].indexOf(b.state) + Number(isPossible(b));

/**
 * Returns the doubts that fit all filters of a view but the state, in its order. until is the end of its time, if it has one.
 * @type {(found: Response, query: Query, until?: string) => Doubt[]}
 */
export function doubtsIn(found, query, until) {
  const keyOf = sortKeys.get(query.sort) ?? severity;
  return allDoubts(found)
    .filter(b => (!query.kind || faultKindOf(b) === query.kind) && fitsOwner(b, query) && mentions(b, query.q ?? ''))
    .filter(b => !until || millis(b.first_time) <= millis(until))
    .sort((a, b) => keyOf(b) - keyOf(a));
}
