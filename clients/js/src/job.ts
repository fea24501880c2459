import { invalid } from "./errors.js";
import type { Json, Stored } from "./json.js";
import type { Duration } from "./options.js";
import type { Run } from "./run.js";
import type { Task } from "./task.js";
import { encodeHeaders, parseAck, toBytes } from "./wire.js";

/**
 * The running job, which a handler gets as its second argument.
 *
 * A handler starts from the top in every run. `step`, `sleep`, `waitFor` and `map` are saved under their names, which
 * must be unique in a run, and later runs pass through them. All but `step` may suspend the job: they free the worker,
 * use no attempt, and throw to unwind the handler. Do not call those inside a step's function.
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
    return this.#run.queue.sequences.add(parseAck(this.#run.delivery.ack).seq);
  }

  /** The number of this attempt, from 1. */
  get attempt(): number {
    return parseAck(this.#run.delivery.ack).attempt;
  }

  get id(): string | undefined {
    return this.headers["Holdfast-Id"];
  }

  get tenant(): string | undefined {
    return this.headers["Holdfast-Tenant"];
  }

  get key(): string | undefined {
    return this.headers["Holdfast-Key"];
  }

  get headers(): Readonly<Record<string, string>> {
    return this.#run.headers;
  }

  /** The last progress that an earlier run has reported. */
  get lastProgress(): string | undefined {
    return this.headers["Holdfast-Progress"];
  }

  /**
   * Aborted when the handler should stop. The reason is a `HoldfastError` with the code `cancelled`, `timeout`,
   * `lease_lost` or `closed`. Stop by throwing: a handler that returns has finished its job.
   */
  get abortSignal(): AbortSignal {
    return this.#run.signal;
  }

  /** Whether the job is suspended. The error that is then unwinding the handler is no failure, and catching it changes nothing. */
  get suspended(): boolean {
    return this.#run.suspension !== undefined;
  }

  /** Reports up to 512 bytes of progress, which job info and the console show. It is cheap to call often. */
  progress(text: string): void {
    if (toBytes(text).length > 512) throw invalid("progress must not be longer than 512 bytes");
    this.#run.leases.progress(this.#run.delivery.lease, encodeHeaders({ "Holdfast-Progress": text.trim() }));
  }

  /**
   * Returns the value that is saved under `name`, or else calls `work` and saves its value. `work` runs at least once:
   * a crash just before the save repeats it. Steps may run concurrently.
   *
   * @returns The value as it is read from JSON, in every run.
   */
  step<Value>(name: string, work: () => Value | Promise<Value>): Promise<Json<Value>> {
    return this.#run.steps.step(name, work) as Promise<Json<Value>>;
  }

  /** Suspends the job for this long, once. */
  sleep(name: string, duration: Duration): Promise<void> {
    return this.#run.steps.sleep(name, duration);
  }

  /** Suspends the job until `JobHandle.signal` has stored a value under `name`, and returns that value. */
  waitFor<Value = unknown>(name: string): Promise<Json<Value>>;
  /** Suspends the job until it has a signal of this name. It returns the value, or `undefined` after the timeout. */
  waitFor<Value = unknown>(name: string, timeout: Duration | undefined): Promise<Json<Value> | undefined>;
  waitFor(name: string, timeout?: Duration): Promise<unknown> {
    return this.#run.steps.waitFor(name, timeout);
  }

  /**
   * Runs a job of `task`, which must be in the same queue, for each item, and suspends this job until all have ended.
   *
   * @returns Their results, in the order of the items.
   * @throws {JobFailedError} If one has failed. Unless you catch it, this job dies too, and one redrive resumes both.
   */
  map<Args, Result, Parsed>(
    name: string,
    task: Task<Args, Result, Parsed>,
    items: readonly NoInfer<Args>[],
  ): Promise<Stored<Result>[]> {
    return this.#run.steps.map(name, task.definition, items) as Promise<Stored<Result>[]>;
  }

  /**
   * In the join of `task.fanOut`, returns the results of the other jobs, in the order of the items.
   *
   * @throws {JobFailedError} If one has failed, and the join has `runOnFailure`.
   */
  results<Args, Result, Parsed>(task: Task<Args, Result, Parsed>): Promise<Stored<Result>[]> {
    return this.#run.steps.joined(task.definition) as Promise<Stored<Result>[]>;
  }

  /** Ends this run, and runs the job again after `delay` without using an attempt. Unlike `sleep`, it does so every time. */
  snooze(delay: Duration): Promise<never> {
    return this.#run.steps.snooze(delay);
  }
}
