import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import type { Entry, Queue } from "./queue.js";
import { errorOf, type Transport } from "./transport.js";
import { SpexError, type Verdict } from "./types.js";

const LINGER_MS = 20;
const MAX_PAUSE_MS = 1000;
const BATCH_STEPS = 500;
const BATCH_BYTES = 512 << 10;

/** The reasons that no retry mends. */
const FINAL = new Set([
  "INVALID_ARGUMENT",
  "LIMIT_EXCEEDED",
  "RESERVED_NAME",
  "REQUEST_ID_REUSED",
  "OUTCOME_UNKNOWN",
  "MODEL_LIMIT",
  "INSTANCE_IDENTIFIER_NOT_FOUND",
  "INSTANCE_IDENTIFIER_ALREADY_IN_USE",
  "SPECIFICATION_NOT_FOUND",
  "IMPL_MODEL_NOT_FOUND",
]);

type Response = Omit<Verdict, "uncheckedRules"> & { effect: string; unchecked_rules: string[] };
type Result = { response?: Response; error?: { reason: string; message: string } };

/** Sends a queue in the background, one batch at a time, so that the steps of an instance stay in order. */
export class Delivery {
  readonly #waiters = new Set<() => void>();
  #timer?: NodeJS.Timeout;
  #state: "idle" | "lingering" | "sending" | "pausing" = "idle";
  #stopped = false;
  #pause = LINGER_MS;
  #nextRecovery = 0;

  constructor(
    private readonly queue: Queue,
    private readonly transport: Transport,
    private readonly report: (error: SpexError) => void,
  ) {
    this.#schedule("lingering", 0);
  }

  /** Has new entries sent soon. */
  wake(): void {
    if (this.#state === "idle") this.#schedule("lingering", LINGER_MS);
  }

  /** Resolves to true when the entries have left the queue, or to false after the timeout. It empties `entries`. */
  waitFor(entries: Entry[], timeoutMs: number): Promise<boolean> {
    if (this.#state === "idle" || this.#state === "lingering") this.#schedule("lingering", 0);
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#waiters.delete(look);
        resolve(entries.length === 0);
      };
      const look = (): void => {
        entries.length = entries.findLastIndex((entry) => this.queue.entries.has(entry)) + 1;
        if (entries.length === 0 || this.#stopped) end();
      };
      const timer = setTimeout(end, timeoutMs);
      this.#waiters.add(look);
      look();
    });
  }

  stop(): void {
    this.#stopped = true;
    clearTimeout(this.#timer);
    this.transport.close();
  }

  #schedule(state: "idle" | "lingering" | "pausing", delayMs: number): void {
    clearTimeout(this.#timer);
    this.#state = state;
    if (!this.#stopped) this.#timer = setTimeout(() => this.#round(), delayMs).unref();
  }

  /** Tries each entry once, and schedules the next round. */
  async #round(): Promise<void> {
    this.#state = "sending";
    this.queue.noteDropped();
    this.queue.onDisk((spool) => spool.sealIfDue());
    const blocked = new Set<Entry["instance"]>();
    let failed = true;
    try {
      for (const batch of this.#batches(blocked)) await this.#send(batch, blocked);
      failed = blocked.size > 0;
      if (performance.now() > this.#nextRecovery) {
        this.#nextRecovery = performance.now() + MAX_PAUSE_MS;
        this.queue.recover(false);
      }
    } catch (error) {
      if (!this.#stopped) this.report(error instanceof SpexError ? error : new SpexError("INTERNAL", String(error)));
    }
    this.#pause = failed ? Math.min(2 * this.#pause, MAX_PAUSE_MS) : LINGER_MS;
    if (failed) this.#schedule("pausing", this.#pause * (0.5 + Math.random()));
    else if (this.queue.entries.size === 0) this.#schedule("idle", MAX_PAUSE_MS);
    else this.#schedule("lingering", this.#waiters.size > 0 ? 0 : LINGER_MS);
  }

  /** Yields the steps of instances that are not blocked. Each count follows alone, so that it holds up no step. */
  *#batches(blocked: Set<Entry["instance"]>): Generator<Entry[]> {
    const entries = [...this.queue.entries];
    let batch: Entry[] = [];
    let bytes = 0;
    for (const entry of entries) {
      if (!entry.instance || blocked.has(entry.instance) || !this.queue.entries.has(entry)) continue;
      batch.push(entry);
      bytes += entry.bytes;
      if (batch.length < BATCH_STEPS && bytes < BATCH_BYTES) continue;
      yield batch;
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) yield batch;
    yield* entries.filter((entry) => !entry.instance).map((count) => [count]);
  }

  async #send(batch: Entry[], blocked: Set<Entry["instance"]>): Promise<void> {
    const field = batch[0]?.instance ? "transitions" : "dropped";
    const brief = !batch.some((entry) => entry.settle);
    const body = `{"brief":${brief},"${field}":[${batch.map((entry) => entry.line).join(",")}]}`;
    const { results } = await this.transport.request<{ results?: Result[] }>("/v1/transitions:batch", body);
    if (results?.length !== (field === "dropped" ? 0 : batch.length)) {
      throw new SpexError("UNAVAILABLE", "the response is not from Spex: check the URL");
    }
    const refused = new Set<string>();
    for (const [index, entry] of batch.entries()) {
      const { response, error: detail } = results[index] ?? {};
      if (detail && entry.instance) {
        const error = errorOf({ ...detail, message: `${JSON.stringify(entry.instance)}: ${detail.message}` });
        this.report(error);
        if (!FINAL.has(error.reason)) {
          blocked.add(entry.instance);
          continue;
        }
        if (error.reason !== "OUTCOME_UNKNOWN") {
          refused.add(entry.instance);
          this.queue.noteGap(entry.instance, detail.message);
        }
        entry.settle?.(error);
      }
      if (response) entry.settle?.(verdictOf(response));
      this.queue.remove(entry);
    }
    if (refused.size > 0) this.#dropStepsOf(refused);
    for (const look of this.#waiters) look();
  }

  #dropStepsOf(instances: Set<string>): void {
    for (const entry of this.queue.entries) {
      if (!entry.instance || !instances.has(entry.instance)) continue;
      const error = this.queue.drop(entry.instance, "Spex has refused an earlier step");
      entry.settle?.(error);
      this.queue.remove(entry);
    }
  }
}

function verdictOf({ conformance, explanation, state, revisable, effect, unchecked_rules }: Response): Verdict {
  const skipped = !conformance || effect === "EFFECT_SKIPPED" || effect === "EFFECT_OUT_OF_ORDER";
  return {
    conformance: skipped ? "unchecked" : conformance,
    explanation,
    state,
    revisable,
    uncheckedRules: unchecked_rules,
  };
}
