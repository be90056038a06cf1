// The menu of namespaces, and the hint that specifications are in other ones.

import { h, name, visible } from './dom.js';
import { api, settings } from './api.js';

const menu = document.getElementById('namespace'), hint = document.getElementById('elsewhere');
const named = 8, lasts = 15000;
let names = [], askedAt = 0, drawn = '';

// addressIn returns the same list in another namespace. What stands in a list has no meaning there.
function addressIn(namespace) {
  const [, list = ''] = /^#\/(specifications|instances|cluster)/.exec(location.hash) || [];
  return `#/${list}${namespace === 'default' ? '' : `?ns=${encodeURIComponent(namespace)}`}`;
}

function draw() {
  const now = settings.namespace, key = JSON.stringify([now, names, addressIn(now)]);
  if (key === drawn) return; // the menu may be open
  drawn = key;
  menu.replaceChildren(...[...new Set([...names, now])].sort().map(n => h('option', { value: n, selected: n === now }, visible(n))));
  hint.hidden = !names.length || names.includes(now) || location.hash.startsWith('#/cluster');
  hint.replaceChildren(h('span', null, 'The namespace ', h('b', null, name(now)), ` has no specification${settings.token ? ' that you may read' : ''}. These have some: `,
    names.slice(0, named).map((n, i) => [i ? ', ' : null, h('a', { href: addressIn(n) }, name(n))]), names.length > named ? ', and more in the menu above.' : '.'));
}

// showNamespaces brings both up to date. Without an answer, the menu has what it had, and the current namespace.
export async function showNamespaces(anew) {
  draw();
  if (!anew && hint.hidden && Date.now() - askedAt < lasts) return;
  askedAt = Date.now();
  names = await api.namespaces().then(found => found.namespaces.map(n => n.name), () => names);
  draw();
}

menu.onchange = () => { location.hash = addressIn(menu.value).slice(1); };
