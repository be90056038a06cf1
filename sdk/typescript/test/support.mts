// What the tests share.
import { execFile } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";

/** Only a test that fails waits so long. */
export const timeoutMs = 60_000;

type Item = Record<string, unknown> & { steps?: Item[] };

/** A server that records what it takes. */
export interface Recorder {
  url: string;
  requests: number;
  steps: Item[];
  names: Item[];
  counts: Item[];
  /** Steps of this instance must be repeated. */
  stranded?: string;
}

/** Starts a recorder that answers with a status, or for 0 never. */
export async function record(statusOf: (body: string) => number = () => 200): Promise<Recorder> {
  const recorder: Recorder = { url: "", requests: 0, steps: [], names: [], counts: [] };
  const server = createServer(async (request, response) => {
    const body = await text(request);
    const status = statusOf(body);
    recorder.requests++;
    if (status === 0) return;
    if (status !== 200) {
      response.writeHead(status).end('{"error":"no"}');
      return;
    }
    const { transitions = [], dropped = [] } = JSON.parse(body) as Record<string, Item[]>;
    recorder.steps.push(...transitions.filter((step) => step.id !== recorder.stranded));
    recorder.names.push(...dropped.flatMap((item) => item.steps ?? []));
    recorder.counts.push(...dropped.filter((item) => "run" in item));
    const retry = { error: { reason: "REASON_NO_LEADER" } };
    response.end(JSON.stringify({ results: transitions.map((step) => (step.id === recorder.stranded ? retry : {})) }));
  });
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  recorder.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return recorder;
}

/** Returns a directory that ends with the test. */
export function temporary(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "spex-"));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

/** Runs Node.js to its end, by default without a queue directory. */
export function node(args: string[], env: Record<string, string>): Promise<{ stdout: string; stderr: string }> {
  const options = { env: { ...process.env, SPEX_QUEUE_DIR: "", ...env }, timeout: timeoutMs };
  return promisify(execFile)(process.execPath, args, options);
}

/** Waits for a condition. */
export async function until(holds: () => boolean): Promise<void> {
  const signal = AbortSignal.timeout(timeoutMs);
  while (!holds()) await setTimeout(10, undefined, { signal });
}
