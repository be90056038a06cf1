// Dropped and refused steps. Runs under spex dev with docs/examples/order.yaml.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { cpSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { type Options, Spex } from "@spexio/client";

type Details = { version?: string; has_negative?: boolean };
type Item = Details & { id?: string; action?: string; spec?: string; count?: number; steps?: Item[] };

const HUGE = { meta: { note: "x".repeat(8000) }, data: {} }; // more than the queue takes
const PAY_DROPPED = 'the step "pay" was dropped by its client.';
const PAY_REFUSED = 'the step "pay" was refused.';
const timeoutMs = 60_000;

function client(options?: Options): Spex {
  return new Spex({ directory: "", maxBytes: 8000, onError: () => {}, ...options });
}

function checkout(spex: Spex): string {
  const id = randomUUID().padEnd(512, "x"); // the longest that Spex takes
  spex.begin("order", id);
  spex.step(id, "checkout", { requestId: "checkout" });
  return id;
}

async function assertLacks(spex: Spex, id: string, what: string): Promise<void> {
  assert.ok(await spex.flush(timeoutMs));
  const message = await spex.verify(id).catch((error) => error.message);
  const lacks = String(message).matchAll(
    new RegExp(`^${id}: not checked: It lacks (.*?)(?: of \\S+)?, which (.*)`, "gm"),
  );
  assert.deepEqual(
    [...lacks].map(([, step, why]) => `${step} ${why}`),
    [what],
  );
}

async function untilWaiting(spex: Spex, entries: number): Promise<void> {
  const signal = AbortSignal.timeout(timeoutMs);
  while (spex.stats.waiting > entries) await setTimeout(10, undefined, { signal });
}

/** `taken` has the steps, counts and names that arrive. */
async function fakeServer(reasonForNames?: string): Promise<{ url: string; taken: Item[] }> {
  const taken: Item[] = [];
  const server = createServer(async (request, response) => {
    const { transitions = [], dropped = [] } = (await json(request)) as Record<string, Item[]>;
    if (reasonForNames && dropped[0]?.steps) {
      response.writeHead(400).end(JSON.stringify({ reason: reasonForNames }));
      return;
    }
    taken.push(...transitions, ...dropped.flatMap((item) => item.steps ?? item));
    const refusal = { error: { reason: "REASON_SPECIFICATION_NOT_FOUND" } };
    response.end(JSON.stringify({ results: transitions.map((step) => (step.spec ? refusal : {})) }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, taken };
}

test("a dropped step excuses the next until it comes", async () => {
  const spex = client();
  const id = checkout(spex);
  const requestId = spex.step(id, "pay", HUGE);
  assert.equal((await spex.check(id, "ship", { version: 2, timeoutMs })).conformance, "unchecked");
  await assertLacks(spex, id, PAY_DROPPED);
  await spex.check(id, "pay", { requestId, version: 1, timeoutMs });
  await spex.verify(id);
});

test("steps behind a refused one arrive", async () => {
  const spex = client();
  for (const [action, what] of Object.entries({ pay: PAY_REFUSED, "pay\0": "a step was dropped by its client." })) {
    const id = checkout(spex);
    spex.step(id, action, { requestId: "checkout" });
    spex.step(id, "ship");
    spex.step(id, "deliver");
    await assertLacks(spex, id, what);
  }
});

test("a reused request id leaves one mark", async () => {
  const spex = client();
  for (const [action, what] of Object.entries({ pay: PAY_REFUSED, ship: 'the step "ship" was refused.' })) {
    const id = checkout(spex);
    spex.step(id, "pay", { requestId: "1" });
    spex.step(id, action, { requestId: "1", state: "shipped" });
    await assertLacks(spex, id, what);
  }
});

test("a closed client names a step that it drops", async () => {
  const spex = client();
  const id = checkout(spex);
  await spex.close(timeoutMs);
  spex.step(id, "pay", HUGE);
  await untilWaiting(spex, 0);
  await assertLacks(client(), id, PAY_DROPPED);
});

test("a refused beginning is named", async () => {
  const { url, taken } = await fakeServer();
  const spex = client({ url });
  spex.begin("unknown", "a");
  assert.ok(await spex.close(timeoutMs));
  assert.equal(taken.at(-1)?.action, "__initialisation__");
});

test("failing names hold up no step and no count", async () => {
  for (const [reason, left] of Object.entries({ INVALID_ARGUMENT: 0, UNAVAILABLE: 1 })) {
    const { url, taken } = await fakeServer(reason);
    const spex = client({ url });
    spex.step("a", "pay", HUGE);
    spex.step("a", "ship");
    await untilWaiting(spex, left);
    assert.deepEqual(
      taken.map((item) => item.count ?? item.action),
      [1, "ship"],
    );
    assert.equal(await spex.close(0), left === 0);
  }
});

test("a name has the version and the sign of its step", async () => {
  const { url, taken } = await fakeServer();
  const spex = client({ url, maxBytes: 500 });
  spex.step("a", "pay", { version: 7, data: { note: "x".repeat(900), amount: -5 } });
  assert.ok(await spex.close(timeoutMs));
  const details = taken.filter((item) => item.id).map((name) => [name.version, name.has_negative]);
  assert.deepEqual(details, [["7", true]]);
});

test("names are bounded", async () => {
  const { url, taken } = await fakeServer();
  const spex = client({ url, maxBytes: 1000 });
  const tooMuch = { data: { note: "x".repeat(1000) } };
  for (let id = 1; id < 30_000; id++) spex.step(id, "pay", tooMuch);
  spex.step("a", "checkout", tooMuch);
  spex.step("a", "pay", tooMuch);
  spex.step("a", "ship");
  spex.step("a", "deliver", tooMuch);
  assert.ok(await spex.close(timeoutMs));
  const sent = taken.filter((item) => item.id).map((item) => `${item.id}:${item.action}`);
  assert.deepEqual(sent.slice(9999, 10_001), ["10000:pay", "10002:"]);
  assert.deepEqual(sent.slice(29_997), ["29999:", "a:", "a:", "a:ship"]);
});

test("a name is on disk at once and apart from the steps", async (t) => {
  const root = mkdtempSync(join(tmpdir(), "spex-"));
  t.after(() => rmSync(root, { recursive: true }));
  const [directory, copy] = [join(root, "first"), join(root, "copy")];
  const spex = client({ directory, url: (await fakeServer()).url });
  const id = checkout(spex);
  spex.step(id, "pay", HUGE);
  cpSync(directory, copy, { recursive: true }); // what a kill would leave
  assert.ok(readdirSync(copy).map(extname).includes(".missing"));
  await assertLacks(client({ directory: copy }), id, PAY_DROPPED);
  assert.ok(await spex.close(timeoutMs));
  assert.deepEqual(readdirSync(directory), []);
});
