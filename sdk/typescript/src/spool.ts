import * as fs from "node:fs";
import { join, resolve } from "node:path";
import { now, timestamp, uuid7 } from "./clock.js";
import { THIS_PROCESS } from "./context.js";

/** The ending of a file with steps and counts. */
export const STEPS = ".steps";
/** The ending of a file with the names of dropped steps. */
export const NAMES = ".missing";

const WRITTEN_FOR_MS = 1000;
const MAX_LINES = 500;

/** A file that is deleted once nothing holds it. Each waiting line holds it, and so does its writer. */
export interface Segment {
  path: string;
  /** The process that wrote it. */
  writer: string;
  holds: number;
  bytes: number;
  /** False if another process may still append to it. */
  deletable: boolean;
}

/** Keeps lines in a directory that processes share without locks, by the rules in sdk/README.md. */
export class Spool {
  readonly #directory: string;
  readonly #held = new Set<string>();
  #bytes = 0;
  #open?: { segment: Segment; fd: number; until: number; lines: number };

  constructor(
    directory: string,
    private readonly suffix: string,
    private readonly maxBytes: number,
  ) {
    this.#directory = resolve(directory);
    fs.mkdirSync(directory, { recursive: true, mode: 0o700 });
    fs.accessSync(directory, fs.constants.W_OK);
  }

  /** Writes a line of so many bytes, and returns the segment to release for it. */
  append(line: string, bytes: number): Segment {
    this.sealIfDue();
    if (this.#bytes > this.maxBytes) throw new Error("its files are too large");
    if (!this.#open) {
      const path = join(this.#directory, `${timestamp().replace(/\D/g, "")}-${uuid7()}-${THIS_PROCESS}${this.suffix}`);
      const until = now() + WRITTEN_FOR_MS;
      this.#open = { fd: fs.openSync(path, "ax", 0o600), segment: this.#hold(path), until, lines: 0 };
    }
    const open = this.#open;
    if (fs.writeSync(open.fd, `${line}\n`) <= bytes) {
      this.seal(); // nothing may follow half a line
      throw new Error("its disk is full");
    }
    open.lines++;
    open.segment.holds++;
    open.segment.bytes += bytes;
    this.#bytes += bytes;
    return open.segment;
  }

  sealIfDue(): void {
    if (this.#open && (this.#open.lines >= MAX_LINES || now() > this.#open.until)) this.seal();
  }

  /** Ends the file that is being written. */
  seal(): void {
    const open = this.#open;
    if (!open) return;
    this.#open = undefined;
    fs.closeSync(open.fd);
    this.release(open.segment);
  }

  release(segment: Segment): void {
    segment.holds--;
    if (segment.holds > 0) return;
    this.#bytes -= segment.bytes;
    fs.rmSync(segment.path, { force: true });
    this.#held.delete(segment.path);
  }

  /** Tells whether a file is this spool's, and still in use. */
  has(path: string): boolean {
    return this.#held.has(path);
  }

  #hold(path: string): Segment {
    this.#held.add(path);
    return { path, writer: THIS_PROCESS, holds: 1, bytes: 0, deletable: true };
  }
}
