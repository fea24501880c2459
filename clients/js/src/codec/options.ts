import { invalid } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import type { Warn } from "../runtime/log.js";
import { type Labels, labelsHeader } from "./labels.js";
import { type Headers, toBase64 } from "./wire.js";

/** The defaults for the jobs of a task. Each enqueue can override them. */
export interface TaskOptions {
  /** Higher priorities always run first. The names stand for 1, 4 (the default), 7 and 9, on a scale from 0 to 9. */
  priority?: "low" | "normal" | "high" | "urgent" | number | undefined;
  /** The job runs no earlier than this long from now, or at once if it is negative. With `"forever"` it waits for `runNow`. */
  delay?: Duration | "forever" | undefined;
  /** Jobs with the same key and tenant run one at a time, in order. */
  key?: string | undefined;
  /** While a job of this task with this name is waiting or running, another one is a duplicate and is not stored. */
  unique?: string | undefined;
  /** The job replaces a waiting one with this `name`, and runs after `delay`, or `maxWait` after the first of them. */
  debounce?: { name: string; delay: Duration; maxWait?: Duration | undefined } | undefined;
  /** Workers are shared fairly between tenants. */
  tenant?: string | undefined;
  /** Up to four names with values, by which `Queue.jobs`, `cancel` and limits find the job. They add to the task's own. */
  labels?: Labels | undefined;
  /** After this many failed attempts the job is a dead letter. By default the queue decides. */
  maxAttempts?: number | undefined;
  /** The wait before the first retry. It doubles with each attempt, up to `max`. */
  backoff?: Duration | { base: Duration; max: Duration } | undefined;
  /** The longest time for one run. The default is one hour. */
  timeout?: Duration | undefined;
  /** The job is cancelled if it has not ended this long after its enqueue. */
  ttl?: Duration | undefined;
  /** Headers of your own, which the handler finds in `job.headers`. */
  headers?: Record<string, string> | undefined;
}

/** The options of one job. */
export interface EnqueueOptions extends TaskOptions {
  /** A name to find the job by. Until the history's age has passed after its end, another one with this ID is a duplicate, or an error if it has another task. */
  id?: string | undefined;
  /** Allows the `id` of a job that is dead or was cancelled. */
  reuseId?: boolean | undefined;
  /**
   * A message for `job.receiveAll`. The job with the name `unique` gets it, and is stored first if there is none.
   * `id` then names the message instead of the job, and a repeat within a day is a duplicate.
   */
  message?: { topic: string; value: unknown } | undefined;
  /** The job runs no earlier than this. */
  at?: Date | undefined;
  /** The batches that the job joins. */
  batches?: readonly string[] | undefined;
  /** The job waits until all members of these batches have ended. */
  after?: readonly string[] | undefined;
  /** The job runs even if a member that it waits for has failed. By default it then dies. */
  runOnFailure?: boolean | undefined;
}

/** How a workflow's step is retried. By default it follows the job's `maxAttempts` and `backoff`. */
export interface StepOptions extends Pick<TaskOptions, "backoff"> {
  /** After this many failed tries the step throws a `StepFailedError`. */
  attempts?: number | undefined;
  /** The longest time for one try. The try then fails, and the `job.abortSignal` that its function has read is aborted. */
  timeout?: Duration | undefined;
}

/** The events that end a wait. */
export interface WaitOptions {
  signals?: readonly string[] | undefined;
  topics?: readonly string[] | undefined;
  timeout?: Duration | undefined;
}

const UNITS: Record<string, number> = { ns: 1e-6, us: 1e-3, µs: 1e-3, μs: 1e-3, ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
const SPAN = /(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h|d)/g;
const PRIORITIES: Record<string, number> = { low: 1, normal: 4, high: 7, urgent: 9 };

const LONG_UNIT = / |(s)ec(?:ond)?s?|(m)in(?:ute)?s?|(h)ours?|(d)ays?/g;
/** The server's durations are 63 bits of nanoseconds. */
const MAX_MILLIS = 2 ** 63 / 1e6;

/** Reads the server's grammar of durations. It returns NaN for any other text. */
export function parseDuration(text: string, warn?: Warn): number {
  const compact = text.toLowerCase().replace(LONG_UNIT, "$1$2$3$4").replace(/^\+/, "");
  const bare = /^[\d.]+$/.test(compact);
  const spans = bare ? `${compact}s` : compact;
  if (spans === "" || spans.replace(SPAN, "") !== "" || /[\d.] +[\d.]/.test(text)) return NaN;
  const millis = [...spans.matchAll(SPAN)].reduce((sum, [, count, unit]) => sum + Number(count) * UNITS[unit!]!, 0);
  if (bare && millis > 0) {
    warn?.(
      `the duration "${text}" is read as seconds, although a number is milliseconds; write ${compact}s or ${compact}ms`,
    );
  }
  return millis < MAX_MILLIS ? millis : NaN;
}

/** Whether a text could mean minutes or months. Only the headers of a stored job may have such a duration. */
export const isAmbiguous = (text: string): boolean => /^[ +]*[\d.]+ *M *$/.test(text);

export function toMillis(duration: number | string, what: string, warn?: Warn): number {
  if (typeof duration === "string" && isAmbiguous(duration)) {
    throw invalid(`${what} "${duration}" is ambiguous: write m for minutes, or give days such as "30d" for months`);
  }
  const millis = typeof duration === "string" ? parseDuration(duration, warn) : duration;
  if (millis >= 0 && Number.isFinite(millis)) return Math.ceil(millis);
  throw invalid(`${what} must be milliseconds or a duration such as "90s", "2h" or "3d", not ${String(duration)}`);
}

/** Reads how long something is kept. A number of less than an hour probably counts days, hours or seconds. */
export function toRetention(duration: number | string, what: string): number {
  const millis = toMillis(duration, what);
  if (millis < 3_600_000 && !Number.isNaN(Number(duration))) {
    throw invalid(`${what} has no unit: write "${duration}d" for days, or "${duration}s" for seconds`);
  }
  return millis;
}

/** Returns 0 for a negative delay, which results from subtracting the current time from one that has just passed. */
export const orNow = (delay: Duration): Duration => (typeof delay === "number" && delay < 0 ? 0 : delay);

/** Formats a duration for the server. */
export function toSpan(duration: Duration, what: string, warn: Warn): string {
  const millis = toMillis(duration, what, warn);
  return millis % 1000 === 0 ? `${millis / 1000}s` : `${millis}ms`;
}

function batchList(header: string, names: readonly string[]): Headers {
  if (!Array.isArray(names) || names.some((name: string) => !/^[^\s,]+$/.test(name))) {
    throw invalid(`batches must be a list of names without commas or spaces, not ${JSON.stringify(names)}`);
  }
  return names.length > 0 ? { [header]: names.join(",") } : {};
}

type Encode = (value: unknown, what: string) => string;
type ToHeaders<Value> = (value: Value, warn: Warn, others: Headers, encode?: Encode) => Headers;

const HEADERS: { [Name in keyof EnqueueOptions]-?: ToHeaders<NonNullable<EnqueueOptions[Name]>> } = {
  id: (id) => ({ "Holdfast-Id": id }),
  reuseId: (reuse): Headers => (reuse ? { "Holdfast-Reuse-Id": "true" } : {}),
  key: (key) => ({ "Holdfast-Key": key }),
  unique: (name) => ({ "Holdfast-Unique": name }),
  tenant: (tenant) => ({ "Holdfast-Tenant": tenant }),
  labels: (labels, _, others) => labelsHeader(labels, others),
  maxAttempts: (count) => ({ "Holdfast-Max-Attempts": String(count) }),
  timeout: (timeout, warn) => ({ "Holdfast-Timeout": toSpan(timeout, "timeout", warn) }),
  ttl: (ttl, warn) => ({ "Nats-TTL": toSpan(ttl, "ttl", warn) }),
  delay: (delay, warn) => ({ "Holdfast-Delay": delay === "forever" ? delay : toSpan(orNow(delay), "delay", warn) }),
  batches: (names) => batchList("Holdfast-Batch", names),
  after: (names) => batchList("Holdfast-After", names),
  runOnFailure: (run): Headers => (run ? { "Holdfast-On-Failure": "run" } : {}),
  headers: (headers) => headers,
  at(at) {
    if (typeof at.getTime !== "function" || Number.isNaN(at.getTime())) throw invalid("at must be a valid Date");
    return { "Holdfast-Deliver-At": at.toISOString() };
  },
  priority(priority) {
    const level = typeof priority === "number" ? priority : PRIORITIES[priority];
    if (typeof level !== "number") throw invalid(`priority must be low, normal, high, urgent or 0 to 9, not ${priority}`);
    return { "Holdfast-Priority": String(level) };
  },
  backoff(backoff, warn) {
    if (typeof backoff === "object") checkOptions(backoff, ["base", "max"]);
    const spans = typeof backoff === "object" ? [backoff.base, backoff.max] : [backoff];
    return { "Holdfast-Backoff": spans.map((span) => toSpan(span, "backoff", warn)).join(",") };
  },
  message(message, _warn, _others, encode) {
    if (!encode) throw invalid("message is an option of an enqueue, not of a task");
    checkOptions(message, ["topic", "value"]);
    const { topic, value = null } = message;
    if (typeof topic !== "string" || !/^\S+$/.test(topic)) throw invalid("message.topic must be a name without spaces");
    return { "Holdfast-Message": `${topic} base64:${toBase64(encode(value, `the message for topic ${topic}`))}` };
  },
  debounce(debounce, warn) {
    checkOptions(debounce, ["name", "delay", "maxWait"]);
    const { name, delay, maxWait } = debounce;
    return {
      "Holdfast-Unique": name,
      "Holdfast-Replace": "true",
      "Holdfast-Delay": toSpan(orNow(delay), "debounce.delay", warn),
      ...(maxWait !== undefined && { "Holdfast-Max-Delay": toSpan(maxWait, "debounce.maxWait", warn) }),
    };
  },
};

/** Returns the headers for a job's options, on top of those of its task. */
export function toHeaders(options: EnqueueOptions | undefined, warn: Warn, defaults?: Headers, encode?: Encode): Headers {
  const headers = { ...defaults };
  if (!options) return headers;
  if (options.debounce && (options.unique ?? options.delay ?? options.at) !== undefined) {
    throw invalid("debounce sets the unique name and the delay, so it cannot be combined with unique, delay or at");
  }
  if (options.at) delete headers["Holdfast-Delay"];
  for (const name of Object.keys(options) as (keyof EnqueueOptions)[]) {
    if (!Object.hasOwn(HEADERS, name)) throw unknownOption(name, Object.keys(HEADERS));
    const value = options[name] ?? undefined;
    if (value !== undefined) Object.assign(headers, HEADERS[name](value as never, warn, headers, encode));
  }
  return headers;
}

const unknownOption = (name: string, known: string[]) =>
  invalid(`unknown option "${name}"; ${known.length > 0 ? `use ${known.join(", ")}` : "this call has no options"}`);

/** Rejects misspelt options, which plain JavaScript would otherwise ignore. */
export function checkOptions<Options extends object>(options: Options, known: (keyof Options & string)[]): void {
  if (typeof options !== "object") throw invalid(`options must be an object with any of ${known.join(", ")}`);
  for (const name of Object.keys(options)) if (!(known as string[]).includes(name)) throw unknownOption(name, known);
}
