import { decodeCheckpoint } from "../codec/checkpoint.js";
import type { WireInfo } from "../codec/info.js";
import { fromJson, type Json, type Stored } from "../codec/json.js";
import type { Labels } from "../codec/labels.js";
import { checkOptions, toMillis } from "../codec/options.js";
import type { OutputPage } from "../codec/output.js";
import { decodeResult, lostResult } from "../codec/results.js";
import { fromBase64, taskOf, toBase64 } from "../codec/wire.js";
import { hasCode, HoldfastError, invalid, JobFailedError } from "../errors.js";
import { onAbort } from "../runtime/abort.js";
import { seqOfCaller } from "../runtime/caller.js";
import type { Duration } from "../runtime/duration.js";
import { randomUUID, setImmediate } from "../runtime/globals.js";
import type { Receipt } from "../transport/producer.js";
import type { RemoteQueue } from "../transport/queue.js";
import { type CallOptions, type Origin } from "../transport/requests.js";
import { type Ending, WAIT } from "../transport/waits.js";
import { History } from "../workflow/history.js";
import { follow, type FollowOptions } from "./follow.js";
import { redriveJob, type RedriveOptions } from "./redrive.js";
import { type JobRef, readRef } from "./reference.js";
import type { OutputEvent } from "./transcript.js";

/** How long a wait that has timed out asks for the job's state, to explain the timeout. */
const EXPLAIN_TIME = 250;

/** The state of a job at one moment. */
export interface JobInfo<Args = unknown, Result = unknown> {
  seq: number;
  id: string | undefined;
  task: string;
  /** `blocked` is behind another job of its key, `waiting` for other jobs, and `delayed` for a time. */
  state: "blocked" | "waiting" | "delayed" | "ready" | "running" | "done" | "dead" | "cancelled";
  /** Why it is not running, such as `time`, `key`, `signal`, `hold`, `limit`, `no_worker` or `unreadable`. */
  heldBy: string | undefined;
  /** The limit for which it waits. The `bound` is `paused`, `hold`, `max_running` or `rate`, and the last two have a `setting`. */
  limit?: { name: string; value: string; bound: string; setting?: string } | undefined;
  /** Missing if they are not JSON, or with `argsOmitted`. */
  args: Json<Args> | undefined;
  /** Set if the arguments are too large to report. Lists, and jobs that are done or cancelled, have only up to 4 KiB. */
  argsOmitted?: boolean | undefined;
  /** Missing until the job is done, or if it is not JSON. */
  result: Stored<Result> | undefined;
  /** Why the result of a job that is done was not stored. */
  resultError?: string;
  tenant: string | undefined;
  /** Missing if it has none. */
  labels?: Labels | undefined;
  key: string | undefined;
  priority: number;
  attempts: number;
  maxAttempts: number | undefined;
  /** The last ten failures, oldest first. */
  errors: { time: Date; reason: string; text: string }[];
  /** Why it is dead or was cancelled. */
  reason: string | undefined;
  progress: string | undefined;
  /** The saved steps, sleeps, waits, asks and maps. A `receive` and a `waitForAny` have the kind `signal`. */
  steps: {
    name: string;
    kind: "step" | "sleep" | "signal" | "ask" | "map";
    state?: string;
    value?: unknown;
    /** Set if the value was too large for the record of a job that has ended. */
    omitted?: boolean;
  }[];
  /** Set if that record lacks some of the steps. */
  stepsTruncated?: boolean | undefined;
  /** The number of messages that it has not received, by topic. */
  unread?: Record<string, number> | undefined;
  worker: string | undefined;
  enqueuedAt: Date;
  /** The time of the schedule's firing that has enqueued it. */
  scheduledAt?: Date | undefined;
  /** When a delayed or held job may run. */
  dueAt: Date | undefined;
  startedAt: Date | undefined;
  endedAt: Date | undefined;
}

/** It includes `void`, so that callers may keep using `signal` as a function without a result. */
type SignalReceipt = void & { duplicate: boolean };

function orUndefined<T>(decode: () => T): T | undefined {
  try {
    return decode();
  } catch {
    return undefined;
  }
}

const hasAllData = ({ data = "", size = 0 }: WireInfo) => atob(data).length === size;

const toDate = (time: string | undefined) => (time === undefined ? undefined : new Date(time));

/**
 * Returns the info of a job without its result and steps.
 *
 * @internal
 */
export function toInfo<Args, Result>(queue: RemoteQueue, job: WireInfo, tenantToken: number): JobInfo<Args, Result> {
  const whole = hasAllData(job);
  return {
    seq: job.seq,
    id: job.id,
    task: taskOf(job.subject, tenantToken),
    state: job.state,
    heldBy: job.held_by,
    ...(job.limit && { limit: { value: "", ...job.limit } }),
    args: orUndefined(() => (whole ? fromJson(fromBase64(job.data), "") : undefined)) as Json<Args>,
    ...(!whole && { argsOmitted: true }),
    result: undefined,
    tenant: job.tenant,
    ...(job.labels && { labels: job.labels }),
    key: job.key,
    priority: job.priority,
    attempts: job.attempts,
    maxAttempts: job.max_attempts,
    errors: (job.errors ?? []).map(({ time, reason, text = "" }) => ({ time: new Date(time), reason, text })),
    reason: job.reason,
    progress: job.progress,
    steps: [],
    ...(job.checkpoint_truncated && { stepsTruncated: true }),
    unread: job.unread,
    worker: job.worker,
    enqueuedAt: new Date(job.published),
    ...(job.scheduled_at !== undefined && { scheduledAt: new Date(job.scheduled_at) }),
    dueAt: toDate(job.held_until ?? job.due),
    startedAt: toDate(job.started),
    endedAt: toDate(job.ended),
  };
}

/** Says what a job is doing, and how its last attempt failed. */
function describeState({ state, subject, held_by: heldBy, put_off: putOff, quota, limit, errors }: WireInfo): string {
  if (quota) return `${subject} is ${state}, and waits for a full quota: ${quota}`;
  if (limit) return `${subject} is ${state}, and waits for the limit ${limit.name} (${limit.bound})`;
  const why = heldBy === "no_worker" ? ", but no worker is running; start one, or check the queue's name" : "";
  const hold = heldBy && !why ? ` (held by: ${putOff ? `${heldBy}: ${putOff}` : heldBy})` : "";
  const error = errors?.at(-1)?.text?.split("\n", 1)[0];
  return `${subject} is ${state}${hold}${why}${error ? `; its last error was ${error}` : ""}`;
}

/**
 * Refers to a stored job, and follows it through a redrive. Its requests reach every tenant of the queue, so it is for
 * trusted applications.
 */
export class JobHandle<Args = unknown, Result = unknown> {
  readonly #queue: RemoteQueue;
  #id: string | number;
  /** While it is set, `#id` is a unique name of this task. */
  #uniqueIn: string | undefined;
  readonly #tenant: string | undefined;
  /** The server looks for an ID only within a tenant, but for a sequence number in the whole queue. */
  #mustCheckTenant: boolean;
  #origin: Origin | undefined;

  /** @internal */
  constructor(queue: RemoteQueue, ref: JobRef | { unique: string }, tenant?: string, task?: string) {
    const name = readRef(ref);
    if (typeof name === "object") {
      if (!task || !name.unique) throw invalid("a unique name belongs to a task, as in task.job({ unique: name })");
      this.#uniqueIn = task;
    }
    this.#queue = queue;
    this.#id = typeof name === "object" ? name.unique : name;
    this.#mustCheckTenant = typeof this.#id === "number" && tenant !== undefined;
    this.#tenant = tenant || undefined;
  }

  /** @internal */
  protected bind(receipt: Receipt): void {
    this.#origin = receipt;
  }

  /** Returns the job's current state. */
  async info(): Promise<JobInfo<Args, Result>> {
    const job = await this.#queue.withResult(await this.#withAllData(await this.#call("INFO")));
    // The task's name depends on whether the subject holds the tenant.
    if (this.#queue.tenantToken === undefined && job.subject.split(".").includes(job.tenant ?? ""))
      await this.#queue.describe();
    const resultError = lostResult(job);
    return {
      ...toInfo<Args, Result>(this.#queue, job, this.#queue.tenantToken ?? 0),
      result: orUndefined(() => (job.state === "done" ? decodeResult(job) : undefined)) as Stored<Result>,
      ...(resultError !== undefined && { resultError }),
      steps: orUndefined(() => decodeCheckpoint(job.checkpoint)) ?? [],
      ...(job.journal && (await this.#readSteps(job))),
    };
  }

  /**
   * Waits until the job has ended, through its retries and through outages, and returns its result.
   * `timeout` and `signal` end only the wait, not the job. The error of a timeout says what the job is doing, which
   * takes up to 250 ms more.
   *
   * @throws {JobFailedError} If the job is dead or was cancelled.
   * @throws {ResultLostError} If the job is done, but its result was too large or not JSON.
   * @throws {HoldfastError} With the code `rejected` if the job needs the slot that the calling handler holds under a limit.
   */
  async result(options: { timeout?: Duration | undefined; signal?: AbortSignal | undefined } = {}): Promise<Stored<Result>> {
    checkOptions(options, ["timeout", "signal"]);
    const { timeout, signal } = options;
    signal?.throwIfAborted();
    const stop = signal || timeout !== undefined ? new AbortController() : undefined;
    const expire = () => void this.#timeoutError().then((error) => stop?.abort(error));
    const timer =
      timeout === undefined
        ? undefined
        : setTimeout(expire, Math.min(toMillis(timeout, "timeout", this.#queue.log.once), 2 ** 31 - 1));
    const unwatch = onAbort(signal, () => stop?.abort(signal?.reason));
    try {
      let job = await this.#end(stop?.signal);
      while (job.result_size) {
        job = await this.#queue.withResult(job, stop?.signal).catch((error: unknown) => {
          if (!hasCode(error, "unconfirmed")) throw error;
          return job;
        });
      }
      if (job.state === "dead" || job.state === "cancelled") {
        throw new JobFailedError(job.state, {
          seq: job.seq,
          reason: job.reason,
          lastError: job.errors?.at(-1)?.text,
          fields: job.errors?.at(-1)?.fields,
        });
      }
      // A queue without history reports the end of a job to a waiting request, but has dropped its result.
      if (job.result === undefined && !this.#queue.hasHistory) await this.#call("INFO", {}, { signal: stop?.signal });
      this.#queue.hasHistory = true;
      return decodeResult(job) as Stored<Result>;
    } finally {
      clearTimeout(timer);
      unwatch();
    }
  }

  /**
   * Iterates over the job's output and log, stored and live, through retries and outages. The last event is `end`, also
   * for a job that has failed. Pass the events to a `Transcript`, which drops the lines of failed tries.
   */
  follow(options: FollowOptions = {}): AsyncIterableIterator<OutputEvent> {
    return follow(
      this.#queue,
      (fields, call) => this.#call<OutputPage>("INFO", fields, call),
      this instanceof EnqueuedJob,
      options,
    );
  }

  /** Cancels the job and its children, to any depth. A running handler is told through `job.abortSignal`. */
  async cancel(): Promise<void> {
    await this.#call("CANCEL", { children: true });
  }

  /**
   * Removes the job in any state, with its dead letter, its records and its output, and runs no failure task. Its children and
   * a failure job that it already has are jobs of their own. It also succeeds if the job is unknown. It needs the
   * permission for `JOB.ERASE`.
   */
  async erase(): Promise<void> {
    await this.#call("ERASE").catch((error: unknown) => {
      if (!hasCode(error, "unknown_job")) throw error;
    });
  }

  /**
   * Ends the job's delay, backoff or earliest sleep. A workflow that waits without a deadline runs again, and renews its
   * waits. An ask or a wait for a signal or a message times out only if `wait` has its name. The call is rejected if that
   * wait is over.
   */
  async runNow(options: { wait?: string | undefined } = {}): Promise<void> {
    checkOptions(options, ["wait"]);
    await this.#call("RUN", { wait_name: options.wait });
  }

  /**
   * Gives a dead job new attempts. It keeps its ID and its saved steps, and gets a new sequence number. This handle follows
   * it, so `result` then waits for the new outcome.
   *
   * The relatives that it needs come back too: its dead children and dependencies, and the children that its death has
   * cancelled. Redriving one of those afterwards does nothing. What stays undone, such as a dead parent, is logged as a
   * warning. The job itself stays dead, with a warning, if its cancelled children cannot continue.
   *
   * @throws {HoldfastError} With the code `rejected` if the job is not dead, its dead letter is gone, its failure was
   * handled, or another job has its ID or unique name.
   */
  redrive(options?: RedriveOptions): Promise<void>;
  // A program may pass this method as a callback, which then gets an error or an event.
  redrive(): Promise<void>;
  async redrive(given?: unknown): Promise<void> {
    const isPlain = typeof given === "object" && given !== null && given.constructor?.name === "Object";
    const options: RedriveOptions = isPlain ? given : {};
    checkOptions(options, ["retryFailed", "restart", "replay", "relatives"]);
    await redriveJob(this.#queue, await this.#call("INFO"), options);
  }

  /**
   * Stores a value for the job's `waitFor`, before or during that wait. The first value for a name wins.
   *
   * @param value Up to 4 MiB of JSON. The default is `true`.
   * @returns Whether the job had this signal already, so that the value was ignored.
   */
  async signal(name: string, value: unknown = true): Promise<SignalReceipt> {
    const { duplicate = false } = await this.#call("SIGNAL", {
      name,
      value: toBase64(this.#queue.signalValues.encodeInput(value, `the value of signal ${name}`)),
    });
    return { duplicate } as SignalReceipt;
  }

  /**
   * Stores a message for a workflow's `receive` or `waitForAny`, which get a topic's messages once each and in order.
   *
   * @param value Up to 4 MiB of JSON.
   * @returns Whether the job has had a message with this `id`, so that this one was ignored.
   */
  async send(topic: string, value: unknown, options: { id?: string | undefined } = {}): Promise<{ duplicate: boolean }> {
    checkOptions(options, ["id"]);
    const json = this.#queue.signalValues.encodeInput(value ?? null, `the message for topic ${topic}`);
    const sent = await this.#call("SIGNAL", { topic, value: toBase64(json), message_id: options.id ?? randomUUID() });
    return { duplicate: options.id !== undefined && sent.duplicate === true };
  }

  /** Asks again for a job whose arguments were cut, if the server may have all of them. */
  async #withAllData(job: WireInfo): Promise<WireInfo> {
    if (hasAllData(job) || job.state === "done" || job.state === "cancelled") return job;
    return this.#call("INFO", { data: true });
  }

  async #readSteps(job: WireInfo): Promise<Pick<JobInfo, "steps" | "stepsTruncated">> {
    let truncated = job.checkpoint_truncated ?? false;
    const history = orUndefined(() => new History(job.checkpoint)) ?? new History();
    for (let from: number | undefined = 0; from !== undefined;) {
      const { journal }: WireInfo = await this.#call("INFO", { journal_from: from });
      orUndefined(() => history.addLines(journal?.lines ?? ""));
      from = journal?.next;
      truncated ||= Boolean(journal?.omitted);
    }
    return { steps: orUndefined(() => history.list()) ?? [], ...(truncated && { stepsTruncated: true }) };
  }

  async #timeoutError(): Promise<HoldfastError> {
    const state = await this.#call("INFO", {}, { signal: AbortSignal.timeout(EXPLAIN_TIME) }).then(
      (job) => `: ${describeState(job)}`,
      () => "",
    );
    return new HoldfastError(
      "timeout",
      `job ${this.#id} in queue ${this.#queue.name} has not ended within the timeout${state}`,
    );
  }

  async #end(signal: AbortSignal | undefined): Promise<Ending> {
    const { waits, client } = this.#queue;
    const caller = seqOfCaller(this.#queue.name);
    if (waits.shouldShare && !client.fake) {
      const id = this.#id;
      const isKnown = typeof id === "number" && !this.#mustCheckTenant && !caller;
      const origin: Origin = isKnown ? (this.#origin ?? { seq: id }) : await this.#call("INFO", {}, { signal, caller });
      const ending = await waits.share(origin.seq, signal, origin.queue_id);
      if (ending) return ending;
      signal?.throwIfAborted();
    }
    waits.alone++;
    return this.#endAlone(signal, caller).finally(() => waits.alone--);
  }

  async #endAlone(signal: AbortSignal | undefined, caller: number | undefined): Promise<Ending> {
    // A worker in this process then acks first, and the server handles the wait during that commit.
    if (!this.#queue.client.fake) await new Promise((resolve) => setImmediate(resolve));
    for (let exists = this instanceof EnqueuedJob; ; exists = true) {
      try {
        const job = await this.#call("INFO", { wait: `${WAIT}ms` }, { wait: WAIT, signal, caller });
        if (job.state === "done" || job.state === "dead" || job.state === "cancelled") return job;
      } catch (error) {
        // Without any answer so far, the address is more likely wrong than the server down.
        if (!hasCode(error, "unconfirmed") || !exists) throw error;
      }
    }
  }

  /** Its error does not reveal whether another tenant has the job. */
  async #checkTenant(signal: AbortSignal | undefined): Promise<void> {
    const request = { seq: this.#id, follow: true };
    const job = await this.#queue.call<WireInfo & Origin>("INFO", request, { signal }).catch((error: unknown) => {
      if (!hasCode(error, "unknown_job")) throw error;
    });
    if (!job || (job.tenant || undefined) !== this.#tenant) {
      const owner = this.#tenant ? `of the tenant "${this.#tenant}"` : "without a tenant";
      throw new HoldfastError("unknown_job", `queue ${this.#queue.name} has no job ${this.#id} ${owner}`);
    }
    this.#origin = { seq: job.seq, queue_id: job.queue_id };
    this.#mustCheckTenant = false;
  }

  async #call<Body = WireInfo>(verb: string, fields?: object, options?: CallOptions): Promise<NoInfer<Body>> {
    if (this.#mustCheckTenant) await this.#checkTenant(options?.signal);
    if (this.#uniqueIn) {
      const name = { unique: this.#id, task: this.#uniqueIn, tenant: this.#tenant };
      this.#origin = await this.#queue.call<Origin>("INFO", name, { signal: options?.signal });
      this.#id = this.#origin.seq;
      this.#uniqueIn = undefined;
    }
    const job = typeof this.#id === "number" ? { seq: this.#id, follow: true } : { id: this.#id, tenant: this.#tenant };
    return this.#queue.call<Body>(verb, { ...job, ...fields }, { ...options, origin: this.#origin });
  }
}

/** The handle that an enqueue returns. */
export class EnqueuedJob<Args = unknown, Result = unknown> extends JobHandle<Args, Result> {
  /** The job's sequence number in its queue. */
  readonly seq: number;
  /** Another job had the same `id` or `unique` name, so nothing was stored. The handle refers to that job. */
  readonly duplicate: boolean;

  /** @internal */
  constructor(queue: RemoteQueue, receipt: Receipt) {
    const { seq, duplicate } = receipt;
    super(queue, { seq });
    this.bind(receipt);
    this.seq = seq;
    this.duplicate = duplicate;
  }
}
