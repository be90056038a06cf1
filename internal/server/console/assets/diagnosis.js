// What the instances of a deviation have in common, and one of them with its history.

import { h, name } from './dom.js';
import { api, settings } from './api.js';
import { ago, count, number } from './format.js';
import { dataOf, historyOf, linesOf, shownSteps } from './history.js';
import { instanceLink, link, sentence } from './parts.js';
import { faultKindOf } from './unchecked.js';

const examplesAtOnce = 20, stepsAround = 6;

// The examples stay as they were when the page opened, so that a history does not change under its reader.
let examples = null;
addEventListener('hashchange', () => {
  if (!location.hash.includes('example=')) examples = null;
});

// loadExample returns the example at a place. nextPage returns further instances, in the form of ListAffected.
async function loadExample(id, wanted, nextPage, signal) {
  const key = `${settings.namespace} ${id}`;
  if (examples?.key !== key || !examples.list.length) examples = { key, list: [], more: true };
  const known = examples;
  while (known.more && known.list.length < wanted) {
    const size = Math.min(1000, wanted - known.list.length + examplesAtOnce);
    const page = await nextPage({ page_size: size, page_token: known.token });
    known.list.push(...page.instances);
    known.token = page.next_page_token;
    known.more = Boolean(page.next_page_token);
    known.total ??= page.affected.instances;
  }
  const place = Math.min(wanted, known.list.length), affected = known.list[place - 1];
  if (!affected) return null;
  const history = await api.steps(affected.id, { newest_first: true }, signal).catch(problem => {
    if (problem.status === 404) examples = null; // the instance is gone
    throw problem;
  });
  return { affected, history, place, total: known.total, older: known.more || place < known.list.length };
}

const failed = ({ message }) => ({ problem: message });
const placeIn = query => Math.max(1, parseInt(query.example, 10) || 1);

// loadDiagnosis does not fail, since the page is useful without it. A part that could not be read has a problem.
export async function loadDiagnosis(id, query, signal) {
  const nextPage = fields => api.affected(id, fields, signal);
  const [diagnosis, example] = await Promise.all([api.diagnosis(id, signal).catch(failed), loadExample(id, placeIn(query), nextPage, signal).catch(failed)]);
  return { diagnosis, example };
}

/**
 * Returns an example of a possible deviation, from among its newest occurrences. It does not fail.
 * @type {(b: {id: string, count: string, occurrences: {instance: string, seq: string, time: string}[]}, query: object, signal: AbortSignal) => Promise<object | null>}
 */
export async function loadPossibleExample(b, query, signal) {
  const instances = b.occurrences.filter(o => o.instance !== '(erased)').map(o => ({ id: o.instance, seq: o.seq, time: o.event_time || o.time }));
  const example = await loadExample(b.id, placeIn(query), () => ({ instances, affected: { instances: b.count } }), signal).catch(failed);
  if (!example?.history) return example;
  const { affected, history: { instance, steps } } = example;
  const seqs = instance.possible_deviations.find(p => p.id === b.id)?.seqs ?? [];
  return { ...example, affected: { ...affected, seqs, meta: instance.meta, step: steps.find(s => s.seq === affected.seq) } };
}

const bar = (label, share, look) => [h('small', null, label), h(`span.${look}`, null, h('i', { style: { width: `${(100 * share).toFixed(1)}%` } }))];

// inCommon shows the lines of a diagnosis. The server begins them with the differences.
export function inCommon({ problem, lines, differences }) {
  const section = content => h('section.common', { 'data-key': 'common' }, h('h2', null, 'What its instances have in common'), content);
  if (problem) return section(h('p.quiet', null, 'This cannot be told now. ', name(sentence(problem))));
  return section(lines.map((line, n) => {
    const d = differences[n];
    if (!d && !line.startsWith('Likely a race')) return h('p.quiet', null, name(line));
    return h('div.why.cause', null, h('b', null, name(line.replaceAll(' %', '\u00a0%'))),
      d ? h('div.shares', { 'aria-hidden': 'true' }, bar('affected', d.share, 'affected'), bar('all', d.share_of_all, 'all')) : null);
  }));
}

// exampleOf shows one instance of a deviation, proved or possible, with the steps around the offending one, and leads to the others.
export function exampleOf(d, example, diagnosis, { path, query }, rule) {
  if (!example) return null;
  const section = (...content) => h('section.example', { 'data-key': 'example' }, content);
  if (example.problem) return section(h('h2', null, 'Example'), h('p.quiet', null, 'It cannot be shown now. ', name(sentence(example.problem))));
  const { affected, history, place, total, older } = example;
  const folds = history.steps.some(s => s.fold);
  const isLate = ['timeout', 'rule_overdue'].includes(faultKindOf(d) || d.kind);
  const culprit = folds ? 'transaction' : 'step';
  const label = isLate ? 'the time ran from here' : d.possible ? `${culprit} in doubt` : `offending ${culprit}`;
  const all = d.possible ? link(['instances'], { spec: d.spec, where: d.where }) : link(['deviations', d.id, 'instances']);
  const told = d.possible ? { possible: d.id, rule } : rule ? { rule } : { explanation: d.explanation };
  const marked = new Map(affected.seqs.map(seq => [seq, label]));
  const race = diagnosis.races_are_common ? null : affected.race;
  if (race && !marked.has(race.seq)) marked.set(race.seq, 'likely race');
  const lines = linesOf(shownSteps(history.steps)), at = lines.findIndex(l => l.steps.some(s => s.seq === affected.step?.seq));
  const shown = at >= 0 ? lines.slice(Math.max(0, at - stepsAround), at + stepsAround + 1) : affected.step ? linesOf([affected.step]) : lines.slice(-stepsAround);
  const whole = instanceLink(affected.id, affected.step?.seq);
  const turn = (text, to, possible) => possible ? h('a', { href: link(path, { ...query, example: to }) }, text) : h('span', null, text);
  return section(
    h('div.pager', null, h('h2', null, `Example ${place} of ${number(total)}`, h('small', null, 'the newest first')),
      h('div.choice', null, turn('‹ Newer', place - 1, place > 1), turn('Older ›', place + 1, older), h('a', { href: all }, 'All'))),
    h('p', null, h('a', { href: whole }, h('b', null, name(affected.id))), ', now in ', name(history.instance.state), ' · ', ago(affected.time), dataOf({ data: affected.meta })),
    race ? h('p.why.race', null, name(race.text)) : null,
    historyOf(history.instance, shown, marked, told),
    shown.length < lines.length ? h('p', null, h('a', { href: whole }, `Show ${count(lines.length - shown.length, folds ? 'more transaction' : 'more step')}`)) : null);
}
