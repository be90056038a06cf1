// Fits `data` and `meta` into the limits of Spex.
import { isMap } from "node:util/types";
import { idOf, isEncodable, isName, ownTextOf } from "./values.js";

/** This field names the fields that were left out, so that Spex leaves their rules unchecked. */
const DROPPED = "__dropped__";
const ANY_FIELD = "*";
const MAX_DROPPED_BYTES = 128;
const LIMITS = { data: { fields: 16, bytes: 1 << 10 }, meta: { fields: 64, bytes: 8 << 10 } };

type Field = { name: string; text: string; bytes: number };
type Source = { data?: unknown; meta?: unknown };
type Values = Record<string, unknown>;

/** Returns the texts of an option's values. It adds a sentence to `losses` for each value that it leaves out. */
export function fieldsOf(options: Source, option: keyof Source, losses: string[]): Record<string, string> | undefined {
  try {
    const values = options[option];
    return values ? fit(recordOf(values), option, losses) : undefined;
  } catch {
    losses.push(`${option} cannot be read: give a plain object or a Map`);
    return { [DROPPED]: ANY_FIELD };
  }
}

/** Throws for what has no fields to read, since Spex would take the missing fields for absent. */
function recordOf(values: unknown): Values {
  if (typeof values !== "object" || values === null) throw new TypeError("the values are no object");
  const prototype = Object.getPrototypeOf(values);
  // Under Jest, a plain object may have the Object.prototype of another realm.
  const isPlain = prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
  if (isPlain) return values as Values;
  if (isMap(values)) return Object.fromEntries([...values].map(([name, value]) => [idOf(name), value]));
  if (isSearchParams(values)) return Object.fromEntries([...values.keys()].map((name) => [name, values.getAll(name)]));
  const isRecord = !(Symbol.iterator in values) && !("then" in values) && Object.keys(values).length > 0;
  if (!isRecord) throw new TypeError("the object is no record of fields");
  return values as Values;
}

/** Unlike `instanceof`, it also knows the class of jsdom. */
function isSearchParams(values: object): values is URLSearchParams {
  return Object.prototype.toString.call(values) === "[object URLSearchParams]";
}

function fit(values: Values, option: keyof Source, losses: string[]): Record<string, string> {
  const limit = LIMITS[option];
  const fields: Field[] = [];
  const dropped: string[] = [];
  const drop = (name: string, why: string): void => {
    dropped.push(name);
    losses.push(`the field ${JSON.stringify(name.slice(0, 60))} of ${option} ${why}`);
  };
  let bytes = 0;
  for (const name of Object.keys(values)) {
    try {
      const field = fieldOf(name, values[name], limit.bytes);
      if (!field) continue;
      fields.push(field);
      bytes += field.bytes;
    } catch {
      drop(name, "cannot be encoded: give valid text, under a short name without control characters");
    }
  }
  const fits = (): boolean => {
    if (dropped.length === 0) return fields.length <= limit.fields && bytes <= limit.bytes;
    return fields.length < limit.fields && bytes + Buffer.byteLength(DROPPED + listOf(dropped, values)) <= limit.bytes;
  };
  if (!fits()) fields.sort((a, b) => a.bytes - b.bytes || (a.name < b.name ? 1 : -1));
  while (!fits()) {
    const largest = fields.pop() as Field; // the list of names alone always fits
    bytes -= largest.bytes;
    drop(largest.name, `does not fit: send up to ${limit.fields} fields and ${limit.bytes} bytes`);
  }
  const result: Record<string, string> = {};
  for (const { name, text } of fields) result[name] = text;
  if (dropped.length > 0) result[DROPPED] = listOf(dropped, values);
  return result;
}

/** Returns undefined for no value, and throws for an unusable one. */
function fieldOf(name: string, value: unknown, maxBytes: number): Field | undefined {
  if (value === null || value === undefined) return undefined;
  const text = ownTextOf(value);
  if (!isName(name, maxBytes) || !isEncodable(text)) throw new TypeError("Spex would refuse the field");
  return { name, text, bytes: Buffer.byteLength(name) + Buffer.byteLength(text) };
}

function listOf(names: string[], values: Values): string {
  if (Object.hasOwn(values, DROPPED)) return ANY_FIELD; // the caller's own list is replaced
  if (names.some((name) => name === "" || name.includes(","))) return ANY_FIELD;
  const list = names.toSorted().join(",");
  return isName(list, MAX_DROPPED_BYTES) ? list : ANY_FIELD;
}
