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
