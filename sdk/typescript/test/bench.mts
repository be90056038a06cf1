// Compares the processor time that a step costs its caller with that of a JSON log line.
import { mkdtempSync, openSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Spex } from "@spexio/client";

const CALLS = 100_000;

function micros(call: (id: string) => void): number {
  const before = process.cpuUsage();
  for (let i = 0; i < CALLS; i++) call(`order-${i}`);
  const { user, system } = process.cpuUsage(before);
  return (user + system) / CALLS;
}

const root = mkdtempSync(join(tmpdir(), "spex-bench-"));
const file = openSync(join(root, "log"), "a");
const data = { amount: 1250 };
const log = micros((id) => writeSync(file, `${JSON.stringify({ time: new Date(), id, action: "pay", data })}\n`));
console.log(`log line: ${log.toFixed(1)} µs`);
for (const directory of [root, ""]) {
  const spex = new Spex({ directory, onError: () => {} });
  const step = micros((id) => spex.step(id, "pay", { data }));
  console.log(
    `step in ${directory ? "a directory" : "memory"}: ${step.toFixed(1)} µs, ${(step / log).toFixed(1)} log lines`,
  );
}
rmSync(root, { recursive: true });
process.exit(); // before anything is sent
