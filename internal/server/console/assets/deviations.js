// What several pages show of the list of deviations. States, order and headline are those of the server.

import { h, svg, name } from './dom.js';
import { ago, count, moment } from './format.js';
import { author, link, step } from './parts.js';
import { isDoubt } from './unchecked.js';

export const kinds = { step: 'Step', rule_broken: 'Broken rule', rule_overdue: 'Missed deadline', timeout: 'Timeout', lost: 'Lost step', unlisted: 'Further steps' };
export const unsettled = ['back', 'open'];
export const worstFirst = { only_list: true, order: 'DEVIATION_ORDER_WORST' };

export const linkTo = d => link(['deviations', d.id]);

/**
 * Says what deviates, as the command does.
 * @type {(d: {kind: string, title: string, rule_title?: string, conformance: string, existing_rows: boolean, transition: object}) => HTMLElement}
 */
export function titleOf(d) {
  if (d.kind === 'step') return h('span.title', `${d.conformance}: `, step(d.transition));
  if (!d.rule_title) return h('span.title', name(d.title));
  const word = d.existing_rows ? 'broken by existing rows' : d.kind.replace('rule_', '');
  return h('span.title', `${word}: `, name(d.rule_title));
}

// A step that was sent late happened before the cluster stored it. Stored data may have no event time.
export const firstOf = d => d.first_event_time || d.first_time;
export const lastOf = d => d.last_event_time || d.last_time;

// lookOf returns the class of a deviation, and lookOfAll that of a list.
export const lookOf = d => d.fails ? 'violates' : unsettled.includes(d.state) && !d.note ? 'unknown' : 'calm';
export const lookOfAll = ({ summary: s, failures }) => failures.length || s.failing ? 'violates' : s.gate || s.open || s.back ? 'unknown' : '';

const meanings = { back: 'It was fixed, and has happened again', open: 'Nobody has fixed it or answers for it', known: 'Somebody answers for it', fixed: 'It has not happened since it was fixed' };
export function stateOf(d) {
  const [word, title] = d.note && unsettled.includes(d.state) ? ['note', 'It does not fail the gate'] : [d.state, meanings[d.state]];
  return h(`span.state.${lookOf(d)}${isDoubt(d) ? '.doubt' : ''}`, { 'data-state': d.state, title }, word);
}

export const headlineOf = found => name(found.summary.headline);

export const missing = ({ failures }) => failures.length ? h('p.why.missing', { role: 'alert' }, h('b', null, `${count(failures.length, 'shard')} did not answer.`),
  ' Deviations may be missing here, counts may be too low, and one that is back may read as fixed. ', h('a', { href: link(['cluster']) }, 'Look at the cluster')) : null;

// span returns when the periods of a response begin and end.
export function span({ start, length, count: n }) {
  const from = Date.parse(start);
  return [from, from + n * parseFloat(length) * 1000];
}

// course draws how often a deviation happened in each period.
export function course(d, periods, { width = 96, height = 24 } = {}) {
  const sums = d.course.map(Number), most = Math.max(1, ...sums), w = width / periods.count, [from, to] = span(periods);
  const unit = isDoubt(d) ? 'instance' : 'time';
  const said = `${count(sums.reduce((a, b) => a + b, 0), unit)} between ${moment(from)} and ${moment(Math.min(to, Date.now()))}`;
  return svg(`svg.bars.${lookOf(d)}`, { viewBox: `0 0 ${width} ${height}`, width, height, role: 'img', preserveAspectRatio: 'none', 'aria-label': said },
    svg('path', { d: `M0 ${height - 0.5}H${width}` }),
    sums.map((n, i) => {
      const high = Math.max(2, n / most * (height - 3));
      return n > 0 ? svg('rect', { x: (i * w + 0.5).toFixed(1), width: Math.max(1, w - 1).toFixed(1), y: (height - 1 - high).toFixed(1), height: high.toFixed(1) },
        svg('title', null, `${count(n, unit)} from ${moment(from + i * (to - from) / periods.count)} on`)) : null;
    }));
}

// lastDecision says who set the state of a deviation.
export function lastDecision(t, state) {
  const again = t.back_in_release ? [' It has happened in release ', name(t.back_in_release), '.'] : state === 'back' ? ' It has happened again since.' : null;
  if (Number(t.by_version)) return [`Version ${t.by_version}, applied `, ago(t.time), ', no longer forbids it.', again];
  return [author(t.principal), ` marked it as ${t.state} `, t.release ? ['in release ', name(t.release), ', '] : null, ago(t.time), t.until ? `, until ${moment(t.until)}` : null,
    t.note ? [': ', h('q', null, name(t.note))] : null, '.', again, t.release_unseen ? ' No step of that release has arrived yet.' : null];
}

function ownership(t) {
  const owner = h('b', null, name(t.owner));
  return t.assigned_time ? [author(t.assigned_by), ' assigned it to ', owner, ' ', ago(t.assigned_time), '.'] : ['Its owner is ', owner, '.'];
}

// decided says who last decided what about a deviation, and who owns it.
export const decided = ({ triage: t, state }) => t ? [t.state ? lastDecision(t, state) : null, t.owner ? [' ', ownership(t)] : null] : null;
