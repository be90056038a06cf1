// The form that sets the state and the owner of deviations, and accepts a step into a learned model.

import { h, name } from './dom.js';
import { api } from './api.js';
import { count } from './format.js';
import { sentence } from './parts.js';
import { allDoubts } from './unchecked.js';

const field = (label, control) => h('label', null, h('span', null, label), control);
const button = (text, onclick, look = '') => h(`button${look}`, { type: 'button', onclick }, text);
const reload = () => dispatchEvent(new Event('spex:again'));

/** The local day of a time, as a field for dates takes it. @type {(time: string) => string} */
const dayOf = time => new Date(Date.parse(time) - new Date(time).getTimezoneOffset() * 60e3).toISOString().slice(0, 10);

/** Returns a deviation or a doubt, or nothing if it is not listed. @type {(id: string) => Promise<object | undefined>} */
async function current(id) {
  const found = await api.deviations({ only_list: true, ids: id });
  return [...found.list, ...allDoubts(found)].find(one => one.id === id);
}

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
 * acceptInto is the version whose learned model may take the step of d. The form's method offer takes the marks of each chosen doubt,
 * and hides what one of them does not allow.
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
  const note = h('textarea', { rows: d ? 2 : 1, maxlength: 1000, name: 'note' });
  const owner = h('input', { maxlength: 250, autocomplete: 'off', name: 'owner', pattern: '.*\\S.*' });
  const until = h('input', { type: 'date', name: 'until' });
  const release = h('input', { maxlength: 128, name: 'release', placeholder: 'optional' });
  const unassign = button('Unassign', () => assignTo(''), '.plain');
  const edited = control => control.value !== control.defaultValue;
  let storedEnd;
  // follow makes the fields show what is stored, unless somebody has typed into them.
  const follow = ({ state, triage }) => {
    const known = state === 'known' ? triage : null;
    unassign.hidden = !triage?.owner;
    storedEnd = known?.until ?? undefined;
    for (const [control, stored] of [[owner, triage?.owner], [note, known?.note], [until, storedEnd && dayOf(storedEnd)]]) {
      const untouched = !edited(control);
      control.defaultValue = stored ?? '';
      if (untouched && edited(control)) control.value = control.defaultValue;
    }
  };
  const filled = (required, ownerRequired = required) => {
    note.required = required;
    owner.required = ownerRequired;
    if (!form.reportValidity()) return null;
    const chosenEnd = until.value ? new Date(`${until.value}T23:59:59`).toISOString() : undefined;
    return { owner: owner.value.trim(), note: note.value.trim(), until: edited(until) ? chosenEnd : storedEnd };
  };
  // send returns the first deviation as it is afterwards, or nothing after a failure.
  const send = async (request, failure) => {
    try {
      const result = await api.mark(request);
      const [first] = [...result.deviations, ...result.blind_spots];
      if (d && first) follow(first);
      reload();
      return first ?? {};
    } catch (problem) {
      say('violates', h('b', null, failure), name(sentence(problem.message)));
    }
  };
  const mark = async state => {
    try {
      const now = d && await current(d.id); // a colleague may have decided since the page was drawn
      if (now) follow(now);
    } catch (problem) {
      say('violates', h('b', null, 'Not marked. '), name(sentence(problem.message)));
      return;
    }
    const given = filled(state === 'known');
    if (!given) return;
    const ids = selected();
    // A note that nobody has typed says why the deviation was known.
    const typed = { owner: given.owner, note: edited(note) ? given.note : '', keep_owners: d ? undefined : true };
    const fixedIn = state === 'fixed' && !releaseField.hidden && release.value.trim() || undefined;
    const result = await send({ ...(state === 'known' ? given : typed), ids, state, release: fixedIn }, 'Not marked. ');
    if (!result) return;
    form.reset();
    say('done', `Marked as ${state}. ${fixedIn ? 'If it happens in that release or a later one, it is back.' : effects[state]}`);
    marked = result;
    done?.(name(`Marked as ${state}.`), ids.length);
  };
  const assignTo = async to => {
    const ids = selected();
    const result = await send({ ids, assign: true, owner: to }, 'Not assigned. ');
    if (!result) return;
    const text = to ? `Assigned to ${to}.` : 'The owner is removed.';
    owner.value = to;
    say('done', name(text), edited(note) ? ' To store the note, choose a mark.' : null);
    if (!edited(note)) done?.(name(text), ids.length);
  };
  const assign = () => {
    const given = filled(false, true);
    if (!given) return;
    owner.blur(); // the shortcuts work again
    assignTo(given.owner);
  };
  owner.onkeydown = e => {
    if (e.key === 'Enter' && !e.isComposing) assign();
  };
  const releaseField = field('Fixed in release', release);
  const untilField = field(acceptInto ? 'Known or accepted until' : 'Known until', until);
  const markButtons = ['fixed', 'known'].map(state => [state, button(`Mark as ${state}`, () => mark(state))]);
  const form = h('form.decision', { 'data-key': 'decision', 'data-own': `${d?.id} ${acceptInto}`, onsubmit: e => e.preventDefault() }, heading,
    h('div.with-button', null, field('Owner', owner), button('Assign', assign)), field('Note', note),
    h('div.pair', null, releaseField, untilField),
    h('div.buttons', null, markButtons.map(([, control]) => control), button('Mark as open', () => mark('open')), unassign),
    acceptInto ? accepting(d, acceptInto, filled, say) : null, answer);
  form.onreset = () => answer.replaceChildren();
  /** @type {(marksOfDoubts: string[][]) => void} */
  form.offer = marksOfDoubts => {
    const allowed = state => marksOfDoubts.every(marks => marks.includes(state));
    for (const [state, control] of markButtons) control.hidden = !allowed(state);
    untilField.hidden = !allowed('known');
    releaseField.hidden = marksOfDoubts.length > 0;
  };
  form.offer(d?.marks ? [d.marks] : []);
  form.deviation = d;
  if (d) follow(d);
  form.adopt = ({ deviation: now }) => {
    follow(now);
    // The answer goes when its state does.
    if (marked && now.state !== marked.state && Date.parse(now.triage?.time) >= Date.parse(marked.triage?.time)) answer.replaceChildren();
  };
  return form;
}
