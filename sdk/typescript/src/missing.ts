import { idOf, isName, MAX_ID_BYTES, MAX_NAME_BYTES } from "./values.js";

/** The action of a beginning. With this cause, Spex holds a step until another replica has sent the beginning. */
export const BEGINNING = "__initialisation__";

/** The name of a dropped step, with which Spex marks its instance: a MissingStep with its namespace. */
export interface Name {
  namespace: string;
  id: string;
  action: string;
  request_id: string;
  event_time?: string;
  version?: string;
  has_negative?: true;
}

type Step = Partial<Record<keyof Name, unknown>> & {
  namespace?: string;
  event_time?: string;
  version?: string;
  begins?: boolean;
  data?: object;
};

/** Names a step, however malformed. An unusable text is left empty, since it would cost the mark. */
export function nameOf(step: Step): Name {
  const action = step.action === BEGINNING ? "" : usable(step.action); // no step may have it
  return {
    namespace: step.namespace ?? "default",
    id: usable(step.id, MAX_ID_BYTES),
    action: step.begins ? BEGINNING : action,
    request_id: usable(step.request_id),
    event_time: step.event_time,
    version: step.version,
    has_negative: Object.values(step.data ?? {}).some((value) => /^-[\d.]/.test(value)) || undefined,
  };
}

/** Names a refused step if Spex may have set no mark for it. */
export function nameOfRefused(line: string, reason: string): Name | undefined {
  const step = JSON.parse(line);
  if (reason === "SPECIFICATION_NOT_FOUND") step.begins = true; // also an adoption
  const name = nameOf(step);
  return ["", BEGINNING].includes(name.action) ? name : undefined;
}

/** Returns the body of a request with some names. Without a count, Spex responds only once it has stored them. */
export function requestOf(lines: string[]): string {
  const byNamespace = new Map<string, unknown[]>();
  for (const line of lines) {
    const { namespace, ...step } = JSON.parse(line);
    if (!byNamespace.has(namespace)) byNamespace.set(namespace, []);
    byNamespace.get(namespace)?.push(step);
  }
  return JSON.stringify({ dropped: [...byNamespace].map(([namespace, steps]) => ({ namespace, steps })) });
}

function usable(value: unknown, maxBytes = MAX_NAME_BYTES): string {
  const text = idOf(value);
  return isName(text, maxBytes) ? text : "";
}
