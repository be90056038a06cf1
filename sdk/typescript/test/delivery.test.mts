// The backlog of other processes, and the answers of gateways.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Spex } from "@spexio/client";
import { record, temporary, timeoutMs, until } from "./support.mjs";

const onError = (): void => {};

/** Writes an abandoned file, whose steps have its number as their action. */
function leave(directory: string, number: number, ids: string[], rest: object = {}): string {
  const path = join(directory, `1${number}-0123abcd.steps`);
  const lines = ids.map((id) => `${JSON.stringify({ namespace: "default", id, action: String(number), ...rest })}\n`);
  writeFileSync(path, lines.join(""));
  utimesSync(path, 1, 1);
  return path;
}

test("a backlog goes first, one file at a time, and takes no room", async (t) => {
  const directory = temporary(t);
  for (const number of [1, 2, 3]) leave(directory, number, Array(50).fill("a"));
  const statuses = [503];
  const { url, steps } = await record(() => statuses.pop() ?? 200);
  const spex = new Spex({ url, directory, maxBytes: 1000, onError });
  spex.step("a", "4");
  assert.deepEqual([spex.stats.waiting, spex.stats.dropped], [51, 0]);
  assert.ok(await spex.close(timeoutMs));
  assert.match(steps.map((step) => step.action).join(""), /^1{50}2{50}3{50}4$/);
  assert.deepEqual(readdirSync(directory), []);
});

test("a queue that is half full does not wait for the backlog", async (t) => {
  const directory = temporary(t);
  for (const number of [1, 2]) leave(directory, number, ["a"]);
  const { url, steps } = await record();
  const spex = new Spex({ url, directory, maxBytes: 1000 });
  spex.step("b", "3", { data: { note: "x".repeat(500) } });
  assert.ok(await spex.close(timeoutMs));
  assert.equal(steps.map((step) => step.action).join(""), "132");
});

test("a dead shard in the backlog holds up only its instance", async (t) => {
  const directory = temporary(t);
  for (const number of [1, 2]) leave(directory, number, ["a", "b"]);
  const server = await record();
  server.stranded = "a";
  const spex = new Spex({ url: server.url, directory, onError });
  spex.step("a", "3");
  spex.step("b", "3");
  await until(() => server.steps.length === 3);
  server.stranded = undefined;
  assert.ok(await spex.close(timeoutMs));
  assert.equal(server.steps.map((step) => `${step.id}${step.action}`).join(" "), "b1 b2 b3 a1 a2 a3");
});

test("no file overtakes the file that another process is sending", async (t) => {
  const directory = temporary(t);
  const { url, steps } = await record();
  const spex = new Spex({ url, directory });
  leave(directory, 1, ["a"]);
  const claimed = leave(directory, 2, ["a"]);
  leave(directory, 3, ["a"]);
  await until(() => {
    utimesSync(claimed, new Date(), new Date());
    return steps.length > 0;
  });
  assert.ok(await spex.close(timeoutMs));
  assert.equal(steps.length, 1);
});

test("an unreadable file is kept, a malformed line is named, and neither holds up the rest", async (t) => {
  const directory = temporary(t);
  mkdirSync(join(directory, "0.steps")); // even root cannot read it
  leave(directory, 1, ["bad"], { data: { note: "\ud800" } });
  leave(directory, 2, ["good"]);
  const { url, steps, names } = await record();
  const reasons: string[] = [];
  const spex = new Spex({ url, directory, onError: (error) => reasons.push(error.reason) });
  assert.ok(await spex.close(timeoutMs));
  assert.deepEqual([steps[0]?.id, names[0]?.id], ["good", "bad"]);
  assert.deepEqual(reasons, ["DIRECTORY", "DROPPED"]);
  assert.deepEqual(readdirSync(directory), ["0.steps"]);
});

test("Spex gets a count for an unreadable file, with the same run as from Python", async (t) => {
  const directory = temporary(t);
  mkdirSync(join(directory, "0.steps"));
  const { url, counts } = await record();
  const spex = new Spex({ url, directory, onError });
  assert.deepEqual(readdirSync(directory), ["0.steps"]);
  assert.ok(await spex.close(timeoutMs));
  assert.deepEqual(counts, [{ namespace: "default", run: 74217056947196, count: 1 }]);
  assert.equal(spex.stats.dropped, 0);
});

test("status 413 halves steps and names, and costs only a step that is too large alone", async () => {
  const { url, steps, names } = await record((body) => (body.length > 1000 ? 413 : 200));
  const spex = new Spex({ url, directory: "", onError });
  const actions = Array.from({ length: 20 }, (_, i) => String(i));
  const large = spex.check("a", "large", { data: { note: "x".repeat(1000) }, timeoutMs });
  for (const action of actions) {
    spex.step("a", action);
    spex.step("b", "\ud800");
  }
  await assert.rejects(large, { reason: "DROPPED", message: /status 413/ });
  assert.ok(await spex.close(timeoutMs));
  assert.equal(steps.map((step) => step.action).join(), actions.join());
  assert.deepEqual([names.length, names.at(-1)?.action, spex.stats.dropped], [21, "large", 21]);
});

test("an error without a message shows its status", async () => {
  const statuses = [403];
  const { url } = await record(() => statuses.pop() ?? 200);
  const messages: string[] = [];
  const spex = new Spex({ url, directory: "", onError: (error) => messages.push(error.message) });
  spex.step("a", "pay");
  assert.ok(await spex.close(timeoutMs));
  assert.deepEqual(messages, [`status 403 from ${url}`]);
});

test("a step that comes during close is delivered", async () => {
  const { url, steps } = await record((body) => {
    if (body.includes("pay")) spex.step("a", "ship");
    return 200;
  });
  const spex: Spex = new Spex({ url, directory: "" });
  spex.step("a", "pay");
  await spex.close(timeoutMs);
  await until(() => steps.length === 2);
});
