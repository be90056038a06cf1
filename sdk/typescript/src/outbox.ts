import { senderOf } from "./context.js";
import { stepOf } from "./encoding.js";
import { ErrorLog } from "./log.js";
import type { BeginOptions, Id, RowOptions, StepOptions } from "./types.js";
import { idOf } from "./values.js";

const log = new ErrorLog();

/**
 * Returns the JSON of a step for `insert into spex_outbox (step) values ($1)`. It needs no client, and never throws:
 * an unusable option is left out with a warning, and the relay keeps aside a row with an unusable id or action.
 */
export function outboxRow(id: Id, action: string, options?: StepOptions & RowOptions): string;
/** Returns the JSON with which an instance of the specification `begins` begins. */
export function outboxRow(id: Id, options: BeginOptions & RowOptions & { begins: string }): string;
export function outboxRow(id: Id, second: unknown, third?: unknown): string {
  const hasAction = typeof second !== "object" || third !== undefined;
  const options = ((hasAction ? third : second) ?? {}) as StepOptions & RowOptions & { begins?: string };
  const spec = orNothing(() => options.begins);
  const namespace = orNothing(() => options.namespace) || process.env.SPEX_NAMESPACE || "default";
  const losses: string[] = [];
  const step = stepOf(namespace, idOf(id), spec ? { spec } : { action: second }, options, losses);
  log.reportLosses(step.id, losses);
  if (spec && typeof second === "string") step.action = second || undefined;
  step.namespace = undefined;
  step.sender = orNothing(() => senderOf(options.sender));
  return JSON.stringify(step).replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

function orNothing<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
