// How many instances are in each state.

import { h } from './dom.js';
import { api } from './api.js';
import { count, number } from './format.js';
import { link } from './parts.js';

// loadCounts returns the counts of a specification, or of all. partial is set if a state may have more instances than
// they say. It does not fail, since a page is useful without them.
export async function loadCounts(spec, signal) {
  const found = await api.counts({ spec }, signal).catch(() => null);
  if (!found) return { states: [], partial: true, absent: true };
  return { states: found.states, partial: found.truncated || found.failures.length > 0 || found.states.some(s => s.other) };
}

export const sumOf = (states, field) => states.reduce((sum, s) => sum + Number(s[field]), 0);

// byState returns pairs of the name of a state and the sum of a field, the largest first and without zeros.
export const byState = (states, field) => [...Map.groupBy(states.filter(s => !s.other), s => s.state)]
  .map(([state, some]) => [state, sumOf(some, field)]).filter(([, n]) => n).sort((a, b) => b[1] - a[1]);

// atLeast shows a count, with a + if there may be more.
export const atLeast = (n, { partial }) => number(n) + (partial ? '+' : '');

// countBadges returns the badges for the graph of a version: the instances in each state, and the overdue ones.
export function countBadges(counts, spec, version) {
  const own = counts.states.filter(s => s.spec_version === version);
  const list = (state, more) => link(['instances'], { spec, state, where: own.length < counts.states.length ? `spec_version == ${version}` : '', ...more });
  return [
    ...byState(own, 'instances').map(([state, n]) => ({ state, tally: true, text: atLeast(n, counts), label: count(n, 'instance'), href: list(state) })),
    ...byState(own, 'overdue').map(([state, n]) => ({ state, text: `${atLeast(n, counts)} overdue`, href: list(state, { overdue: '1' }) })),
  ];
}

// countsNote explains the badges, and leads to the instances in states that the graph leaves out too.
export const countsNote = (counts, spec) => h('p.quiet.counted', null,
  counts.absent ? 'The instances could not be counted. ' : counts.partial ? 'Not all instances were counted. ' : null,
  counts.states.length ? 'The number at a state says how many instances are in it now. ' : null,
  sumOf(counts.states, 'overdue') ? h('a', { href: link(['instances'], { spec, overdue: '1' }) }, 'List those that are overdue') : null);
