// The instances that are related to one, such as the payments of an order.

import { h, name } from './dom.js';
import { api, settings } from './api.js';
import { doubtsOf } from './doubts.js';
import { count } from './format.js';
import { instanceLink, link, mark, specLink, styleOf, table } from './parts.js';
import { findingsOf, violates } from './rules.js';

const first = 20, atOnce = 4;

// loadLinks reads the newest linked instances, or all that an instance names. It does not fail, since a page is useful without them.
export async function loadLinks({ links }, all, signal) {
  const list = links.map(id => ({ id })).reverse(), waiting = list.slice(0, all ? list.length : first);
  await Promise.all(Array.from({ length: atOnce }, async () => {
    for (let one; (one = waiting.shift());) {
      try {
        one.instance = (await api.instance(one.id, signal)).instance;
      } catch (problem) {
        one.gone = problem.status === 404;
        one.problem = problem.message;
        if (!problem.status) waiting.length = 0; // each further request would wait as long
      }
    }
  }));
  return list;
}

const wrong = one => one.instance && violates(one.instance);
const unsure = ({ instance: i, gone }) => i ? ['unknown', 'pending'].includes(styleOf(i)) || doubtsOf(i).length > 0 : !gone;

// lookOfLinks returns the class that the linked instances give to the headline of an instance.
export const lookOfLinks = list => list.some(wrong) ? 'violates' : list.some(unsure) ? 'unknown' : '';

const some = list => list.length === 1 ? ['The linked instance ', h('a', { href: instanceLink(list[0].id) }, name(list[0].id))] : count(list.length, 'linked instance');

// aboutLinks says in a sentence why not all is known to be well with the linked instances.
export function aboutLinks(list) {
  const violating = list.filter(wrong), open = list.filter(unsure);
  const say = (look, which, one, many) => [' ', h('br'), mark(look, [some(which), which.length === 1 ? one : many], null)];
  if (violating.length) return say('violates', violating, ' has a deviation.', ' have deviations.');
  return open.length ? say('unknown', open, ' is not known to be ok.', ' are not known to be ok.') : null;
}

function result({ instance: i, gone, problem }) {
  if (gone) return h('span.quiet', null, `gone: it was pruned or deleted, or has not begun${settings.token ? ', or your token may not read it' : ''}`);
  if (!i) return h('span.mark.unknown', null, 'not read', problem ? [': ', name(problem)] : null);
  const found = findingsOf(i);
  return found.length ? found : h('span.quiet', null, 'no deviations');
}

// linksOf lists the linked instances, those with violations first.
export function linksOf(list, more, { path, query }) {
  if (!list.length) return null;
  const asked = list.filter((one, n) => query.links || n < first), rest = list.length - asked.length;
  return h('section.links', { 'data-key': 'links' }, h('h2', null, 'Linked instances'),
    table([['Instance'], ['Specification'], ['State'], ['Deviations']], [...asked.filter(wrong), ...asked.filter(one => !wrong(one))].map(one => ({
      key: one.id, class: wrong(one) ? 'odd' : '',
      cells: [one.gone ? name(one.id) : h('a.main', { href: instanceLink(one.id) }, name(one.id)),
        one.instance?.spec ? h('a', { href: specLink(one.instance.spec) }, name(one.instance.spec)) : '', name(one.instance?.state || ''), result(one)],
    }))),
    rest ? h('p', null, h('a', { href: link(path, { ...query, links: 'all' }) }, `Read ${count(rest, 'older link')}`)) : null,
    more ? h('p.quiet', null, `It has had more links. Only the newest ${list.length} are kept.`) : null);
}
