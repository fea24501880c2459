// Reads the delay of a RetryError. The delay of a hold usually comes from an upstream's reply, so any value must work.
import { holdOf, holdUntil, isHoldScope, type RetryError } from "../errors.js";
import type { Warn } from "../runtime/log.js";
import { isAmbiguous, orNow, parseDuration, toMillis } from "./options.js";

/** The milliseconds of a hold without a usable delay. */
export const DEFAULT_HOLD = 1000;
/** The milliseconds for which a job or a step may be held. */
export const MAX_HELD_TIME = 3 * 864e5;
const MAX_HELD_WAIT = 300_000;
const MAX_DELAY = 366 * 864e5;

/** Returns the milliseconds that a step waits after a number of holds. They are random, so that steps do not return together. */
export function heldWait(delay: number, holds: number): number {
  const shortest = longestHeldWait(delay, Math.max(holds - 1, 1));
  return shortest + Math.ceil((longestHeldWait(delay, holds) - shortest) * Math.random());
}

/** Returns the longest wait of a job or a step after a number of holds. The delay doubles, up to five minutes. */
export function longestHeldWait(delay: number, holds: number): number {
  return Math.max(delay, Math.min(delay * 2 ** Math.min(holds - 1, 20), MAX_HELD_WAIT));
}

/** Returns the milliseconds until the retry, or nothing if the usual backoff applies. */
export function delayOf(error: RetryError, warn?: Warn): number | undefined {
  if (!isHoldScope(holdOf(error))) return toMillis(orNow(error.after), "RetryError.after", warn);
  const millis = typeof error.after === "string" ? parseRetryAfter(error.after, warn) : error.after;
  return millis > 0 && Number.isFinite(millis) ? Math.min(Math.ceil(millis), MAX_DELAY) : undefined;
}

/** Reads seconds, a date or a duration. It returns NaN for any other text. */
function parseRetryAfter(text: string, warn?: Warn): number {
  if (!Number.isNaN(Number(text))) return Number(text) * 1000;
  const span = isAmbiguous(text) ? NaN : parseDuration(text, warn);
  const millis = text.includes(":") ? holdUntil(parseDate(text)) : span;
  if (Number.isNaN(millis)) warn?.("the delay of a hold is not a number, a duration or a date, so the hold lasts 1 s");
  return millis;
}

/** The dates of HTTP are in UTC, but the form of asctime names no zone, and `Date.parse` would take the local one. */
function parseDate(text: string): number {
  const date = text.trim();
  if (/\d:\d\d(\.\d+)?\s*(?![ap]m\b)([a-z]|[+-]\d)/i.test(date)) return Date.parse(date);
  return Date.parse(/\dT\d/.test(date) ? `${date}Z` : `${date} GMT`);
}
