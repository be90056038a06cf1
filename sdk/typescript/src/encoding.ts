// Turns the arguments of a call into a step. An unusable option costs that option.
import { isUint8Array } from "node:util/types";
import { causesOf, MAX_CAUSES, traceOf } from "./context.js";
import { fieldsOf } from "./fields.js";
import { BEGINNING } from "./missing.js";
import type { BeginOptions, Options, StepOptions } from "./types.js";
import { isEncodable, isName, MAX_NAME_BYTES, requestIdOf, textOf } from "./values.js";

/** Spex keeps a time as 64 bits of nanoseconds since 1970. */
const MAX_TIME_MS = 9_223_372_036_854;
const MAX_TRACE_LENGTH = 8 << 10;
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:(\.\d{1,9})\d*)?(?:Z|([+-]\d\d)(?::?(\d\d))?)$/i;

/** What the options of `begin` and `step` may have. */
export type CallOptions = BeginOptions & StepOptions;

/** What a call reports: the specification of an instance that begins, or an action. */
export type Event = { spec: unknown } | { action: unknown };

/** One element of `transitions` in a batch. */
export interface Step {
  namespace?: string;
  id: string;
  request_id?: string;
  spec?: string;
  begins?: true;
  adopt?: true;
  action?: string;
  to_state?: string;
  event_time?: string;
  version?: string;
  after?: string[];
  data?: Record<string, string>;
  meta?: Record<string, string>;
  sender?: Options["sender"];
  process?: string;
  trace_id?: string;
}

const HINTS = {
  requestId: "give a text or a number",
  adopt: "give the name of a specification",
  state: "give the name of a state",
  time: "give a Date, or text in RFC 3339 with a zone, from 1678 to 2261",
  version: "give a whole number from 0 on with up to 64 bits",
  after: `give a list of up to ${MAX_CAUSES} request ids`,
  headers: "give an object or a list of pairs",
  traceId: "give a short text",
};

/** Returns what a call says, without defaults. It adds a sentence to `losses` for each loss, and never throws. */
export function stepOf(namespace: string, id: string, event: Event, options: CallOptions, losses: string[]): Step {
  const read = <T>(option: keyof typeof HINTS, convert: (value: unknown) => T | undefined): T | undefined => {
    try {
      const value: unknown = options[option];
      if (isAbsent(value)) return undefined;
      const result = convert(value);
      if (result !== undefined) return result;
    } catch {
      // A getter or a conversion of the caller's object has failed.
    }
    losses.push(`${option} is unusable: ${HINTS[option]}`);
    return undefined;
  };
  const begins = "spec" in event;
  const requestId = read("requestId", requestIdOf) || undefined;
  const adopt = read("adopt", specOf);
  const incoming = read("headers", (headers) => ({
    causes: causesOf(headers, namespace, id),
    trace: traceOf(headers),
  }));
  const causes = begins ? undefined : (read("after", (list) => afterOf(list, requestId, losses)) ?? incoming?.causes);
  const after = causes?.filter((cause) => cause !== requestId);
  const step: Step = {
    namespace,
    id,
    request_id: requestId,
    spec: begins ? textOf(event.spec) : adopt,
    begins: begins || undefined,
    adopt: adopt ? true : undefined,
    action: begins ? undefined : textOf(event.action),
    to_state: read("state", stateOf),
    event_time: read("time", timeOf),
    version: read("version", versionOf),
    after: after?.length ? after : undefined,
    data: fieldsOf(options, "data", losses),
    meta: fieldsOf(options, "meta", losses),
    sender: undefined,
    trace_id: read("traceId", traceIdOf) ?? incoming?.trace ?? traceOf(undefined),
  };
  if (step.version && Date.parse(step.event_time ?? "") === 0) {
    losses.push("time is the beginning of 1970, which Spex takes for no time: give the time of the step");
    step.event_time = undefined;
  }
  return step;
}

/** Says why a step cannot go into a batch. Spex itself refuses any other wrong id or action. */
export function flawOf(step: Step): string | undefined {
  if (!step.id) return "it has no id: give a text or a number";
  const encodable = isEncodable(step.id) && isEncodable(step.action ?? step.spec ?? "");
  return encodable ? undefined : "its id, action or specification has half a surrogate pair: give valid text";
}

function isAbsent(value: unknown): boolean {
  return value === undefined || value === null || value === false;
}

function specOf(value: unknown): string | undefined {
  if (value === "") return value;
  const name = textOf(value);
  return isName(name, MAX_NAME_BYTES) && !/^\.|[/\\]/.test(name) ? name : undefined;
}

function stateOf(value: unknown): string | undefined {
  if (value === "") return value;
  const name = textOf(value);
  return isName(name, MAX_NAME_BYTES) && ![BEGINNING, "__internal__"].includes(name) ? name : undefined;
}

function traceIdOf(value: unknown): string | undefined {
  if (value === "") return value;
  const id = textOf(value);
  return id && id.length <= MAX_TRACE_LENGTH && isEncodable(id) ? id : undefined;
}

function versionOf(value: unknown): string | undefined {
  const text = String(value);
  return /^\d+$/.test(text) && BigInt(text) < 2n ** 64n ? String(BigInt(text)) : undefined;
}

/** A text stays a text, since a Date would lose its microseconds. */
function timeOf(value: unknown): string | undefined {
  const parts = RFC_3339.exec((value as Partial<Date>).toISOString?.() ?? String(value));
  if (!parts) return undefined;
  const [, day, clock, fraction = "", hours, minutes = "00"] = parts;
  const local = `${day}T${clock}`;
  const time = `${local}${fraction}${hours ? `${hours}:${minutes}` : "Z"}`;
  const exists = new Date(`${local}Z`).toISOString().startsWith(local); // a Date takes February 30
  return exists && Math.abs(Date.parse(time)) < MAX_TIME_MS ? time : undefined;
}

function afterOf(value: unknown, own: string | undefined, losses: string[]): string[] {
  const isList = typeof value === "object" && Symbol.iterator in (value as object) && !isUint8Array(value);
  const given = isList ? [...(value as Iterable<unknown>)] : [value];
  const ids = given.map((cause) => (isAbsent(cause) ? "" : (requestIdOf(cause) ?? "")));
  const others = ids.filter((id) => id !== own);
  const distinct = others.length > MAX_CAUSES ? [...new Set(others)] : others;
  const kept = distinct.filter(Boolean).slice(-MAX_CAUSES);
  if (kept.length < distinct.length) losses.push(`a part of after is unusable: ${HINTS.after}`);
  return kept;
}
