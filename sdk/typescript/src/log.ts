// Jest replaces the global console, and fails a run that logs there after its last test.
import console from "node:console";
import { now } from "./clock.js";
import { type Options, SpexError } from "./types.js";

const QUIET_MS = 60_000;

/** Passes errors to a handler, or else warns of each reason once a minute. */
export class ErrorLog {
  readonly #lastAt = new Map<string, number>();

  constructor(private readonly onError?: Options["onError"]) {}

  /** Never rejects. */
  readonly report = async (error: SpexError): Promise<void> => {
    try {
      if (this.onError) return await this.onError(error);
    } catch {
      // The warning below replaces a handler that fails.
    }
    if (this.#isDue(error.reason)) console.warn(`spex: ${error.message}`);
  };

  /** Reports the first loss of a step. Every step may have the same, so even a handler hears only once a minute. */
  reportLosses(instance: string, losses: string[]): void {
    if (losses.length === 0 || !this.#isDue("losses")) return;
    const message = `a step of ${JSON.stringify(instance)} lacks a field, since ${losses[0]}`;
    void this.report(new SpexError("DROPPED_FIELD", message));
  }

  #isDue(key: string): boolean {
    if (now() - (this.#lastAt.get(key) ?? 0) < QUIET_MS) return false;
    this.#lastAt.set(key, now());
    return true;
  }
}
