// Words in place of the reserved names of actions. The Go package internal/text/steptext explains the rules, and has the test cases.

const reserved = new Map([
  ['__initialisation__', { label: 'begins', noun: 'the beginning' }],
  ['__unknown__', { label: 'changes to', noun: 'a change of state' }],
  ['__internal__', { label: 'internal step', noun: 'an internal step' }],
  ['__missed__', { label: 'missed steps', noun: 'missed steps' }],
  ['__resync__', { label: 'after a gap', noun: 'a gap in the source' }],
]);

const contextLength = 32;
const mention = /(?:Action )?"(?:[^"\\\n]|\\.)*"|nil --\[__initialisation__\]->|--\[__[a-z]+__\]->|\b__[a-z]+__\b/g;
const literalBefore = /(?:[^ (]|(?:[=>]|" of|\b(?:is|name|write|written|remove|the|state|from|to|in|by|get|no instance|unknown action)) )$/;
const literalAfter = /^(?:[-.@]\w| --| changes to | [=!]= )/;
const stepBefore = /\b[Ss]tep (?:\d+ )?$/;

/** An action that stands alone. @type {(action: string) => string} */
export const actionName = action => reserved.get(action)?.label ?? action;

/** An action in a sentence. @type {(action: string) => string} */
export const actionNoun = action => reserved.get(action)?.noun ?? action;

/** What stands between an action and its states. "changes to" needs no arrow. @type {(action: string) => string} */
export const arrowOf = action => action === '__unknown__' ? ' ' : ' → ';

/** Replaces the reserved names in the sentences of the server. @type {(text: string) => string} */
export function prose(text) {
  if (!text.includes('__')) return text;
  return text.replace(mention, (found, at) => reword(text.slice(Math.max(at - contextLength, 0), at), found, text.slice(at + found.length)));
}

/** @type {(before: string, found: string, after: string) => string} */
function reword(before, found, after) {
  const action = /__[a-z]+__/.exec(found)?.[0] ?? '';
  const noun = actionNoun(action);
  const quoted = `"${action}"`;
  const standsAlone = !before.trim() && (found === action || !after);
  if (!reserved.has(action) || after.startsWith(' STATE')) return found;
  if (found === `nil --[${action}]->`) return 'begins in';
  if (found === `--[${action}]->`) return action === '__unknown__' ? actionName(action) : `--(${noun})->`;
  if (found === `Action ${quoted}`) return noun[0].toUpperCase() + noun.slice(1);
  if (found !== action && found !== quoted) return found;
  if (standsAlone || literalBefore.test(before) || literalAfter.test(after)) return found;
  if (stepBefore.test(before)) return `(${noun})`;
  if (before.endsWith('action ')) return `for ${noun}`;
  if (before.endsWith('every ')) return `step (${noun})`;
  return noun;
}
