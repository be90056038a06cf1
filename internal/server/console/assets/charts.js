// What the pictures and lists of a specification show.

import { styleOf } from './parts.js';

const id = t => JSON.stringify([t.from, t.action, t.to]);

// moves returns all steps of a model, with how often each happened, and the deviations from it.
export function moves(model, deviations) {
  const out = model.transitions.map((t, i) => {
    const count = Number(model.activity[i]?.count || 0);
    return { from: t.from, action: t.action, to: t.to, count, mark: count ? '' : 'never' };
  });
  const known = new Map(out.map(m => [id(m), m]));
  // The order must not change with the counts.
  for (const d of [...deviations].sort((a, b) => id(a.transition) < id(b.transition) ? -1 : 1)) {
    if (known.has(id(d.transition))) known.get(id(d.transition)).mark = styleOf(d); // a learning model took it
    else out.push({ ...d.transition, count: Number(d.count), mark: styleOf(d) });
  }
  return out;
}

// Above this many moves, a reader sees less in a picture of everything.
export const many = 30;
