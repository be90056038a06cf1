import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { basename, join, resolve } from "node:path";
import { now } from "./clock.js";
import { NAMES, type Segment, STEPS } from "./spool.js";
import { SpexError } from "./types.js";

const ABANDONED_AFTER_MS = 5000;
const LISTED_EVERY_MS = 1000;
const UNREADABLE_FOR_MS = 60_000;

/** Reads the files that other processes have left in a directory, one at a time, by the rules in sdk/README.md. */
export class Backlog {
  readonly #directory: string;
  readonly #held = new Set<string>();
  /** By path: when reading last failed. */
  readonly #unreadable = new Map<string, number>();
  /** The unreadable files for which a count was handed out. */
  readonly #counted = new Set<string>();
  /** The files still to read. The next comes last. */
  #paths: string[] = [];
  #listedAt = 0;

  constructor(
    directory: string,
    private readonly namespace: string,
    private readonly isOwn: (path: string) => boolean,
    private readonly report: (error: SpexError) => void,
  ) {
    this.#directory = resolve(directory);
  }

  /** The path of the next file. Paths sort by the time of their first line. */
  get next(): string | undefined {
    return this.#paths.at(-1);
  }

  /** Looks for files, unless some are still to read or the last look was just now. */
  list(alsoFresh: boolean): void {
    if (this.next || Math.abs(now() - this.#listedAt) < LISTED_EVERY_MS) return;
    this.#listedAt = now();
    const steps: string[] = [];
    const names: string[] = [];
    for (const name of fs.readdirSync(this.#directory).sort()) {
      const path = join(this.#directory, name);
      if (!this.#isCandidate(path)) continue;
      if (!alsoFresh) {
        const age = this.#orSkip(path, () => now() - fs.statSync(path).mtimeMs);
        if (age === undefined || age < -ABANDONED_AFTER_MS) continue;
        if (age <= ABANDONED_AFTER_MS) break; // another process is sending it, and later files must not overtake it
      }
      (path.endsWith(NAMES) ? names : steps).push(path);
    }
    this.#paths = [...steps, ...names].reverse();
  }

  /** Reads the next file that has something to send. The caller releases the segment once, and once more for each line. */
  take(): { segment: Segment; lines: string[] } | undefined {
    for (;;) {
      const path = this.#paths.pop();
      if (!path) return undefined;
      const file = this.#orSkip(path, () => this.#read(path)) ?? this.#countOf(path);
      if (file) return file;
    }
  }

  /** A file that cannot be deleted stays held, so that this process does not send it again. */
  release(segment: Segment): void {
    segment.holds--;
    if (segment.holds > 0) return;
    if (segment.deletable) fs.rmSync(segment.path, { force: true });
    this.#held.delete(segment.path);
  }

  #isCandidate(path: string): boolean {
    if (!path.endsWith(STEPS) && !path.endsWith(NAMES)) return false;
    if (this.#held.has(path) || this.isOwn(path)) return false;
    return now() - (this.#unreadable.get(path) ?? 0) > UNREADABLE_FOR_MS;
  }

  #read(path: string): { segment: Segment; lines: string[] } {
    const status = fs.statSync(path);
    if (!status.isFile()) throw new Error("it is no regular file");
    const deletable = now() - status.mtimeMs > ABANDONED_AFTER_MS;
    const lines = fs.readFileSync(path, "utf8").split("\n").slice(0, -1);
    try {
      if (deletable) fs.utimesSync(path, now() / 1000, now() / 1000); // the others leave it alone for a while
    } catch {
      // Only the owner may touch a file. Sending it twice is harmless.
    }
    this.#held.add(path);
    this.#unreadable.delete(path);
    return { segment: { path, writer: writerOf(path), holds: lines.length + 1, bytes: status.size, deletable }, lines };
  }

  /**
   * Stands in for an unreadable file of steps with a count of one dropped step, so that Spex lists it as not checked.
   * All clients derive the same run from the name, so Spex counts the file once. Names are of steps that have a count.
   */
  #countOf(path: string): { segment: Segment; lines: string[] } | undefined {
    const isDue = path.endsWith(STEPS) && this.#unreadable.has(path) && !this.#counted.has(path);
    if (!isDue) return undefined;
    this.#counted.add(path);
    this.#held.add(path);
    const run = createHash("sha256").update(basename(path)).digest().readUIntBE(0, 6);
    const line = JSON.stringify({ namespace: this.namespace, run, count: 1 });
    return { segment: { path, writer: writerOf(path), holds: 2, bytes: 0, deletable: false }, lines: [line] };
  }

  /** Returns undefined if the file is gone or unreadable. */
  #orSkip<T>(path: string, use: () => T): T | undefined {
    try {
      return use();
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
      const isNew = !this.#unreadable.has(path);
      this.#unreadable.set(path, now());
      if (isNew) this.report(new SpexError("DIRECTORY", `${path} is skipped until this user can read it: ${error}`));
      return undefined;
    }
  }
}

/** Also reads stored data: a file whose name ends with its UUID counts as a process of its own. */
function writerOf(path: string): string {
  return /([0-9a-f]{8})\.\w+$/.exec(path)?.[1] ?? "";
}
