// Where a step comes from: its sender, its trace and its causes.
import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { unescape as decode, escape as encode } from "node:querystring";
import { isUint8Array } from "node:util/types";
import type { Options } from "./types.js";
import { isEncodable, textOf } from "./values.js";

/** How many causes a step may name. */
export const MAX_CAUSES = 16;
const OTEL_API = Symbol.for("opentelemetry.js.api.1");
const OTEL_SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

type Span = { spanContext(): { traceId: string } };
type Globals = { [OTEL_API]?: { context?: { active(): { getValue(key: symbol): Span | undefined } } } };

/** Splits a list such as "a=1,b=2". */
function pairs(list: string, separator: string): [string, string][] {
  return list.split(separator).map((pair) => {
    const [name = "", ...value] = pair.split("=");
    return [name.trim(), value.join("=").trim()];
  });
}

/** Reads a header from an object, from anything with `get`, or from a list. It throws for other values. */
function header(headers: unknown, name: string): string {
  if (!headers) return "";
  if (typeof headers !== "object") throw new TypeError("the headers are no object");
  if (Array.isArray(headers)) {
    const matches = headerPairs(headers).filter(([key]) => headerText(key).toLowerCase() === name);
    return headerText(matches.map(([, value]) => value));
  }
  const fields = headers as Record<string, unknown>;
  return headerText(typeof fields.get === "function" ? fields.get(name) : fields[name]);
}

/** A list has pairs, objects, or names and values in turn, as `rawHeaders` does. */
function headerPairs(list: unknown[]): unknown[][] {
  if (typeof list[0] === "string") return list.flatMap((key, i) => (i % 2 === 0 ? [[key, list[i + 1]]] : []));
  return list.flatMap((item) => {
    if (Array.isArray(item)) return [item];
    const fields = item as Record<string, unknown>;
    return "key" in fields ? [[fields.key, fields.value]] : Object.entries(fields);
  });
}

/** Returns the value of a header, which may be absent, bytes or a list. */
export function headerText(value: unknown): string {
  if (Array.isArray(value)) return value.map(headerText).join(",");
  return String(isUint8Array(value) ? Buffer.from(value) : (value ?? ""));
}

/** Returns a text that UTF-8 can encode. */
function senderText(value: unknown): string {
  return Buffer.from(textOf(value || "")).toString();
}

function activeTrace(): string | undefined {
  try {
    return (globalThis as Globals)[OTEL_API]?.context?.active().getValue(OTEL_SPAN)?.spanContext().traceId;
  } catch {
    return undefined; // a broken tracer must not cost a step
  }
}

/** Completes a sender from the variables of OpenTelemetry. */
export function senderOf(given: Options["sender"]): Options["sender"] {
  const attributes = new Map(pairs(process.env.OTEL_RESOURCE_ATTRIBUTES ?? "", ","));
  const attribute = (name: string): string => decode(attributes.get(name) ?? "");
  const service = senderText(given?.service) || process.env.OTEL_SERVICE_NAME || attribute("service.name");
  const release = senderText(given?.release) || attribute("service.version");
  const replica =
    senderText(given?.replica) || ["service.instance.id", "k8s.pod.name", "host.name"].map(attribute).find(Boolean);
  return service || release || replica ? { service, release, replica: replica || hostname() } : undefined;
}

/** Returns the trace of the active span, or else that of the headers. */
export function traceOf(headers: unknown): string | undefined {
  const candidates = [activeTrace(), header(headers, "traceparent").slice(3, 35)];
  return candidates.find((id) => id && /^(?!0+$)[0-9a-f]{32}$/.test(id));
}

/** Returns the instances and request ids in a baggage header, both percent-encoded. */
function causesIn(baggage: string): [string, string][] {
  const members = pairs(baggage, ",").filter(([name]) => name === "spex");
  return members.flatMap(([, value]) => pairs(decode(value.replace(/;.*/, "")), "&"));
}

function isInstance(encoded: string, namespace: string, id: string): boolean {
  const names = encoded.split("/").map((name) => decode(name));
  return names.at(-1) === id && (names.at(-2) ?? "default") === namespace;
}

/** Returns the causes that headers name for an instance, without those for which Spex would refuse the step. */
export function causesOf(headers: unknown, namespace: string, id: string): string[] {
  if (!headers) return [];
  const requests = causesIn(header(headers, "baggage"))
    .filter(([instance]) => isInstance(instance, namespace, id))
    .map(([, request]) => decode(request))
    .filter((request) => /^[^\p{Cc}\p{Cs}]+$/u.test(request) && Buffer.byteLength(request) <= 128);
  return [...new Set(requests)].slice(0, MAX_CAUSES);
}

/** Returns a baggage header in which a request replaces the causes of its instance. "" only removes them. */
export function withCause(baggage: string, namespace: string, id: string, request: string): string {
  const others = causesIn(baggage).filter(([instance]) => !isInstance(instance, namespace, id));
  const isUsable = id !== "" && request !== "" && isEncodable(id);
  const own = isUsable ? [[`${encode(namespace)}/${encode(id)}`, encode(request)]] : [];
  const causes = [...own, ...others].slice(0, MAX_CAUSES);
  const members = baggage.split(",").filter((other) => !/^\s*(spex\s*=|$)/.test(other));
  if (causes.length > 0) members.push(`spex=${encode(causes.map((cause) => cause.join("=")).join("&"))}`);
  return members.join(",");
}

/** A name that only this process has. It is random: process ids repeat in containers. */
export const THIS_PROCESS = randomBytes(4).toString("hex");
