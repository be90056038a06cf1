// What several pages show of rules and deadlines.

import { h, name } from './dom.js';
import { api } from './api.js';
import { labelsOf } from './doubts.js';
import { link, mark, styleOf } from './parts.js';

export const ruleLink = (spec, version, rule) => link(['specifications', spec, 'rule'], { version, name: rule });

export const violations = ({ counts: c }) => Math.max(0, Number(c.broken) + Number(c.overdue) - Number(c.withdrawn));
// wordOf returns broken, overdue, unchecked, timeout or withdrawn for a finding.
export const wordOf = f => f.withdrawn ? 'withdrawn' : f.kind.replace(/^REPORT_KIND_(RULE_)?/, '').toLowerCase();

const looks = {
  broken: ['violates', 'A step did not fulfil the rule'], overdue: ['violates', 'An expected step did not come in time'],
  unchecked: ['unknown', 'This could not be checked. That is neither a pass nor a deviation'],
  timeout: ['violates', 'The instance stayed in a state for too long'], withdrawn: ['withdrawn', 'A late step, or a gap in its source, has shown that this does not count'],
};
export const styleOfWord = word => looks[word]?.[0] || '';
export const ruleMark = (word, text = word) => word ? mark(styleOfWord(word), text, looks[word]?.[1]) : null;

/** A text of a specification on one line, as the server quotes it. @type {(text: string) => string} */
export const oneLine = text => text.trim().replace(/\s+/g, ' ');

/**
 * Returns what the explanation of a finding adds to a page that shows its instance and its rule: the keys and the values.
 * The formula of another version stays.
 * @type {(explanation: string, rule: {name: string, require: string, when: string}) => string}
 */
export function particulars(explanation, rule) {
  const subject = ` rule ${JSON.stringify(rule.name)}`;
  const at = explanation.indexOf(subject);
  if (at < 0) return explanation;
  const condition = rule.when ? ` when ${oneLine(rule.when)}` : '';
  const rest = explanation.slice(at + subject.length).replace(`, which requires ${oneLine(rule.require)}${condition}:`, ':');
  return rest.replace(/^[:,.]? ?/, '');
}

// violates reports whether an instance has a violation of any kind.
export const violates = i => Boolean(styleOf(i) === 'violates' || i.lost || i.timed_out || i.broken_rules.length || i.overdue_rules.length);

// findingsOf returns a line for each thing that is wrong with an instance, or was not checked.
export const findingsOf = i => [
  styleOf(i) && h('small', null, mark(styleOf(i))),
  ...['broken', 'overdue'].map(word => i[`${word}_rules`].length && h('small', null, ruleMark(word), ': ', name(i[`${word}_rules`].join(', ')))),
  i.timed_out && h('small', null, ruleMark('timeout', 'overdue'), ': it has timed out'),
  ...labelsOf(i).map(label => h('small', null, label)),
].filter(Boolean);

// selecting returns the expression for the instances of a version with a finding of a rule.
export const selecting = (version, rule, word) => `spec_version == ${version} && ${JSON.stringify(rule)} in ${word}_rules`;

const counted = 200;

// loadOverdue returns badges for a graph: how many of the instances that an expression selects are overdue in each state.
// It does not fail, since a page is useful without them.
export async function loadOverdue(spec, selected, signal) {
  const where = `overdue && ${selected}`;
  const found = await api.instances({ spec, where, page_size: counted, order: 'INSTANCE_ORDER_UPDATED', paged: true }, signal).catch(() => null);
  const partial = !found || found.failures.length > 0 || found.instances.length === counted || Boolean(found.next_page_token);
  const badges = [...Map.groupBy(found?.instances || [], i => i.state)].map(([state, some]) => ({
    state, text: `${some.length}${partial ? '+' : ''} overdue`, href: link(['instances'], { spec, state, where }),
  }));
  return { badges, partial, href: link(['instances'], { spec, where }) };
}

// overdueNote leads to all overdue instances, also those in states that the graph leaves out.
export const overdueNote = ({ badges, partial, href }) => h('p.quiet', null, partial ? 'Not all instances were counted. ' : null,
  partial || badges.length ? h('a', { href }, 'List the instances that are overdue now') : null);
