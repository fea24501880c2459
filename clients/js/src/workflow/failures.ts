// Converts between errors and their saved form, and decides about a step's next try.
import { parse, stringify } from "../codec/json.js";
import { checkOptions, type StepOptions, toMillis } from "../codec/options.js";
import { delayOf, heldWait, MAX_HELD_TIME } from "../codec/retries.js";
import { cut, toBase64 } from "../codec/wire.js";
import { HoldfastError, isHeld, JobFailedError, RetryError, StepFailedError, summarize } from "../errors.js";
import type { Warn } from "../runtime/log.js";
import type { ErrorFields } from "./fields.js";

const MAX_MESSAGE = 4096;
/** Each further hold of a step adds a second to its shortest pause, so that three days of holds fit into a journal. */
const QUICK_HOLDS = 100;

/** Retry settings in milliseconds. With `attempts` 0 there is no limit. */
export interface Policy {
  attempts: number;
  base: number;
  max: number;
}

/** A step's own retry settings, and its tries so far. */
export interface Tries {
  policy: Partial<Policy>;
  tries: number;
  /** The tries that `tries` does not count, because their errors use no attempt. They still lengthen the backoff. */
  held: number;
}

export function toPolicy(options: StepOptions, warn: Warn): Partial<Policy> {
  checkOptions(options, ["attempts", "backoff", "timeout"]);
  const { attempts, backoff } = options;
  if (attempts !== undefined && !(Number.isInteger(attempts) && attempts > 0)) {
    throw new RangeError(`attempts must be 1 or more, not ${attempts}`);
  }
  if (typeof backoff === "object") checkOptions(backoff, ["base", "max"]);
  const spans = typeof backoff === "object" ? [backoff.base, backoff.max] : backoff === undefined ? [] : [backoff];
  const [base, max] = spans.map((span) => toMillis(span, "backoff", warn));
  return { attempts, base, max };
}

export function toTimeout({ timeout }: StepOptions, warn: Warn): number | undefined {
  const millis = timeout === undefined ? undefined : toMillis(timeout, "timeout", warn);
  if (millis === 0) throw new RangeError("timeout must be more than 0; leave it out for no limit");
  return millis;
}

/** Returns the pause after a failed try, or nothing if that was the last one. `heldFor` is the time since its first hold. */
export function retryDelay(error: unknown, step: Tries, job: Policy, heldFor: number): number | undefined {
  const { tries, held, policy } = step;
  const { attempts = job.attempts, base = job.base, max = Math.max(job.max, policy.base ?? 0) } = policy;
  const isLast = isHeld(error) ? held >= attempts && heldFor >= MAX_HELD_TIME : tries >= attempts;
  if (attempts > 0 && isLast) return undefined;
  const own = error instanceof RetryError ? delayOf(error) : undefined;
  const pause = own ?? Math.ceil((Math.min(base * 2 ** Math.min(tries + held - 1, 60), max) * (1 + Math.random())) / 2);
  if (!isHeld(error)) return pause;
  return own === undefined ? Math.max(pause, 1000 * (held - QUICK_HOLDS)) : heldWait(own, held);
}

export function encodeError(error: unknown, fields: ErrorFields): string {
  const { type, message } = summarize(error);
  return stringify({ type, message: cut(fields.mask(message), MAX_MESSAGE), fields: fields.of(error, type) });
}

/** Returns the header that passes the fields of a job's error to its parent and callers, if it has any. It never throws. */
export function fieldsHeader(error: unknown, fields: ErrorFields): string {
  try {
    const relayed = error instanceof StepFailedError || error instanceof JobFailedError;
    if (!relayed && error instanceof HoldfastError) return "";
    const { type } = summarize(error);
    const stored = relayed ? fields.relay(error.fields, type) : fields.of(error, type);
    if (error instanceof RetryError) delete stored.after;
    const json = stringify(stored);
    return json === "{}" ? "" : `X-Holdfast-Error-Fields: ${toBase64(json)}\r\n`;
  } catch {
    return "";
  }
}

export function decodeError(step: string, json: string): StepFailedError {
  const { type, message, fields } = parse(json) as { type: string; message: string; fields?: Record<string, unknown> };
  // The original stack is in the job's errors. This one would only show the library.
  return new StepFailedError(step, Object.assign(new Error(message), { name: type, stack: `${type}: ${message}` }), fields);
}
