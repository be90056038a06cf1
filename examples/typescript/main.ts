// Reports the steps of an invoice to Spex. In this folder, run `npm ci`, `npm run generate` and `npm start`.
// It calls `spex dev`, or the node in SPEX_URL with an owner's token in SPEX_TOKEN.
// To read the lines of reports:watch or transitions:stream with openapi-fetch, give it `parseAs: "stream"`.
import { randomUUID } from "node:crypto";
import createClient from "openapi-fetch";
import type { components, paths } from "./spex.js";

type Schemas = components["schemas"];

const token = process.env.SPEX_TOKEN;
const spex = createClient<paths>({
  baseUrl: process.env.SPEX_URL ?? "http://127.0.0.1:7380",
  headers: token ? { Authorization: `Bearer ${token}` } : {},
});
const namespace = "default";

// With event times, Spex judges steps in the order in which they happened. With the time of sending, it corrects a wrong clock.
const now = () => new Date().toISOString();
spex.use({
  onRequest({ request }) {
    request.headers.set("Spex-Sent-At", now());
    return request;
  },
});

// A step that deviates is no error: Spex stores it, and the response has its verdict.
function must<T>({ data, error }: { data?: T; error?: Schemas["google.rpc.Status"] }): T {
  if (data === undefined) throw new Error(`${error?.details?.[0]?.reason}: ${error?.message}`);
  return data;
}

// A program that repeats a call after a failure sends the same request_id, so that it counts once.
function step(id: string, body: Schemas["spex.v1.InstanceService.TransitionBody"]) {
  return spex.POST("/v1/namespaces/{namespace}/instances/{id}/transitions", {
    params: { path: { namespace, id } },
    body: { request_id: randomUUID(), event_time: now(), ...body },
  });
}

function show(response: Schemas["spex.v1.StepResponse"]) {
  console.log(response.seq, response.action, "->", response.state, response.conformance, response.explanation);
}

must(await spex.POST("/v1/namespaces/{namespace}/specifications", {
  params: { path: { namespace } },
  body: {
    name: "invoice",
    model: "specification",
    transitions: [
      { from: "draft", action: "send", to: "open" },
      { from: "open", action: "pay", to: "paid" },
    ],
  },
}));

const id = `invoice/${randomUUID()}`;
show(must(await spex.POST("/v1/namespaces/{namespace}/instances", {
  params: { path: { namespace } },
  body: { spec: "invoice", id, event_time: now() },
})));
// In a service, each version comes from UPDATE ... RETURNING version. It proves the order of steps when two replicas race.
show(must(await step(id, { action: "send", version: "2", data: { amount: "59.90" } })));
show(must(await step(id, { to_state: "paid", version: "3" }))); // Spex finds the action
show(must(await step(id, { action: "pay", to_state: "paid", version: "4" }))); // paid twice

const history = must(await spex.GET("/v1/namespaces/{namespace}/instances/{id}/history", { params: { path: { namespace, id } } }));
console.log("amount:", history.steps?.[1]?.data?.amount);

// Programs decide by the reason of an error, not by its text.
const { error } = await step("nobody", { action: "pay" });
if (error?.details?.[0]?.reason === "REASON_INSTANCE_IDENTIFIER_NOT_FOUND") console.log("refused:", error.message);
