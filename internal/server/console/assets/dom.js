// Elements from names, attributes and texts. No text is ever read as markup.

import { prose } from './steptext.js';

const SVG = 'http://www.w3.org/2000/svg';
const handlers = ['onclick', 'onsubmit', 'oninput', 'onchange', 'onkeydown', 'onpointerdown', 'onwheel'];

function fill(el, attributes, children) {
  for (const [name, value] of Object.entries(attributes || {})) {
    if (value === null || value === undefined || value === false) continue;
    if (handlers.includes(name)) el[name] = value;
    else if (name === 'style') for (const [p, v] of Object.entries(value)) el.style.setProperty(p, v);
    else el.setAttribute(name, value === true ? '' : value);
  }
  for (const child of children.flat(Infinity)) if (child !== null && child !== undefined && child !== false) el.append(child);
  return el;
}

function make(create, name, rest) {
  const [tag, ...classes] = name.split('.');
  const el = create(tag || 'div');
  if (classes.length) el.setAttribute('class', classes.join(' '));
  const first = rest[0];
  const attributes = first !== null && typeof first === 'object' && !(first instanceof Node) && !Array.isArray(first) ? rest.shift() : null;
  return fill(el, attributes, rest);
}

// h('td.number', {title: 'x'}, 'text', child) makes an element of HTML. The attributes may be left out.
export const h = (name, ...rest) => make(tag => document.createElement(tag), name, rest);

// svg does the same for SVG.
export const svg = (name, ...rest) => make(tag => document.createElementNS(SVG, tag), name, rest);

// visible escapes characters that a reader cannot see: control characters, and marks that turn the direction of
// the text around them.
export const visible = text => String(text).replace(/[\u0000-\u001f\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g,
  c => '\\u' + c.charCodeAt(0).toString(16).padStart(4, '0'));

// name shows a text of users, or a sentence of the server. Its writing direction does not reach beyond it.
export const name = text => h('bdi', visible(prose(String(text))));

// update makes the children of an element like those of another one, and changes only what differs. So the focus, a
// selection and the place of the scroll bars stay. Elements with the same data-key belong together;
// those with data-own look after their content themselves.
export function update(el, wanted) {
  const keyed = new Map();
  for (const child of el.children) if (child.dataset?.key) keyed.set(child.dataset.key, child);
  let at = el.firstChild;
  for (const next of [...wanted.childNodes]) {
    const key = next.dataset?.key;
    const match = key ? keyed.get(key) : at && !at.dataset?.key ? at : null;
    const own = next.dataset?.own !== undefined && match?.dataset?.own !== next.dataset.own; // another picture or time
    if (match && !own && match.nodeType === next.nodeType && match.nodeName === next.nodeName) {
      if (match !== at) el.insertBefore(match, at);
      else at = at.nextSibling;
      become(match, next);
    } else {
      el.insertBefore(next, at);
    }
  }
  while (at) {
    const after = at.nextSibling;
    at.remove();
    at = after;
  }
}

function become(el, wanted) {
  if (el.nodeType !== Node.ELEMENT_NODE) {
    if (el.data !== wanted.data) el.data = wanted.data;
    return;
  }
  if (wanted.dataset?.own !== undefined) { // it keeps itself up to date
    el.adopt?.(wanted);
    return;
  }
  for (const { name: n } of [...el.attributes]) if (!wanted.hasAttribute(n) && !(n === 'open' && el.nodeName === 'DETAILS')) el.removeAttribute(n);
  for (const { name: n, value } of wanted.attributes) if (n !== 'style' && el.getAttribute(n) !== value && !(n === 'open' && el.nodeName === 'DETAILS')) el.setAttribute(n, value);
  if (el.style && el.style.cssText !== wanted.style.cssText) el.style.cssText = wanted.style.cssText;
  for (const n of handlers) if (el[n] !== wanted[n]) el[n] = wanted[n];
  if (!el.matches('input, textarea, select')) update(el, wanted);
}
