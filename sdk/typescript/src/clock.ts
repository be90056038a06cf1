import { randomUUID } from "node:crypto";
import { performance } from "node:perf_hooks";
import { runInNewContext } from "node:vm";

const MAX_READINGS = 100_000;
const PRECISION_MS = 0.005;

// The fake timers of a test may have replaced Date, and may replace both clocks later.
const wallClock: () => number = runInNewContext("Date.now");
const steadyClock = performance.now.bind(performance);
let origin = findOrigin();
let formatted = { second: 0, text: "" };

/**
 * Returns the time at which the steady clock was 0, by waiting for the wall clock's next millisecond.
 * `performance.timeOrigin` can be wrong by enough to swap the steps of two processes.
 */
function findOrigin(): number {
  let earliest = Number.NEGATIVE_INFINITY;
  let latest = Number.POSITIVE_INFINITY;
  for (let i = 0; i < MAX_READINGS && latest - earliest > PRECISION_MS; i++) {
    const before = steadyClock();
    const wall = wallClock();
    earliest = Math.max(earliest, wall - steadyClock());
    latest = Math.min(latest, wall + 1 - before);
  }
  return earliest;
}

/** Returns the milliseconds since 1970, with a fraction: steps of two processes may follow within a millisecond. */
export function now(): number {
  const before = wallClock();
  const time = origin + steadyClock();
  const clockWasSet = time < before - 0.1 || time > wallClock() + 1.1;
  if (!clockWasSet) return time;
  origin = findOrigin();
  return origin + steadyClock();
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
