import type { Duration } from "./runtime/duration.js";

export type ErrorCode =
  | "invalid"
  | "rejected"
  | "unconfirmed"
  | "no_queue"
  | "permission"
  | "too_old"
  | "dead"
  | "cancelled"
  | "result_lost"
  | "unknown_job"
  | "timeout"
  | "lease_lost"
  | "closed";

/** Makes `instanceof` also accept the errors of other copies of this package, which bundlers and npm create. */
function matchAcrossCopies(type: { prototype: Error }, name: string): void {
  const brand = Symbol.for(`holdfast.${name}`);
  Object.defineProperty(type.prototype, brand, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, error: unknown) {
      // Subclasses inherit this function, and keep the usual meaning.
      return this === type ? brand in Object(error) : Function.prototype[Symbol.hasInstance].call(this, error);
    },
  });
}

/** An error of this library. */
export class HoldfastError extends Error {
  override name = "HoldfastError";

  /**
   * - `invalid`: an argument or option is wrong. Nothing was sent.
   * - `rejected`: the server rejected the request. Repeating it does not help, unless `tenantFull`.
   * - `unconfirmed`: there was no answer within `requestTimeout`. The request may have taken effect, unless `notStored`.
   * - `no_queue`: no job queue takes the subject. If the user may not declare queues, the queue may only be unavailable.
   * - `permission`: the server denied the user or a subject.
   * - `too_old`: the server must be upgraded.
   * - `dead`, `cancelled`: the job ended without a result; see {@link JobFailedError}.
   * - `result_lost`: the job or step has succeeded, but its value was not stored; see {@link ResultLostError}.
   * - `unknown_job`: the job does not exist, or its record is gone.
   * - `timeout`: a run, or a wait for a result, exceeded its time.
   * - `lease_lost`: the job may be running on another worker.
   * - `closed`: the client or worker has shut down.
   */
  readonly code: ErrorCode;
  /** The request never reached a queue, so it has certainly stored nothing, and repeating it cannot duplicate a job. */
  declare readonly notStored?: true;
  /** The job was `rejected` because its tenant has as many stored jobs as it may. It can succeed once some have ended. */
  declare readonly tenantFull?: true;
  /** The job was `rejected` because its ID belongs to a job of another task. A handler or step that throws this is not retried. */
  declare readonly idTaken?: true;

  constructor(
    code: ErrorCode,
    message: string,
    options?: { cause?: unknown; notStored?: boolean; tenantFull?: boolean; idTaken?: boolean },
  ) {
    super(message, options);
    this.code = code;
    if (options?.notStored) this.notStored = true;
    if (options?.tenantFull) this.tenantFull = true;
    if (options?.idTaken) this.idTaken = true;
  }
}

/** A job whose result was requested is dead or was cancelled. */
export class JobFailedError extends HoldfastError {
  override name = "JobFailedError";
  declare readonly code: "dead" | "cancelled";
  readonly seq: number;
  /** Why it ended, such as `nak` (no attempts left), `term` (a permanent error), `timeout` or `dependency`. */
  readonly reason: string | undefined;
  /** The error of its last attempt, with the stack. */
  readonly lastError: string | undefined;
  /** That error's own properties, as in {@link StepFailedError.fields}. */
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(
    code: "dead" | "cancelled",
    job: { seq: number; reason?: string; lastError?: string; fields?: Record<string, unknown> },
  ) {
    const state = code === "dead" ? "is dead" : "was cancelled";
    const reason = job.reason ? ` (${job.reason})` : "";
    super(code, `job ${job.seq} ${state}${reason}${job.lastError ? `: ${job.lastError.split("\n", 1)[0]}` : ""}`);
    this.seq = job.seq;
    this.reason = job.reason;
    this.lastError = job.lastError;
    this.fields = job.fields ?? {};
  }
}

/**
 * A job or a step has succeeded, but its value was not stored, because that is too large or not JSON. If this error ends a
 * handler, that job becomes a dead letter. Its failure task does not run, because it would undo finished work.
 */
export class ResultLostError extends HoldfastError {
  override name = "ResultLostError";
  declare readonly code: "result_lost";

  constructor(message: string) {
    super("result_lost", message);
  }
}

/** Throw this from a handler to make the job a dead letter without further attempts. */
export class PermanentError extends Error {
  override name = "PermanentError";
}

/** Makes another library's error count as a `PermanentError`, and keeps its type for the application's `catch`. */
export function markPermanent(error: Error): void {
  Object.defineProperty(error, Symbol.for("holdfast.PermanentError"), { value: true });
}

// The keys of a `RetryError`'s options. A name could collide with a member of a subclass.
const HOLD = Symbol.for("holdfast.hold");
const USES_ATTEMPT = Symbol.for("holdfast.usesAttempt");

/** Throw this from a handler to fail the attempt and choose the time of the next one. */
export class RetryError extends Error {
  override name = "RetryError";
  readonly after: Duration;

  /**
   * With `hold`, no other job of this job's tenant or queue starts until then, for at most an hour.
   * `"limit"` holds the jobs that share its allowance under a `Queue.limit`, or its tenant if its task has no limit.
   * `after` may then also be a date, or the value of the header `Retry-After`. If it is missing or not in the future, the hold lasts 1 s.
   *
   * A hold uses no attempt, and in a step no try. The job or step fails for good once it has been held for three days, and at
   * least as often as it has attempts. With `usesAttempt: true`, each hold is an attempt instead.
   */
  constructor(
    message: string,
    options: {
      after?: number | string | Date | null | undefined;
      cause?: unknown;
      hold: "tenant" | "limit" | "queue";
      usesAttempt?: true | undefined;
    },
  );
  constructor(
    message: string,
    options: { after: Duration; cause?: unknown; hold?: "tenant" | "limit" | "queue" | undefined },
  );
  // A subclass may pass on its own options, in which `hold` means something else.
  constructor(message: string, options: { after: Duration; cause?: unknown });
  constructor(message: string, options: { after?: unknown; cause?: unknown; hold?: unknown; usesAttempt?: unknown }) {
    super(message, options);
    const { after, hold } = options;
    if (options.usesAttempt === false)
      throw invalid("usesAttempt can only be true; remove it, or call job.snooze to retry without a bound");
    this.after = (hold && after instanceof Date ? holdUntil(after.getTime()) : after) as Duration;
    if (hold !== undefined) Object.defineProperty(this, HOLD, { value: hold });
    if (options.usesAttempt === true) Object.defineProperty(this, USES_ATTEMPT, { value: true });
  }
}

/** Returns the scope of the hold that an error asks for, if any. It may be invalid. */
export const holdOf = (error: unknown): unknown => (error instanceof RetryError && HOLD in error ? error[HOLD] : undefined);

export const hasHold = (error: unknown): error is RetryError => holdOf(error) !== undefined;

export const isHoldScope = (scope: unknown) => scope === "tenant" || scope === "limit" || scope === "queue";

/** Whether an error is a hold that uses no attempt. */
export const isHeld = (error: unknown): boolean => hasHold(error) && isHoldScope(holdOf(error)) && !(USES_ATTEMPT in error);

/** A workflow's step, or a child of its map, has failed for good. Every run gets the same error. Unless caught, it kills the job. */
export class StepFailedError extends Error {
  override name = "StepFailedError";
  /** The name of the step or map. */
  readonly step: string;
  /** A child's `JobFailedError`, or an `Error` with the `name` of the original error's type, and its `message`. */
  declare readonly cause: Error;
  /** The original error's own properties, such as `code`, as far as they are JSON, safe to store and fit into 3 KiB. */
  readonly fields: Readonly<Record<string, unknown>>;

  constructor(step: string, cause: Error, fields?: Record<string, unknown>) {
    super(`step "${step}" failed: ${cause.name}: ${cause.message}`, { cause });
    this.step = step;
    this.fields = fields ?? {};
  }
}

for (const [name, type] of Object.entries({
  HoldfastError,
  JobFailedError,
  PermanentError,
  ResultLostError,
  RetryError,
  StepFailedError,
})) {
  matchAcrossCopies(type, name);
}

/** Unwinds middleware, and the handler of a plain task. */
export class Suspension extends Error {
  override name = "Suspension";
  override message = "the job is suspended, and continues in a later run";
}

/** Returns the `step` of each `StepFailedError` that is or has caused an error. `Promise.any` throws a list of causes. */
export function failedSteps(error: unknown, depth = 0): string[] {
  if (error instanceof StepFailedError) return [error.step];
  if (!(error instanceof Error) || depth === 10) return [];
  const causes: unknown[] = error instanceof AggregateError ? error.errors : [error.cause];
  return causes.flatMap((cause) => failedSteps(cause, depth + 1));
}

export const hasFailedStep = (error: unknown): boolean => failedSteps(error).length > 0;

export const isIdTaken = (error: unknown): boolean => error instanceof HoldfastError && error.idTaken === true;

/** Reports whether an error ends the attempts of a job, or the tries of a step. */
export const isPermanent = (error: unknown): boolean =>
  error instanceof PermanentError || error instanceof ResultLostError || isIdTaken(error) || hasFailedStep(error);

/** Whether an error or one of its causes is a `ResultLostError`. A step's saved error keeps only that name. */
export function followsLostResult(error: unknown, depth = 0): boolean {
  if (!(error instanceof Error) || depth === 10) return false;
  const causes: unknown[] = error instanceof AggregateError ? error.errors : [error.cause];
  return error.name === "ResultLostError" || causes.some((cause) => followsLostResult(cause, depth + 1));
}

/** Runs `convert`, whose error another attempt would only repeat. */
export function orPermanent<T>(convert: () => T, prefix = ""): T {
  try {
    return convert();
  } catch (error) {
    throw error instanceof ResultLostError ? error : new PermanentError(prefix + messageOf(error));
  }
}

export const invalid = (message: string, cause?: unknown) =>
  new HoldfastError("invalid", message, cause === undefined ? undefined : { cause });

/** Converts an error that has kept a job from being sent. */
export function unsent(error: unknown, queue: string): unknown {
  if (!(error instanceof HoldfastError) || (error.code !== "unconfirmed" && error.code !== "permission")) return error;
  const cause = typeof error.cause === "string" ? error.cause : error.message;
  return new HoldfastError(error.code, `queue ${queue}: the job was not stored: ${cause}`, { notStored: true });
}

export const closed = () => new HoldfastError("closed", "the Holdfast client is closed");

export const hasCode = (error: unknown, code: ErrorCode) => error instanceof HoldfastError && error.code === code;

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : summarize(error).message);

const UNPRINTABLE = "a value that cannot be printed was thrown";

/** Returns the type and message of anything that was thrown. It never throws. */
export function summarize(thrown: unknown): { type: string; message: string } {
  try {
    const error = thrown as Partial<Error> | null | undefined;
    if (typeof error?.message !== "string") {
      const text: unknown = typeof thrown === "object" ? JSON.stringify(thrown) : thrown;
      return { type: "Error", message: String(text) };
    }
    return { type: error.name && error.name !== "Error" ? error.name : error.constructor.name, message: error.message };
  } catch {
    return { type: "Error", message: UNPRINTABLE };
  }
}

/** Formats anything that was thrown as its type, message, stack and causes. It never throws. */
export function describe(thrown: unknown, mask = (text: string) => text, depth = 0): string {
  try {
    const { type, message } = summarize(thrown);
    const error = (thrown ?? {}) as Partial<Error>;
    const frames = (error.stack ?? "").split("\n").filter((line) => /^\s+at /.test(line));
    const cause = error.cause === undefined || depth === 3 ? [] : [`Caused by ${describe(error.cause, mask, depth + 1)}`];
    return [`${type}: ${mask(message).slice(0, 4096)}`, ...frames.map(mask), ...cause].join("\n");
  } catch {
    return `Error: ${UNPRINTABLE}`;
  }
}

/** Returns the delay of a hold that ends at a time. A time that has just passed is no reason to back off. */
export function holdUntil(time: number): number {
  const left = time - Date.now();
  return left <= 0 && left > -60_000 ? 1000 : left;
}
