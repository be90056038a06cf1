// The calls of the public API over HTTP. The console has no others.
// Their paths are relative, since a proxy may serve the console under a path.

// own returns a key of the browser's storage for this console alone: other clusters may be under other paths of the host.
export const own = key => key + new URL('.', location.href).pathname.slice(0, -1);

/** The query of the address. @type {() => Record<string, string>} */
export const addressQuery = () => Object.fromEntries(new URLSearchParams(location.hash.split('?')[1]));

export const settings = {
  get token() { return localStorage.getItem(own('spex-token')) || ''; },
  set token(value) { localStorage.setItem(own('spex-token'), value); },
  get namespace() { return addressQuery().ns || 'default'; },
};

// Failure is an answer that is no result, or no answer at all.
export class Failure extends Error {
  constructor(message, status, reason) {
    super(message);
    this.status = status; // of HTTP; 0 without an answer
    this.reason = reason;
  }
}

export function headers(more, token = settings.token) {
  return token ? { ...more, Authorization: `Bearer ${token}` } : { ...more };
}

export async function failureOf(response) {
  const body = await response.json().catch(() => ({}));
  const reason = body.details?.find(d => d.reason)?.reason?.replace('REASON_', '') || '';
  return new Failure(body.message || `the server answers with status ${response.status}`, response.status, reason);
}

// patience is how long a server may take. One that hangs would otherwise leave old numbers on the page, as if they were new.
const patience = 20000;

async function call(method, path, body, signal, token) {
  let response;
  const late = AbortSignal.timeout(patience);
  try {
    response = await fetch(path, {
      method, signal: signal ? AbortSignal.any([signal, late]) : late, cache: 'no-store', headers: headers(body ? { 'Content-Type': 'application/json' } : {}, token), body: body && JSON.stringify(body),
    });
  } catch (cause) {
    if (signal?.aborted) throw cause;
    throw new Failure('the server does not answer', 0, '');
  }
  if (!response.ok) throw await failureOf(response);
  try {
    return await response.json();
  } catch (cause) {
    if (signal?.aborted) throw cause;
    throw new Failure('the server stopped in the middle of its answer', 0, '');
  }
}

const query = fields => {
  const q = new URLSearchParams();
  for (const [k, v] of Object.entries(fields)) for (const item of [v].flat()) if (item !== '' && item !== null && item !== undefined && item !== false) q.append(k, item);
  const text = q.toString();
  return text && '?' + text;
};

const space = () => `v1/namespaces/${encodeURIComponent(settings.namespace)}`;
const at = (kind, id) => `${space()}/${kind}/${encodeURIComponent(id)}`;

export const api = {
  specifications: (fields, signal) => call('GET', `${space()}/specifications${query(fields)}`, null, signal),
  specification: (name, version, signal) => call('GET', at('specifications', name) + query({ version }), null, signal),
  model: (name, version, signal) => call('GET', at('models', name) + query({ spec_version: version }), null, signal),
  graph: (name, fields, signal) => call('GET', `${at('models', name)}/graph${query(fields)}`, null, signal),
  history: (name, fields, signal) => call('GET', `${at('models', name)}/history${query(fields)}`, null, signal),
  changes: (fields, signal) => call('GET', `${space()}/changes${query(fields)}`, null, signal),
  deviations: (fields, signal) => call('GET', `${space()}/deviations${query(fields)}`, null, signal),
  diagnosis: (id, signal) => call('GET', `${at('deviations', id)}/diagnosis`, null, signal),
  affected: (id, fields, signal) => call('GET', `${at('deviations', id)}/instances${query(fields)}`, null, signal),
  accept: (name, body) => call('POST', `${at('models', name)}/accept`, body),
  mark: body => call('POST', `${space()}/deviations:mark`, body),
  namespaces: () => call('GET', 'v1/namespaces'),
  instances: (fields, signal) => call('GET', `${space()}/instances${query(fields)}`, null, signal),
  instance: (id, signal) => call('GET', at('instances', id), null, signal),
  counts: (fields, signal) => call('GET', `${space()}/instances:count${query(fields)}`, null, signal),
  steps: (id, fields, signal) => call('GET', `${at('instances', id)}/history${query(fields)}`, null, signal),
  status: signal => call('GET', 'v1/cluster/status', null, signal),
  caller: (signal, token) => call('GET', 'v1/caller', null, signal, token),
  plan: signal => call('GET', 'v1/cluster/plan', null, signal),
  watchPath: fields => `${space()}/reports:watch${query(fields)}`,
};

const versions = new Map(); // a version never changes

// aboutVersion returns whether a version has a model of its own, and not `model: specification`, and its actions that keep the
// state. A deleted one has neither.
export async function aboutVersion(spec, version, signal) {
  const key = JSON.stringify([settings.namespace, spec, version]);
  if (!versions.has(key)) {
    const written = await api.specification(spec, version, signal).catch(problem => {
      if (problem.status !== 404) throw problem;
    });
    const stays = (written ? written.parts || [written] : []).flatMap(p => p.transitions.filter(t => t.in).map(t => ({ part: p === written ? '' : p.name, actions: [t.action].flat(), states: t.in })));
    versions.set(key, { learned: Boolean(written) && written.model !== 'specification', stays });
  }
  return versions.get(key);
}

// transition returns the fields of a query that name a transition.
export const transition = (field, t) => ({ [`${field}.from`]: t.from, [`${field}.action`]: t.action, [`${field}.to`]: t.to });
