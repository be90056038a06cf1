import { randomInt } from "node:crypto";
import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { text } from "node:stream/consumers";
import { timestamp } from "./clock.js";
import { type Options, SpexError } from "./types.js";

const TIMEOUT_MS = 5000;

/** The reasons for which another node may do better. */
const UNSERVED = new Set(["UNAVAILABLE", "NO_LEADER", "NOT_LEADER", "WRONG_TARGET", "GROUP_HALTED"]);

/** A series of requests, one at a time. */
export interface Lane {
  /** The index of the URL for the next request, modulo their number. */
  node: number;
}

/** Makes the requests of a lane to one node, and turns to the next node after a failure. */
export class Transport {
  readonly main: Lane;
  readonly #urls: string[];
  readonly #token: () => string | undefined;
  readonly #plain = new http.Agent({ keepAlive: true });
  readonly #secure: https.Agent;

  constructor(options: Options) {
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

  /**
   * Makes one attempt: a POST if there is a body, and else a GET. If hurried, a shard gets only a second.
   * `writer` is the process that took the steps. It rejects only with a SpexError.
   */
  async request<T>(lane: Lane, path: string, body?: string, hurried = false, writer = ""): Promise<T> {
    const { node } = lane;
    const url = this.#urls[node % this.#urls.length];
    try {
      const response = await this.#send(url + path, hurried ? 1000 : TIMEOUT_MS - 1000, writer, body);
      const content = await text(response);
      if (response.statusCode === 200) return JSON.parse(content);
      if (!content.startsWith("{")) throw new Error(`status ${response.statusCode}`);
      const status = JSON.parse(content);
      throw errorOf({ ...status, ...status.details?.[0] });
    } catch (error) {
      lane.node = node + 1;
      throw error instanceof SpexError ? error : new SpexError("UNAVAILABLE", `no answer from ${url}: ${error}`);
    }
  }

  #send(url: string, patienceMs: number, writer: string, body?: string): Promise<http.IncomingMessage> {
    const headers: http.OutgoingHttpHeaders = {
      "Content-Type": "application/json",
      "Spex-Sent-At": timestamp(),
      "Spex-Process": writer,
      "Grpc-Timeout": `${patienceMs}m`, // so that the results of healthy shards arrive in time
    };
    const token = this.#token();
    if (token) headers.Authorization = `Bearer ${token}`;
    const options = { method: body ? "POST" : "GET", headers, timeout: TIMEOUT_MS };
    const request = url.startsWith("https:")
      ? https.request(url, { ...options, agent: this.#secure })
      : http.request(url, { ...options, agent: this.#plain });
    if (body) request.on("socket", (socket) => socket.unref()); // only a flush keeps the process alive
    request.on("timeout", () => request.destroy(new Error("timeout")));
    return new Promise((resolve, reject) => request.on("response", resolve).on("error", reject).end(body));
  }

  close(): void {
    this.#plain.destroy();
    this.#secure.destroy();
  }
}

/** Converts an error of the API. */
export function errorOf(detail: { reason?: string; message: string }): SpexError {
  return new SpexError(detail.reason?.replace("REASON_", "") ?? "UNAVAILABLE", detail.message);
}

function read(file?: string): string | undefined {
  return file ? readFileSync(file, "utf8") : undefined;
}
