// The server's checks of a job, for the test client. The shared suite compares the two.
import { checkLabels, type Labels, labelsHeader, labelsOf } from "../codec/labels.js";
import { isAmbiguous, parseDuration, toMillis } from "../codec/options.js";
import { encodeHeaders, fromBase64, type Headers, toBase64, toBytes } from "../codec/wire.js";
import { messageOf } from "../errors.js";

const MAX_DELAY = 366 * 86_400_000;
const MAX_JOB = 4 << 20;
const MAX_ESCAPED_JOB = 11 << 19; // with its backslashes
const BACKSLASH = 0x5c;
const MAX_HEADERS = 64_511;
export const MAX_LIST_BYTES = 1 << 20;

const fitsJob = (payload: Uint8Array) =>
  payload.length <= MAX_JOB ||
  (payload.length <= MAX_ESCAPED_JOB && payload.filter((b) => b !== BACKSLASH).length <= MAX_JOB);

type Rule = [accepts: string, test: (value: string) => boolean];

export const isName = (text: string) => text !== "" && toBytes(text).length <= 255;
const isSpan = (text: string, least = 0) =>
  !isAmbiguous(text) && parseDuration(text) >= least && parseDuration(text) <= MAX_DELAY;

const NAME: Rule = ["a name of 1 to 255 bytes", isName];
const SET_BY_LIBRARY: Rule = ["a value", Boolean];
const batches = (most: number): Rule => [
  `up to ${most} batch names of 1 to 255 bytes`,
  (names) => names.split(",").length <= most && names.split(",").every(isName),
];

function problemOf(check: () => unknown): string | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    return messageOf(error);
  }
}

/** Gives a child the labels of its parent, except for the names that it sets itself. Returns why the server would reject it. */
export function inheritLabels(headers: Headers, parent: Headers = {}): string | undefined {
  const problem = problemOf(() => Object.assign(headers, labelsHeader(labelsOf(headers), parent)));
  return problem && `with those of its parent, ${problem}`;
}

export function checkRate(rate: string): void {
  const [, count = 0, period = "0"] = /^(\d+)\/(.+)$/.exec(rate) ?? [];
  const millis = toMillis(period.replace(/^(?=[a-z])/i, "1"), "the period of a rate");
  if (+count < 1 || +count > 1e6 || millis < 1000 || millis > 86_400_000) {
    throw new Error(`invalid rate "${rate}": use count/period, such as 100/1s, with a period from 1s to 24h`);
  }
}

const RULES: Record<string, Rule> = {
  "holdfast-delay": ["a duration from 0s to 8784h", (delay) => delay === "forever" || isSpan(delay)],
  "holdfast-deliver-at": ["a time at most 366 days ahead", (at) => Date.parse(at) - Date.now() <= MAX_DELAY],
  "holdfast-max-delay": ["a duration from 0s to 8784h", isSpan],
  "holdfast-timeout": ["a duration from 1s to 8784h", (timeout) => isSpan(timeout, 1000)],
  "holdfast-backoff": [
    "a duration from 0s to 8784h, and a longest wait that is not shorter",
    (spans) => spans.split(",").every((span, _, [base]) => isSpan(span, parseDuration(base!))),
  ],
  "holdfast-priority": ["a number from 0 to 9", (priority) => /^\d$/.test(priority)],
  "holdfast-max-attempts": ["a number from 1 to 10000", (count) => /^([1-9]\d{0,3}|10000)$/.test(count)],
  "holdfast-batch": batches(4),
  "holdfast-after": batches(16),
  "holdfast-labels": [
    "a JSON object of up to four labels",
    (text) => !problemOf(() => checkLabels(JSON.parse(text) as Labels)),
  ],
  "nats-ttl": ["a duration of at least 1s", (ttl) => ttl === "never" || parseDuration(ttl) >= 1000],
};
for (const name of ["id", "key", "unique", "tenant"]) RULES[`holdfast-${name}`] = NAME;
for (const name of ["replace", "reuse-id", "on-failure", "parent", "position", "empty", "ack"]) {
  RULES[`holdfast-${name}`] = SET_BY_LIBRARY;
}

const NEEDS: Headers = { "Holdfast-Reuse-Id": "Holdfast-Id", "Holdfast-On-Failure": "Holdfast-After" };

/** The message of an enqueue. Its value is in base64. */
export interface Carried {
  topic: string;
  value: string;
  id: string | undefined;
}

/** Removes the message of an enqueue from its headers, with its ID. It returns that message, or why it is rejected. */
export function cutMessage(headers: Headers): Carried | string | undefined {
  const { "Holdfast-Message": text, "Holdfast-Id": id } = headers;
  if (text === undefined) return undefined;
  delete headers["Holdfast-Message"];
  delete headers["Holdfast-Id"];
  const [, topic = "", encoded, given = ""] = /^(\S*) (base64:)?(.*)/s.exec(text) ?? [];
  const value = encoded ? given : toBase64(given);
  const other = Object.keys(headers).find((name) =>
    /^(Holdfast-(Replace|Reuse-Id|Batch|After|Parent)|Nats-TTL)$/.test(name),
  );
  if (other) return `Holdfast-Message cannot be combined with ${other}: remove one of them`;
  if (!headers["Holdfast-Unique"])
    return "Holdfast-Message needs Holdfast-Unique, which names the job that gets the message";
  if (isName(topic) && toBytes(fromBase64(value)).length <= MAX_LIST_BYTES) return { topic, value, id };
  return "invalid Holdfast-Message: use a topic of 1 to 255 bytes, and a value of up to 1 MiB";
}

/** Returns why the server would reject a job, whatever its queue holds. */
export function checkJob(headers: Headers, payload: string): string | undefined {
  for (const [name, value] of Object.entries(headers)) {
    if (!/^(holdfast[-_.]|nats-ttl$)/i.test(name)) continue;
    const [accepts, test] = RULES[name.toLowerCase()] ?? [];
    if (!test) return `unknown header "${name}": give your own headers another prefix`;
    if (!test(value)) return `invalid ${name} "${value.slice(0, 64)}": use ${accepts}`;
    if (NEEDS[name] && !headers[NEEDS[name]]) return `${name} needs ${NEEDS[name]}: add that, or remove the header`;
  }
  const { "Holdfast-Delay": delay = "0s", "Holdfast-Deliver-At": at, "Nats-TTL": ttl = "never" } = headers;
  if (delay !== "0s" && at) return "Holdfast-Delay and Holdfast-Deliver-At cannot be combined: send only one of them";
  if ((at ? Date.parse(at) - Date.now() : parseDuration(delay)) >= parseDuration(ttl)) {
    return `the job would expire first: use a delay below its Nats-TTL of ${ttl}`;
  }
  const size = toBytes(encodeHeaders(headers)).length;
  if (size <= MAX_HEADERS && fitsJob(toBytes(payload))) return undefined;
  return `the job is too large: max_payload allows ${MAX_JOB} bytes of arguments and ${MAX_HEADERS} of headers; send a reference`;
}

const batchKey = (queue: string, headers: Headers, batch: string) =>
  JSON.stringify([queue, headers["Holdfast-Tenant"], batch]);

/** Knows which batches exist, and which of them a waiter has closed. */
export class BatchRules {
  readonly #closed = new Map<string, boolean>();

  /** Reports whether a job joins or awaits a batch that has begun. */
  isContinuedBy(queue: string, headers: Headers): boolean {
    const batches = ["Holdfast-Batch", "Holdfast-After"].flatMap((name) => headers[name]?.split(",") ?? []);
    return batches.some((batch) => this.#closed.has(batchKey(queue, headers, batch)));
  }

  /** Records the batches of a job, or returns why the server would reject it. */
  admit(queue: string, headers: Headers): string | undefined {
    const key = (batch: string) => batchKey(queue, headers, batch);
    const [joins = [], awaits = [], empty = []] = ["Batch", "After", "Empty"].map((name) =>
      headers[`Holdfast-${name}`]?.split(","),
    );
    const closed = joins.find((batch) => this.#closed.get(key(batch)) && !headers["Holdfast-Parent"]);
    if (closed) return `batch "${closed}" is closed, because a job has waited for it: use new names for each run`;
    for (const batch of awaits) {
      if (joins.includes(batch)) return `the job would wait for its own batch "${batch}": use two names`;
      if (!this.#closed.has(key(batch)) && !empty.includes(batch)) {
        return `Holdfast-After names the unknown batch "${batch}": publish its members first, in the same queue and tenant`;
      }
    }
    for (const batch of joins) if (!this.#closed.has(key(batch))) this.#closed.set(key(batch), false);
    for (const batch of awaits) this.#closed.set(key(batch), true);
    return undefined;
  }
}
