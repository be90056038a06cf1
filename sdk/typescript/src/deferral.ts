import { now } from "./clock.js";
import type { Entry } from "./queue.js";
import type { Transport } from "./transport.js";

/** For so long after the start or a wait, no batch is deferrable. A program that waits often needs no flushes. */
const CALM_MS = 2000;

/** Lets Spex defer a batch for which nobody waits, so that the batches of many processes share a write to the disk. */
export class Deferral {
  #awaitedAt = now();
  #underWay: Entry[] = [];

  constructor(private readonly transport: Transport) {}

  /** Returns whether a batch that is about to be sent is deferrable. */
  begin(batch: Entry[]): boolean {
    const isCalm = Math.abs(now() - this.#awaitedAt) >= CALM_MS; // the clock may have been set back
    if (isCalm) this.#underWay = batch;
    return isCalm;
  }

  /** Notes that the deferrable batch has its response. */
  end(): void {
    this.#underWay = [];
  }

  /** Notes that a caller or a backlog waits, and asks Spex to store a deferred batch at once. */
  noteWait(): void {
    this.#awaitedAt = now();
    const namespace = this.#underWay[0]?.instance?.split("/")[0];
    if (namespace === undefined) return;
    const ids = this.#underWay.map((entry) => entry.instance?.slice(namespace.length + 1));
    this.#underWay = [];
    // If this fails, the batch is stored within 100 ms anyway. An earlier release defers nothing.
    this.transport.hint(`/v1/namespaces/${encodeURIComponent(namespace)}/transitions:flush`, JSON.stringify({ ids }));
  }
}
