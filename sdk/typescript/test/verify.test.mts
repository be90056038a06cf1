// verify reads the server's reasons for which an instance is not checked.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { Spex } from "@spexio/client";

interface Table {
  checked: object;
  cases: { reason: { text: string } }[];
}

const table: Table = JSON.parse(readFileSync(new URL("../../testdata/not_checked.json", import.meta.url), "utf8"));

/** Returns why verify fails an instance that differs from a checked one in some fields, or "". */
async function verify(fields: object): Promise<string> {
  const history = JSON.stringify({ instance: { ...table.checked, ...fields }, steps: [] });
  const server = createServer((_, response) => response.end(history));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const spex = new Spex({ url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, directory: "" });
  try {
    await spex.verify("i-1");
    return "";
  } catch (error) {
    return (error as Error).message;
  } finally {
    await spex.close();
    server.close().closeAllConnections();
  }
}

test("a checked instance passes", async () => {
  assert.equal(await verify({ not_checked: { reasons: [] } }), "");
});

test("each reason fails", async () => {
  for (const { reason } of table.cases) {
    assert.equal(await verify({ not_checked: { reasons: [reason] } }), `i-1: not checked: ${reason.text}`);
  }
});

test("only the list counts", async () => {
  assert.equal(await verify({ lacks_step: true, order_unknown: true, not_checked: { reasons: [] } }), "");
});
