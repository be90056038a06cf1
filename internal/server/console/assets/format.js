// Numbers and times for people.

import { h } from './dom.js';

const second = 1000, minute = 60 * second, hour = 60 * minute, day = 24 * hour;

export const number = n => {
  n = Number(n);
  if (n < 10000) return String(n);
  if (n < 1e6) return (n / 1e3).toFixed(n < 1e5 ? 1 : 0) + ' k';
  return (n / 1e6).toFixed(1) + ' M';
};

export const count = (n, one, many = one + 's') => `${number(n)} ${Number(n) === 1 ? one : many}`;

export const list = (items, word = 'and') => items.length < 2 ? items.join('') : `${items.slice(0, -1).join(', ')} ${word} ${items.at(-1)}`;

export function duration(ms) {
  if (ms < 1) return '0 s';
  if (ms < second) return `${Math.round(ms)} ms`;
  if (ms < 10 * second) return `${(ms / second).toFixed(1)} s`;
  if (ms < minute) return `${Math.round(ms / second)} s`;
  if (ms < hour) return `${Math.floor(ms / minute)} min`;
  if (ms < 2 * day) return `${Math.floor(ms / hour)} h ${Math.floor(ms % hour / minute)} min`;
  return `${Math.floor(ms / day)} days`;
}

const today = t => new Date(t).toDateString() === new Date().toDateString();

/** A long list needs thousands of times, and toLocaleString makes its format anew for each. @type {(options: object) => (t: string | number) => string} */
function formatter(options) {
  const format = new Intl.DateTimeFormat('en-GB', options);
  return t => Number.isNaN(new Date(t).getTime()) ? '' : format.format(new Date(t));
}

export const date = formatter({ day: 'numeric', month: 'short', year: 'numeric' });
export const clock = formatter({ timeStyle: 'medium' });
export const moment = t => today(t) ? clock(t) : `${date(t)} ${clock(t).slice(0, 5)}`;

function since(t) {
  const passed = Date.now() - t;
  return passed > 60 * day ? `on ${date(t)}` : passed < 2 * second ? 'now' : `${duration(passed < minute ? Math.round(passed / second) * second : passed).replace('.0 ', ' ')} ago`;
}

// ago shows how long ago a time is, and keeps that up to date.
export const ago = text => {
  const t = Date.parse(text);
  return Number.isNaN(t) ? '' : h('time', { datetime: text, title: new Date(t).toString(), 'data-own': text }, since(t));
};
setInterval(() => {
  if (document.hidden) return;
  for (const el of document.querySelectorAll('time[data-own]')) {
    const text = since(Date.parse(el.dataset.own));
    if (el.textContent !== text) el.textContent = text;
  }
}, second);

export const bytes = n => {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];
  let i = 0;
  for (n = Number(n); n >= 1024 && i < units.length - 1; i++) n /= 1024;
  return `${n < 10 && i ? n.toFixed(1) : Math.round(n)} ${units[i]}`;
};
