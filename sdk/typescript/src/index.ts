export { Spex } from "./client.js";
export { outboxRow } from "./outbox.js";
export type { BeginOptions, Id, Options, RowOptions, StepOptions, Values, Verdict } from "./types.js";
export { SpexError } from "./types.js";
