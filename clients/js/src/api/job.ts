import { fromJson, type Json, type Stored } from "../codec/json.js";
import { type ItemLabels, type Labels, labelsOf } from "../codec/labels.js";
import type { StepOptions, WaitOptions } from "../codec/options.js";
import type { LogLevel } from "../codec/output.js";
import type { JobFailure } from "../codec/results.js";
import { cut, encodeHeaders, parseAck } from "../codec/wire.js";
import { messageOf, type StepFailedError } from "../errors.js";
import type { Duration } from "../runtime/duration.js";
import type { Run } from "../worker/run.js";
import type { AskSettings } from "../workflow/ask.js";
import type { Saved } from "../workflow/history.js";
import { StepTry } from "../workflow/scope.js";
import type { SavedCalls } from "../workflow/workflow.js";
import { Ask, type AskOptions } from "./ask.js";
import type { Task } from "./task.js";

type WithSchema<Answer> = AskOptions<Answer> & { schema: object };
type Settled<Value> = { status: "fulfilled"; value: Value } | { status: "rejected"; reason: StepFailedError };

/**
 * The running job, which a handler gets as its second argument.
 *
 * A workflow's handler starts from the top in every run. Steps, waits and maps are saved under their names, which must be
 * unique in a run, and later runs pass through them. Waits and maps may suspend the job, which frees the worker and uses no
 * attempt, so do not call them inside a step's function. Their promises then stay pending.
 *
 * Only workflows can make these durable calls. In a plain task they stay pending too, and the job is put off until the task
 * is declared with `Queue.workflow`.
 */
export class Job {
  readonly #run: Run;

  /** @internal */
  constructor(run: Run) {
    this.#run = run;
  }

  get queue(): string {
    return this.#run.queue.name;
  }

  get task(): string {
    return this.#run.task;
  }

  /** The arguments that the handler gets. */
  get args(): unknown {
    return this.#run.args;
  }

  /** The job's sequence number in its queue. A redrive gives it a new one. */
  get seq(): number {
    return this.#run.seq;
  }

  /** The number of this attempt, from 1. */
  get attempt(): number {
    return parseAck(this.#run.delivery.ack).attempt;
  }

  /** The job's limit of attempts, or else its queue's. It is undefined without a limit. */
  get maxAttempts(): number | undefined {
    const { headers, leases } = this.#run;
    const limit = Number(headers["Holdfast-Max-Attempts"] ?? headers["X-Holdfast-Queue-Attempts"] ?? leases.maxAttempts);
    return limit > 0 ? limit : undefined;
  }

  /** The job is dead if this attempt fails. A workflow's attempts start again with each saved step. */
  get lastAttempt(): boolean {
    return this.attempt >= (this.maxAttempts ?? Infinity);
  }

  /** When the job was stored, or redriven. */
  get enqueuedAt(): Date {
    return new Date(Number(this.#run.delivery.ack.split(".").at(-2)!.slice(0, -6)));
  }

  /**
   * The time of the schedule's firing that has enqueued the job, or undefined for any other job. Retries and redrives keep it,
   * so it can name a billing period or be an idempotency key.
   */
  get scheduledAt(): Date | undefined {
    const time = this.#run.headers["X-Holdfast-Scheduled-At"];
    return time === undefined ? undefined : new Date(time);
  }

  /** The ID that the job was enqueued with, or else one that the server has given it. It stays through a redrive. */
  get id(): string | undefined {
    const id = this.headers["Holdfast-Id"] ?? this.headers["X-Holdfast-Alias"];
    return id === "" ? undefined : id;
  }

  get tenant(): string | undefined {
    return this.headers["Holdfast-Tenant"];
  }

  /** Those of its enqueue, and for a child also those of its parent. */
  get labels(): Labels {
    return labelsOf(this.headers);
  }

  get key(): string | undefined {
    return this.headers["Holdfast-Key"];
  }

  get headers(): Readonly<Record<string, string>> {
    return this.#run.headers;
  }

  /** In a task that runs as another's `onFailure`, the job that has failed. */
  get failure(): JobFailure | undefined {
    return this.#run.failure;
  }

  /**
   * The `version` that a workflow had when this job began or last restarted, or else 0. Branch on it to keep old jobs on
   * their old path.
   */
  get version(): number {
    return this.#run.version;
  }

  /** The last progress that an earlier run has reported. */
  get lastProgress(): string | undefined {
    return this.headers["Holdfast-Progress"];
  }

  /**
   * Aborted when the handler should stop. The reason is a `HoldfastError` with the code `cancelled`, `timeout`,
   * `lease_lost` or `closed`. Stop by throwing: a handler that returns has finished its job.
   * Inside a step with a `timeout`, it is also aborted by that.
   */
  get abortSignal(): AbortSignal {
    return StepTry.current(this.#run)?.signal ?? this.#run.signal;
  }

  /** Whether the job is suspended. The error that then unwinds middleware, or a plain task, is no failure. */
  get suspended(): boolean {
    return this.#run.suspension !== undefined;
  }

  /**
   * Streams a value to the callers of `JobHandle.follow`, without waiting. If the step or the task's attempt that emits it
   * fails, the value is withdrawn. Outside its steps, a workflow emits each value once, however often it replays.
   *
   * @param value Up to 64 KiB of JSON. Any other value is dropped with a warning, and followers get a gap.
   */
  emit(topic: string, value: unknown): void {
    this.#run.output.emit(topic, value);
  }

  /**
   * Adds a line to the job's log, without waiting. The lines of failed tries stay.
   * It never throws. Any argument that is not a level is appended to the text.
   */
  log(text: string, level?: LogLevel): void;
  log(text: unknown, level?: unknown, ...details: unknown[]): void {
    this.#run.output.log(text, level, details);
  }

  /**
   * Reports progress, which job info and the console show. A number or an object becomes its JSON, and the text is cut to
   * one line of 512 bytes. It is cheap to call often.
   */
  progress(value: string | number | object): void {
    let text: string;
    try {
      text = typeof value === "object" ? this.#run.values.encodeOutput(value, "progress") : String(value);
    } catch (error) {
      return this.#run.warn(`a report of progress is dropped: ${messageOf(error)}`, "progress");
    }
    text = cut(text, 512).replace(/\p{Cc}/gu, " ");
    this.#run.leases.progress(this.#run.delivery.lease, encodeHeaders({ "Holdfast-Progress": text.trim() }));
  }

  /**
   * Returns the value that is saved under `name`, or else calls `work` and saves its value. `work` runs at least once:
   * a crash just before the save repeats it. Steps may run concurrently.
   *
   * @returns The value as it is read from JSON, in every run.
   * @throws {StepFailedError} After a `PermanentError` or the last try. Other errors are retried unseen.
   */
  step<Value>(name: string, work: () => Value | Promise<Value>, options?: StepOptions): Promise<Json<Value>> {
    return this.#run.durably("step", (workflow) => workflow.step(name, work, options)) as Promise<Json<Value>>;
  }

  /**
   * Returns the idempotency key of the step whose function calls this, for example for a payment provider.
   *
   * The key is equal in every try of the step, also after a redrive. It differs between steps, jobs and restarts.
   * It is saved as the step `<name>:key` before it is returned, so a failure task finds it too.
   */
  stepKey(): Promise<string> {
    return this.#run.durably("stepKey", (workflow) => workflow.stepKey());
  }

  /**
   * Runs the tool of an agent as a step that may make any durable call.
   *
   * @internal
   */
  nestingStep(name: string, work: () => unknown): Promise<unknown> {
    return this.#run.durably("step", (workflow) => workflow.nestingStep(name, work));
  }

  /**
   * Lets an adapter compare an agent with what the job has saved.
   *
   * @internal
   */
  savedCalls(): Promise<SavedCalls> {
    return this.#run.durably("runAgent", (workflow) => Promise.resolve(workflow.savedCalls()));
  }

  /**
   * Masks the secrets in the message of an error that an adapter saves as a value.
   *
   * @internal
   */
  mask(text: string): string {
    return this.#run.errorFields.mask(text);
  }

  /**
   * Lets an adapter keep state for the job's task, withdraw what the running step has emitted, and warn once.
   *
   * @internal
   */
  adapterTools(): { task: object; withdraw: () => void; warn: (message: string, kind: string) => void } {
    const run = this.#run;
    return {
      task: run.queue.tasks.get(run.task) ?? run.queue,
      withdraw: () => StepTry.current(run)?.withdraw?.(),
      warn: (message, kind) => run.warn(message, kind),
    };
  }

  /** Suspends the job for this long, once. */
  sleep(name: string, duration: Duration): Promise<void> {
    return this.#run.durably("sleep", (workflow) => workflow.sleep(name, duration));
  }

  /** Suspends the job until `JobHandle.signal` has stored a value under `name`, and returns that value. */
  waitFor<Value = unknown>(name: string): Promise<Json<Value>>;
  /** Suspends the job until it has a signal of this name. It returns the value, or `undefined` after the timeout. */
  waitFor<Value = unknown>(name: string, timeout: Duration | undefined): Promise<Json<Value> | undefined>;
  waitFor(name: string, timeout?: Duration): Promise<unknown> {
    return this.#run.durably("waitFor", (workflow) => workflow.waitFor(name, timeout));
  }

  /**
   * Opens a question that takes one answer, suspends the job until it has that, and returns it. Use it for every approval:
   * a second or late answer is told so, and never reaches another ask. Without a `schema`, the answer is `true` or `false`.
   *
   * The ask also closes if it loses a race against a durable call, if `notify` fails for good, and if the job restarts or ends.
   *
   * @param question Up to 8 KiB of JSON, which `Queue.asks` lists.
   */
  ask(name: string, question: unknown, options?: AskOptions & { timeout?: undefined }): Promise<boolean>;
  /** Returns `undefined` after the timeout. */
  ask(name: string, question: unknown, options: AskOptions): Promise<boolean | undefined>;
  /** Takes any answer that fits the schema. */
  ask<Answer>(name: string, question: unknown, options: WithSchema<Answer> & { timeout?: undefined }): Promise<Answer>;
  /** Takes any answer that fits the schema, and returns `undefined` after the timeout. */
  ask<Answer>(name: string, question: unknown, options: WithSchema<Answer>): Promise<Answer | undefined>;
  ask(name: string, question: unknown, options: AskOptions<unknown> = {}): Promise<unknown> {
    const notify = options?.notify;
    // The workflow rejects any other options.
    const settings =
      typeof notify === "function" ? { ...options, notify: (opened: Saved) => notify(this.#toAsk(opened)) } : options;
    return this.#run.durably("ask", (workflow) => workflow.ask(name, question, settings as AskSettings));
  }

  #toAsk({ ask: id = "", name, value, time, until }: Saved): Ask {
    const { epoch = 0 } = this.#run.leases;
    const deadline = until === undefined ? undefined : epoch + until;
    return new Ask(this.#run.queue, { id, name, question: fromJson(value, name), asked: epoch + time, deadline }, this);
  }

  /** Takes the oldest message that `JobHandle.send` has stored for `topic`, or waits for one. */
  receive<Value = unknown>(name: string, topic: string): Promise<Json<Value>>;
  /** Returns `undefined` after the timeout. After losing a race against a durable call, it takes no message. */
  receive<Value = unknown>(name: string, topic: string, timeout: Duration | undefined): Promise<Json<Value> | undefined>;
  receive(name: string, topic: string, timeout?: Duration): Promise<unknown> {
    return this.#run.durably("receive", (workflow) => workflow.receive(name, topic, timeout));
  }

  /** Waits for `duration`, or until `topic` has 500 messages or 1 MiB, and takes up to that many, oldest first. */
  receiveAll<Value = unknown>(name: string, topic: string, duration: Duration): Promise<Json<Value>[]>;
  receiveAll(name: string, topic: string, duration: Duration): Promise<unknown> {
    return this.#run.durably("receiveAll", (workflow) => workflow.receiveAll(name, topic, duration));
  }

  /** Waits for the first of several signals and messages, and returns its signal's or topic's name. */
  waitForAny<Value = unknown>(
    name: string,
    options: WaitOptions & { timeout?: undefined },
  ): Promise<{ name: string; value: Json<Value> }>;
  /** Returns `undefined` after the timeout. */
  waitForAny<Value = unknown>(name: string, options: WaitOptions): Promise<{ name: string; value: Json<Value> } | undefined>;
  waitForAny(name: string, options: WaitOptions): Promise<unknown> {
    return this.#run.durably("waitForAny", (workflow) => workflow.waitForAny(name, options));
  }

  /** Starts a workflow again with new arguments and no saved steps. The job keeps its ID, key and unread messages. */
  restart(args?: unknown): Promise<never> {
    return this.#run.durably("restart", (workflow) => workflow.restart(args));
  }

  /** Runs a job for each item, and returns their failures beside their results, like `Promise.allSettled`. */
  map<Args, Result, Parsed>(
    name: string,
    task: Task<Args, Result, Parsed>,
    items: readonly NoInfer<Args>[],
    options: { settled: true; labels?: ItemLabels<NoInfer<Args>> | undefined },
  ): Promise<Settled<Stored<Result>>[]>;
  /**
   * Runs a job of `task`, which must be in the same queue, for each item, and suspends this job until all have ended.
   *
   * @param options `labels` add to those of this job, which the children inherit. A function gives each item its own.
   * @returns Their results, in the order of the items.
   * @throws {StepFailedError} If one has failed. Unless you catch it, this job dies too, and one redrive resumes both.
   */
  map<Args, Result, Parsed>(
    name: string,
    task: Task<Args, Result, Parsed>,
    items: readonly NoInfer<Args>[],
    options?: { settled?: false; labels?: ItemLabels<NoInfer<Args>> | undefined },
  ): Promise<Stored<Result>[]>;
  map(
    name: string,
    task: Task<unknown, unknown>,
    items: readonly unknown[],
    options?: { settled?: boolean; labels?: ItemLabels<unknown> | undefined },
  ): Promise<unknown> {
    return this.#run.durably("map", (workflow) => workflow.map(name, task.enqueuer, items, options));
  }

  /**
   * In the join of `task.fanOut`, returns the results of the other jobs, in the order of the items.
   *
   * @throws {JobFailedError} If one has failed, and the join has `runOnFailure`.
   */
  results<Args, Result, Parsed>(task: Task<Args, Result, Parsed>): Promise<Stored<Result>[]> {
    return this.#run.batches.joined(task.definition) as Promise<Stored<Result>[]>;
  }

  /** Ends this run, and runs the job again after `delay` without using an attempt. Unlike `sleep`, it does so every time. */
  snooze(delay: Duration): Promise<never> {
    return this.#run.snooze(delay);
  }
}
