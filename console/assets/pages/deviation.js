// Why a step deviates, which instances took it, and the decision about it.

import { h, name } from '../dom.js';
import { api, mayDecide, transition } from '../api.js';
import { ago, count, moment, number } from '../format.js';
import { actionName, graph } from '../graph.js';
import { bars, change, command, consequences, empty, facts, firstOf, going, headline, instanceLink, lastOf, late, mark, meanings, quoted, sentence, specLink, step, styleOf, table } from '../parts.js';

export const title = ({ query }) => query.from ? `${actionName(query.action)} in ${query.from}` : actionName(query.action);
const same = (a, b) => a.from === b.from && a.action === b.action && a.to === b.to;
const kept = 200, listed = 30;
const minute = 60e3, hour = 60 * minute;

export async function load({ path, query }, signal) {
  const t = { from: query.from || '', action: query.action || '', to: query.to || '' };
  const [found, caller, changes] = await Promise.all([
    api.deviations({ spec: path[1], spec_version: query.version, ...transition('transition', t), occurrences: kept, limit: 100 }, signal),
    api.caller(signal).catch(() => null), api.changes({ subject: path[1], limit: 50 }, signal).catch(() => ({ changes: [] })),
  ]);
  const d = found.deviations.sort((a, b) => Number(b.spec_version) - Number(a.spec_version))[0];
  return { t, d, caller, may: mayDecide(caller, path[1]), changes: changes.changes, failures: found.failures, version: query.version || d?.spec_version || '' };
}

const owner = { get: () => localStorage.getItem('spex-owner') || '', set: v => localStorage.setItem('spex-owner', v) };

function decision(spec, version, d, caller) {
  const answer = h('div.answer', { role: 'status', 'data-own': 'answer' });
  const say = (kind, ...text) => answer.replaceChildren(h(`div.${kind}`, null, text));
  const field = (label, control) => h('label', null, h('span', null, label), control);
  const reason = h('textarea', { rows: 2, maxlength: 1000, required: true, name: 'reason' });
  const who = h('input', { required: true, maxlength: 250, autocomplete: 'name', name: 'owner', value: owner.get() || (caller && !caller.open ? caller.principal.replace(/^[a-z]+:/, '') : '') });
  const until = h('input', { type: 'date', name: 'until' });
  const decide = async (accept, force) => {
    if (!form.reportValidity()) return;
    owner.set(who.value);
    const body = { spec_version: version, transitions: [d.transition], owner: who.value, reason: reason.value };
    if (accept && until.value) body.expires_at = new Date(`${until.value}T23:59:59`).toISOString();
    if (force) body.force = true;
    try {
      const result = await (accept ? api.accept(spec, body) : api.reject(spec, body));
      say('done', accept ? `Accepted. ${result.after?.equivalent ? 'The model still allows the same as the specification.' : 'The model allows more than the specification.'}` : 'Rejected. It counts as reviewed. Spex still reports instances that take this step.');
      reason.value = '';
      dispatchEvent(new Event('spex:again'));
    } catch (problem) {
      const hard = accept && !force && ['MODEL_NOT_EQUIVALENT', 'NOT_EQUIVALENT', 'FAILED_PRECONDITION'].some(r => problem.reason.includes(r));
      say('violates', h('b', null, accept ? 'Not accepted. ' : 'Not rejected. '), name(sentence(problem.message)),
        hard || accept && !force && problem.status === 400 ? h('p', null, 'Mostly it is better to change the specification, or to reject the step. ', h('button', { type: 'button', onclick: () => decide(true, true) }, 'Accept all the same')) : null);
    }
  };
  const preview = async e => {
    e.preventDefault();
    say('note', 'Comparing…');
    try {
      const r = await api.accept(spec, { spec_version: version, transitions: [d.transition], dry_run: true });
      say(r.refusal ? 'violates' : 'note', h('p', null, r.after?.equivalent ? 'With this step, the model still allows the same as the specification.' : r.refusal ? name(sentence(r.refusal)) : 'The model would still lack parts of the specification.'),
        h('p', null, `${count(r.steps, 'step')} deviated in this way so far. They keep their verdicts.`),
        Number(r.instances) ? h('p', null, `${count(r.instances, 'instance')} in “`, name(d.transition.from), '” now: the next steps of these are judged with the change.') : null);
    } catch (problem) {
      say('violates', name(sentence(problem.message)));
    }
  };
  const form = h('form.decision', { 'data-own': JSON.stringify([spec, version, d.transition]), // of another deviation, it is another form
     onsubmit: e => e.preventDefault() }, h('h2', null, 'Is this step right?'),
    field('Why', reason), h('div.pair', null, field('Who decides', who), field('Accept until (optional)', until)),
    h('div.buttons', null, h('button', { type: 'button', onclick: () => decide(false) }, 'No, it is a bug: reject'), h('button', { type: 'button', onclick: () => decide(true) }, 'Yes: accept it into the model'), h('button.plain', { type: 'button', onclick: preview }, 'What would accepting change?')), answer);
  return form;
}

// chart shows how often it happened since the first time, as far as the cluster has reports. The cluster counts by the
// minute for a day, and by the hour before that.
function chart(d, kind) {
  const now = Date.now(), size = { width: 640, height: 60, parts: 64 };
  let from = Math.min(Date.parse(d.first_time), now - minute), to = now, times = d.occurrences.map(o => [Date.parse(o.time), 1]);
  if (times.length < Number(d.activity.count)) {
    const first = Date.parse(d.activity.minutes[0]?.time), older = d.activity.hours.filter(f => !(Date.parse(f.time) + hour > first));
    const unit = older.length ? hour : minute;
    from -= from % unit;
    const step = unit * Math.ceil((now - from) / unit / size.parts);
    size.parts = Math.ceil((now - from) / step);
    to = from + size.parts * step;
    times = [...older, ...d.activity.minutes].map(f => [Math.max(from, Date.parse(f.time)), Number(f.count)]);
  }
  return h('div.times', null, bars(times, from, to, kind, size), h('p', null, h('span', null, moment(from)), h('span', null, 'now')));
}

export function view({ t, d, caller, may, changes, failures, version }, { path }) {
  const spec = path[1];
  const crumbs = h('p.crumbs', null, h('a', { href: specLink(spec) }, name(spec)), ' / deviation');
  if (!d) {
    return h('div', null, crumbs, headline('', step(t), failures?.length ? 'Not all shards answer: it is not known whether an instance deviates in this way.' : 'No step is known to deviate in this way. Perhaps it was accepted into the model.'),
      changes.length ? h('section', null, h('h2', null, 'Who changed what'), h('ul.changes', null, changes.slice(0, 10).map(c => change(c, false)))) : null, command(`spex model history ${quoted(spec)}`));
  }
  const kind = styleOf(d), began = Date.parse(d.first_time);
  const before = changes.filter(c => Date.parse(c.time) <= began + 1000).slice(0, 3), after = changes.filter(c => Date.parse(c.time) > began + 1000).slice(0, 3);
  const instances = [...new Map([...d.occurrences].reverse().map(o => [o.instance, o])).values()].reverse();
  return h('div', null, crumbs,
    headline(kind, step(t), [mark(kind, meanings[kind]),
      going(d) ? '. It is still going on.' : Number(d.count) > 1 ? ['. The last time was ', ago(lastOf(d)), '.'] : ['. It happened once, ', ago(lastOf(d)), '.']]),
    h('div.split', null, h('div', null,
      h('p.explanation', null, name(d.explanation)),
      d.allowed_actions.length ? h('p.allowed', null, 'Allowed in “', name(t.from), '”: ', d.allowed_actions.map((a, i) => [i ? ', ' : null, h('b', null, name(actionName(a)))])) : null,
      d.consequences ? h('p.consequences', null, consequences(d)) : null,
      d.rejection ? h('p', null, h('b', null, name(d.rejection.owner)), ' rejected it ', ago(d.rejection.time), ': ', h('q', null, name(d.rejection.reason)), may ? ' You can still accept it.' : null) : null,
      facts([['Times', number(d.count)], ['Since', [moment(firstOf(d)), ' ', h('a', { href: instanceLink(d.first_instance) }, 'first instance')]],
        ['Last', [ago(lastOf(d)), ' ', h('a', { href: instanceLink(d.last_instance) }, 'last instance')]]]),
      d.activity?.count > 0 && !late(d) ? chart(d, kind) : null,
      h('h2', null, late(d) ? 'What changed before Spex heard of it' : 'What changed just before'),
      before.length ? h('ul.changes', null, before.map(c => change(c, false))) : h('p.quiet', null, 'Nobody changed the specification or its model before. Look at what changed in your programs at that time.'),
      after.length ? [h('h2', null, 'And since then'), h('ul.changes', null, after.map(c => change(c, false)))] : null,
      h('h2', null, 'Around it'), graph(spec, { spec_version: version, ...transition('around', t) }, [{ ...t, count: Number(d.count), mark: kind }], { here: t.from })),
    h('aside', null, may ? decision(spec, version, d, caller) : h('p.quiet', null, 'Your token may read, and not decide whether this step is right.'),
      h('h2', null, 'Instances', h('small', null, 'the newest first')),
      instances.length ? table([['Instance'], ['When'], ['Step', 'number']], instances.slice(0, listed).map(o => ({ key: o.instance, cells: [h('a.main', { href: instanceLink(o.instance, o.seq) }, name(o.instance)), ago(o.event_time || o.time), o.seq] })))
        : empty('', 'The cluster no longer keeps its reports. The last one was ', h('a', { href: instanceLink(d.last_instance) }, name(d.last_instance)), '.'),
      instances.length > listed || instances.length && d.occurrences.length < Number(d.count) ? h('p.quiet', null, 'Older ones are left out.') : null)),
    command(`spex model deviation ${quoted(spec)} ${quoted(`${t.from} --[${t.action}]-> ${t.to}`)}`));
}
