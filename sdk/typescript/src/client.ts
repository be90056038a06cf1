import { AssertionError } from "node:assert";
import { isDate } from "node:util/types";
import { now, timestamp, uuid7 } from "./clock.js";
import { causesOf, senderOf, traceOf, withCause } from "./context.js";
import { Delivery } from "./delivery.js";
import { BEGINNING, nameOf } from "./missing.js";
import { type Entry, isStep, Queue } from "./queue.js";
import { Transport } from "./transport.js";
import {
  type BeginOptions,
  type Id,
  type Options,
  SpexError,
  type StepOptions,
  type Values,
  type Verdict,
} from "./types.js";
import { faultsOf } from "./verify.js";

const WAIT_MS = 5000;

/** Reports steps to Spex. Create one client for a process. */
export class Spex {
  readonly #namespace: string;
  readonly #sender: Options["sender"];
  readonly #onError: Options["onError"];
  readonly #warnedAt = new Map<string, number>();
  readonly #transport: Transport;
  readonly #queue: Queue;
  readonly #delivery: Delivery;
  #closed = false;

  /** Throws for wrong options or an unusable directory, but does not need Spex to be available. */
  constructor(options: Options = {}) {
    const directory = options.directory ?? process.env.SPEX_QUEUE_DIR;
    this.#namespace = options.namespace || process.env.SPEX_NAMESPACE || "default";
    this.#sender = senderOf(options.sender);
    this.#onError = options.onError;
    this.#transport = new Transport(options);
    this.#queue = new Queue(this.#namespace, directory, options.maxBytes ?? 32 << 20, this.#report);
    this.#delivery = new Delivery(this.#queue, this.#transport, this.#report);
    process.on("beforeExit", this.#beforeExit).on("exit", this.#leave);
  }

  /** Reports that an instance begins, and returns the request id. It neither waits nor throws. */
  begin(spec: string, id: Id, options?: BeginOptions): string {
    const requestId = options?.requestId || uuid7();
    this.#add(id, requestId, { spec }, options ?? {});
    return requestId;
  }

  /** Reports a step, and returns its request id. It neither waits nor throws. */
  step(id: Id, action: string, options?: StepOptions): string {
    const requestId = options?.requestId || uuid7();
    this.#add(id, requestId, { action }, options ?? {});
    return requestId;
  }

  /**
   * Reports a step, and waits for its verdict. Spex stores a forbidden step too.
   * @throws SpexError if the step is refused or dropped. After "TIMEOUT" it is still queued: do not report it again.
   */
  async check(id: Id, action: string, options: StepOptions & { timeoutMs?: number } = {}): Promise<Verdict> {
    const entry = this.#add(id, options.requestId || uuid7(), { action }, options);
    if (entry instanceof SpexError) throw entry;
    let outcome: Verdict | SpexError | undefined;
    entry.settle = (result) => {
      outcome = result;
    };
    await this.#delivery.waitFor([entry], options.timeoutMs ?? WAIT_MS);
    if (!outcome) throw new SpexError("TIMEOUT", "Spex has not answered in time, and the step stays in the queue");
    if (outcome instanceof SpexError) throw outcome;
    return outcome;
  }

  /** For tests: rejects with an AssertionError unless each instance exists, was checked and has no deviation. */
  async verify(id: Id, ...more: Id[]): Promise<void> {
    const flushed = await this.flush();
    const lines = flushed ? [] : ["steps have not reached Spex: run the tests under 'spex dev'"];
    const gaveUp = this.#queue.dropped + this.#queue.refused > 0;
    for (const name of [id, ...more].map(String)) {
      const faults = await faultsOf(this.#transport, this.#namespace, name, gaveUp);
      lines.push(...faults.map((fault) => `${name}: ${fault}`));
    }
    if (lines.length > 0) throw new AssertionError({ message: lines.join("\n") });
  }

  /** Returns the `baggage` header for a message that follows from a step. It keeps the rest of an incoming header. */
  baggage(id: Id, requestId: string, incoming = ""): string {
    return withCause(incoming, this.#namespace, String(id), requestId);
  }

  /** How many entries wait for Spex, and how many steps this client has dropped. */
  get stats(): { waiting: number; dropped: number } {
    return { waiting: this.#queue.entries.size, dropped: this.#queue.dropped };
  }

  /** Waits until Spex has answered for all steps so far. Resolves to false if the time runs out. */
  async flush(timeoutMs = WAIT_MS): Promise<boolean> {
    const end = now() + timeoutMs;
    if (!(await this.#delivery.waitFor([...this.#queue.entries], timeoutMs))) return false;
    this.#queue.noteDropped();
    const notes = [...this.#queue.entries].filter((entry) => !isStep(entry)); // a refusal may have added a name
    return this.#delivery.waitFor(notes, Math.max(end - now(), 0));
  }

  /** Flushes, and stops the client. Await it before `process.exit()`. Unsent steps stay in the directory. */
  async close(timeoutMs = WAIT_MS): Promise<boolean> {
    const flushed = await this.flush(timeoutMs);
    this.#closed = true;
    process.off("beforeExit", this.#beforeExit).off("exit", this.#leave);
    this.#delivery.stop();
    this.#leave();
    return flushed;
  }

  #add(
    id: Id,
    requestId: string,
    what: { spec?: string; action?: string },
    options: BeginOptions & StepOptions,
  ): Entry | SpexError {
    const isId = typeof id === "string" || typeof id === "number" || typeof id === "bigint";
    const name = isId ? String(id) : "";
    this.#delivery.wake();
    const outcome = this.#enqueue(name, requestId, what, options);
    if (typeof outcome !== "string") return outcome;
    const step = { namespace: this.#namespace, id: name, action: what.action, begins: "spec" in what };
    this.#queue.noteMissing(nameOf({ ...step, request_id: requestId, event_time: options.time }));
    const error = this.#queue.drop(`${this.#namespace}/${name}`, outcome);
    if (this.#closed) void this.#delivery.tellAfterClose();
    return error;
  }

  /** Queues a step, or returns why it must be dropped. */
  #enqueue(
    name: string,
    requestId: string,
    what: { spec?: string; action?: string },
    options: BeginOptions & StepOptions,
  ): Entry | string {
    if (!name) return "it has no id: give a text or a number";
    if (this.#closed) return "the client is closed";
    const begins = "spec" in what;
    try {
      const after = (options.after ?? causesOf(options.headers, this.#namespace, name)).filter(
        (cause) => cause !== requestId,
      );
      if (after.length === 0 && !options.adopt) after.push(BEGINNING);
      const line = JSON.stringify({
        namespace: this.#namespace,
        id: name,
        request_id: String(requestId),
        spec: what.spec ?? options.adopt,
        begins: begins || undefined,
        adopt: options.adopt ? true : undefined,
        action: what.action,
        to_state: options.state,
        event_time: options.time?.toISOString() ?? timestamp(),
        version: versionOf(options.version),
        after: begins ? undefined : after,
        data: options.data && texts(options.data),
        meta: options.meta && texts(options.meta),
        sender: this.#sender,
        trace_id: options.traceId ?? traceOf(options.headers),
      });
      return this.#queue.add(`${this.#namespace}/${name}`, line);
    } catch (error) {
      return `it cannot be encoded: ${error}`;
    }
  }

  readonly #beforeExit = async (): Promise<void> => {
    this.#queue.noteDropped();
    if (this.#queue.entries.size === 0) return;
    const flushed = await this.flush();
    if (!flushed) await this.close(0);
  };

  readonly #leave = (): void => {
    this.#queue.seal();
    const lost = [...this.#queue.entries].filter((entry) => !entry.segment && !entry.isName).length;
    if (lost > 0) this.#report(new SpexError("TIMEOUT", `${lost} unsent steps are lost: give the client a directory`));
  };

  readonly #report = async (error: SpexError): Promise<void> => {
    try {
      if (this.#onError) return await this.#onError(error);
    } catch {
      // The warning below replaces a handler that fails.
    }
    if (now() - (this.#warnedAt.get(error.reason) ?? 0) < 60_000) return;
    this.#warnedAt.set(error.reason, now());
    console.warn(`spex: ${error.message}`);
  };
}

/** Returns a version as text. Spex would refuse the whole batch for a malformed one. */
function versionOf(version: StepOptions["version"]): string | undefined {
  if (version === undefined || version === null) return undefined;
  const isValid = /^\d+$/.test(String(version)) && BigInt(version) < 2n ** 64n;
  if (!isValid) throw new RangeError(`the version ${version} is no whole number from 0 on with up to 64 bits`);
  return String(BigInt(version));
}

function texts(values: Values): Record<string, string> {
  const result: Record<string, string> = {};
  for (const key of Object.keys(values)) {
    const value = values[key];
    if (value === null || value === undefined) continue;
    result[key] = typeof value === "object" && isDate(value) ? value.toISOString() : String(value);
  }
  return result;
}
