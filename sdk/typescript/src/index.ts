export { Spex } from "./client.js";
export type { BeginOptions, Id, Options, StepOptions, Values, Verdict } from "./types.js";
export { SpexError } from "./types.js";
