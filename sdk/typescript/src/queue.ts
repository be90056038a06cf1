import { randomInt } from "node:crypto";
import { Backlog } from "./backlog.js";
import { BEGINNING, type Name, nameOf } from "./missing.js";
import { NAMES, type Segment, Spool, STEPS } from "./spool.js";
import { SpexError, type Verdict } from "./types.js";
import { isEncodable } from "./values.js";

const MAX_STEP_BYTES = 64 << 10;
/** While so many names of missing steps wait, further ones stand for any steps of their instance. */
const MAX_EXACT_NAMES = 10_000;
/** Beyond so many of those, the oldest is discarded, and its instance can deviate falsely. */
const MAX_BROAD_NAMES = 20_000;
const NAME_FILE_BYTES = 32 << 20;
/** Bounds the recovered entries that wait for a retry while further files are read. */
const MAX_RECOVERED_BYTES = 8 << 20;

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
  readonly #run = randomInt(2 ** 47);
  readonly #spool?: Spool;
  readonly #nameSpool?: Spool;
  readonly #backlog?: Backlog;
  /** The entries from the backlog. They do not count towards this process's own bounds. */
  readonly #recovered = new Set<Entry>();
  #recoveredBytes = 0;
  #onlyInMemory = 0;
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
      this.#spool = new Spool(directory, STEPS, 2 * maxBytes);
      this.#nameSpool = new Spool(directory, NAMES, NAME_FILE_BYTES);
      const spools = [this.#spool, this.#nameSpool];
      this.#backlog = new Backlog(directory, namespace, (path) => spools.some((spool) => spool.has(path)), report);
    }
    this.findBacklog(true);
    this.recover();
  }

  /** Whether the end of the process would lose no entry. */
  get isOnDisk(): boolean {
    return this.#onlyInMemory === 0;
  }

  /** Whether entries or files of other processes wait. */
  get isRecovering(): boolean {
    return this.#recovered.size > 0 || this.nextFile !== undefined;
  }

  /** The file that `recover` would read. */
  get nextFile(): string | undefined {
    return this.#recoveredBytes < MAX_RECOVERED_BYTES ? this.#backlog?.next : undefined;
  }

  /**
   * Returns the entries to send now, in their order. Own entries wait for older files of the backlog, since Spex cannot
   * put every late step in its place. They go ahead if waiting could cost a step.
   */
  due(): Entry[] {
    const canWait = this.isOnDisk && this.#bytes < this.maxBytes / 2;
    const nextFile = canWait ? this.nextFile : undefined;
    const due = [...this.#recovered];
    for (const entry of this.entries) {
      if (this.#recovered.has(entry)) continue;
      if (nextFile && entry.segment && entry.segment.path > nextFile) break;
      due.push(entry);
    }
    return due;
  }

  /** Queues a step, or returns why it must be dropped. */
  add(instance: string, line: string): Entry | string {
    const bytes = Buffer.byteLength(line);
    if (bytes > MAX_STEP_BYTES) return `it has ${bytes} bytes: send less data`;
    if (this.#bytes + bytes > this.maxBytes) return "the queue is full: check Spex, or raise maxBytes";
    this.#covering.delete(instance);
    return this.#keep({ instance, line, bytes });
  }

  /** Counts and names a step that Spex will not get. */
  drop(name: Name, why: string): SpexError {
    const instance = `${name.namespace}/${name.id}`;
    this.noteMissing(name);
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
    const covered = broad && this.#covering.has(instance) && !name.has_negative;
    if (!name.id || covered) return;
    const line = JSON.stringify(broad && name.action !== BEGINNING ? { ...name, action: "", request_id: "" } : name);
    const entry = this.#keep({ instance, isName: true, line, bytes: Buffer.byteLength(line) });
    if (!broad) return;
    this.#broad.add(entry);
    this.#covering.set(instance, entry);
    const [oldest] = this.#broad;
    if (oldest && this.#broad.size > MAX_BROAD_NAMES) this.#forgetInstance(oldest);
  }

  /** Removes a name. One name without an id stands for all such steps, from the first until Spex has that name. */
  #forgetInstance(entry: Entry): void {
    this.remove(entry);
    const { namespace, event_time }: Name = JSON.parse(entry.line);
    const instance = `${namespace}/`;
    if (this.#covering.has(instance)) return;
    const line = JSON.stringify({ namespace, event_time });
    this.#covering.set(instance, this.#keep({ instance, isName: true, line, bytes: Buffer.byteLength(line) }));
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
    if (this.#recovered.delete(entry)) {
      this.#recoveredBytes -= entry.bytes;
      this.#onDisk(this.#backlog, (backlog) => entry.segment && backlog.release(entry.segment));
      return;
    }
    if (!entry.segment) this.#onlyInMemory--;
    if (entry.isName) {
      this.#names--;
      this.#broad.delete(entry);
      if (this.#covering.get(entry.instance) === entry) this.#covering.delete(entry.instance);
    } else {
      this.#bytes -= entry.bytes;
    }
    this.#onDisk(this.#spoolOf(entry), (spool) => entry.segment && spool.release(entry.segment));
  }

  /** Looks for the files of other processes. At the start, the fresh files of a predecessor count too. */
  findBacklog(atStart = false): void {
    this.#onDisk(this.#backlog, (backlog) => backlog.list(atStart));
  }

  /** Takes over the next file of the backlog. */
  recover(): void {
    const file = this.nextFile && this.#backlog?.take();
    if (!file) return;
    const { segment, lines } = file;
    const isName = segment.path.endsWith(NAMES);
    for (const line of lines) {
      const { name, isCount, isSound } = parse(line);
      const instance = isCount ? undefined : `${name.namespace}/${name.id}`;
      const entry = { instance, isName, line, bytes: Buffer.byteLength(line), segment };
      this.entries.add(entry);
      this.#recovered.add(entry);
      this.#recoveredBytes += entry.bytes;
      if (isSound) continue;
      this.drop(name, `${segment.path} is damaged`);
      this.remove(entry);
    }
    this.#onDisk(this.#backlog, (backlog) => backlog.release(segment));
  }

  /** Notes the dropped steps, and ends the files that are being written. */
  seal(onlyIfDue = false): void {
    this.noteDropped();
    for (const files of [this.#spool, this.#nameSpool]) {
      this.#onDisk(files, (spool) => (onlyIfDue ? spool.sealIfDue() : spool.seal()));
    }
  }

  #spoolOf(entry: Entry): Spool | undefined {
    return entry.isName ? this.#nameSpool : this.#spool;
  }

  /** Uses the directory, if there is one, and reports its failures. */
  #onDisk<Files extends object, T>(files: Files | undefined, use: (files: Files) => T): T | undefined {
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
    entry.segment = this.#onDisk(this.#spoolOf(entry), (spool) => spool.append(entry.line, entry.bytes));
    if (!entry.segment) this.#onlyInMemory++;
    return entry;
  }
}

/** Reads a line of a file. Spex would refuse every batch with a line that is not sound. */
function parse(line: string): { name: Name; isCount: boolean; isSound: boolean } {
  let isSound = true;
  const inspect = (key: string, value: unknown): unknown => {
    if (typeof value === "string") isSound &&= isEncodable(key) && isEncodable(value);
    if (typeof value === "number") isSound &&= ["run", "count", "version"].includes(key);
    return value;
  };
  try {
    const fields = JSON.parse(line, inspect);
    const isCount = "run" in fields;
    const hasTime = /^(?!0000)\d{4}-/.test(fields.event_time);
    isSound &&= (isCount || "id" in fields) && (hasTime || !fields.event_time);
    return { name: nameOf(hasTime ? fields : { ...fields, event_time: undefined }), isCount, isSound };
  } catch {
    return { name: nameOf({}), isCount: false, isSound: false };
  }
}
