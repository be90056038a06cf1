import { randomUUID } from "node:crypto";
import { performance } from "node:perf_hooks";

const wallClock = Date.now; // tests may replace Date later
let origin = performance.timeOrigin;
let formatted = { second: 0, text: "" };

/** Returns the milliseconds since 1970, with a fraction: steps of two processes may follow within a millisecond. */
export function now(): number {
  const before = wallClock();
  const elapsed = performance.now();
  const clockWasSet = origin + elapsed < before - 1 || origin + elapsed > wallClock() + 2;
  if (clockWasSet) origin = before + 0.5 - elapsed;
  return origin + elapsed;
}

/** Returns the time in RFC 3339, with microseconds. */
export function timestamp(): string {
  const micros = Math.floor(now() * 1000);
  const second = Math.floor(micros / 1e6);
  if (second !== formatted.second) formatted = { second, text: new Date(second * 1000).toISOString().slice(0, 20) };
  return `${formatted.text}${String(micros % 1e6).padStart(6, "0")}Z`;
}

/** Returns a UUIDv7. It carries its time, so Spex never mistakes a very late retry for a new step. */
export function uuid7(): string {
  const time = wallClock();
  const high = Math.floor(time / 0x10000).toString(16);
  const low = (time % 0x10000).toString(16);
  return `${high.padStart(8, "0")}-${low.padStart(4, "0")}-7${randomUUID().slice(15)}`;
}
