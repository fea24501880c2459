// Requests to the job API, with their retries and errors.
import { toBytes, toText } from "../codec/wire.js";
import { HoldfastError } from "../errors.js";
import { performance, randomUUID } from "../runtime/globals.js";
import { INLINE_RESULTS } from "./downloads.js";
import { extraTime } from "./flow.js";
import { abortable, pause, type Reply, type Transport } from "./transport.js";

/** How long a request is repeated without an answer, unless the client has a `requestTimeout`. */
export const RETRY_TIME = 15_000;

/** A larger request waits its turn with the enqueues. */
const BULK_SIZE = 4096;

/** The requests whose repeat would fail or take effect again, unless the server recognizes it by its ID. */
const NEED_AN_ID = ["SIGNAL", "RUN"];

export interface ApiError {
  err_code: number;
  description: string;
  reason?: string;
}

/** The reply to DECLARE. */
export interface Declared {
  created?: boolean;
  queue_created?: string;
  subjects?: string[];
  tenant_token?: number;
  consumer: string;
  ack_wait: number;
  max_batch?: number;
  max_expires?: number;
  max_attempts?: number;
  history?: boolean;
  failure_tasks?: Record<string, FailureTask>;
}

export interface FailureTask {
  task: string;
  headers?: Record<string, string>;
}

/** Reports whether an error comes from a leader change or overload. */
export const isTransient = (error: ApiError) => [10008, 10023, 10167].includes(error.err_code);

/** The run that a child names as its parent has ended. */
export class ParentLost extends HoldfastError {}

/** The server runs one redrive per queue at a time, and has rejected a second one. */
export class RedriveRunning extends HoldfastError {}

/** The ask takes no answer. */
export class AskClosed extends HoldfastError {}

export function toError(error: ApiError, queue: string): HoldfastError {
  const { err_code: code, description, reason } = error;
  if (code === 10037) {
    if (reason === "unique_not_held" || reason === "queue_replaced")
      return new HoldfastError("unknown_job", `queue ${queue}: ${description}`);
    const hint = `a finished job and its result are kept only in the queue's history ("holdfast queue edit ${queue} --history")`;
    return new HoldfastError("unknown_job", `queue ${queue}: ${description}; ${hint}`);
  }
  if (reason === "closed") return new AskClosed("rejected", `queue ${queue}: ${description}`);
  if (reason === "tenant_required" || reason === "all_tenants_required") return new HoldfastError("invalid", description);
  if (reason === "tenant_full") return new HoldfastError("rejected", `queue ${queue}: ${description}`, { tenantFull: true });
  if (reason === "id_taken") return new HoldfastError("rejected", `queue ${queue}: ${description}`, { idTaken: true });
  if (code === 10059) {
    if (reason === "queue_case") return new HoldfastError("no_queue", description);
    const remedy = `check the name, which is case-sensitive, or run "holdfast queue add ${queue}"`;
    return new HoldfastError("no_queue", `there is no queue ${queue}; ${remedy}`);
  }
  if (reason === "feature_level") return new HoldfastError("too_old", description);
  if (reason === "unsupported") return new HoldfastError("too_old", `${description}; upgrade every node`);
  if (description.includes("another redrive of")) return new RedriveRunning("rejected", `queue ${queue}: ${description}`);
  return new (reason === "lease_lost" ? ParentLost : HoldfastError)("rejected", `queue ${queue}: ${description}`);
}

export function parseReply<Body>(
  data: Uint8Array,
  subject: string,
  parse: (text: string) => unknown = JSON.parse,
): Body & { error?: ApiError } {
  try {
    return { ...(parse(toText(data)) as Body & { error?: ApiError }) };
  } catch {
    throw new HoldfastError("no_queue", `${subject} was answered by a subscriber that is not Holdfast`);
  }
}

/** Paces the tries of one request. */
export class Retry {
  /** A try was written to a connection. */
  sent = false;
  #tries = 0;

  constructor(
    /** How long the request may go without progress. */
    readonly patience: number,
    public deadline = performance.now() + patience,
  ) {}

  /** How long the next try may take in all. */
  get limit(): number {
    return Math.max(this.deadline - performance.now(), 250);
  }

  /** How long the next try waits for its reply. */
  get timeout(): number {
    return Math.min(2000 + 500 * this.#tries, 4000, this.patience / 2, this.limit);
  }

  /** Gives a large request the time for one slow answer. */
  allowFor(data: Uint8Array): void {
    if (!this.sent) this.deadline += extraTime(data);
  }

  /** Moves the deadline by the time that the first try has spent on a slow link. Repeats are no progress. */
  record({ failure, transit = 0 }: Reply): void {
    if (!this.sent) this.deadline += transit;
    this.sent ||= failure !== "offline";
  }

  /** Waits before the next try, and reports whether there is time for one. */
  async again(): Promise<boolean> {
    const backoff = Math.min(25 * 2 ** this.#tries++, 500) * (0.5 + Math.random());
    await pause(Math.max(Math.min(backoff, this.deadline - performance.now()), 0));
    return performance.now() < this.deadline;
  }
}

/** Ties a job's sequence number to its queue. Replies to INFO have these fields. */
export interface Origin {
  seq: number;
  queue_id?: string | undefined;
}

export interface CallOptions {
  /** Makes any other queue of the same name reject the request. */
  origin?: Origin | undefined;
  /** How long the server may hold the request. */
  wait?: number;
  /** Asks INFO for a result of any size. */
  withResult?: boolean;
  /** The job whose handler waits. The server rejects a wait for a job that needs the caller's slot. */
  caller?: number | undefined;
  signal?: AbortSignal | undefined;
  patience?: number;
  deadline?: number;
  /** Replaces `JSON.parse`, for a reply that has users' values. */
  parse?: (text: string) => unknown;
}

/** Sends `$JS.API.JOB.<verb>.<queue>` until it is answered. */
export async function call<Body>(
  transport: Transport,
  verb: string,
  queue: string,
  body: object,
  { wait = 0, signal, patience = RETRY_TIME, deadline, parse, origin, withResult, caller }: CallOptions = {},
): Promise<Body> {
  const subject = `$JS.API.${verb === "REDRIVE" ? "STREAM" : "JOB"}.${verb}.${queue}`;
  const data = toBytes(JSON.stringify(body));
  const retry = new Retry(patience, deadline);
  retry.allowFor(data);
  const bulk = data.length > BULK_SIZE;
  const headers: Record<string, string> = verb === "INFO" && !withResult ? { ...INLINE_RESULTS } : {};
  if (NEED_AN_ID.includes(verb)) headers["X-Holdfast-Request-Id"] = randomUUID();
  if (origin?.queue_id) headers["X-Holdfast-Origin"] = `${origin.queue_id} ${origin.seq}`;
  if (caller) headers["X-Holdfast-Caller"] = String(caller);
  const extra = Object.keys(headers).length > 0 && { headers };
  let detail: string;
  do {
    const reply = await transport.request(
      { subject, data, ...extra, bulk, timeout: wait + retry.timeout, limit: wait + retry.limit },
      signal,
    );
    retry.record(reply);
    if (reply.failure === "too_large") throw new HoldfastError("rejected", `queue ${queue}: ${reply.detail}`);
    if (reply.failure) {
      detail = reply.detail;
      continue;
    }
    const answer = parseReply<Body>(reply.data, subject, parse);
    if (!answer.error) return answer;
    if (!isTransient(answer.error)) throw toError(answer.error, queue);
    detail = answer.error.description;
  } while (await abortable(retry.again(), signal));
  const effect = retry.sent ? "it may have taken effect" : "it was not sent";
  const message = `no answer to ${subject} for ${patience / 1000} s (${detail}); ${effect}`;
  throw new HoldfastError("unconfirmed", message, { cause: detail, notStored: !retry.sent });
}
