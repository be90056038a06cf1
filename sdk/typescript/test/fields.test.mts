// Awkward options, and the rows of the outbox. Runs under spex dev with docs/examples/order.yaml.
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { test } from "node:test";
import { outboxRow, Spex } from "@spexio/client";
import { timeoutMs } from "./support.mjs";

const trace_id = "5e".repeat(16);
const traceparent = `00-${trace_id}-0123456789abcdef-01`;
const LONG = "r".repeat(129);
const HASH = `sha256:${createHash("sha256").update(LONG).digest("hex")}`;
const BROKEN = new Proxy({}, { get: () => assert.fail(), ownKeys: () => assert.fail() });
const INSTANT = "2024-02-29T10:00:00.123Z";

class Order {
  get amount(): number {
    return 5;
  }
}

function ones(names: string): Record<string, string> {
  return Object.fromEntries([...names].map((name) => [name, "1"]));
}

/** The options, what the step gets of them, and the number of losses. */
const CASES: [object, object, number][] = [
  [{ data: { ab: "ä".repeat(511) } }, { data: { ab: "ä".repeat(511) } }, 0],
  [{ data: { abc: "ä".repeat(511) } }, { data: { __dropped__: "abc" } }, 1],
  [{ data: { b: "x".repeat(1100), a: "x".repeat(1010), c: 1 } }, { data: { c: "1", __dropped__: "a,b" } }, 2],
  [{ data: ones("abcdefghijklmnop") }, { data: ones("abcdefghijklmnop") }, 0],
  [{ data: ones("abcdefghijklmnopq") }, { data: { ...ones("cdefghijklmnopq"), __dropped__: "a,b" } }, 2],
  [{ data: { a: "\ud800", b: new Date(Number.NaN), c: "😀\0" } }, { data: { c: "😀\0", __dropped__: "a,b" } }, 2],
  [{ data: { "a,b": BROKEN } }, { data: { __dropped__: "*" } }, 1],
  [{ data: { "a\n": 1 } }, { data: { __dropped__: "*" } }, 1],
  [{ data: { [LONG]: BROKEN } }, { data: { __dropped__: "*" } }, 1],
  [{ data: BROKEN }, { data: { __dropped__: "*" } }, 1],
  [{ meta: { a: "x".repeat(8192), b: "x".repeat(2000) } }, { meta: { b: "x".repeat(2000), __dropped__: "a" } }, 1],
  [{ time: "2024-02-29 10:00:00.123456+01" }, { event_time: "2024-02-29T10:00:00.123456+01:00" }, 0],
  [{ time: { toISOString: () => "2024-02-29T10:00:00Z" } }, { event_time: "2024-02-29T10:00:00Z" }, 0],
  [{ time: "2023-02-29T10:00:00Z" }, {}, 1],
  [{ time: "2024-02-29T10:00:00" }, {}, 1],
  [{ time: new Date("2263-01-01") }, {}, 1],
  [{ time: new Date(0), version: 1 }, { version: "1" }, 1],
  [{ version: -1, state: "a\n", adopt: "a/b", traceId: {}, headers: 1 }, {}, 5],
  [{ requestId: 7, after: [7] }, { request_id: "7" }, 0],
  [{ requestId: `${"r".repeat(127)}s`, after: LONG }, { request_id: `${"r".repeat(127)}s`, after: [HASH] }, 0],
  [{ after: [undefined, ...Array(20).fill(LONG)] }, { after: [HASH] }, 1],
  [{ headers: { traceparent: new TextEncoder().encode(traceparent) } }, { trace_id }, 0],
  [{ headers: new Map([["traceparent", [Buffer.from(traceparent)]]]) }, { trace_id }, 0],
  [{ headers: [["traceparent", Buffer.from(traceparent)]] }, { trace_id }, 0],
  [{ headers: ["Host", "shop", "Traceparent", traceparent] }, { trace_id }, 0],
  [{ headers: [{ key: "traceparent", value: traceparent }] }, { trace_id }, 0],
  [{ data: { a: {}, b: [{}], d: randomUUID } }, { data: { __dropped__: "a,b,d" } }, 3],
  [{ data: { a: [1, 2], b: Buffer.from("ä"), c: { toString: () => "c" } } }, { data: { a: "1,2", b: "ä", c: "c" } }, 0],
  [{ data: new Map([["a", 1]]), meta: new URLSearchParams("b=2&b=3") }, { data: { a: "1" }, meta: { b: "2,3" } }, 0],
  [{ data: [1], meta: "text" }, { data: { __dropped__: "*" }, meta: { __dropped__: "*" } }, 2],
  [{ data: Promise.resolve(), meta: new Order() }, { data: { __dropped__: "*" }, meta: { __dropped__: "*" } }, 2],
  [{ data: Object.assign(new Order(), { a: 1 }), meta: {} }, { data: { a: "1" }, meta: {} }, 0],
  [{ requestId: {}, after: [{}] }, {}, 2],
  [{ requestId: 0, after: Buffer.from(LONG) }, { request_id: "0", after: [HASH] }, 0],
  [{ requestId: new Date(INSTANT) }, { request_id: String(new Date(INSTANT)) }, 0],
  [{ requestId: Uint8Array.of(1, 2), data: { a: Uint8Array.of(3) } }, { request_id: "1,2", data: { a: "3" } }, 0],
  [BROKEN, { data: { __dropped__: "*" }, meta: { __dropped__: "*" } }, 10],
];

test("a row has what is usable, in ASCII, and no defaults", () => {
  for (const [options, fields] of CASES) {
    const row = outboxRow(1, "pay", options);
    assert.match(row, /^[ -~]+$/);
    assert.deepEqual(JSON.parse(row), { id: "1", action: "pay", ...fields });
  }
  const causes = [..."abcdefghijklmnopq"];
  assert.deepEqual(JSON.parse(outboxRow(1, "pay", { after: causes })).after, causes.slice(1));
  assert.deepEqual(JSON.parse(outboxRow(BROKEN as never, BROKEN as never)).id, "");
});

test("an unusable field is counted, and Spex takes the step", async () => {
  const reasons: string[] = [];
  const spex = new Spex({ directory: "", onError: (error) => reasons.push(error.reason) });
  for (const [index, [options, , losses]] of CASES.entries()) {
    const id = randomUUID();
    const before = spex.stats.droppedFields;
    assert.equal(spex.begin("order", id, { requestId: LONG, time: new Date("2024-01-01") }), HASH);
    spex.step(id, "checkout", options);
    assert.equal(spex.stats.droppedFields - before, losses, `case ${index}`);
  }
  assert.ok(await spex.close(timeoutMs));
  assert.deepEqual(reasons, ["DROPPED_FIELD"]);
});

test("an id with a text of its own names one instance in all calls", async () => {
  const text = randomUUID();
  const id = { toString: () => text } as never;
  const spex = new Spex({ directory: "" });
  spex.begin("order", id);
  assert.equal((await spex.check(id, "checkout", { timeoutMs })).conformance, "ok");
  await spex.verify(id, text);
  assert.equal(spex.baggage(id, "r"), spex.baggage(text, "r"));
  assert.equal(JSON.parse(outboxRow(id, "pay")).id, text);
  await assert.rejects(spex.verify({} as never), /an id is unusable/);
});

test("baggage takes any value of a header, and names no cause for an unusable id", () => {
  const spex = new Spex({ directory: "" });
  const own = spex.baggage(1, "r");
  assert.equal(spex.baggage(1, "r", null), own);
  assert.equal(spex.baggage(1, "r", Buffer.from("a=1")), `a=1,${own}`);
  assert.equal(spex.baggage(1, "r", ["a=1", Buffer.from("b=2")]), `a=1,b=2,${own}`);
  assert.equal(spex.baggage(1, {} as never, `a=1,${own}`), "a=1");
  assert.equal(spex.baggage({} as never, "r", own), own);
});

test("the batch takes rows as they are", async () => {
  const id = `größe-${randomUUID()}`;
  const sender = { service: "shop", release: "2", replica: "a" };
  const beginning = outboxRow(id, { begins: "order", sender });
  assert.deepEqual(JSON.parse(beginning), { id, spec: "order", begins: true, sender });
  const body = `{"transitions":[${beginning},${outboxRow(id, "checkout")}]}`;
  await fetch(`${process.env.SPEX_URL}/v1/transitions:batch`, { method: "POST", body });
  assert.equal((await new Spex({ directory: "" }).check(id, "pay", { timeoutMs })).conformance, "ok");
});
