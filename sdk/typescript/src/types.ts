/** The identifier of an instance. A number stands for its text. */
export type Id = string | number | bigint;

/** Spex keeps the text of each value. `null` and `undefined` are no value. */
export type Values = Readonly<Record<string, string | number | bigint | boolean | Date | null | undefined>>;

/** The settings of a client. */
export interface Options {
  /** The HTTP addresses of nodes, separated by commas. Default: SPEX_URL, or http://127.0.0.1:7380. */
  url?: string;
  /** Default: SPEX_NAMESPACE, or "default". */
  namespace?: string;
  /**
   * Keeps the steps until Spex has them. A step is written before its call returns, but is not synced. Processes on one
   * machine may share the directory if they use the same cluster and token. Default: SPEX_QUEUE_DIR, or none.
   */
  directory?: string;
  /**
   * New steps are given up while so many bytes of JSON wait. The files of other processes do not count, so with
   * recycled workers the directory grows as long as an outage lasts. Default: 32 MiB, or about 150,000 steps.
   */
  maxBytes?: number;
  /**
   * Beyond loopback, a token needs https or SPEX_TOKEN_PLAIN=1.
   * Default: the content of SPEX_TOKEN_FILE, which is read for each request, or SPEX_TOKEN.
   */
  token?: string;
  /** A PEM file with the authorities to trust, read at the start. Default: SPEX_CA, or those of Node.js. */
  ca?: string;
  /** A PEM file with this client's certificate, read at the start. Default: SPEX_CERT. */
  cert?: string;
  /** A PEM file with the key of `cert`. Default: SPEX_KEY. */
  key?: string;
  /** Who takes the steps. Default: from OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES. */
  sender?: { service?: string; release?: string; replica?: string };
  /** Hears of outages, and of lost steps and fields. Default: a warning for each reason, once a minute. */
  onError?: (error: SpexError) => void;
}

interface EventOptions {
  /** The state afterwards. Default: the specification decides. */
  state?: string;
  /** When it happened. As text, it needs a time zone. Default: now. */
  time?: Date | string;
  /**
   * Spex stores one step for each request id of an instance. Default: a new UUIDv7.
   * Do not pass a Date, whose text has no milliseconds.
   */
  requestId?: Id;
  /** Default: the trace of the active OpenTelemetry span, or of `headers`. */
  traceId?: string;
  /** The headers of the incoming message, for the trace in `traceparent` and the causes in `baggage`. */
  headers?: Readonly<Record<string, HeaderValue>> | { get(name: string): HeaderValue } | readonly (string | object)[];
}

/** The details of a beginning. */
export interface BeginOptions extends EventOptions {
  /** Values by which you can find the instance. */
  meta?: Values;
}

/** The details of a step. */
export interface StepOptions extends EventOptions {
  /** The values that rules read. Malformed fields are left out, then the largest, until the rest fits the limits. */
  data?: Values;
  /** The version that the step gave the row of its instance. It orders steps, whatever their times say. */
  version?: number | bigint | string;
  /** The request ids of the steps that this step follows from. Only the last 16 count. */
  after?: readonly Id[];
  /** The specification with which Spex adopts the instance, if it began before you reported steps. */
  adopt?: string;
}

/** The value of a header, as web frameworks and message brokers give it. */
export type HeaderValue = string | Uint8Array | readonly (string | Uint8Array)[] | null | undefined;

/** What `outboxRow` takes in place of the settings of a client. */
export interface RowOptions {
  /** Who takes the step. Default: from OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES. */
  sender?: Options["sender"];
  /** The relay's namespace, which only selects the causes in `headers`. Default: SPEX_NAMESPACE, or "default". */
  namespace?: string;
}

/** What Spex says about a step. */
export interface Verdict {
  /** A step is "pending" while it waits for its causes, and "unchecked" if Spex can neither pass nor forbid it. */
  conformance: "ok" | "new" | "pending" | "unclear" | "forbidden" | "unchecked";
  /** Why the step is not "ok". */
  explanation: string;
  /** The state after the step. */
  state: string;
  /** Whether a late step may still withdraw "forbidden". */
  revisable: boolean;
  /** The rules that could not be checked at this step. */
  uncheckedRules: string[];
}

/** A step has not reached Spex, or was refused. */
export class SpexError extends Error {
  override readonly name = "SpexError";

  /** @param reason A reason of the API, or "DROPPED", "DROPPED_FIELD", "DIRECTORY" or "TIMEOUT". */
  constructor(
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}
