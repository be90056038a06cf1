// @ts-check
// The keyboard shortcuts.

import { h } from './dom.js';
import { link, listLink } from './parts.js';
import { clearSelection, selectAll } from './selection.js';

const pages = new Map(Object.entries({ d: [], o: [], s: ['specifications'], i: ['instances'], c: ['cluster'] }));
const nextKeyWithin = 1000;

/** @type {(selector: string) => HTMLInputElement | null} */
const find = selector => document.querySelector(selector);

/** @type {() => HTMLAnchorElement[]} */
function lines() {
  /** @type {HTMLAnchorElement[]} */
  const all = Array.from(document.querySelectorAll('main a.main, main ul.steps a'));
  return all.filter(line => line.offsetParent);
}

/** @type {() => Element | null | undefined} */
const focusedRow = () => document.activeElement?.closest('tr, li');

/** The line of the list of deviations that last had the focus, and those below it. @type {{view: string, links: string[]}} */
let place = { view: '', links: [] };

/** @type {() => void} */
function notePlace() {
  const row = focusedRow();
  if (!row?.closest('.deviations tbody')) return;
  const all = lines();
  const below = all.slice(all.findIndex(line => row.contains(line)));
  place = { view: listLink(), links: below.map(line => line.href) };
}

/** Without a focus, work goes on where it was: at the last line, or the next one that is still listed. @type {(by: number) => void} */
function move(by) {
  const all = lines();
  const row = focusedRow();
  const now = all.findIndex(line => row?.contains(line));
  if (now >= 0) {
    all[now + by]?.focus();
    return;
  }
  const resumed = place.view === listLink() ? all.find(line => place.links.includes(line.href)) : null;
  (resumed ?? all[0])?.focus();
}

/** @type {(selector: string) => void} */
function enter(selector) {
  find(selector)?.focus();
  find(selector)?.select?.();
}

/** @type {() => void} */
function select() {
  if (find('input.pick') && !focusedRow()) move(1);
  find('tr:focus-within input.pick')?.click();
}

/** Goes to a control of the form, for the selected lines or else the current one. @type {(control: string) => void} */
function triage(control) {
  if (!find('input.pick:checked')) select();
  enter(`.decision ${control}`);
}

/** @type {() => void} */
function dismiss() {
  find('#notice button')?.click();
  clearSelection();
}

/**
 * No letter leads to a button or to all lines: a name that is typed outside its field, and Enter, must not mark anything.
 * @type {[key: string, meaning: string, act?: () => void][]}
 */
const shortcuts = [
  ['f', 'search the list', () => enter('#search, input.filter')],
  ['j', 'next row', () => move(1)],
  ['k', 'previous row', () => move(-1)],
  ['Enter', 'open the row'],
  ['u', 'back to the list', () => location.assign(listLink())],
  ['x', 'select the row', select],
  ['*', 'select all rows', selectAll],
  ['o', 'assign an owner', () => triage('[name=owner]')],
  ['!', 'go to the buttons that mark', () => triage('.buttons button:not([hidden])')],
  ['Escape', 'leave a field, or select nothing', dismiss],
  ['/', 'find an instance', () => enter('#query')],
  ['g', 'then d, s, i or c: deviations, specifications, instances, cluster'],
  ['?', 'settings and keys', () => find('#menu')?.click()],
];

/** Returns the list of the shortcuts. @type {() => HTMLElement} */
export function keyList() {
  const items = shortcuts.map(([key, meaning]) => h('div', h('dt', h('kbd', key)), h('dd', meaning)));
  return h('dl.keys', items);
}

let pressedG = 0;
let typedAt = 0; // the last character of a text that is typed outside any field

/** @type {(event: KeyboardEvent) => void} */
function press(event) {
  const combined = event.ctrlKey || event.metaKey || event.altKey;
  if (combined || find('dialog[open]')) return;
  const target = /** @type {HTMLElement} */ (event.target);
  if (target.matches('input:not([type=checkbox]), textarea, select')) {
    if (event.key === 'Escape') {
      event.preventDefault(); // the browser would empty a search
      target.blur();
    }
    return;
  }
  const page = Date.now() - pressedG < nextKeyWithin && pages.get(event.key);
  const [, , act] = shortcuts.find(([key]) => key === event.key) ?? [];
  const isShortcut = page || shortcuts.some(([key]) => key === event.key);
  const goesOn = Date.now() - typedAt < nextKeyWithin;
  if (event.key.length === 1 && (goesOn || !isShortcut)) {
    if (goesOn || event.key !== ' ') typedAt = Date.now(); // a space alone scrolls or ticks
    return;
  }
  if (['Enter', 'Escape'].includes(event.key)) typedAt = 0;
  pressedG = event.key === 'g' ? Date.now() : 0;
  if (page) {
    location.assign(link(page));
  } else if (act) {
    event.preventDefault();
    act();
  }
}

/** Makes the shortcuts work. @type {() => void} */
export function listenToKeys() {
  addEventListener('keydown', press);
  addEventListener('focusin', notePlace);
}
