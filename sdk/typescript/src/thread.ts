// Finds the steps that were taken in turn. An event loop is no thread in that sense: two handlers may await their commits
// at once, and resume in the other order.
import { AsyncLocalStorage } from "node:async_hooks";
import { THIS_PROCESS } from "./context.js";

/** A chain of steps, of which each was reported before the work of the next one began. */
interface Thread {
  readonly name: string;
  steps: number;
}

/** The last step before the running code, which is the given number in its thread. `await` passes it on. */
const before = new AsyncLocalStorage<{ thread: Thread; step: number }>();
// The fake timers of a test may replace it later.
const { nextTick } = process;
/** The thread of the last step, until the event loop runs its next callback. */
let ofThisCallback: Thread | undefined;
/** Whether the promise reactions still run that were queued before the last step. They cannot have waited for it. */
let amongEarlierReactions = false;
let threads = 0;

/**
 * Returns the name of the thread that takes the next step. The step continues a thread if its code descends from the last
 * step of that thread, or else if it was queued after that step, and the event loop has delivered nothing since. Otherwise
 * it begins a thread.
 */
export function thisThread(): string {
  const last = before.getStore();
  const inherited = last?.step === last?.thread.steps ? last?.thread : undefined;
  const awaited = amongEarlierReactions ? undefined : ofThisCallback;
  const thread = inherited ?? awaited ?? { name: `${THIS_PROCESS}#${(++threads).toString(36)}`, steps: 0 };
  before.enterWith({ thread, step: ++thread.steps });
  if (!ofThisCallback) void Promise.resolve().then(() => nextTick(endCallback)); // after all pending promises
  if (!amongEarlierReactions) void Promise.resolve().then(endEarlierReactions);
  ofThisCallback = thread;
  amongEarlierReactions = true;
  return thread.name;
}

function endEarlierReactions(): void {
  amongEarlierReactions = false;
}

function endCallback(): void {
  ofThisCallback = undefined;
}
