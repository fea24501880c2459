// One run of a handler, from its delivery to its outcome. Workers and the test client share it.
import { fromJson, hasBigInts, UndeclaredKeys, validate } from "../codec/json.js";
import { orNow, toSpan } from "../codec/options.js";
import { causeOfLoss, type JobFailure, notStored } from "../codec/results.js";
import { DEFAULT_HOLD, delayOf } from "../codec/retries.js";
import type { Values } from "../codec/values.js";
import {
  byteLength,
  CANCELLED,
  decodeHeaders,
  fromBase64,
  type Headers,
  HOLD,
  LEASE_LOST,
  OVER_QUOTA,
  parseAck,
  RETURN,
} from "../codec/wire.js";
import {
  describe,
  type ErrorCode,
  followsLostResult,
  hasHold,
  HoldfastError,
  holdOf,
  isHeld,
  isHoldScope,
  isPermanent,
  messageOf,
  PermanentError,
  RetryError,
  summarize,
  Suspension,
} from "../errors.js";
import { asHandler, type Caller } from "../runtime/caller.js";
import type { Duration } from "../runtime/duration.js";
import {
  ALWAYS_STORED,
  CAN_TRUNCATE,
  putOff,
  putOffPlainTask,
  describeLostResult,
  HELD,
  joinSuccess,
  NO_FAILURE_JOB,
  TRUNCATED,
} from "../workflow/ending.js";
import { readFailedWork } from "../workflow/failed.js";
import { fieldsHeader } from "../workflow/failures.js";
import { ErrorFields } from "../workflow/fields.js";
import { type Host, systemClock } from "../workflow/host.js";
import { Journal } from "../workflow/journal.js";
import { Unreadable } from "../workflow/unreadable.js";
import { outsideHandler, Workflow } from "../workflow/workflow.js";
import { Batches } from "./batches.js";
import type { Definition } from "./definition.js";
import { Output } from "./output.js";
import type { QueueState } from "./queue.js";
import type { StopCause } from "./thread/protocol.js";

const ignore = () => {};

/** The rejection counts as handled, so that a call which nobody awaits cannot end the process. */
function rejectQuietly(error: Error): Promise<never> {
  const rejected = Promise.reject(error);
  rejected.catch(ignore);
  return rejected;
}

const QUOTA_PAUSE = 1000;
const INVALID_HOLD = 'its hold is ignored, so other jobs keep starting; hold must be "tenant", "limit" or "queue"';
const OUTSIDE_CALLS =
  "the job exceeded its timeout outside any durable call; the handler waits for something else, such as a lock or a " +
  "concurrency limiter that a suspended run still holds; use those inside a step";

export interface Delivery {
  /** Identifies the lease to `Leases`. */
  lease: number;
  ack: string;
  headers: string;
  payload: string;
}

/** The parts of the public `Job` that a worker reads. Handlers and middleware get the same object. */
export interface JobView {
  readonly queue: string;
  readonly task: string;
  readonly seq: number;
  readonly attempt: number;
  readonly lastAttempt: boolean;
  readonly tenant: string | undefined;
  readonly key: string | undefined;
}

/** Sends the replies of running jobs. */
export interface Leases {
  /** The queue's limit of attempts, which is negative for none. */
  readonly maxAttempts?: number | undefined;
  /** The queue has no history, so it stores no output. */
  readonly lacksHistory?: boolean | undefined;
  readonly maxPayload?: number | undefined;
  /** The time from which the server's clock counts, unless that is 1970. */
  readonly epoch?: number;
  /** Sends a reply until the server answers it. If it `suspends`, an empty answer ends the lease. */
  ask(lease: number, headers: string, body: string, suspends: boolean): Promise<string>;
  /** Sends a reply for a lease that has ended. */
  replyLate(ack: string, body: string): void;
  /** Reports a failure that does not end the run. */
  reportFailure(job: JobView, text: string, error: unknown): void;
  /** Gives the job this error, if its handler ignores its timeout. */
  explainTimeout?(lease: number, text: string): void;
  /** Adds this header to the lease's next replies. */
  progress(lease: number, header: string): void;
}

/** The last reply of a run. Its body is empty if the job is suspended. */
export interface Outcome {
  headers: string;
  body: string;
  failure?: { error: unknown };
  /** The arguments have keys that only a newer version of the task may know. */
  undeclared?: string;
  /** Why this code cannot read the job, which is put off. */
  unreadable?: string;
  /** That is because a plain task has made a durable call. */
  needsWorkflow?: boolean;
}

const STOPS: Record<StopCause, [ErrorCode, string]> = {
  cancelled: ["cancelled", "the job was cancelled"],
  timeout: ["timeout", "the job exceeded its timeout"],
  lost: ["lease_lost", "the job's lease is lost, so it may be running elsewhere"],
  unrenewed: ["lease_lost", "the job's lease could not be renewed"],
  shutdown: ["closed", "the worker is shutting down"],
};

/** Returns a header without decoding those of the many jobs that lack it. */
const rareHeader = ({ headers }: Delivery, name: string) =>
  headers.includes(name) ? decodeHeaders(headers)[name] : undefined;

const blamesBigInt = (error: unknown) => /bigint/i.test(summarize(error).message);

export const hasJournal = (delivery: Delivery) => rareHeader(delivery, "Holdfast-Journal") !== undefined;

type FailureHeader = Omit<JobFailure, "steps" | "children">;

function failureOf(delivery: Delivery): FailureHeader | undefined {
  const header = rareHeader(delivery, "Holdfast-Failure");
  return header ? (JSON.parse(fromBase64(header)) as FailureHeader) : undefined;
}

/** Returns the task that handles a delivery, or why this worker cannot. */
export function findHandler(queue: QueueState, task: string, delivery: Delivery): Definition | string {
  let definition = queue.tasks.get(task);
  if (!definition) return `unknown task ${JSON.stringify(task)}: this worker has no handler for it`;
  // The job has ended before any worker declared its failure task.
  if (failureOf(delivery)?.task === task) definition = definition.onFailure && queue.tasks.get(definition.onFailure.name);
  if (!definition) return `this worker has no handler for the onFailure of task ${task}`;
  if (definition.isWorkflow || !hasJournal(delivery)) return definition;
  return `task ${task} has jobs that began as a workflow, but this worker declares it with queue.task`;
}

export class Run implements Host {
  readonly job: JobView;
  readonly queue: QueueState;
  readonly task: string;
  args: unknown;
  failure: JobFailure | undefined;
  draining = false;
  /** The error that unwinds the handler, once the job is suspended. */
  suspension: Error | undefined;
  #stopped: { cause: StopCause; error: HoldfastError } | undefined;
  /** A step was refused after the stop, so the job is incomplete even if the handler returns. */
  #interrupted = false;
  /** Why the workflow's code cannot read the job. */
  #unreadable: string | undefined;
  /** Why the plain task must become a workflow. */
  #refusal: string | undefined;
  /** Ends the call of a plain task's handler, which stays pending. */
  #unwind: ((error: Error) => void) | undefined;
  /** The reply with which a plain task has asked for a suspension. */
  #suspending: Promise<never> | undefined;
  /** The job is suspended, or its outcome is decided. */
  #over = false;
  // Most handlers use none of these, so they are created on demand.
  #headers: Headers | undefined;
  #controller: AbortController | undefined;
  #batches: Batches | undefined;
  #workflow: Workflow | undefined;
  #output: Output | undefined;

  constructor(
    private readonly definition: Definition,
    readonly delivery: Delivery,
    readonly leases: Leases,
    readonly clock = systemClock,
  ) {
    this.queue = definition.queue;
    this.task = definition.name;
    this.job = this.queue.client.createJob(this);
  }

  get seq(): number {
    return parseAck(this.delivery.ack).seq;
  }

  get #cacheKey(): string {
    return `${this.queue.name} ${this.seq}`;
  }

  get values(): Values {
    return this.definition.values;
  }

  get headers(): Headers {
    return (this.#headers ??= decodeHeaders(this.delivery.headers));
  }

  get version(): number {
    const { version = 0 } = this.definition.workflowOptions;
    return Number(this.headers["Holdfast-Journal-Version"] ?? (this.#hasEntries ? 0 : version));
  }

  get #hasEntries(): boolean {
    return this.definition.isWorkflow && (hasJournal(this.delivery) || Boolean(this.headers["Holdfast-Checkpoint"]));
  }

  get batches(): Batches {
    return (this.#batches ??= new Batches(this));
  }

  get output(): Output {
    if (this.#output) return this.#output;
    this.#output = new Output(this, this.definition.isWorkflow);
    if (this.#over) this.#output.buffer.close();
    return this.#output;
  }

  get replaying(): boolean {
    return this.#workflow?.replaying ?? false;
  }

  get outsideSince(): number | undefined {
    return this.#workflow?.outsideSince;
  }

  get errorFields(): ErrorFields {
    return new ErrorFields(this.queue.client.fieldOptions, (message, kind) => this.warn(message, kind));
  }

  /** Makes a durable call. In a plain task it puts the job off instead, and stays pending, so that no `catch` runs. */
  durably<T>(call: string, make: (workflow: Workflow) => Promise<T>): Promise<T> {
    if (this.#workflow) return make(this.#workflow);
    if (this.definition.isWorkflow) throw outsideHandler();
    const why = `task ${JSON.stringify(this.task)} calls ${call}, which only a workflow can do; declare the task with workflow`;
    if (this.#refusal === undefined && this.#over) return rejectQuietly(this.suspension ?? new PermanentError(why));
    this.#refusal ??= why;
    this.suspension ??= new Suspension();
    // Before and after the handler, the caller is middleware, which must return.
    if (!this.#unwind) return rejectQuietly(this.suspension);
    this.#unwind(this.suspension);
    return new Promise(ignore);
  }

  snooze(delay: Duration): Promise<never> {
    if (this.definition.isWorkflow) return this.durably("snooze", (workflow) => workflow.snooze(delay));
    return this.#suspend(() => `+SNOOZE ${toSpan(orNow(delay), "snooze", this.queue.log.once)}`);
  }

  /** Suspends a join until the members of its batch have ended. */
  awaitJoin(batch: string): Promise<never> {
    if (this.definition.isWorkflow) return this.durably("results", (workflow) => workflow.awaitJoin(batch));
    return this.#suspend(() => `+WAIT ${batch}`);
  }

  /** Sends a reply that suspends the job of a plain task, and throws. The run waits for it, also if the handler does not. */
  #suspend(reply: () => string): Promise<never> {
    const send = async (earlier: Promise<never> | undefined) => {
      await earlier?.catch(ignore);
      this.check();
      const body = reply();
      const answer = await this.ask(body, true, "", []);
      if (answer === "") throw (this.suspension ??= new Suspension());
      this.check();
      throw new PermanentError(`the job cannot be suspended: the server replied "${answer}" to ${body}`);
    };
    this.#suspending = send(this.#suspending);
    this.#suspending.catch(ignore);
    return this.#suspending;
  }

  get stopped(): Error | undefined {
    return this.#stopped?.error;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#stopped) this.#controller.abort(this.#stopped.error);
    return this.#controller.signal;
  }

  /** Tells the handler to stop. The first cause wins. */
  stop(cause: StopCause): void {
    const [code, message] = STOPS[cause];
    const stuck = cause === "timeout" && !this.#stopped && this.outsideSince !== undefined;
    if (stuck) {
      this.warn(OUTSIDE_CALLS);
      this.leases.explainTimeout?.(this.delivery.lease, OUTSIDE_CALLS);
    }
    this.#stopped ??= { cause, error: new HoldfastError(code, stuck ? OUTSIDE_CALLS : message) };
    this.#controller?.abort(this.#stopped.error);
    this.#workflow?.notify();
  }

  /** Tells a workflow to start no more steps. */
  drain(): void {
    this.draining = true;
    this.#workflow?.notify();
  }

  async ask(body: string, suspends = false, headers = "", keep?: readonly string[]): Promise<string> {
    const send = (output: string) => this.leases.ask(this.delivery.lease, headers + output, body, suspends);
    for (;;) {
      const answer = await (keep && this.#output ? this.#output.buffer.carry(headers + body, keep, send) : send(""));
      if (suspends && answer === "") {
        this.#over = true;
        this.#output?.buffer.close();
      }
      if (answer === LEASE_LOST || answer === CANCELLED) this.stop(answer === CANCELLED ? "cancelled" : "lost");
      if (!answer.startsWith(OVER_QUOTA) || this.#stopped) return answer;
      this.warn(`a step cannot be saved yet, so its job waits: ${answer.slice("-ERR ".length)}`);
      await new Promise<void>((resolve) => this.clock.after(QUOTA_PAUSE, resolve));
    }
  }

  /** A hold has a reply of its own, because the pull for the job's slot could overtake the outcome. */
  async hold(error: RetryError): Promise<void> {
    const scope = holdOf(error);
    if (this.#over) return;
    if (!isHoldScope(scope)) return this.warn(INVALID_HOLD);
    try {
      const span = this.#span(delayOf(error, this.queue.log.once) ?? DEFAULT_HOLD);
      const answer = await this.leases.ask(this.delivery.lease, `${HOLD}: ${scope} ${span}\r\n`, "+WPI", false);
      if (!["", LEASE_LOST, CANCELLED].includes(answer)) throw new Error(answer);
    } catch (cause) {
      this.warn(`its hold was not stored: ${messageOf(cause)}`, "hold");
    }
  }

  #span(millis: number): string {
    return toSpan(millis, "RetryError.after", this.queue.log.once);
  }

  wake(busy: number): void {
    this.warn("its handler was busy outside a step when its job suspended, so it runs again; move that work into a step");
    this.leases.replyLate(this.delivery.ack, `+WAKE ${busy}`);
  }

  warn(message: string, kind = message): void {
    const owner = `task ${this.task} in queue ${this.queue.name}`;
    this.queue.log.onceFor(`${owner}: ${kind}`, `${owner}: ${message}`);
  }

  reportTry(text: string, error: unknown): void {
    this.leases.reportFailure(this.job, text, error);
    if (blamesBigInt(error)) this.#warnOfBigInts();
  }

  /** Names a likely cause of a failure. */
  #warnOfBigInts(): void {
    if (!hasBigInts(this.delivery.payload)) return;
    const remedy = "if it needs a rounded number, convert it with Number()";
    this.warn(`a job has failed whose arguments have a large integer, which arrives as a bigint; ${remedy}`);
  }

  /** Throws if the job is suspended or was told to stop. */
  check(): void {
    if (this.suspension) throw this.suspension;
    if (!this.#stopped) return;
    this.#interrupted = true;
    throw this.#stopped.error;
  }

  /** Runs the handler. It never rejects. */
  async execute(): Promise<Outcome> {
    const caller: Caller = { job: this };
    const outcome = await asHandler(caller, () => this.#runHandler());
    caller.job = undefined;
    this.#over = true;
    if (!this.#output) return outcome;
    return { ...outcome, headers: outcome.headers + (await this.#output.buffer.finish(outcome.headers + outcome.body)) };
  }

  async #runHandler(): Promise<Outcome> {
    const { schema, what, handler, isWorkflow } = this.definition;
    const mismatch = isWorkflow && this.#mismatch();
    if (mismatch) return putOff(mismatch);
    let value: unknown;
    let failure: Outcome["failure"];
    try {
      this.args = fromJson(this.delivery.payload, what);
      if (schema) this.args = await validate(schema, this.args, what);
    } catch (error) {
      const permanent = error instanceof HoldfastError && error.code === "invalid";
      if (permanent) this.#warnOfBigInts();
      // A schema's own code, such as a transform, may throw any error for the arguments of an older job.
      if (this.#hasEntries) return putOff(this.errorFields.mask(messageOf(error)));
      const outcome = this.#fail(permanent ? new PermanentError(error.message) : error);
      return error instanceof UndeclaredKeys ? { ...outcome, undeclared: error.message } : outcome;
    }
    try {
      const { args, job } = this;
      const failed = failureOf(this.delivery);
      if (failed) this.failure = await this.#readFailure(failed);
      const journal = isWorkflow && (await this.#loadJournal());
      const handle = () => handler!(args, job);
      const inner = journal ? () => this.#runWorkflow(journal, handle) : () => this.#runTask(handle);
      value = await this.queue.client.wrapRun(job, inner);
    } catch (error) {
      failure = { error };
      if (error instanceof Unreadable) this.#unreadable = error.message;
      if (blamesBigInt(error)) this.#warnOfBigInts();
      if (hasHold(error)) await this.hold(error);
    }
    if (this.#suspending) await this.#suspending.catch(ignore);
    if (this.#refusal !== undefined && !this.#over) return putOffPlainTask(this.#refusal);
    if (this.#unreadable !== undefined)
      return this.#stopped ? this.#fail(this.#stopped.error) : putOff(this.errorFields.mask(this.#unreadable));
    if (this.suspension) return { headers: "", body: "" };
    if (failure || this.#interrupted) return this.#fail(failure ? failure.error : this.#stopped?.error);
    return this.#succeed(this.definition.discardResult ? "" : this.#encodeResult(value));
  }

  #encodeResult(value: unknown): string {
    try {
      return this.values.encodeOutput(value ?? undefined, "its result", "it");
    } catch (error) {
      return notStored(this.errorFields.mask(messageOf(error)));
    }
  }

  /** Returns the outcome of a handler that has returned, also if its result cannot be stored. */
  #succeed(result: string): Outcome {
    const bare = this.definition.isWorkflow ? `+DONE ${JSON.stringify(this.#workflow?.doneOptions() ?? {})}` : "+ACK";
    const isLost = causeOfLoss(result) !== undefined;
    if (isLost) this.warn(`job ${this.job.seq} ${describeLostResult(result)}`, "result");
    const isLarge = result.length > ALWAYS_STORED / 3 && byteLength(result) > ALWAYS_STORED;
    return { headers: isLost ? TRUNCATED : isLarge ? CAN_TRUNCATE : "", body: joinSuccess(bare, result) };
  }

  /** Returns why this workflow must not run the job. A worker meets that only if it got the handler after its start. */
  #mismatch(): string | undefined {
    const { version = 0 } = this.definition.workflowOptions;
    return this.version > version ? `the job has version ${this.version}, and this code has version ${version}` : undefined;
  }

  async #readFailure({ task, seq, id, state, reason, error }: FailureHeader): Promise<JobFailure> {
    const { steps, children } = await readFailedWork(this);
    return { task, seq, id, state, reason, error, steps, children };
  }

  /** The handler of a plain task never returns from a durable call, but the middleware around it must. */
  async #runTask(handler: () => unknown): Promise<unknown> {
    if (this.suspension) throw this.suspension;
    try {
      return await new Promise((resolve, reject) => {
        this.#unwind = reject;
        Promise.resolve(handler()).then(resolve, reject);
      });
    } finally {
      if (this.#refusal === undefined) this.#unwind = undefined;
    }
  }

  #loadJournal(): Promise<Journal> {
    const cached = this.queue.client.journals.take(this.#cacheKey);
    return Journal.load(this, this.headers, this.definition.workflowOptions, cached);
  }

  /** The handler of a suspended workflow never returns, but the middleware around it must. */
  async #runWorkflow(journal: Journal, handler: () => unknown): Promise<unknown> {
    if (this.suspension) throw this.suspension;
    const ending = await (this.#workflow = new Workflow(this, journal, this.definition)).run(handler);
    if ("value" in ending) return ending.value;
    const isFinal = this.#stopped?.cause === "cancelled" || ("error" in ending && isPermanent(ending.error));
    if (!isFinal && !("restart" in ending)) this.queue.client.journals.put(this.#cacheKey, journal.lines);
    this.#interrupted = this.#stopped !== undefined;
    if ("error" in ending && ending.error instanceof Unreadable) this.#unreadable = ending.error.message;
    throw "error" in ending && this.#unreadable === undefined ? ending.error : (this.suspension = new Suspension());
  }

  #fail(error: unknown): Outcome {
    const stopped = this.#stopped;
    if (stopped?.cause === "shutdown") return { headers: "", body: RETURN };
    // After an outage of the cluster the lease is still valid, and the job has not failed.
    if (stopped?.cause === "unrenewed") return { headers: "", body: RETURN, failure: { error: stopped.error } };
    if (stopped?.cause === "cancelled") return { headers: "", body: `-NAK ${stopped.error.message}` };
    if (stopped && error !== stopped.error) {
      error = new HoldfastError(stopped.error.code, stopped.error.message, { cause: error });
    }
    let headers = "";
    try {
      const delay = error instanceof RetryError ? delayOf(error, this.queue.log.once) : undefined;
      if (delay !== undefined) headers = `Holdfast-Retry-After: ${this.#span(delay)}\r\n`;
    } catch (badDelay) {
      error = new HoldfastError("invalid", messageOf(badDelay), { cause: error });
    }
    const keepsWork = !isHeld(error) && followsLostResult(error);
    const verb = keepsWork || isPermanent(error) || this.#batches?.failures.has(error) ? "+TERM" : "-NAK";
    headers += fieldsHeader(error, this.errorFields) + (keepsWork ? NO_FAILURE_JOB : isHeld(error) ? HELD : "");
    const text = describe(error, this.errorFields.mask).slice(0, 8192);
    return { headers, body: `${verb} ${text}`, failure: { error } };
  }
}
