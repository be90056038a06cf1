import { randomInt } from "node:crypto";
import { type Segment, Spool } from "./spool.js";
import { SpexError, type Verdict } from "./types.js";

const MAX_STEP_BYTES = 64 << 10;
const MAX_GAPS = 10_000;

/** A step or a count of dropped steps that Spex has not confirmed. */
export interface Entry {
  /** "NAMESPACE/ID" for a step, and undefined for a count. */
  instance?: string;
  line: string;
  bytes: number;
  segment?: Segment;
  /** Is set if a caller waits for the verdict. */
  settle?: (outcome: Verdict | SpexError) => void;
}

/** Has the entries that wait, within a bound, and counts the steps that it drops. No method throws. */
export class Queue {
  /** The oldest comes first. */
  readonly entries = new Set<Entry>();
  /** Says why instances lack a step. Their later steps are dropped, since Spex would take them for deviations. */
  readonly gaps = new Map<string, string>();
  dropped = 0;
  readonly #run = randomInt(2 ** 47);
  readonly #spool?: Spool;
  #bytes = 0;
  #noted?: { count: number; entry: Entry };

  constructor(
    private readonly namespace: string,
    directory: string | undefined,
    private readonly maxBytes: number,
    private readonly report: (error: SpexError) => void,
  ) {
    if (directory) this.#spool = new Spool(directory, 2 * maxBytes);
    this.recover(true);
  }

  /** Queues a step, or returns why it is dropped. */
  add(instance: string, line: string): Entry | SpexError {
    const bytes = Buffer.byteLength(line);
    const gap = this.gaps.get(instance);
    if (gap) return this.drop(instance, `an earlier step is missing: ${gap}`);
    if (bytes > MAX_STEP_BYTES) return this.drop(instance, `it has ${bytes} bytes: send less data`);
    if (this.#bytes + bytes > this.maxBytes)
      return this.drop(instance, "the queue is full: check Spex, or raise maxBytes");
    return this.#keep({ instance, line, bytes });
  }

  drop(instance: string, why: string): SpexError {
    this.dropped++;
    this.noteGap(instance, why);
    if (!this.#noted || !this.entries.has(this.#noted.entry)) this.noteDropped();
    const error = new SpexError("DROPPED", `a step of ${JSON.stringify(instance)} was dropped, since ${why}`);
    this.report(error);
    return error;
  }

  noteGap(instance: string, why: string): void {
    if (!this.gaps.has(instance)) this.gaps.set(instance, why);
    if (this.gaps.size > MAX_GAPS) this.gaps.delete(this.gaps.keys().next().value ?? "");
  }

  /** Queues the count of dropped steps in place of the last count, if it has changed. */
  noteDropped(): void {
    const last = this.#noted;
    if (this.dropped === (last?.count ?? 0)) return;
    const line = JSON.stringify({ namespace: this.namespace, run: this.#run, count: this.dropped });
    this.#noted = { count: this.dropped, entry: this.#keep({ line, bytes: Buffer.byteLength(line) }) };
    if (last) this.remove(last.entry);
  }

  remove(entry: Entry): void {
    if (!this.entries.delete(entry)) return;
    this.#bytes -= entry.bytes;
    this.onDisk((spool) => entry.segment && spool.release(entry.segment));
  }

  /** Takes over what other processes have left. After the start, half of the queue stays free for new steps. */
  recover(atStart: boolean): void {
    const room = atStart ? this.maxBytes : this.maxBytes / 2 - this.#bytes;
    this.onDisk((spool) => {
      for (const [line, segment] of spool.recover(room, atStart)) {
        try {
          const { namespace, id, run } = JSON.parse(line);
          const instance = run === undefined ? `${namespace}/${id}` : undefined;
          this.#keep({ instance, line, bytes: Buffer.byteLength(line), segment });
        } catch {
          this.drop("", `${segment.path} is damaged`);
          spool.release(segment);
        }
      }
    });
  }

  /** Uses the directory, if there is one, and reports its failures. */
  onDisk<T>(use: (spool: Spool) => T): T | undefined {
    try {
      return this.#spool && use(this.#spool);
    } catch (error) {
      this.report(new SpexError("DIRECTORY", `the directory fails, so a kill may lose steps: ${error}`));
      return undefined;
    }
  }

  #keep(entry: Entry): Entry {
    this.entries.add(entry);
    this.#bytes += entry.bytes;
    entry.segment ??= this.onDisk((spool) => spool.append(entry.line, entry.bytes));
    return entry;
  }
}
