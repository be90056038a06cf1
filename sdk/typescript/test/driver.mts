// Obeys the suite for all clients, test/e2e/clients_test.go: one line of JSON for each call and each answer.
import { createInterface } from "node:readline";
import { Spex, type StepOptions } from "@spexio/client";

type Call = Omit<StepOptions, "time"> & { call: string; id: string; name: string; time?: string };

const spex = new Spex({ maxBytes: Number(process.env.MAX_BYTES) || undefined });

async function obey({ call, id, name, time, ...rest }: Call): Promise<unknown> {
  const options = { ...rest, time: time ? new Date(time) : undefined };
  switch (call) {
    case "begin":
      return spex.begin(name, id, options);
    case "step":
      return spex.step(id, name, options);
    case "check":
      return (await spex.check(id, name, { ...options, timeoutMs: 60_000 })).conformance;
    case "baggage":
      return spex.baggage(id, name);
    case "verify":
      return spex.verify(id).then(() => "ok");
    default:
      return (await spex.flush(60_000)) ? "ok" : "timeout";
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  console.log(JSON.stringify(await obey(JSON.parse(line)).catch((error) => `error: ${error}`)));
}
