import { performance } from "node:perf_hooks";
import { clearTimeout, setTimeout } from "node:timers";
import { THIS_PROCESS } from "./context.js";
import type { Entry, Queue } from "./queue.js";
import { errorOf, type Lane, type Transport } from "./transport.js";
import { SpexError, type Verdict } from "./types.js";

const LINGER_MS = 20;
const MAX_PAUSE_MS = 1000;
const BATCH_PATH = "/v1/transitions:batch";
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

/**
 * Sends a queue in two lanes, each with one batch at a time. An instance is in one lane, which keeps its order.
 *
 * An instance whose step must be repeated moves to the retry lane, which tries one node after the other. The main lane
 * follows it to a node that takes such a step. So the client leaves a node that is cut off, but not for a dead shard.
 */
export class Delivery {
  /** The instances of the retry lane, which runs as long as it has any. */
  readonly #retrying = new Set<Entry["instance"]>();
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

  /** Tries each entry of the main lane once, and schedules the next round. */
  async #round(): Promise<void> {
    this.#state = "sending";
    this.queue.noteDropped();
    this.queue.onDisk((spool) => spool.sealIfDue());
    const blocked = new Set<Entry["instance"]>();
    let failed = true;
    try {
      for (const batch of this.#batches(this.#mainEntries(), blocked)) {
        // The batch may have a new instance of a dead shard, for which the others must not wait long.
        const hurried = this.#retrying.size > 0 && this.#pause === LINGER_MS;
        await this.#send(this.transport.main, batch, blocked, hurried);
        this.#handOver(batch.filter((entry) => blocked.has(entry.instance)));
      }
      failed = false;
      if (performance.now() > this.#nextRecovery) {
        this.#nextRecovery = performance.now() + MAX_PAUSE_MS;
        this.queue.recover(false);
      }
    } catch (error) {
      this.#fail(error);
    }
    this.#pause = failed ? Math.min(2 * this.#pause, MAX_PAUSE_MS) : LINGER_MS;
    if (failed) this.#schedule("pausing", this.#pause * (0.5 + Math.random()));
    else if (this.#mainEntries().length === 0) this.#schedule("idle", MAX_PAUSE_MS);
    else this.#schedule("lingering", this.#waiters.size > 0 ? 0 : LINGER_MS);
  }

  #mainEntries(): Entry[] {
    return [...this.queue.entries].filter((entry) => !this.#retrying.has(entry.instance));
  }

  #handOver(entries: Entry[]): void {
    const running = this.#retrying.size > 0;
    for (const entry of entries) this.#retrying.add(entry.instance);
    if (!running) this.#scheduleRetry({ node: this.transport.main.node + 1 }, 2 * LINGER_MS);
  }

  #scheduleRetry(lane: Lane, pauseMs: number): void {
    if (this.#retrying.size > 0) setTimeout(() => this.#retry(lane, pauseMs), pauseMs * (0.5 + Math.random())).unref();
  }

  /** Tries each step of the retry lane once, and returns the instances that got through to the main lane. */
  async #retry(lane: Lane, pauseMs: number): Promise<void> {
    if (this.#stopped) return;
    const instances = new Set(this.#retrying);
    const entries = [...this.queue.entries].filter((entry) => instances.has(entry.instance));
    const blocked = new Set<Entry["instance"]>();
    try {
      for (const batch of this.#batches(entries, blocked)) {
        await this.#send(lane, batch, blocked, false);
        if (batch.some((entry) => !blocked.has(entry.instance))) this.transport.main.node = lane.node;
      }
      if (blocked.size > 0) lane.node++;
      for (const instance of instances) {
        if (!blocked.has(instance)) this.#retrying.delete(instance);
      }
      this.wake();
    } catch (error) {
      this.#fail(error);
    }
    this.#scheduleRetry(lane, Math.min(2 * pauseMs, MAX_PAUSE_MS));
  }

  #fail(error: unknown): void {
    if (!this.#stopped) this.report(error instanceof SpexError ? error : new SpexError("INTERNAL", String(error)));
  }

  /** Yields the steps of instances that are not blocked. Each count follows alone, so that it holds up no step. */
  *#batches(entries: Entry[], blocked: Set<Entry["instance"]>): Generator<Entry[]> {
    let batch: Entry[] = [];
    let bytes = 0;
    for (const entry of entries) {
      if (batch.length > 0 && writerOf(entry) !== writerOf(batch[0])) {
        yield batch; // a request names one process
        batch = [];
        bytes = 0;
      }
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

  async #send(lane: Lane, batch: Entry[], blocked: Set<Entry["instance"]>, hurried: boolean): Promise<void> {
    const field = batch[0]?.instance ? "transitions" : "dropped";
    const brief = !batch.some((entry) => entry.settle);
    const body = `{"brief":${brief},"${field}":[${batch.map((entry) => entry.line).join(",")}]}`;
    const writer = writerOf(batch[0]);
    const { results } = await this.transport.request<{ results?: Result[] }>(lane, BATCH_PATH, body, hurried, writer);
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

function writerOf(entry?: Entry): string {
  return entry?.segment?.writer ?? THIS_PROCESS;
}
