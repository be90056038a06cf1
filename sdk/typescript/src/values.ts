// The texts that Spex takes. Limits are in bytes of UTF-8.
import { createHash } from "node:crypto";

/** The limit of an instance's id. */
export const MAX_ID_BYTES = 512;
/** The limit of an action, a state, and the name of a specification. */
export const MAX_NAME_BYTES = 256;
const MAX_REQUEST_ID_BYTES = 128;

/** Returns the text of a string or a number, and "" for anything else. */
export function idOf(value: unknown): string {
  if (typeof value === "string") return value;
  return typeof value === "number" || typeof value === "bigint" ? String(value) : "";
}

/** Like `idOf`, but also takes an object whose JSON is a string, such as the member of an enumeration. */
export function textOf(value: unknown): string {
  try {
    return idOf(typeof value === "object" ? JSON.parse(JSON.stringify(value)) : value);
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

/** Returns a request id as Spex gets it: its text, or the hash of a text that Spex would refuse. */
export function requestIdOf(value: unknown): string {
  const text = String(value);
  return text === "" || isName(text, MAX_REQUEST_ID_BYTES) ? text : hashOf(text);
}
