import { appendFileSync, existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { now } from "./clock.js";
import { Delivery } from "./delivery.js";
import { type Entry, isStep, Queue } from "./queue.js";
import { Transport } from "./transport.js";
import { type Options, SpexError } from "./types.js";

/** How long a call waits by default, and an exit for steps that are only in memory. */
export const WAIT_MS = 5000;
const ON_DISK_WAIT_MS = 1000;

/** Runs the delivery of a queue from the start of a client to its `close`, or to the end of the process. */
export class Courier {
  readonly transport: Transport;
  readonly queue: Queue;
  /** Is unset while the client is closed. */
  #delivery?: Delivery;
  #exitHasFailed = false;

  constructor(
    namespace: string,
    options: Options,
    private readonly report: (error: SpexError) => void,
  ) {
    const directory = options.directory ?? process.env.SPEX_QUEUE_DIR;
    this.transport = new Transport(options, Boolean(directory));
    this.queue = new Queue(namespace, directory, options.maxBytes ?? 32 << 20, report);
    const usesUsualSpex = !options.url || options.url === process.env.SPEX_URL;
    if (directory && usesUsualSpex) nameDirectory(resolve(directory));
    this.wake();
  }

  /** Has new entries sent soon, also after `close`: a request may outlast the handler of SIGTERM. */
  wake(): void {
    if (!this.#delivery) {
      this.#delivery = new Delivery(this.queue, this.transport, this.report);
      process.on("beforeExit", this.#beforeExit).on("exit", this.#leave);
    }
    this.#delivery.wake();
  }

  /** Waits until an entry has left the queue, or the time runs out. */
  async waitFor(entry: Entry, timeoutMs: number): Promise<void> {
    await this.#delivery?.waitUntil(this.#haveLeft([entry]), timeoutMs);
  }

  /** Waits for the entries so far and for the backlog. Resolves to false after the timeout, or once it is `futile`. */
  async flush(timeoutMs: number, futile = (): boolean => false): Promise<boolean> {
    const end = now() + timeoutMs;
    const until = async (isDone: () => boolean): Promise<boolean> => {
      await this.#delivery?.waitUntil(() => isDone() || futile(), Math.max(end - now(), 0));
      return isDone();
    };
    const haveLeft = this.#haveLeft([...this.queue.entries]);
    if (!(await until(() => haveLeft() && !this.queue.isRecovering))) return false;
    this.queue.noteDropped();
    const notes = [...this.queue.entries].filter((entry) => !isStep(entry)); // a refusal may have added a name
    return until(this.#haveLeft(notes));
  }

  /** Flushes and stops. A step that has come meanwhile keeps the delivery running, like one that comes later. */
  async close(timeoutMs: number): Promise<boolean> {
    const flushed = await this.flush(timeoutMs);
    const hasLateSteps = flushed && this.queue.entries.size > 0;
    if (!hasLateSteps) this.#stop();
    return flushed;
  }

  /** Returns a test for whether all of some entries have left the queue. It empties `entries`. */
  #haveLeft(entries: Entry[]): () => boolean {
    return () => {
      entries.length = entries.findLastIndex((entry) => this.queue.entries.has(entry)) + 1;
      return entries.length === 0;
    };
  }

  #stop(): void {
    process.off("beforeExit", this.#beforeExit).off("exit", this.#leave);
    this.#delivery?.stop();
    this.#delivery = undefined;
    this.#leave();
  }

  readonly #beforeExit = async (): Promise<void> => {
    this.queue.noteDropped();
    const isIdle = this.queue.entries.size === 0 && !this.queue.isRecovering;
    if (isIdle || this.#exitHasFailed) return;
    const onDisk = this.queue.isOnDisk;
    const waitMs = onDisk ? ON_DISK_WAIT_MS : WAIT_MS;
    const flushed = await this.flush(waitMs, () => onDisk && this.transport.isUnreachable);
    if (flushed) return;
    this.#exitHasFailed = true; // a handler that reports a further step must not hold up the exit for ever
    if (onDisk) this.report(new SpexError("TIMEOUT", "unsent steps stay in the directory until a client sends them"));
    this.#stop();
  };

  readonly #leave = (): void => {
    this.queue.seal();
    const lost = [...this.queue.entries].filter((entry) => !entry.segment && !entry.isName).length;
    if (lost > 0) this.report(new SpexError("TIMEOUT", `${lost} unsent steps are lost: give the client a directory`));
  };
}

/** Has spex dev send what a killed worker leaves in a directory of the program's own choice. */
function nameDirectory(directory: string): void {
  const usual = process.env.SPEX_QUEUE_DIR;
  if (!usual || resolve(usual) === directory) return;
  const list = join(usual, "directories");
  try {
    if (existsSync(list)) appendFileSync(list, `${directory}\n`); // only spex dev creates the file
  } catch {
    // The file belongs to another user.
  }
}
