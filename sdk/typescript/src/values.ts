// The texts that Spex takes. Limits are in bytes of UTF-8.
import { createHash } from "node:crypto";
import { isDate } from "node:util/types";

/** The limit of an instance's id. */
export const MAX_ID_BYTES = 512;
/** The limit of an action, a state, and the name of a specification. */
export const MAX_NAME_BYTES = 256;
const MAX_REQUEST_ID_BYTES = 128;

/** Returns the text of a value. It throws if there is none, since "[object Object]" would make different values equal. */
export function ownTextOf(value: unknown): string {
  if (typeof value === "function") throw new TypeError("a function has no text");
  if (typeof value !== "object" || value === null) return String(value);
  if (isDate(value)) return value.toISOString();
  const text = String(value);
  const isDefault = Array.isArray(value) ? /\[object \w+\]/.test(text) : text === Object.prototype.toString.call(value);
  if (!isDefault) return text;
  const json = "toJSON" in value ? textOf(value) : "";
  if (!json) throw new TypeError("the object has no text");
  return json;
}

/** Returns the id of an instance: a string, a number, or the text of an object such as an ObjectId. Otherwise "". */
export function idOf(value: unknown): string {
  if (typeof value !== "object" || value === null) return scalarTextOf(value);
  try {
    return Array.isArray(value) ? "" : ownTextOf(value);
  } catch {
    return "";
  }
}

/** Returns the text of a string or a number, and "" for anything else. */
function scalarTextOf(value: unknown): string {
  if (typeof value === "string") return value;
  return typeof value === "number" || typeof value === "bigint" ? String(value) : "";
}

/** Returns a name: a string, a number, or an object whose JSON is one, as for an enumeration. Otherwise "". */
export function textOf(value: unknown): string {
  try {
    return scalarTextOf(typeof value === "object" ? JSON.parse(JSON.stringify(value)) : value);
  } catch {
    return "";
  }
}

/** Tells whether UTF-8 can encode a text. Spex refuses a whole batch for half a surrogate pair. */
export function isEncodable(text: string): boolean {
  return !/\p{Cs}/u.test(text);
}

/** Tells whether a text has 1 to `maxBytes` bytes, and no control character. */
export function isName(text: string, maxBytes: number): boolean {
  const fits = 3 * text.length <= maxBytes || Buffer.byteLength(text) <= maxBytes;
  return text !== "" && fits && !/[\p{Cc}\p{Cs}]/u.test(text);
}

/** Returns a short name for a text, which is the same in all clients. */
export function hashOf(text: string): string {
  return `sha256:${createHash("sha256").update(text).digest("hex")}`;
}

/** Returns a request id as Spex gets it: its text, or the hash of what Spex would refuse. Otherwise undefined. */
export function requestIdOf(value: unknown): string | undefined {
  if (value === undefined || value === null || Number.isNaN(value)) return undefined;
  try {
    const text = isDate(value) ? String(value) : ownTextOf(value); // an id must not change between releases
    return text === "" || isName(text, MAX_REQUEST_ID_BYTES) ? text : hashOf(text);
  } catch {
    return undefined;
  }
}
