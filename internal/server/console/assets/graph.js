// Pictures of transition systems. The server computes the places, and this file draws.

import { h, svg, update, visible } from './dom.js';
import { api, settings } from './api.js';
import { number } from './format.js';

const lineHeight = 16, roomForActions = 5; // as in the package internal/node/api/graph of the server

export const signs = { violates: '✕', unknown: '◇', possible: '?', new: '+', withdrawn: '✓' };

const markOf = mark => ({ GRAPH_MARK_NEVER: 'never', GRAPH_MARK_VIOLATES: 'violates', GRAPH_MARK_UNKNOWN: 'unknown' })[mark] || 'taken';
const id = (from, action, to) => JSON.stringify([from, action, to]);

const countText = (n, mark) => n || mark !== 'never' ? `${signs[mark] ? signs[mark] + ' ' : ''}${number(n)}` : 'never';
const thickness = (n, most) => 1.2 + 3.8 * Math.sqrt(n / most);
const few = 10; // where nothing happened more often, all lines are thin
const tip = 9;

// path ends before the state, so that there is room for the tip of the arrow.
function path(points) {
  if (points.length < 8) return '';
  const [cx, cy, x, y] = points.slice(-4), long = Math.hypot(x - cx, y - cy) || 1, dx = tip * (x - cx) / long, dy = tip * (y - cy) / long;
  return `M${points[0]} ${points[1]}C${[...points.slice(2, -4), cx - dx, cy - dy, x - dx, y - dy].join(' ')}`;
}

const area = (a, b) => Math.max(0, Math.min(a.x + a.width, b.x + b.width) - Math.max(a.x, b.x)) * Math.max(0, Math.min(a.y + a.height, b.y + b.height) - Math.max(a.y, b.y));
const around = (x, y, width, height) => ({ x: x - width / 2, y: y - height / 2, width, height });
const pill = 18, margin = 56; // the height of a badge, and the room for one at the left of a picture

// placeOf returns the place at the edge of a state that covers least of what is taken. A tally prefers the lower left corner.
function placeOf(g, s, text, tally, taken) {
  const width = 7.5 * text.length + 14, { x: left, y: top } = around(s.x, s.y, s.width, s.height), right = left + s.width, bottom = top + s.height;
  const xs = [left + 12 - width, right - 12, s.x - width / 2, left, right - width], ys = [top - pill + 5, bottom - 6];
  const places = [...(tally ? ys.reverse() : ys).flatMap(y => xs.map(x => [x, y])), [left - width + 4, s.y - pill / 2], [right - 4, s.y - pill / 2]].map(([x, y]) => {
    const place = { x: Math.max(-margin, Math.min(x, g.width - width)), y: Math.max(0, y), width, height: pill };
    return { ...place, text, covers: taken.reduce((sum, other) => sum + (other.state === s ? 0 : area(place, other)), 0) };
  });
  return places.reduce((best, p) => p.covers < best.covers ? p : best);
}

// badge draws a text or a tally at a state, and adds its place to those that are taken. Without room for its words, it has only their number.
function badge(g, { state, text, label = text, href, tally }, taken) {
  const s = g.states.find(one => one.name === state);
  if (!s) return null;
  let at = placeOf(g, s, text, tally, taken);
  if (at.covers && !tally) at = placeOf(g, s, text.replace(/ ?overdue$/, '!'), tally, taken);
  taken.push(at);
  const said = `${label} in ${visible(state)}`;
  return svg(tally ? 'a.tally' : 'a.badge', { href, 'data-key': tally ? ` ${state}` : state, 'aria-label': said }, svg('title', null, said),
    svg('rect', { x: at.x, y: at.y, width: at.width, height: pill, rx: pill / 2 }), svg('text', { x: at.x + at.width / 2, y: at.y + pill / 2 }, at.text));
}

// takenBy returns the places of the states of a picture, of its texts, and of the tips of its arrows.
const takenBy = (g, picture) => [
  ...g.states.map(s => ({ ...around(s.x, s.y, s.width, s.height), state: s })),
  ...[...picture.querySelectorAll(':scope > text, .state text')].map(text => around(Number(text.getAttribute('x')), Number(text.getAttribute('y')), 7.6 * text.textContent.length + 2, lineHeight - 3)),
  ...g.lines.filter(l => l.points.length).map(l => around(l.points.at(-2), l.points.at(-1) - tip / 2, 2, 2)),
];

// drawn makes the elements of an answer of the server. here is the name of a state to point out.
function drawn(g, here) {
  const counts = [], widths = [];
  const weightOf = l => l.actions.reduce((sum, a) => sum + Number(a.count), 0);
  const most = Math.max(few, ...g.lines.map(weightOf));
  const lines = g.lines.map(l => {
    const mark = markOf(l.mark);
    const line = svg(`path.${mark}${l.plain ? '.plain' : ''}`, { d: path(l.points), 'marker-end': `url(#tip-${mark})` });
    widths.push([line, l]);
    line.style.strokeWidth = thickness(weightOf(l), most);
    return line;
  });
  const labels = g.lines.map(l => {
    if (l.plain) return null;
    const mark = markOf(l.mark), rows = [];
    for (const a of l.actions.slice(0, roomForActions)) {
      if (a.label) rows.push(y => svg('text', { x: l.x, y }, a.label));
      rows.push(y => {
        const text = svg(`text.count.${mark}`, { x: l.x, y }, countText(Number(a.count), mark));
        counts.push([text, id(g.states[l.from].name, a.action, g.states[l.to].name), mark]);
        return text;
      });
    }
    if (l.actions.length > roomForActions) rows.push(y => svg('text', { x: l.x, y }, `and ${l.actions.length - roomForActions} more`));
    return rows.map((row, i) => row(l.y - (rows.length - 1) * lineHeight / 2 + i * lineHeight));
  });
  const boxes = g.states.map(s => {
    if (!s.name) return svg('circle', { cx: s.x, cy: s.y, r: s.width / 2 });
    return svg(`g.state${s.unknown ? '.odd' : ''}${s.name === here ? '.here' : ''}`, null, svg('title', null, visible(s.name)),
      svg('rect', { x: s.x - s.width / 2, y: s.y - s.height / 2, width: s.width, height: s.height, rx: 5 }),
      s.lines.map((line, i) => svg('text', { x: s.x, y: s.y - (s.lines.length - 1) * lineHeight / 2 + i * lineHeight }, line)));
  });
  const tips = ['taken', 'never', 'violates', 'unknown'].map(mark => svg('marker', {
    id: `tip-${mark}`, viewBox: `0 0 ${tip} ${tip}`, refX: 0.5, refY: tip / 2, markerWidth: tip, markerHeight: tip, markerUnits: 'userSpaceOnUse', orient: 'auto',
  }, svg(`path.tip.${mark}`, { d: `M0 0 ${tip} ${tip / 2} 0 ${tip}Z` })));
  const layer = svg('g');
  const picture = svg('svg', { viewBox: `${-margin} 0 ${g.width + margin} ${g.height}`, role: 'img', 'aria-label': `${g.states.length} states and ${g.shown} steps` },
    svg('defs', null, tips), lines, boxes, labels, layer);
  // recount shows newer numbers: a map from the id of a step, and the badges.
  const recount = (now, badges) => {
    for (const [text, key, mark] of counts) if (now.has(key)) text.textContent = countText(now.get(key), mark);
    const taken = badges.length ? takenBy(g, picture) : [];
    update(layer, svg('g', null, badges.map(b => badge(g, b, taken))));
    const weights = widths.map(([, l]) => l.actions.reduce((sum, a) => sum + (now.get(id(g.states[l.from].name, a.action, g.states[l.to].name)) ?? Number(a.count)), 0));
    const top = Math.max(few, ...weights);
    widths.forEach(([line], i) => { line.style.strokeWidth = thickness(weights[i], top); });
  };
  return { picture, recount };
}

const answers = new Map(); // graphs by the signature of what they show
const keep = 20;

function ask(key, spec, fields) {
  if (!answers.has(key)) {
    const asked = api.graph(spec, fields);
    answers.set(key, asked);
    asked.catch(() => answers.delete(key));
    if (answers.size > keep) answers.delete(answers.keys().next().value);
  }
  return answers.get(key);
}

// keyOf names a picture. It changes with the steps, not with their counts.
export const keyOf = (spec, fields, moves) => JSON.stringify([settings.namespace, spec, fields, moves.map(m => [m.from, m.action, m.to, m.mark])]);

// graph returns a part of the graph of a model in a frame that scrolls and zooms. moves are all steps with their newest
// counts; the places stay until there are other steps. fields select the part, said gets the answer.
// badges are {state, text, href}, perhaps with tally and a label for those who do not see the picture.
export function graph(spec, fields, moves, { tall = false, here = '', said = null, badges = [] } = {}) {
  const box = h('div.canvas', { tabindex: 0, role: 'group', 'aria-label': 'Graph' }, h('p.quiet', 'Drawing…'));
  let scale = 1, picture = null, natural = [1, 1];
  const zoom = to => {
    scale = Math.min(3, Math.max(0.1, to));
    if (!picture) return;
    picture.style.width = `${natural[0] * scale}px`;
    picture.style.height = `${natural[1] * scale}px`;
  };
  const fit = () => zoom(Math.min(1.15, Math.max(here ? 0.6 : 0, (box.clientWidth - 12) / natural[0]), Math.max(0.5, (box.clientHeight - 56) / natural[1])));
  const button = (text, label, onclick) => h('button', { type: 'button', 'aria-label': label, onclick }, text);
  const key = keyOf(spec, fields, moves);
  const counts = new Map(moves.map(m => [id(m.from, m.action, m.to), m.count]));
  const frame = h(`div.graph${tall ? '.tall' : ''}`, { 'data-own': key }, box, h('div.zoom', null,
    button('−', 'Smaller', () => zoom(scale / 1.25)), button('Fit', 'Fit the graph into its frame', fit), button('+', 'Larger', () => zoom(scale * 1.25))));
  frame.counts = counts;
  frame.badges = badges;
  frame.adopt = next => frame.recount?.(next.counts, next.badges);
  box.onkeydown = e => {
    const act = { '+': () => zoom(scale * 1.25), '-': () => zoom(scale / 1.25), 0: fit }[e.key];
    if (act) { act(); e.preventDefault(); }
  };
  box.ondblclick = e => { // enlarges what is there, and then shows everything again
    if (!picture) return;
    const { left, top } = picture.getBoundingClientRect(), x = (e.clientX - left) / scale, y = (e.clientY - top) / scale;
    if (scale > 0.9) return fit();
    zoom(1);
    box.scrollTo(x - box.clientWidth / 2, y - box.clientHeight / 2);
  };
  box.onpointerdown = e => {
    if (e.pointerType !== 'mouse' || e.button) return;
    const from = [e.clientX + box.scrollLeft, e.clientY + box.scrollTop];
    const move = m => box.scrollTo(from[0] - m.clientX, from[1] - m.clientY);
    addEventListener('pointermove', move);
    addEventListener('pointerup', () => removeEventListener('pointermove', move), { once: true });
  };
  ask(key, spec, fields).then(g => {
    if (!frame.isConnected) return; // an earlier frame has adopted the counts
    const done = drawn(g, here);
    ({ picture } = done);
    frame.recount = done.recount;
    done.recount(counts, badges);
    natural = [g.width + margin, g.height];
    box.replaceChildren(picture);
    said?.(g);
    requestAnimationFrame(() => {
      fit();
      const at = g.states.find(s => s.name === here) || g.states[g.lines.find(l => l.mark === 'GRAPH_MARK_VIOLATES')?.from] || g.states.find(s => !s.name) || g.states[0];
      if (at && natural[0] * scale > box.clientWidth) box.scrollTo((at.x + margin) * scale - box.clientWidth / 2, here ? at.y * scale - box.clientHeight / 2 : 0);
    });
  }, problem => box.replaceChildren(h('p.quiet', `The graph cannot be drawn: ${problem.message}.`)));
  return frame;
}

// legend explains the marks. unclear adds the one that learned models need.
export const legend = unclear => h('p.legend', null, h('span.taken', 'taken'), h('span.never', 'never taken'), h('span.violates', '✕ forbidden'), unclear ? h('span.unknown', '◇ unclear or new') : null);
