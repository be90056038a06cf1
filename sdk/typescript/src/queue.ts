import { randomInt } from "node:crypto";
import { BEGINNING, type Name } from "./missing.js";
import { type Segment, Spool } from "./spool.js";
import { SpexError, type Verdict } from "./types.js";

const MAX_STEP_BYTES = 64 << 10;
const MAX_EXACT_NAMES = 10_000;
const MAX_BROAD_NAMES = 20_000;
const NAME_FILE_BYTES = 32 << 20;
const RECOVERED_NAME_BYTES = 8 << 20;

/** A step, the name of a dropped step or a count of dropped steps that Spex has not confirmed. */
export interface Entry {
  /** "NAMESPACE/ID" for a step or a name, and undefined for a count. */
  instance?: string;
  isName?: boolean;
  line: string;
  bytes: number;
  segment?: Segment;
  /** Is set if a caller waits for the verdict. */
  settle?: (outcome: Verdict | SpexError) => void;
}

/** Tells a step from a name or a count. */
export function isStep(entry: Entry): boolean {
  return Boolean(entry.instance) && !entry.isName;
}

/** Has the entries that wait, within a bound, and counts and names the steps that it drops. No method throws. */
export class Queue {
  /** The oldest comes first. */
  readonly entries = new Set<Entry>();
  dropped = 0;
  refused = 0;
  readonly #run = randomInt(2 ** 47);
  readonly #spool?: Spool;
  readonly #nameSpool?: Spool;
  /** Each of these names also stands for the drops that follow it, until a step of its instance is queued. */
  readonly #broad = new Set<Entry>();
  /** By instance: the broad name that no step has followed. */
  readonly #covering = new Map<Entry["instance"], Entry>();
  #names = 0;
  #bytes = 0;
  #noted?: { count: number; entry: Entry };

  constructor(
    private readonly namespace: string,
    directory: string | undefined,
    private readonly maxBytes: number,
    private readonly report: (error: SpexError) => void,
  ) {
    if (directory) {
      this.#spool = new Spool(directory, ".steps", 2 * maxBytes);
      this.#nameSpool = new Spool(directory, ".missing", NAME_FILE_BYTES);
    }
    this.recover(true);
  }

  /** Queues a step, or returns why it must be dropped. */
  add(instance: string, line: string): Entry | string {
    const bytes = Buffer.byteLength(line);
    if (bytes > MAX_STEP_BYTES) return `it has ${bytes} bytes: send less data`;
    if (this.#bytes + bytes > this.maxBytes) return "the queue is full: check Spex, or raise maxBytes";
    this.#covering.delete(instance);
    return this.#keep({ instance, line, bytes });
  }

  drop(instance: string, why: string): SpexError {
    this.dropped++;
    if (!this.#noted || !this.entries.has(this.#noted.entry)) this.noteDropped();
    const error = new SpexError("DROPPED", `a step of ${JSON.stringify(instance)} was dropped, since ${why}`);
    this.report(error);
    return error;
  }

  /** Queues a name. A long outage keeps its first and its last names, whose instances have other steps in Spex. */
  noteMissing(name: Name): void {
    const instance = `${name.namespace}/${name.id}`;
    const broad = this.#names >= MAX_EXACT_NAMES;
    if (!name.id || (broad && this.#covering.has(instance))) return;
    const line = JSON.stringify(broad && name.action !== BEGINNING ? { ...name, action: "", request_id: "" } : name);
    const entry = this.#keep({ instance, isName: true, line, bytes: Buffer.byteLength(line) });
    if (!broad) return;
    this.#broad.add(entry);
    this.#covering.set(instance, entry);
    const [oldest] = this.#broad;
    if (oldest && this.#broad.size > MAX_BROAD_NAMES) this.remove(oldest);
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
    if (entry.isName) {
      this.#names--;
      this.#broad.delete(entry);
      if (this.#covering.get(entry.instance) === entry) this.#covering.delete(entry.instance);
    } else {
      this.#bytes -= entry.bytes;
    }
    this.#onDisk(this.#spoolOf(entry), (spool) => entry.segment && spool.release(entry.segment));
  }

  /** Takes over what other processes have left. After the start, half of the queue stays free for new steps. */
  recover(atStart: boolean): void {
    this.#recover(this.#spool, atStart ? this.maxBytes : this.maxBytes / 2 - this.#bytes, atStart);
    if (this.#names < MAX_EXACT_NAMES) this.#recover(this.#nameSpool, RECOVERED_NAME_BYTES, atStart);
  }

  /** Notes the dropped steps, and ends the files that are being written. */
  seal(onlyIfDue = false): void {
    this.noteDropped();
    for (const files of [this.#spool, this.#nameSpool]) {
      this.#onDisk(files, (spool) => (onlyIfDue ? spool.sealIfDue() : spool.seal()));
    }
  }

  #recover(files: Spool | undefined, room: number, atStart: boolean): void {
    const isName = files === this.#nameSpool;
    this.#onDisk(files, (spool) => {
      for (const [line, segment] of spool.recover(room, atStart)) {
        try {
          const { namespace, id, run } = JSON.parse(line);
          const instance = run === undefined ? `${namespace}/${id}` : undefined;
          this.#keep({ instance, isName, line, bytes: Buffer.byteLength(line), segment });
        } catch {
          this.drop("", `${segment.path} is damaged`);
          spool.release(segment);
        }
      }
    });
  }

  #spoolOf(entry: Entry): Spool | undefined {
    return entry.isName ? this.#nameSpool : this.#spool;
  }

  /** Uses the directory, if there is one, and reports its failures. */
  #onDisk<T>(files: Spool | undefined, use: (spool: Spool) => T): T | undefined {
    try {
      return files && use(files);
    } catch (error) {
      this.report(new SpexError("DIRECTORY", `the directory fails, so a kill may lose steps: ${error}`));
      return undefined;
    }
  }

  #keep(entry: Entry): Entry {
    this.entries.add(entry);
    if (entry.isName) this.#names++;
    else this.#bytes += entry.bytes;
    entry.segment ??= this.#onDisk(this.#spoolOf(entry), (spool) => spool.append(entry.line, entry.bytes));
    return entry;
  }
}
