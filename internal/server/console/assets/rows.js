// @ts-check
// The table of deviations and doubts. Proved deviations come first. Doubts follow in the same columns, under what there is to do.

import { course, firstOf, lastDecision, lastOf, linkTo, lookOf, stateOf, titleOf } from './deviations.js';
import { h, name } from './dom.js';
import { toView } from './filters.js';
import { ago, moment, number } from './format.js';
import { consequences, instanceLink, link, specLink, tableHead, tableRow } from './parts.js';
import { boxOf, boxOfAll } from './selection.js';
import { doubtTitle, headingOf, isDoubt, newestCaseOf, tasks } from './unchecked.js';

/** @typedef {import('./unchecked.js').Doubt} Doubt */
/** A deviation or a doubt, as the server sends it. @typedef {any} Entry */
/**
 * What differs between the row of a deviation and that of a doubt. notes stand below the title, and unit below the count.
 * @typedef {{title: HTMLElement, rule?: unknown, notes: unknown[], unit?: string, instance?: string}} Content
 */
/**
 * chart is the heading of the column of charts. moreDeviations stands below the deviations. A table is selectable on a page that
 * has the selection's form.
 * @typedef {{periods: object, chart?: string, selectable?: boolean, moreDeviations?: unknown}} Options
 */

/** @type {(d: Entry) => Content} */
const ofDeviation = d => ({
  title: titleOf(d),
  rule: d.rule_title && name(d.rule),
  notes: [d.consequences ? h('small', consequences(d, 1)) : null, d.advice ? h('small', name(d.advice)) : null],
  instance: d.last_instance,
});

/** @type {(b: Doubt) => Content} */
const ofDoubt = b => ({
  title: doubtTitle(b),
  notes: [
    newestCaseOf(b) ? h('small', name(newestCaseOf(b))) : null,
    b.advice && b.state !== 'fixed' ? h('small.advice', name(b.advice)) : null,
  ],
  unit: !b.possible && Number(b.total) ? `of ${number(b.total)}` : '',
  instance: b.example?.instance,
});

/** @type {(d: Entry, options: Options) => {key: string, class: string, cells: unknown[]}} */
function row(d, { periods, selectable }) {
  const { title, rule, notes, unit, instance } = isDoubt(d) ? ofDoubt(d) : ofDeviation(d);
  const owner = d.triage?.owner;
  const spec = d.spec ? h('a', { href: specLink(d.spec) }, name(d.spec)) : 'any specification';
  const about = [spec, rule, firstOf(d) && `since ${moment(firstOf(d))}`, d.id];
  const aboutParts = about.filter(Boolean).map((part, i) => [i ? ' · ' : null, part]);
  const left = d.left ? h('small.unknown', 'It has left this view. Somebody may have marked or assigned it.') : null;
  const decision = d.triage?.state ? h('small.decided', lastDecision(d.triage, d.state)) : null;
  const what = [h('a.main', { href: linkTo(d) }, title), h('small', aboutParts), h('div.remarks', left, notes, decision)];
  const cells = [
    selectable ? boxOf(d, title.textContent) : null,
    d.left ? '?' : stateOf(d),
    what,
    owner ? h('a', selectable ? toView({ owner, unassigned: '' }) : { href: link([], { spec: d.spec, owner }) }, name(owner)) : null,
    !isDoubt(d) || d.course.length ? course(d, periods) : null,
    Number(d.count) || !isDoubt(d) ? [number(d.count), unit ? h('small', unit) : null] : null,
    [lastOf(d) ? ago(lastOf(d)) : null, instance ? h('small', h('a', { href: instanceLink(instance) }, name(instance))) : null],
  ];
  return { key: d.id, class: lookOf(d), cells };
}

/** Returns the table. @type {(entries: Entry[], options: Options) => HTMLElement} */
export function entryTable(entries, options) {
  const columns = [
    [options.selectable ? boxOfAll(entries) : null, options.selectable ? 'box' : 'unused'],
    ['State', 'brief'],
    ['What', 'what'],
    ['Owner', 'owned'],
    [options.chart ?? 'Received, 24 h', 'brief.chart'],
    ['Count', 'number.brief'],
    ['Last', 'brief'],
  ];
  /** @type {(some: Entry[]) => HTMLElement[]} */
  const rows = some => some.map(d => tableRow(columns, row(d, options)));
  /** @type {(tag: string, content: unknown) => HTMLElement} */
  const across = (tag, content) => h('tr.across', h(tag, { colspan: columns.length, scope: tag === 'th' && 'rowgroup' }, content));
  /** @type {(key: string, ...content: unknown[]) => HTMLElement} */
  const group = (key, ...content) => h(`tbody.${key}`, { 'data-key': key }, content);

  const deviations = entries.filter(d => !isDoubt(d));
  const doubts = entries.filter(isDoubt);
  const byHeading = Map.groupBy(doubts, headingOf);
  const underHeadings = [['', ''], ...tasks].map(([task, heading]) => {
    const some = byHeading.get(heading);
    return some ? group(task ? `doubts.${task}` : 'doubts', heading ? across('th', h('h3', heading)) : null, rows(some)) : null;
  });
  const divider = h('h2.divider', 'Not checked', h('small', 'neither proved nor ruled out'));
  const table = h(
    'table',
    deviations.length ? null : h('caption', divider),
    tableHead(columns),
    deviations.length ? group('proved', rows(deviations)) : null,
    options.moreDeviations ? group('more', across('td', options.moreDeviations)) : null,
    deviations.length && doubts.length ? group('between', across('td', divider)) : null,
    underHeadings,
  );
  return h('div.deviations', { 'data-key': 'rows' }, table);
}
