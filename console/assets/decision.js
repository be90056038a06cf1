// The form that sets the state and the owner of deviations, and accepts a step into a learned model.

import { h, name } from './dom.js';
import { api } from './api.js';
import { count } from './format.js';
import { sentence } from './parts.js';
import { callerName } from './session.js';

const lastOwner = { get: () => localStorage.getItem('spex-owner') || '', set: v => localStorage.setItem('spex-owner', v) };
const field = (label, control) => h('label', null, h('span', null, label), control);
const button = (text, onclick, look = '') => h(`button${look}`, { type: 'button', onclick }, text);
const reload = () => dispatchEvent(new Event('spex:again'));

const effects = { fixed: 'If it happens again, it is back.', known: 'It is still counted, and fails no gate.', open: '' };

// accepting returns the buttons for a step that is right. filled returns the fields of the form, if it is complete.
function accepting(d, version, filled, say) {
  const step = { spec_version: version, transitions: [d.transition] };
  const accept = async force => {
    const given = filled(true);
    if (!given) return;
    try {
      const result = await api.accept(d.spec, { ...step, owner: given.owner, reason: given.note, expires_at: given.until, force });
      say('done', `Accepted. ${result.after?.equivalent ? 'The model still allows the same as the specification.' : 'The model allows more than the specification.'}`);
      reload();
    } catch (problem) {
      const hard = !force && (problem.status === 400 || ['NOT_EQUIVALENT', 'FAILED_PRECONDITION'].some(r => problem.reason.includes(r)));
      say('violates', h('b', null, 'Not accepted. '), name(sentence(problem.message)),
        hard ? h('p', null, 'Mostly it is better to change the specification, or to fix the program. ', button('Accept all the same', () => accept(true))) : null);
    }
  };
  const preview = async () => {
    say('note', 'Comparing…');
    try {
      const r = await api.accept(d.spec, { ...step, dry_run: true });
      say(r.refusal ? 'violates' : 'note', h('p', null, r.after?.equivalent ? 'With this step, the model still allows the same as the specification.' : r.refusal ? name(sentence(r.refusal)) : 'The model would still lack parts of the specification.'),
        h('p', null, `${count(r.steps, 'step')} deviated in this way so far. They keep their verdicts.`),
        Number(r.instances) ? h('p', null, `${count(r.instances, 'instance')} in “`, name(d.transition.from), '” now: the next steps of these are judged with the change.') : null);
    } catch (problem) {
      say('violates', name(sentence(problem.message)));
    }
  };
  return h('div.buttons', null, button('It is right: accept it into the model', () => accept(false)), button('What would accepting change?', preview, '.plain'));
}

/**
 * Returns the form. Either d is its one deviation, or selected returns the ids of several, and done gets what has happened to how many.
 * acceptInto is the version whose learned model may take the step of d.
 * @param {{heading: Node, d?: {id: string}, acceptInto?: string, selected?: () => string[], done?: (text: Node, n: number) => void}} options
 * @returns {HTMLFormElement}
 */
export function triageForm({ heading, d, acceptInto, selected = () => [d.id], done }) {
  const answer = h('div.answer', { role: 'status' });
  let marked = null; // the deviation as the answer tells of it
  const say = (kind, ...text) => {
    marked = null;
    answer.replaceChildren(h(`div.${kind}`, null, text));
  };
  const succeeded = (ids, ...text) => {
    if (done) done(h('span', text), ids.length);
    else say('done', text);
    reload();
  };
  const note = h('textarea', { rows: d ? 2 : 1, maxlength: 1000, name: 'note' });
  const owner = h('input', { maxlength: 250, autocomplete: 'name', name: 'owner', value: d && (d.triage?.owner || lastOwner.get() || callerName()) });
  const until = h('input', { type: 'date', name: 'until' });
  const release = h('input', { maxlength: 128, name: 'release', placeholder: 'optional' });
  const filled = (required, ownerRequired = required) => {
    note.required = required;
    owner.required = ownerRequired;
    owner.value = owner.value.trim();
    if (!form.reportValidity()) return null;
    if (d) lastOwner.set(owner.value);
    return { owner: owner.value, note: note.value.trim(), until: until.value ? new Date(`${until.value}T23:59:59`).toISOString() : undefined };
  };
  const mark = async state => {
    const given = filled(state === 'known');
    if (!given) return;
    const ids = selected();
    try {
      const fixedIn = state === 'fixed' && release.value.trim() || undefined;
      const result = await api.mark({ ...given, ids, state, keep_owners: d ? undefined : true, release: fixedIn, until: state === 'known' ? given.until : undefined });
      const effect = fixedIn ? 'If it happens in that release or a later one, it is back.' : effects[state];
      succeeded(ids, `Marked as ${state}. `, d && effect);
      [marked] = [...result.deviations, ...result.blind_spots || []];
      note.value = until.value = release.value = '';
    } catch (problem) {
      say('violates', h('b', null, 'Not marked. '), name(sentence(problem.message)));
    }
  };
  const assignTo = async to => {
    const ids = selected();
    try {
      await api.mark({ ids, assign: true, owner: to });
      succeeded(ids, to ? ['Assigned to ', name(to), '.'] : 'The owner is removed.');
    } catch (problem) {
      say('violates', h('b', null, 'Not assigned. '), name(sentence(problem.message)));
    }
  };
  const assign = () => {
    const given = filled(false, !d); // an empty field must not take the owners from a hundred lines
    if (!given) return;
    owner.blur(); // the shortcuts work again
    assignTo(given.owner);
  };
  owner.onkeydown = e => {
    if (e.key === 'Enter' && !e.isComposing) assign();
  };
  const form = h('form.decision', { 'data-key': 'decision', 'data-own': `${d?.id} ${acceptInto}`, onsubmit: e => e.preventDefault() }, heading,
    h('div.with-button', null, field('Owner', owner), button('Assign', assign)), field('Note', note),
    h('div.pair', null, d?.marks ? null : field('Fixed in release', release), field(acceptInto ? 'Known or accepted until' : 'Known until', until)),
    h('div.buttons', null, !d?.marks || d.marks.includes('fixed') ? button('Mark as fixed', () => mark('fixed')) : null, button('Mark as known', () => mark('known')), button('Mark as open', () => mark('open')),
      d ? null : button('Unassign', () => assignTo(''))),
    acceptInto ? accepting(d, acceptInto, filled, say) : null, answer);
  form.onreset = () => answer.replaceChildren();
  form.deviation = d;
  form.adopt = ({ deviation: now }) => { // the answer goes when its state does
    if (marked && now.state !== marked.state && Date.parse(now.triage?.time) >= Date.parse(marked.triage?.time)) answer.replaceChildren();
  };
  return form;
}
