// @ts-check
// Several lines of the list, and one decision for all of them.
//
// The ticked boxes are the selection. So a line that a filter removes leaves the selection too, and nobody marks what is not shown.

import { triageForm } from './decision.js';
import { h } from './dom.js';
import { count } from './format.js';
import { mayDecide } from './session.js';

/** A deviation, or a doubt with the marks that it allows. @typedef {{id: string, spec: string, marks?: string[], left?: boolean}} Deviation */

const most = 100; // of one request, which the server applies as a whole or not at all

/** @type {() => HTMLInputElement[]} */
const boxes = () => Array.from(document.querySelectorAll('input.pick'));

/** @type {() => HTMLInputElement[]} */
const ticked = () => boxes().filter(box => box.checked);

/** @type {() => void} */
const changed = () => document.querySelector('.selection')?.dispatchEvent(new Event('spex:select'));

/** Ticks as many of some boxes as there is room for, or clears them. @type {(some: HTMLInputElement[], tick: boolean) => void} */
function set(some, tick) {
  for (const box of some) box.checked = false;
  const room = most - ticked().length;
  for (const box of some.slice(0, room)) box.checked = tick;
  changed();
}

/** @type {() => void} */
export const clearSelection = () => set(boxes(), false);

/** Selects all lines, or none if no more can be selected. @type {() => void} */
export const selectAll = () => set(boxes(), ticked().length < Math.min(most, boxes().length));

/** @type {{view: string, list: Deviation[]}} */
let shown = { view: '', list: [] };

/** Returns the lines to show for a new list. While some are selected, none comes, goes or moves. @type {(list: Deviation[]) => Deviation[]} */
export function holdStill(list) {
  const holds = shown.view === location.hash && ticked().length > 0;
  const newest = new Map(list.map(d => [d.id, d]));
  shown = { view: location.hash, list: holds ? shown.list.map(d => newest.get(d.id) ?? { ...d, left: true }) : list };
  return shown.list;
}

let lastClicked = '';

/** With Shift, a click counts for all boxes since the last click. @type {(event: MouseEvent) => void} */
function onclick(event) {
  const box = /** @type {HTMLInputElement} */ (event.target);
  const all = boxes();
  const to = all.indexOf(box);
  const last = all.findIndex(each => each.value === lastClicked);
  const from = event.shiftKey && last >= 0 ? last : to;
  lastClicked = box.value;
  set(all.slice(Math.min(from, to), Math.max(from, to) + 1), box.checked);
}

/** @type {(d: Deviation) => boolean} */
const mayMark = d => mayDecide(d.spec) && d.marks?.length !== 0;

/** The box of a row, if the caller may mark it. @type {(d: Deviation, title: string) => HTMLElement | null} */
export function boxOf(d, title) {
  const attributes = { type: 'checkbox', value: d.id, 'data-marks': d.marks?.join(), 'aria-label': `Select ${title}`, onclick };
  return mayMark(d) ? h('input.pick', attributes) : null;
}

/** Returns the marks that each selected doubt allows. @type {() => string[][]} */
const marksOfDoubts = () => ticked().flatMap(box => (box.dataset.marks ? [box.dataset.marks.split(',')] : []));

/** Says which marks the form does not offer. @type {(marks: string[][]) => string} */
function aboutMarks(marks) {
  const refused = ['fixed', 'known'].filter(state => marks.some(allowed => !allowed.includes(state)));
  if (!refused.length) return 'The rows stay in place meanwhile.';
  return `${ticked().length > 1 ? 'Some of them' : 'It'} cannot be marked as ${refused.join(', and some not as ')}.`;
}

/** The box for all lines, if the caller may mark any. @type {(list: Deviation[]) => HTMLElement | null} */
export function boxOfAll(list) {
  const attributes = { type: 'checkbox', id: 'pick-all', 'aria-label': 'Select all', onclick: selectAll };
  return list.some(mayMark) ? h('input', attributes) : null;
}

/** Returns the bar that holds the form while lines are selected, and then says what it did. @type {() => HTMLElement} */
export function selectionBar() {
  const bar = h('section.selection', { 'data-key': 'selection', 'data-own': 'selection' });
  const counter = h('b');
  const result = h('p.result', { role: 'status' });
  const hint = h('small');
  const heading = h('p', counter, ' ', hint, ' ', h('button.plain', { type: 'button', onclick: clearSelection }, 'Clear'));
  const form = triageForm({
    heading,
    selected: () => ticked().map(box => box.value),
    done: (/** @type {Node} */ text, /** @type {number} */ n) => {
      const what = marksOfDoubts().length ? count(n, 'entry', 'entries') : count(n, 'deviation');
      clearSelection();
      result.replaceChildren(h('b', `${what}: `), text);
    },
  });
  const draw = () => {
    const n = ticked().length;
    const rest = boxes().length - n;
    counter.textContent = n === most && rest ? `${n} selected, which is the most at once` : `${n} selected`;
    Object.assign(document.getElementById('pick-all') ?? {}, { checked: n > 0 && !rest, indeterminate: n > 0 && rest > 0 });
    hint.textContent = aboutMarks(marksOfDoubts());
    form.offer(marksOfDoubts());
    form.hidden = n === 0;
    if (form.hidden) form.reset();
  };
  bar.addEventListener('spex:select', () => {
    const wasOpen = !form.hidden;
    result.replaceChildren();
    draw();
    if (wasOpen && form.hidden) dispatchEvent(new Event('spex:show')); // the lines may move again
  });
  let view = location.hash;
  bar.adopt = () => {
    if (view !== location.hash) result.replaceChildren();
    view = location.hash;
    queueMicrotask(draw); // after the lines that have left are removed
  };
  form.hidden = true;
  bar.append(form, result);
  return bar;
}
