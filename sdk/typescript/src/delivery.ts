import { THIS_PROCESS } from "./context.js";
import { Deferral } from "./deferral.js";
import { nameOf, nameOfRefused, requestOf } from "./missing.js";
import { type Entry, isStep, type Queue } from "./queue.js";
import { startTimer } from "./timer.js";
import { errorOf, type Lane, TOO_LARGE, type Transport } from "./transport.js";
import { SpexError, type Verdict } from "./types.js";

const LINGER_MS = 20;
const MAX_PAUSE_MS = 1000;
const BATCH_PATH = "/v1/transitions:batch";
const BATCH_STEPS = 500;
const BATCH_BYTES = 512 << 10;
const BATCH_GROWTH = 1.02;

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

type Response = Omit<Verdict, "uncheckedRules"> & { unchecked_rules: string[] };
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
  readonly #deferral: Deferral;
  #cancelTimer?: () => void;
  #state: "idle" | "lingering" | "sending" | "pausing" = "idle";
  #stopped = false;
  #pause = LINGER_MS;
  /** Status 413 halves the size of a batch, and each success adds a little. */
  #batchBytes = BATCH_BYTES;

  constructor(
    private readonly queue: Queue,
    private readonly transport: Transport,
    private readonly report: (error: SpexError) => void,
  ) {
    this.#deferral = new Deferral(transport);
    this.#schedule("lingering", 0);
  }

  /** Has new entries sent soon. */
  wake(): void {
    if (this.#state === "idle") this.#schedule("lingering", LINGER_MS);
  }

  /** Resolves when a condition holds, the time runs out, or the delivery stops. It keeps the process alive. */
  waitUntil(isOver: () => boolean, timeoutMs: number): Promise<void> {
    this.#deferral.suspend();
    if (this.#state === "idle" || this.#state === "lingering") this.#schedule("lingering", 0);
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        this.#waiters.delete(look);
        resolve();
      };
      const look = (): void => {
        if (isOver() || this.#stopped) end();
      };
      const cancel = startTimer(timeoutMs, end, true);
      this.#waiters.add(look);
      look();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#cancelTimer?.();
    this.transport.close();
    this.#notify();
  }

  #notify(): void {
    for (const look of this.#waiters) look();
  }

  #schedule(state: "idle" | "lingering" | "pausing", delayMs: number): void {
    this.#cancelTimer?.();
    this.#state = state;
    if (!this.#stopped) this.#cancelTimer = startTimer(delayMs, () => this.#round());
  }

  /** Tries each entry of the main lane once, and schedules the next round. */
  async #round(): Promise<void> {
    this.#state = "sending";
    this.queue.seal(true);
    this.queue.findBacklog();
    let failed = true;
    try {
      if (!this.#defer()) await this.#sendMain();
      failed = false;
    } catch (error) {
      this.#fail(error);
    }
    this.#notify();
    this.#pause = failed ? Math.min(2 * this.#pause, MAX_PAUSE_MS) : LINGER_MS;
    if (failed) this.#schedule("pausing", this.#pause * (0.5 + Math.random()));
    else if (this.queue.nextFile) this.#schedule("lingering", 0);
    else if (this.#mainEntries().length === 0) this.#schedule("idle", MAX_PAUSE_MS);
    else this.#schedule("lingering", this.#waiters.size > 0 ? 0 : LINGER_MS);
  }

  /** Sends the new entries as a deferrable batch, or returns false. */
  #defer(): boolean {
    const hasTrouble = this.#retrying.size > 0 || this.#pause !== LINGER_MS;
    const hasBacklog = this.queue.entries.size >= BATCH_STEPS || this.queue.isRecovering;
    if (hasTrouble || hasBacklog || this.#waiters.size > 0) return false;
    const batch = this.#mainEntries();
    const bytes = batch.reduce((sum, entry) => sum + entry.bytes, 0);
    if (!this.#deferral.admits(batch) || bytes > this.#batchBytes) return false;
    if (batch.length > 0) this.#deferral.batches.set(batch, this.#sendDeferrable(batch));
    return true;
  }

  /** Tries a batch once. The lanes take over what is left of it. */
  async #sendDeferrable(batch: Entry[]): Promise<void> {
    await Promise.resolve(); // the caller notes the batch first
    const blocked = new Set<Entry["instance"]>();
    try {
      await this.#send(this.transport.main, batch, blocked, false);
    } catch (error) {
      this.#deferral.suspend();
      this.#fail(error);
    }
    this.#deferral.batches.delete(batch);
    this.#handOver(batch.filter((entry) => blocked.has(entry.instance)));
    if (batch.some((entry) => this.queue.entries.has(entry))) this.wake();
  }

  /** A name goes between the earlier and the later steps of its instance. The next file of the backlog follows. */
  async #sendMain(): Promise<void> {
    await this.#deferral.flush();
    if (this.#stopped) return;
    const blocked = new Set<Entry["instance"]>();
    const send = async (steps: Entry[]): Promise<void> => {
      for (const batch of this.#batches(steps, blocked)) {
        // The batch may have a new instance of a dead shard, for which the others must not wait long.
        const hurried = this.#retrying.size > 0 && this.#pause === LINGER_MS;
        await this.#send(this.transport.main, batch, blocked, hurried);
        this.#handOver(batch.filter((entry) => blocked.has(entry.instance)));
      }
    };
    const { earlier, notes, later } = split(this.#mainEntries());
    await send(earlier);
    try {
      await this.#tell(notes.filter((note) => !blocked.has(note.instance)));
    } finally {
      if (!this.#stopped) await send(later);
      if (!this.#stopped) this.queue.recover();
    }
  }

  #mainEntries(): Entry[] {
    const deferred = new Set(this.#deferral.entries);
    return this.queue.due().filter((entry) => !deferred.has(entry) && !this.#retrying.has(entry.instance));
  }

  #handOver(entries: Entry[]): void {
    const running = this.#retrying.size > 0;
    for (const entry of entries) this.#retrying.add(entry.instance);
    if (!running) this.#scheduleRetry({ node: this.transport.main.node + 1 }, 2 * LINGER_MS);
  }

  #scheduleRetry(lane: Lane, pauseMs: number): void {
    if (this.#retrying.size > 0) startTimer(pauseMs * (0.5 + Math.random()), () => this.#retry(lane, pauseMs));
  }

  /** Tries each step of the retry lane once, and returns the instances that got through to the main lane. */
  async #retry(lane: Lane, pauseMs: number): Promise<void> {
    if (this.#stopped) return;
    const instances = new Set(this.#retrying);
    const entries = this.queue.due().filter((entry) => instances.has(entry.instance));
    const blocked = new Set<Entry["instance"]>();
    const { earlier } = split(entries); // the main lane sends the rest
    try {
      for (const batch of this.#batches(earlier, blocked)) {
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

  /** Yields the steps of instances that are not blocked. */
  *#batches(entries: Entry[], blocked: Set<Entry["instance"]>): Generator<Entry[]> {
    let batch: Entry[] = [];
    let bytes = 0;
    for (const entry of entries) {
      if (batch.length > 0 && writerOf(entry) !== writerOf(batch[0])) {
        yield batch; // a request names one process
        batch = [];
        bytes = 0;
      }
      if (blocked.has(entry.instance) || !this.queue.entries.has(entry)) continue;
      batch.push(entry);
      bytes += entry.bytes;
      if (batch.length < BATCH_STEPS && bytes < this.#batchBytes) continue;
      yield batch;
      batch = [];
      bytes = 0;
    }
    if (batch.length > 0) yield batch;
  }

  /** Sends counts and names, apart from the steps, which must not fail with them. */
  async #tell(notes: Entry[]): Promise<void> {
    for (const count of notes.filter((note) => !note.isName)) {
      await this.#post(this.transport.main, `{"dropped":[${count.line}]}`, [count]);
      this.#remove([count]);
    }
    const names = notes.filter((note) => note.isName);
    for (const batch of this.#batches(names, new Set())) await this.#tellNames(batch);
  }

  async #tellNames(batch: Entry[]): Promise<void> {
    try {
      await this.#post(this.transport.main, requestOf(batch.map((name) => name.line)), batch);
    } catch (error) {
      const { reason, message } = error as SpexError;
      if (FINAL.has(reason)) {
        this.#fail(new SpexError(reason, `Spex has refused the names of dropped steps: ${message}`));
      } else if (reason !== TOO_LARGE) {
        throw error;
      } else if (batch.length === 1) {
        this.#fail(new SpexError("DROPPED", `the name of a dropped step is lost, since ${message}`));
      } else {
        for (const half of this.#halve(batch)) await this.#tellNames(half);
      }
    }
    this.#remove(batch);
  }

  /** Splits a batch that was too large, and makes the next batches as small. */
  #halve(batch: Entry[]): Entry[][] {
    this.#batchBytes = batch.reduce((sum, entry) => sum + entry.bytes, 0) / 2;
    const middle = Math.ceil(batch.length / 2);
    return [batch.slice(0, middle), batch.slice(middle)];
  }

  #remove(entries: Entry[]): void {
    for (const entry of entries) this.queue.remove(entry);
    this.#notify();
  }

  /** Returns a result for each step of a batch. */
  async #post(lane: Lane, body: string, batch: Entry[], hurried = false): Promise<Result[]> {
    const manner = { hurried, writer: writerOf(batch[0]), deferrable: this.#deferral.batches.has(batch) };
    const { results } = await this.transport.request<{ results?: Result[] }>(lane, BATCH_PATH, body, manner);
    if (results?.length !== batch.filter(isStep).length) {
      throw new SpexError("UNAVAILABLE", "the response is not from Spex: check the URL");
    }
    this.#batchBytes = Math.min(this.#batchBytes * BATCH_GROWTH, BATCH_BYTES);
    return results;
  }

  /** Sends steps, and adds to `blocked` the instances that must be tried again later. */
  async #send(lane: Lane, batch: Entry[], blocked: Set<Entry["instance"]>, hurried: boolean): Promise<void> {
    let next = batch;
    while (next.length > 0) {
      try {
        await this.#attempt(lane, next, blocked, hurried);
      } catch (error) {
        const { reason, message } = error as SpexError;
        if (reason !== TOO_LARGE) throw error;
        if (next.length === 1) {
          this.#drop(next[0] as Entry, message);
        } else {
          for (const half of this.#halve(next)) {
            const free = half.filter((entry) => !blocked.has(entry.instance));
            await this.#send(lane, free, blocked, hurried);
          }
        }
      }
      const skipped = batch.filter((entry) => this.queue.entries.has(entry) && !blocked.has(entry.instance));
      // Spex counts each skipped step as refused. With one step of each instance, it skips none again.
      const firsts = new Map(skipped.reverse().map((entry) => [entry.instance, entry]));
      next = [...firsts.values()];
    }
  }

  /** Makes one request. The steps that Spex has skipped behind a refused one stay in the queue. */
  async #attempt(lane: Lane, batch: Entry[], blocked: Set<Entry["instance"]>, hurried: boolean): Promise<void> {
    const brief = !batch.some((entry) => entry.settle);
    const body = `{"brief":${brief},"transitions":[${batch.map((entry) => entry.line).join(",")}]}`;
    const results = await this.#post(lane, body, batch, hurried);
    const refused = new Set<Entry["instance"]>();
    for (const [index, entry] of batch.entries()) {
      const { response, error: detail } = results[index] ?? {};
      if (detail && refused.has(entry.instance)) continue;
      if (detail) {
        const error = errorOf({ ...detail, message: `${JSON.stringify(entry.instance)}: ${detail.message}` });
        this.report(error);
        if (!FINAL.has(error.reason)) {
          blocked.add(entry.instance);
          continue;
        }
        refused.add(entry.instance);
        this.#noteRefused(entry, error);
      }
      if (response) entry.settle?.(verdictOf(response));
      this.queue.remove(entry);
    }
    this.#notify();
  }

  #drop(entry: Entry, why: string): void {
    const error = this.queue.drop(nameOf(JSON.parse(entry.line)), why);
    entry.settle?.(error);
    this.#remove([entry]);
  }

  #noteRefused(entry: Entry, error: SpexError): void {
    const name = nameOfRefused(entry.line, error.reason);
    if (name) this.queue.noteMissing(name);
    entry.settle?.(error);
  }
}

/** Returns the steps that follow no name of their instance, the counts and names, and the other steps. */
function split(entries: Entry[]): Record<"earlier" | "notes" | "later", Entry[]> {
  const parts: ReturnType<typeof split> = { earlier: [], notes: [], later: [] };
  const named = new Set<Entry["instance"]>();
  for (const entry of entries) {
    if (isStep(entry)) {
      parts[named.has(entry.instance) ? "later" : "earlier"].push(entry);
    } else {
      parts.notes.push(entry);
      named.add(entry.instance);
    }
  }
  return parts;
}

function verdictOf({ conformance, explanation, state, revisable, unchecked_rules }: Response): Verdict {
  return {
    conformance: conformance || "unchecked",
    explanation,
    state,
    revisable,
    uncheckedRules: unchecked_rules,
  };
}

function writerOf(entry?: Entry): string {
  return entry?.segment?.writer ?? THIS_PROCESS;
}
