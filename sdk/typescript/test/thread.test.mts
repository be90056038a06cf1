// Which steps the client reports as those of one thread.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Spex } from "@spexio/client";
import { record, timeoutMs } from "./support.mjs";

/** Runs a program that reports actions, and returns them in groups with one thread each. */
async function threadsOf(program: (step: (action: string) => void) => Promise<unknown>): Promise<string[]> {
  const recorder = await record();
  const spex = new Spex({ directory: "", url: recorder.url });
  await program((action) => spex.step("o", action));
  assert.ok(await spex.close(timeoutMs));
  const threads = Map.groupBy(recorder.steps, (step) => step.process);
  for (const name of threads.keys()) assert.match(String(name), /^[0-9a-f]{8}#./);
  return [...threads.values()].map((steps) => steps.map((step) => step.action).join(" "));
}

test("a function that awaits between its steps is one thread", async () => {
  const threads = await threadsOf(async (step) => {
    for (const action of ["pay", "pack", "ship"]) {
      step(action);
      await setImmediate();
    }
  });
  assert.deepEqual(threads, ["pay pack ship"]);
});

test("calls that are awaited in turn, and wait for nothing outside, are one thread", async () => {
  const threads = await threadsOf(async (step) => {
    for (const action of ["pay", "pack", "ship"]) await Promise.resolve(action).then(step);
  });
  assert.deepEqual(threads, ["pay pack ship"]);
});

test("concurrent handlers are different threads, also after a step of their parent", async () => {
  const handle = (step: (action: string) => void) =>
    Promise.all(["pay", "ship"].map((action) => setImmediate(action).then(step)));
  assert.deepEqual(await threadsOf(handle), ["pay", "ship"]);
  const afterParent = await threadsOf((step) => {
    step("checkout");
    return handle(step);
  });
  assert.deepEqual(afterParent, ["checkout pay", "ship"]);
});

test("handlers that one promise wakes are different threads, and each goes on as one", async () => {
  const threads = await threadsOf((step) => {
    const flushed = setImmediate();
    const handle = async (first: string, second: string) => {
      await flushed;
      step(first);
      await Promise.resolve();
      step(second);
    };
    return Promise.all([handle("pay", "pack"), handle("cancel", "refund")]);
  });
  assert.deepEqual(threads, ["pay pack", "cancel refund"]);
});

test("calls that await one settled promise in turn are one thread", async () => {
  const ready = Promise.resolve();
  const threads = await threadsOf(async (step) => {
    const handle = async (action: string) => {
      await ready;
      step(action);
    };
    for (const action of ["pay", "pack", "ship"]) await handle(action);
  });
  assert.deepEqual(threads, ["pay pack ship"]);
});
