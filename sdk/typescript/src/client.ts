import { AssertionError } from "node:assert";
import { timestamp, uuid7 } from "./clock.js";
import { headerText, senderOf, withCause } from "./context.js";
import { Courier, WAIT_MS } from "./courier.js";
import { type CallOptions, type Event, flawOf, stepOf } from "./encoding.js";
import { ErrorLog } from "./log.js";
import { BEGINNING, nameOf } from "./missing.js";
import type { Entry } from "./queue.js";
import { Scopes } from "./scopes.js";
import { thisThread } from "./thread.js";
import {
  type BeginOptions,
  type HeaderValue,
  type Id,
  type Options,
  SpexError,
  type StepOptions,
  type Verdict,
} from "./types.js";
import { idOf, requestIdOf } from "./values.js";
import { faultsOf } from "./verify.js";

const DISABLED = "SPEX_DISABLED is set, so nothing is checked";

/** Reports steps to Spex. Create one client for a process. With SPEX_DISABLED=1, it reports nothing. */
export class Spex {
  readonly #namespace: string;
  readonly #sender: Options["sender"];
  readonly #log: ErrorLog;
  readonly #scopes = new Scopes();
  /** Is unset if reporting is switched off. */
  readonly #courier?: Courier;
  #droppedFields = 0;

  /** Throws for wrong options or an unusable directory, but does not need Spex to be available. */
  constructor(options: Options = {}) {
    this.#namespace = options.namespace || process.env.SPEX_NAMESPACE || "default";
    this.#sender = senderOf(options.sender);
    this.#log = new ErrorLog(options.onError);
    const disabled = /^(1|true)$/i.test(process.env.SPEX_DISABLED?.trim() ?? "");
    if (!disabled) this.#courier = new Courier(this.#namespace, options, this.#log.report);
  }

  /**
   * Reports that an instance begins, and returns the request id. It neither waits nor throws.
   * A second beginning changes nothing, unless it names a state.
   */
  begin(spec: string, id: Id, options?: BeginOptions): string {
    return this.#add(id, { spec }, options).requestId;
  }

  /** Reports a step, and returns its request id. It neither waits nor throws. */
  step(id: Id, action: string, options?: StepOptions): string {
    return this.#add(id, { action }, options).requestId;
  }

  /**
   * Reports a step, and waits for its verdict. Spex stores a forbidden step too.
   * @throws SpexError if the step is refused or dropped. After "TIMEOUT" it is still queued: do not report it again.
   */
  async check(id: Id, action: string, options: StepOptions & { timeoutMs?: number } = {}): Promise<Verdict> {
    const { entry } = this.#add(id, { action }, options);
    if (!entry) {
      return { conformance: "unchecked", explanation: DISABLED, state: "", revisable: false, uncheckedRules: [] };
    }
    if (entry instanceof SpexError) throw entry;
    let outcome: Verdict | SpexError | undefined;
    entry.settle = (result) => {
      outcome = result;
    };
    await this.#courier?.waitFor(entry, options?.timeoutMs ?? WAIT_MS);
    if (!outcome) throw new SpexError("TIMEOUT", "Spex has not answered in time, and the step stays in the queue");
    if (outcome instanceof SpexError) throw outcome;
    return outcome;
  }

  /**
   * For tests: rejects with an AssertionError unless each instance exists, was checked and has no deviation.
   * While a model learns, every step passes that the model takes for correct.
   */
  async verify(id: Id, ...more: Id[]): Promise<void> {
    if (!this.#courier) throw new AssertionError({ message: `${DISABLED}: run the tests under 'spex dev'` });
    const { transport } = this.#courier;
    const names = [id, ...more].map((each) => this.#scopes.apply(idOf(each)));
    if (names.includes("")) throw new AssertionError({ message: "an id is unusable: give a text or a number" });
    const flushed = await this.flush();
    const lines = flushed ? [] : ["steps have not reached Spex: run the tests under 'spex dev'"];
    for (const name of names) {
      const faults = await faultsOf(transport, this.#namespace, name);
      lines.push(...faults.map((fault) => `${name}: ${fault}`));
    }
    if (lines.length > 0) throw new AssertionError({ message: lines.join("\n") });
  }

  /**
   * For tests whose ids repeat: gives all ids a unique suffix, until the returned function is called.
   * It holds for the whole client, so tests that share a client must not run concurrently.
   */
  scope(name = ""): () => void {
    return this.#scopes.open(idOf(name));
  }

  /** Returns the `baggage` header for a message that follows from a step. It keeps the rest of an incoming header. */
  baggage(id: Id, requestId: Id, incoming: HeaderValue = ""): string {
    const instance = this.#scopes.apply(idOf(id));
    return withCause(headerText(incoming), this.#namespace, instance, requestIdOf(requestId) ?? "");
  }

  /** How many entries wait for Spex, and how many steps and fields this client has dropped. */
  get stats(): { waiting: number; dropped: number; droppedFields: number } {
    const queue = this.#courier?.queue;
    return { waiting: queue?.entries.size ?? 0, dropped: queue?.dropped ?? 0, droppedFields: this.#droppedFields };
  }

  /** Waits until Spex has answered for all steps so far. Resolves to false if the time runs out. */
  async flush(timeoutMs: number = WAIT_MS): Promise<boolean> {
    return this.#courier?.flush(timeoutMs) ?? true;
  }

  /**
   * Flushes, and stops the client. Await it before `process.exit()`. Unsent steps stay in the directory.
   * A later step starts the client again.
   */
  async close(timeoutMs: number = WAIT_MS): Promise<boolean> {
    return this.#courier?.close(timeoutMs) ?? true;
  }

  /** Queues or drops a step. There is no entry if reporting is switched off. */
  #add(id: Id, event: Event, options?: CallOptions): { requestId: string; entry?: Entry | SpexError } {
    const losses: string[] = [];
    const step = stepOf(this.#namespace, this.#scopes.apply(idOf(id)), event, options ?? {}, losses);
    step.request_id ??= uuid7();
    if (!this.#courier) return { requestId: step.request_id };
    step.event_time ??= timestamp();
    step.sender = this.#sender;
    step.process = thisThread();
    if (!step.begins) step.after ??= step.adopt ? [] : [BEGINNING];
    this.#courier.wake();
    const { queue } = this.#courier;
    const instance = `${this.#namespace}/${step.id}`;
    const entry = flawOf(step) ?? queue.add(instance, JSON.stringify(step));
    if (typeof entry === "string") return { requestId: step.request_id, entry: queue.drop(nameOf(step), entry) };
    this.#droppedFields += losses.length;
    this.#log.reportLosses(instance, losses);
    return { requestId: step.request_id, entry };
  }
}
