import { now } from "./clock.js";
import { type Entry, isStep } from "./queue.js";
import type { Transport } from "./transport.js";

/** For so long after the start, a wait or a failure, no batch is deferrable. */
const CALM_MS = 2000;
const MAX_BATCHES = 8;

/**
 * Lets Spex defer batches for which nobody waits, so that the batches of many processes share a write to the disk.
 *
 * No step may stay in the client behind a deferred batch: the steps that other processes take afterwards would overtake
 * it. So several such batches are under way at a time, with different instances. Anything else flushes them first.
 */
export class Deferral {
  /** The deferrable batches that are under way, each with a promise of its end. */
  readonly batches = new Map<Entry[], Promise<void>>();
  #suspendedAt = now();

  constructor(private readonly transport: Transport) {}

  get entries(): Entry[] {
    return [...this.batches.keys()].flat();
  }

  /** Notes that a caller waits, or that a batch has failed. */
  suspend(): void {
    this.#suspendedAt = now();
  }

  /** Whether a batch may be deferred beside the others. */
  admits(batch: Entry[]): boolean {
    const isCalm = Math.abs(now() - this.#suspendedAt) >= CALM_MS; // the clock may have been set back
    if (!isCalm || this.batches.size === MAX_BATCHES) return false;
    const busy = new Set(this.entries.map((entry) => entry.instance));
    return batch.every((entry) => isStep(entry) && !busy.has(entry.instance));
  }

  /** Asks Spex to store the batches at once, and waits for them. If that fails, Spex stores them within 100 ms anyway. */
  async flush(): Promise<void> {
    const { entries } = this;
    const namespace = entries[0]?.instance?.split("/")[0];
    if (namespace === undefined) return;
    const ids = entries.map((entry) => entry.instance?.slice(namespace.length + 1));
    this.transport.hint(`/v1/namespaces/${encodeURIComponent(namespace)}/transitions:flush`, JSON.stringify({ ids }));
    await Promise.all(this.batches.values());
  }
}
