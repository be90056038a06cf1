// All instances of a deviation, page by page, and their export.

import { h, name } from '../dom.js';
import { api } from '../api.js';
import { linkTo, lookOf, titleOf, worstFirst } from '../deviations.js';
import { count, moment } from '../format.js';
import { senderOf, traceOf } from '../history.js';
import { command, headline, instanceLink, link, listLink, sentence, table } from '../parts.js';

export const title = 'Affected instances';

export async function load({ path, query }, signal) {
  const [found, page, first] = await Promise.all([
    api.deviations({ ...worstFirst, ids: path[1] }, signal), api.affected(path[1], { page_token: query.page }, signal),
    query.page && api.affected(path[1], { page_size: 1 }, signal),
  ]);
  // The list is useful without the diagnosis.
  const diagnosis = page.instances.some(a => a.race) ? await api.diagnosis(path[1], signal).catch(() => null) : null;
  const instances = diagnosis?.races_are_common ? page.instances.map(a => ({ ...a, race: null })) : page.instances;
  return { ...page, instances, d: found.list[0], affected: (first || page).affected };
}

// download saves the whole list, or nothing. A link could not send the token.
async function download(id, say) {
  const parts = ['\ufeff']; // without this mark, Excel does not read UTF-8
  let token = '';
  do {
    const page = await api.affected(id, { csv: true, page_size: 1000, page_token: token });
    parts.push(page.csv);
    token = page.next_page_token;
    say(`Read ${count(parts.length - 1, 'page')}…`);
  } while (token);
  const href = URL.createObjectURL(new Blob(parts, { type: 'text/csv' }));
  h('a', { href, download: `deviation-${id}.csv` }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60e3);
}

function exporter(id) {
  const status = h('span.quiet', { role: 'status' }), say = text => status.replaceChildren(name(text));
  const button = h('button', { type: 'button', onclick: async () => {
    button.disabled = true;
    try {
      await download(id, say);
      say('Exported.');
    } catch (problem) {
      say(`Nothing was exported. ${sentence(problem.message)}`);
    }
    button.disabled = false;
  } }, 'Export all as CSV');
  return h('p', { 'data-key': 'export', 'data-own': id }, button, ' ', status);
}

const row = a => ({
  key: a.id,
  cells: [
    [h('a.main', { href: instanceLink(a.id, a.step?.seq) }, name(a.id)), a.step ? h('span.quiet', null, ` step ${a.step.seq}`) : null, a.race ? h('small', null, name(a.race.text)) : null],
    name(a.state), a.step?.sender ? senderOf(a.step.sender) : '', a.step?.trace_id ? traceOf(a.step) : '', moment(a.time),
  ],
});

export function view({ d, affected, instances, next_page_token: next }, { path, query }) {
  const id = path[1];
  return h('div', null,
    h('p.crumbs', null, h('a', { href: listLink() }, 'Deviations'), ' / ', h('a', { href: linkTo({ id }) }, name(id)), ' / Instances'),
    headline(d ? lookOf(d) : '', d ? titleOf(d) : name(id), affected.text),
    d && Number(affected.unlisted_findings) ? h('p', null, h('a', { href: link(['instances'], { spec: d.spec, where: d.where }) }, 'Search for the rest')) : null,
    exporter(id),
    instances.length ? h('section.links', null, table([['Instance'], ['State now'], ['From'], ['Trace'], ['When', 'brief']], instances.map(row))) : null,
    h('div.choice', null, query.page ? h('a', { href: link(path) }, '‹ Newest') : null, next ? h('a', { href: link(path, { page: next }), onclick: () => scrollTo(0, 0) }, 'Older ›') : null),
    command(`spex deviations instances ${id}`));
}
