// Runs under spex dev with docs/examples/order.yaml. What all clients share is in test/e2e/clients_test.go.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import client, { Spex } from "@spexio/client";

test("ESM and CommonJS get the same class", () => {
  assert.equal(createRequire(import.meta.url)("@spexio/client").Spex, Spex);
  assert.equal(client.Spex, Spex);
});

test("no argument and no handler throws into the caller", async () => {
  const spex = new Spex({ directory: "", onError: async () => assert.fail("the handler fails") });
  spex.step(undefined as never, "pay", null as never);
  spex.step(Symbol() as never, "pay");
  const id = randomUUID();
  spex.begin("order", id, { time: new Date(Number.NaN) });
  spex.step(id, "checkout", { data: { value: Object.create(null) } });
  spex.step("c", "x".repeat(100_000));
  assert.deepEqual([spex.stats.dropped, spex.stats.droppedFields], [3, 2]);
  assert.ok(await spex.close());
  await assert.rejects(spex.check("\ud800", "pay"), { reason: "DROPPED" });
});

test("steps arrive although the directory is gone", async () => {
  const directory = mkdtempSync(join(tmpdir(), "spex-"));
  const reasons = new Set<string>();
  const spex = new Spex({ directory, onError: (error) => reasons.add(error.reason) });
  rmSync(directory, { recursive: true });
  const id = randomUUID();
  spex.begin("order", id);
  await spex.verify(id);
  assert.deepEqual([...reasons], ["DIRECTORY"]);
});

test("malformed headers cost no step", async () => {
  const spex = new Spex({ directory: "" });
  for (const cause of ["", "%2500", "x".repeat(200), "&%&/=="]) {
    const id = randomUUID();
    spex.begin("order", id);
    const headers = new Headers({ baggage: `,=,spex=${id}=${cause}`, traceparent: cause });
    assert.equal((await spex.check(id, "checkout", { headers })).state, "pending");
  }
});

test("versions order steps and hide none", async () => {
  const spex = new Spex({ directory: "", onError: () => {} });
  const id = randomUUID();
  spex.begin("order", id);
  spex.step(id, "checkout");
  spex.step(id, "ship", { version: 7n });
  spex.step(id, "pay", { version: 0 });
  await spex.verify(id);
  assert.equal((await spex.check(id, "deliver", { version: "7", timeoutMs: 60_000 })).state, "delivered");
});

test("a scope keeps apart ids that repeat", async () => {
  const spex = new Spex({ directory: "" });
  const id = randomUUID();
  const longest = id.padEnd(512, "x");
  for (const each of [id, id, longest, longest]) {
    const end = spex.scope("a test");
    spex.scope()();
    spex.begin("order", each);
    const headers = { baggage: spex.baggage(each, 1) };
    assert.equal((await spex.check(each, "pay", { headers, timeoutMs: 60_000 })).conformance, "pending");
    spex.step(each, "checkout", { requestId: 1 });
    await spex.verify(each);
    end();
  }
  await assert.rejects(spex.verify(id));
});

test("a step from the directory keeps its process", async (t) => {
  const processes = new Map<string, unknown>();
  const server = createServer(async (request, response) => {
    const { transitions } = (await json(request)) as { transitions: { action: string }[] };
    for (const { action } of transitions) processes.set(action, request.headers["spex-process"]);
    response.end(JSON.stringify({ results: transitions.map(() => ({})) }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const directory = mkdtempSync(join(tmpdir(), "spex-"));
  t.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "1-2-0123abcd.steps"), '{"namespace":"default","id":"a","action":"left"}\n');
  const spex = new Spex({ directory, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` });
  spex.step("a", "own");
  assert.ok(await spex.close(60_000));
  assert.equal(processes.get("left"), "0123abcd");
  assert.match(String(processes.get("own")), /^(?!0123abcd)[0-9a-f]{8}$/);
});
