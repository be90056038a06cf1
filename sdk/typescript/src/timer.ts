// Timers that the fake timers of a test do not stop.
import { Socket } from "node:net";
import * as timers from "node:timers";
import { MessageChannel } from "node:worker_threads";

const { setTimeout, clearTimeout } = timers;
const FAKE_AT_IMPORT = "clock" in setTimeout || setTimeout.name !== "setTimeout";

/** Calls `action` after a delay, and returns the function that cancels it. Only `keepAlive` delays an exit. */
export function startTimer(delayMs: number, action: () => void, keepAlive = false): () => void {
  if (FAKE_AT_IMPORT) return startSocketTimer(delayMs, action, keepAlive);
  const timer = setTimeout(action, delayMs);
  if (!keepAlive) timer.unref();
  return () => clearTimeout(timer);
}

/** The timeout of an unconnected socket uses the real timers, which no module exports any longer. */
function startSocketTimer(delayMs: number, action: () => void, keepAlive: boolean): () => void {
  const socket = new Socket();
  const port = keepAlive ? new MessageChannel().port1 : undefined;
  port?.ref();
  const cancel = (): void => {
    socket.setTimeout(0);
    port?.close();
  };
  socket.setTimeout(Math.min(Math.max(delayMs || 0, 1), 2 ** 31 - 1), () => {
    cancel();
    action();
  });
  return cancel;
}
