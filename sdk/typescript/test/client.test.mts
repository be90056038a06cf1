// Runs under spex dev with docs/examples/order.yaml. What all clients share is in test/e2e/clients_test.go.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Spex } from "@spexio/client";

test("ESM and CommonJS get the same class", () => {
  assert.equal(createRequire(import.meta.url)("@spexio/client").Spex, Spex);
});

test("no argument and no handler throws into the caller", async () => {
  const spex = new Spex({ directory: "", onError: async () => assert.fail("the handler fails") });
  spex.step(undefined as never, "pay", null as never);
  spex.step(Symbol() as never, "pay");
  spex.step("a", "pay", { time: new Date(Number.NaN) });
  spex.step("b", "pay", { data: { value: Object.create(null) } });
  spex.step("c", "x".repeat(100_000));
  assert.equal(spex.stats.dropped, 5);
  assert.ok(await spex.close());
  await assert.rejects(spex.check("d", "pay"), { reason: "DROPPED" });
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
