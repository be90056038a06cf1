// Batches that Spex may defer.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { describe, test } from "node:test";
import { Spex } from "@spexio/client";
import { timeoutMs, until } from "./support.mjs";

const response = { conformance: "ok" };

const waits: Record<string, (spex: Spex, id: string) => Promise<unknown>> = {
  flush: async (spex) => assert.ok(await spex.flush(timeoutMs)),
  check: (spex) => spex.check("b", "pay", { timeoutMs }),
  "further step of its instance": (spex, id) => {
    spex.step(id, "ship");
    return until(() => spex.stats.waiting === 0);
  },
  backlog: (spex) => {
    for (let i = 0; i < 500; i++) spex.step(i, "pay");
    return until(() => spex.stats.waiting === 0);
  },
};

describe("a deferred batch", { concurrency: true }, () => {
  for (const [name, wait] of Object.entries(waits)) {
    test(`is flushed for a ${name}, even if that request is refused`, async () => {
      const deferred: (() => void)[] = [];
      const deferredIds: string[] = [];
      const flushes: unknown[] = [];
      const server = createServer(async (request, answer) => {
        const { transitions, ids } = (await json(request)) as { transitions: { id: string }[]; ids?: string[] };
        const store = (): unknown => answer.end(JSON.stringify({ results: transitions.map(() => ({ response })) }));
        if (ids) {
          flushes.push([request.url, ...ids]);
          answer.writeHead(404).end();
          for (const respond of deferred) respond();
        } else if (request.headers["spex-deferrable"] === "1") {
          deferred.push(store);
          deferredIds.push(...transitions.map((step) => step.id));
        } else {
          store();
        }
      });
      await once(server.listen(0, "127.0.0.1").unref(), "listening");
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const errors: unknown[] = [];
      const spex = new Spex({ url, directory: "", onError: (error) => void errors.push(error) });
      for (let i = 0; deferred.length < 2; i++) {
        spex.step(`a/${i}`, "pay");
        await until(() => spex.stats.waiting === deferredIds.length);
        assert.ok(i < 1000, "no two batches are deferrable at a time");
      }
      await wait(spex, String(deferredIds[0]));
      assert.deepEqual(flushes, [["/v1/namespaces/default/transitions:flush", ...deferredIds]]);
      assert.deepEqual([deferred.length, errors], [2, []]);
      assert.ok(await spex.close(timeoutMs));
    });
  }
});
