// @ts-check
// Who uses the pages: the sign-in that all tabs share, and what its token may do. The server checks each request in any case.
//
// The token is in the local storage, and in no cookie. So the browser never adds it to a request that another site causes.

import { api, settings } from './api.js';
import { h, name } from './dom.js';
import { author, sentence } from './parts.js';

/** @typedef {{role: string, namespace: string, specs: string[]}} Grant */
/** @typedef {{principal: string, open: boolean, grants: Grant[]}} Caller */

const readingRoles = ['ROLE_READER', 'ROLE_WRITER', 'ROLE_OWNER'];

/** @type {Caller | null} */
let caller = null;

/**
 * Asks the server who calls, unless that is known. It fails if the server refuses the token, or does not respond.
 * @type {(signal: AbortSignal) => Promise<void>}
 */
export async function identify(signal) {
  caller ??= await api.caller(signal).catch(problem => {
    if (problem.status === 401 || problem.status === 0) throw problem;
    return null;
  });
}

/** @type {(suffices: (grant: Grant) => boolean) => boolean} */
function granted(suffices) {
  if (!caller || caller.open) return true;
  return caller.grants.some(grant => grant.role === 'ROLE_ADMIN' || suffices(grant));
}

/** @type {(grant: Grant) => boolean} */
const coversNamespace = grant => ['*', settings.namespace].includes(grant.namespace);

/** Whether the caller may mark and accept the deviations of a specification. @type {(spec: string) => boolean} */
export function mayDecide(spec) {
  return granted(grant => {
    const coversSpec = grant.specs.length === 0 || grant.specs.includes(spec);
    return grant.role === 'ROLE_OWNER' && coversNamespace(grant) && coversSpec;
  });
}

/** @type {(grant: Grant) => boolean} */
const readsHere = grant => grant.role === 'ROLE_OPERATOR' || (readingRoles.includes(grant.role) && coversNamespace(grant));

/** Whether the caller may read all specifications of the namespace. @type {() => boolean} */
export const mayReadAll = () => granted(grant => readsHere(grant) && grant.specs.length === 0);

/** Whether the caller may read the status of the cluster. @type {() => boolean} */
export const maySeeCluster = () => granted(grant => ['ROLE_OPERATOR', 'ROLE_BACKUP'].includes(grant.role));

/** The name of the caller, or '' if the cluster admits everybody. @type {() => string} */
const callerName = () => (caller && !caller.open ? caller.principal.replace(/^[a-z]+:/, '') : '');

/**
 * Returns a namespace to open in place of the current one, or '' if the caller may read the current one, or none.
 * @type {() => Promise<string>}
 */
export async function otherNamespace() {
  if (granted(readsHere)) return '';
  const reader = caller?.grants.find(grant => readingRoles.includes(grant.role));
  const withSpecifications = await api.namespaces().catch(() => null);
  return withSpecifications?.namespaces[0]?.name ?? reader?.namespace ?? '';
}

/** A page begins anew with each token, so that nothing of the last one stays in it. @type {(token: string) => void} */
function use(token) {
  settings.token = token;
  location.reload();
}

/** Stores a token that the server accepts, or returns why not. @type {(token: string) => Promise<string>} */
async function signIn(token) {
  if (!/^[!-~]+$/.test(token)) return 'This is no token. Paste only the token, without its name.';
  try {
    await api.caller(null, token);
    use(token);
    return '';
  } catch (problem) {
    return sentence(/** @type {Error} */ (problem).message);
  }
}

/** Returns the form for a token. @type {(refusal?: string) => HTMLFormElement} */
export function signInForm(refusal = '') {
  const token = h('input', { type: 'password', name: 'token', required: true, autocomplete: 'off' });
  const answer = h('p.violates', { role: 'alert' }, name(refusal));
  /** @type {(event: SubmitEvent) => Promise<void>} */
  const onsubmit = async event => {
    event.preventDefault();
    const why = await signIn(token.value.trim());
    answer.replaceChildren(name(why));
    token.select();
  };
  const label = callerName() ? ['You are ', author(callerName()), '. Another token'] : 'Token';
  const field = h('label', h('span', label), token);
  const lasts = h('p.quiet', 'This browser keeps the token for all its tabs, until you sign out.');
  return h('form.sign-in', { onsubmit }, h('div.with-button', field, h('button', 'Sign in')), answer, lasts);
}

/** Makes a button sign out, and makes this tab follow the others. @type {(signOut: HTMLElement) => void} */
export function shareSession(signOut) {
  const token = settings.token;
  signOut.hidden = !token;
  signOut.onclick = () => use('');
  // A page that the Back button restores has missed the events of the storage.
  for (const event of ['storage', 'pageshow']) {
    addEventListener(event, () => {
      if (settings.token !== token) location.reload();
    });
  }
}
