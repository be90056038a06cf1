import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { isIP, type Socket } from "node:net";
import { text } from "node:stream/consumers";
import { timestamp } from "./clock.js";
import { startTimer } from "./timer.js";
import { type Options, SpexError } from "./types.js";

const TIMEOUT_MS = 5000;
const HANDSHAKE_MS = 1000;

/** The reason of the error for status 413. */
export const TOO_LARGE = "TOO_LARGE";

/** The reasons for which another node may do better. */
const UNSERVED = new Set(["UNAVAILABLE", "NO_LEADER", "NOT_LEADER", "WRONG_TARGET", "GROUP_HALTED"]);

/** A series of requests, one at a time. */
export interface Lane {
  /** The index of the URL for the next request, modulo their number. */
  node: number;
}

/** What the headers of a request say about its steps. */
interface Manner {
  /** A shard gets only a second. */
  hurried?: boolean;
  /** The process that took the steps. */
  writer?: string;
  /** Nobody waits for the response. */
  deferrable?: boolean;
}

/** Makes the requests of a lane to one node, and turns to the next node after a failure. */
export class Transport {
  readonly main: Lane;
  readonly #urls: string[];
  readonly #token: () => string | undefined;
  readonly #plain = new http.Agent({ keepAlive: true });
  readonly #secure: https.Agent;
  /** The failed requests since the last that succeeded. */
  #failures = 0;

  constructor(
    options: Options,
    private readonly hasDirectory: boolean,
  ) {
    const env = process.env;
    const urls = options.url || env.SPEX_URL || "http://127.0.0.1:7380";
    this.#urls = urls.split(",").map((url) => url.trim().replace(/\/$/, ""));
    this.main = { node: randomInt(this.#urls.length) };
    this.#token = () => options.token || read(env.SPEX_TOKEN_FILE)?.trim() || env.SPEX_TOKEN;
    for (const url of this.#urls) {
      if (!/^https?:\/\//.test(url)) throw new TypeError(`the Spex URL "${url}" must begin with http:// or https://`);
      const { protocol, hostname } = new URL(url);
      const exposed = protocol === "http:" && !/^(localhost|127\.[\d.]+|\[::1\])$/.test(hostname);
      if (exposed && this.#token() && env.SPEX_TOKEN_PLAIN !== "1") {
        throw new TypeError(`others could read the token on its way to ${url}: use https, or set SPEX_TOKEN_PLAIN=1`);
      }
    }
    const ca = options.ca || env.SPEX_CA;
    this.#secure = new https.Agent({
      keepAlive: true,
      ca: ca === "system" ? undefined : read(ca),
      cert: read(options.cert || env.SPEX_CERT),
      key: read(options.key || env.SPEX_KEY),
    });
  }

  /** Whether as many requests in a row have failed as there are nodes. */
  get isUnreachable(): boolean {
    return this.#failures >= this.#urls.length;
  }

  /** Makes a GET at one node after the other, until one serves it or all have failed. */
  async read<T>(path: string): Promise<T> {
    const lane = { ...this.main };
    for (let left = this.#urls.length - 1; ; left--) {
      try {
        return await this.request<T>(lane, path);
      } catch (error) {
        if (left === 0 || !UNSERVED.has((error as SpexError).reason)) throw error;
      }
    }
  }

  /** Makes a POST whose result does not matter. It never rejects, and its failure says nothing about the node. */
  async hint(path: string, body: string): Promise<void> {
    try {
      await text(await this.#send(this.#urls[this.main.node % this.#urls.length] + path, body, { hurried: true }));
    } catch {
      // The caller does not depend on it.
    }
  }

  /** Makes one attempt: a POST if there is a body, and else a GET. It rejects only with a SpexError. */
  async request<T>(lane: Lane, path: string, body?: string, manner: Manner = {}): Promise<T> {
    const { node } = lane;
    const url = this.#urls[node % this.#urls.length];
    try {
      const response = await this.#send(url + path, body, manner);
      if (response.statusCode === 413) {
        response.destroy(); // the rest of the request may never be read
        throw new SpexError(TOO_LARGE, `${url} answers with status 413: raise its limit for a request's body`);
      }
      const content = await text(response);
      if (response.statusCode !== 200) throw refusalOf(content, `status ${response.statusCode} from ${url}`);
      this.#failures = 0;
      return JSON.parse(content);
    } catch (error) {
      if ((error as SpexError).reason === TOO_LARGE) throw error;
      const mayHaveBeenIdle = (error as NodeJS.ErrnoException).code === "ECONNRESET";
      if (!mayHaveBeenIdle) this.#failures++;
      lane.node = node + 1;
      throw error instanceof SpexError ? error : new SpexError("UNAVAILABLE", `no answer from ${url}: ${error}`);
    }
  }

  #send(url: string, body: string | undefined, manner: Manner): Promise<http.IncomingMessage> {
    const patienceMs = manner.hurried ? 1000 : TIMEOUT_MS - 1000;
    const headers: http.OutgoingHttpHeaders = {
      "Content-Type": "application/json",
      "Spex-Sent-At": timestamp(),
      "Spex-Process": manner.writer ?? "",
      "Grpc-Timeout": `${patienceMs}m`, // so that the results of healthy shards arrive in time
    };
    if (manner.deferrable) headers["Spex-Deferrable"] = "1";
    const token = this.#token();
    if (token) headers.Authorization = `Bearer ${token}`;
    const options = { method: body ? "POST" : "GET", headers, timeout: TIMEOUT_MS };
    const request = url.startsWith("https:")
      ? https.request(url, { ...options, agent: this.#secure })
      : http.request(url, { ...options, agent: this.#plain });
    if (body) request.on("socket", (socket) => socket.unref()); // only a flush keeps the process alive
    if (body && this.hasDirectory) request.on("socket", (socket) => limitHandshake(socket, request.host));
    request.on("timeout", () => request.destroy(new Error("timeout")));
    return new Promise((resolve, reject) => request.on("response", resolve).on("error", reject).end(body));
  }

  close(): void {
    this.#plain.destroy();
    this.#secure.destroy();
  }
}

/** Node.js does not exit while a socket connects, so a host that drops packets must not get the whole timeout. */
function limitHandshake(socket: Socket, host: string): void {
  if (!socket.connecting) return;
  let cancel = (): void => {};
  const giveUp = (): void => {
    // After a blocked event loop, timers run before the news of the connection.
    cancel = startTimer(20, () => socket.destroy(new Error("no connection within a second")));
  };
  const restart = (): void => {
    cancel();
    cancel = startTimer(HANDSHAKE_MS, giveUp);
  };
  if (isIP(host)) restart(); // the lookup of a name may take longer
  socket.on("lookup", restart).on("connectionAttempt", restart);
  socket.once("connect", () => cancel()).once("close", () => cancel());
}

/** Converts the body of a failure, which may be a gateway's. */
function refusalOf(content: string, fallback: string): SpexError {
  try {
    const status = JSON.parse(content);
    const { reason, message } = { ...status, ...status.details?.[0] };
    return errorOf({ reason, message: typeof message === "string" && message ? message : fallback });
  } catch {
    return new SpexError("UNAVAILABLE", fallback);
  }
}

/** Converts an error of the API. */
export function errorOf(detail: { reason?: string; message: string }): SpexError {
  return new SpexError(detail.reason?.replace("REASON_", "") ?? "UNAVAILABLE", detail.message);
}

function read(file?: string): string | undefined {
  return file ? readFileSync(file, "utf8") : undefined;
}
