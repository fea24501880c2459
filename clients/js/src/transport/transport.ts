import type { Msg, MsgHdrs, NatsConnection } from "@nats-io/nats-core";
import { checkToken, type Headers, toBytes, toText } from "../codec/wire.js";
import { closed, HoldfastError, messageOf } from "../errors.js";
import { timers } from "../runtime/globals.js";
import { extraTime, FIRST_MESSAGE_SIZE, Flow } from "./flow.js";

export interface Request {
  subject: string;
  data: Uint8Array;
  headers?: Headers;
  /** How long it waits for its reply, once it has reached the server. */
  timeout: number;
  /** How long it may take in all, without the time in which a slow link makes progress. */
  limit?: number;
  /** It waits its turn, so that the bytes in flight stay bounded. */
  bulk?: boolean;
}

/** After `offline` and `too_large`, nothing was sent. An `ignored` request has reached a server that still responds. */
export type Reply = (
  | { failure?: undefined; data: Uint8Array; coalesced: boolean }
  | { failure: "offline" | "no_responders" | "no_reply" | "ignored"; detail: string }
  | { failure: "too_large"; detail: string; limit: number }
) & {
  /** How long the request was on its way while the link made progress. */
  transit?: number;
};

/** The sizes for the next coalesced message, as far as they are known. */
export interface Sizes {
  /** The size that suits the speed of the link. */
  readonly messageSize?: number | undefined;
  readonly maxPayload?: number | undefined;
}

/** Sends single requests. It throws only errors that a retry cannot cure. */
export interface Transport extends Sizes {
  request(request: Request, signal?: AbortSignal): Promise<Reply>;
  /** Returns what keeps it from working, if anything. */
  problem(): Promise<string | undefined>;
  close(): Promise<void>;
}

export const pause = (millis: number) => new Promise<void>((resolve) => timers.setTimeout(resolve, millis));

/** Returns the value of `promise`, or `undefined` once the time is up. */
export function within<T>(millis: number, promise: Promise<T>): Promise<T | undefined> {
  let timer: ReturnType<typeof setTimeout>;
  const expired = new Promise<undefined>((resolve) => (timer = setTimeout(resolve, millis, undefined)));
  return Promise.race([promise, expired]).finally(() => clearTimeout(timer));
}

/** Returns the value of `promise`, or throws the reason of `signal` if that is aborted first. */
export function abortable<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (!signal) return promise;
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason as Error);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    void promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** Converts a permission violation of nats.js. It compares names, because the application may have its own nats.js. */
export function denial(error: unknown): HoldfastError | undefined {
  const { name, operation, subject = "" } = (error ?? {}) as { name?: string; operation?: string; subject?: string };
  if (name !== "PermissionViolationError") return undefined;
  const remedy =
    operation === "publish"
      ? `publish to ${subject.replace(/^(\$JS\.ACK\..*)\.many$/, "$1.>")}`
      : `subscribe to ${subject.replace(/\.[^.]+\.\*$/, ".>")}, or set inboxPrefix to an inbox that it may use`;
  return new HoldfastError("permission", `permission denied for ${subject}: allow this NATS user to ${remedy}`);
}

const API = "$JS.API.";

/** Reads a variable as a node does, without the white space and quotes around its value. Edge runtimes may lack `process`. */
export function natsVariable(name: string): string | undefined {
  const text = globalThis.process?.env?.[name]?.trim();
  return text?.replace(/^(["'])(.*)\1$/s, "$2").trim() || undefined;
}

/** Returns the end of an error that such a variable may have caused. */
export const variableHint = (name: string) => `; ${name} is set, so unset it if it is meant for another program`;

/** Returns the prefix of the JetStream API, for the domain of the option or the environment. */
export function apiPrefix(option: string | undefined): string {
  const domain = option ?? natsVariable("NATS_JS_DOMAIN");
  return domain ? `$JS.${checkToken("the JetStream domain", domain)}.API.` : API;
}

export const inDomain = (subject: string, api: string) =>
  subject.startsWith(API) ? api + subject.slice(API.length) : subject;

/** Reports whether the server had no space for a request, or for one of its jobs. */
const isOverloaded = ({ headers, data }: Msg) => headers?.code === 429 || toText(data).includes('"code":429,');

export async function send(nc: NatsConnection, newHeaders: () => MsgHdrs, request: Request, api: string): Promise<Reply> {
  const { subject, data, timeout } = request;
  const headers = request.headers && newHeaders();
  let lines = headers ? "NATS/1.0\r\n\r\n" : "";
  for (const [name, value] of Object.entries(request.headers ?? {})) {
    headers?.set(name, value);
    lines += `${name}: ${value}\r\n`;
  }
  const limit = nc.info?.max_payload ?? Infinity;
  const size = data.length + (data.length + 3 * lines.length > limit ? toBytes(lines).length : 0);
  if (size > limit)
    return { failure: "too_large", detail: `${size} bytes exceed the server's max_payload of ${limit}`, limit };
  try {
    const reply = await nc.request(inDomain(subject, api), data, { timeout, headers });
    if (extraTime(data) > 0 && isOverloaded(reply)) await pause((Math.random() * extraTime(data)) / 2);
    if (reply.headers?.hasError) return { failure: "no_reply", detail: `the server replied ${reply.headers.status}` };
    return { data: reply.data, coalesced: reply.headers?.has("Holdfast-Jobs") ?? false };
  } catch (error) {
    const cause = ((error as Error).cause ?? error) as Error;
    const fatal = denial(cause);
    if (fatal) throw fatal;
    if (cause.name !== "NoResponders") return { failure: "no_reply", detail: messageOf(cause) };
    const hint = api === `$JS.${natsVariable("NATS_JS_DOMAIN")}.API.` ? variableHint("NATS_JS_DOMAIN") : "";
    return { failure: "no_responders", detail: messageOf(cause) + hint };
  }
}

/** The transport on a connection that belongs to the application. */
export class SuppliedTransport implements Transport {
  #newHeaders: (() => MsgHdrs) | undefined;
  #flow: Flow | undefined;
  #closed = false;

  constructor(
    private readonly nc: NatsConnection,
    private readonly jsDomain: string | undefined,
  ) {}

  get messageSize(): number {
    return this.#flow?.messageSize ?? FIRST_MESSAGE_SIZE;
  }

  get maxPayload(): number | undefined {
    return this.nc.info?.max_payload;
  }

  async request(request: Request, signal?: AbortSignal): Promise<Reply> {
    // Loaded only here, because nats.js cannot be loaded from every kind of bundle. With import(), esbuild would
    // initialize the application's own nats.js lazily, and leave a part of it out.
    // eslint-disable-next-line @typescript-eslint/no-require-imports
    this.#newHeaders ??= (require("@nats-io/nats-core") as { headers: () => MsgHdrs }).headers;
    if (this.#closed) throw closed();
    if (this.nc.isClosed() || this.nc.isDraining())
      throw new HoldfastError("closed", "the NATS connection of the Holdfast client is closed");
    // nats.js has no server info while it dials, and would buffer the request.
    if (!this.nc.info) return { failure: "offline", detail: "the connection is down" };
    return abortable((this.#flow ??= this.#newFlow(this.#newHeaders)).request(request), signal);
  }

  #newFlow(newHeaders: () => MsgHdrs): Flow {
    const { nc } = this;
    const api = apiPrefix(this.jsDomain);
    return new Flow({
      send: (request) => send(nc, newHeaders, request, api),
      ping: () => nc.rtt(),
      bytesReceived: () => nc.stats().inBytes,
      patience: () => 2000,
      // Only the application may replace its connection.
      dead: () => {
        this.#flow?.close("the connection does not respond");
        this.#flow = undefined;
      },
    });
  }

  async problem(): Promise<string | undefined> {
    const rtt = await within(2000, this.nc.rtt()).catch(() => undefined);
    return rtt === undefined ? "the server does not answer" : undefined;
  }

  close(): Promise<void> {
    this.#closed = true;
    return Promise.resolve();
  }
}
