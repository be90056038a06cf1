// The client in processes of its own: bundles, exits, fake timers and the off switch.
import assert from "node:assert/strict";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { build } from "esbuild";
import { node, record, temporary } from "./support.mjs";

const START = 'const spex = new (await import("@spexio/client")).Spex();';

function run(code: string, env: Record<string, string>): ReturnType<typeof node> {
  return node(["--input-type=module", "--eval", code], env);
}

test("a bundle of either format reports, with one class and the active trace", async (t) => {
  const trace = "5e".repeat(16);
  const contents = `
    import assert from "node:assert";
    import client, { Spex } from "@spexio/client";
    assert(client.Spex === Spex && require("@spexio/client").Spex === Spex);
    const span = { spanContext: () => ({ traceId: "${trace}" }) };
    globalThis[Symbol.for("opentelemetry.js.api.1")] = { context: { active: () => ({ getValue: () => span }) } };
    new Spex().begin("order", "a");`;
  for (const format of ["esm", "cjs"] as const) {
    const { url, steps } = await record();
    const outfile = join(temporary(t), format === "esm" ? "shop.mjs" : "shop.cjs");
    await build({ stdin: { contents, resolveDir: "." }, bundle: true, platform: "node", format, outfile });
    await node([outfile], { SPEX_URL: url });
    assert.equal(steps[0]?.trace_id, trace);
  }
});

test("an exit does not retry steps that are on disk", async (t) => {
  const server = await record(() => 503);
  const directory = temporary(t);
  const { stderr } = await run(`${START} spex.step("a", "pay");`, { SPEX_URL: server.url, SPEX_QUEUE_DIR: directory });
  assert.ok(server.requests <= 1, `${server.requests} requests`);
  assert.match(stderr, /stay in the directory/);
  assert.equal(readdirSync(directory).length, 1);
});

test("an exit gives a silent server a second", async (t) => {
  const { url } = await record(() => 0);
  const directory = temporary(t);
  // Timers fire in their order, however slow the machine is. A client that has given up has no listener.
  const code = `new (await import("@spexio/client")).Spex(${JSON.stringify({ url, directory })}).step("a", "pay");
    process.once("beforeExit", () => setTimeout(() => {
      console.log(process.listenerCount("beforeExit") > 0 ? "waits" : "has given up");
      process.exit();
    }, 1001));`;
  assert.equal((await run(code, {})).stdout, "has given up\n");
});

test("spex dev learns of a directory only from its own clients", async (t) => {
  const { url } = await record();
  const [usual, own, foreign] = [temporary(t), temporary(t), temporary(t)];
  const clients = [{}, { directory: own }, { directory: foreign, url: (await record()).url }];
  const code = `for (const options of ${JSON.stringify(clients)}) new (await import("@spexio/client")).Spex(options);`;
  await run(code, { SPEX_URL: url, SPEX_QUEUE_DIR: usual });
  assert.deepEqual(readdirSync(usual), []);
  writeFileSync(join(usual, "directories"), "");
  await run(code, { SPEX_URL: url, SPEX_QUEUE_DIR: usual });
  assert.equal(readFileSync(join(usual, "directories"), "utf8"), `${own}\n`);
});

test("an exit retries a step that is only in memory, also after close", async () => {
  const statuses = [503, 503];
  const { url, steps } = await record(() => statuses.pop() ?? 200);
  await run(`${START} await spex.close(); spex.step("a", "pay");`, { SPEX_URL: url });
  assert.equal(steps.length, 1);
});

test("fake timers change neither ids, times nor waiting", async () => {
  const fake = '(await import("node:test")).mock.timers.enable();';
  for (const start of [START + fake, fake + START]) {
    const { url, steps } = await record((body) => (body.includes("unanswered") ? 0 : 200));
    const before = Date.now();
    const code = `${start}
      spex.step("a", "pay");
      console.log(await spex.flush(60000));
      spex.step("a", "unanswered");
      console.log(await spex.close(0));`;
    assert.equal((await run(code, { SPEX_URL: url })).stdout, "true\nfalse\n");
    assert.ok(Date.parse(String(steps[0]?.event_time)) >= before);
    assert.ok(Number.parseInt(String(steps[0]?.request_id).replace("-", ""), 16) >= before);
  }
});

test("a warning avoids the console that a test runner has put in place", async () => {
  const code = `globalThis.console = {}; ${START} spex.step("", "pay");`;
  assert.match((await run(code, { SPEX_URL: (await record()).url })).stderr, /spex: .*it has no id/);
});

test("a client that is switched off does nothing, and verifies nothing", async (t) => {
  const server = await record();
  const root = temporary(t);
  const code = `${START}
    console.log(spex.step("a", "pay", { time: "never" }).length, (await spex.check("a", "pay")).conformance);
    console.log(await spex.flush(), await spex.close(), await spex.verify("a").catch((error) => error.message));`;
  const env = { SPEX_DISABLED: "true", SPEX_URL: server.url, SPEX_QUEUE_DIR: join(root, "queue") };
  const { stdout, stderr } = await run(code, env);
  assert.match(stdout, /^36 unchecked\ntrue true SPEX_DISABLED/);
  assert.deepEqual([stderr, server.requests, readdirSync(root)], ["", 0, []]);
});
