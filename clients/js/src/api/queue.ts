import type { Schema } from "../codec/json.js";
import type { TaskOptions } from "../codec/options.js";
import { invalid } from "../errors.js";
import { supervisor } from "../supervisor/signals.js";
import { Definition, type DefinitionOptions } from "../worker/definition.js";
import type { RunningWorker, WorkerOptions } from "../worker/options.js";
import type { QueueState } from "../worker/queue.js";
import { Worker } from "../worker/worker.js";
import type { WorkflowOptions } from "../workflow/options.js";
import type { AnswerOutcome, Ask } from "./ask.js";
import { type AroundEnqueue, Enqueuer } from "./enqueuer.js";
import { JobHandle, type JobInfo } from "./handle.js";
import { type JobRef, readTenant, tenantOfRef } from "./reference.js";
import type { Job } from "./job.js";
import { LimitHandle } from "./limit-handle.js";
import {
  type BacklogSettings,
  type BurstSettings,
  type HistorySettings,
  type CancelFilter,
  type JobFilter,
  type PurgeFilter,
  Manager,
  type QueueCounts,
  type QueueSettings,
  type RedriveFilter,
  type ScheduleInfo,
} from "./manage.js";
import { type Handler, Task } from "./task.js";
import { TenantHandle } from "./tenant-handle.js";

/** A task with any result that takes these arguments. The compiler checks options once before it has inferred them. */
type Taking<Args> = { name: string; enqueue: (args: Args) => unknown };

/** Tasks and workflows share this type, so that a program can call `queue[kind]`. A task rejects the options of workflows. */
interface Options<Args> extends TaskOptions, WorkflowOptions {
  /** A task of this queue that runs once if a job dies, expires or is cancelled. It gets its arguments, and `job.failure`. */
  onFailure?: Taking<void extends Args ? never : NoInfer<Args>> | Taking<void> | undefined;
  /** Ignores what the handler returns, which then need not be JSON or small. The job's result is `null`. */
  discardResult?: boolean | undefined;
}

/** The options of `Queue.work`. */
export interface WorkOptions extends WorkerOptions {
  /** Called for each failed attempt or try of a step, and without `job` for a problem of the worker. Both are also logged. */
  onError?: ((error: unknown, job?: Job) => unknown) | undefined;
}

type AnyHandler = Handler<unknown, unknown>;

/** A job queue. Get one from `Holdfast.queue`. */
export class Queue {
  readonly name: string;
  readonly #state: QueueState;
  readonly #manager: Manager;
  readonly #aroundEnqueue: AroundEnqueue;

  /** @internal */
  constructor(state: QueueState, aroundEnqueue: AroundEnqueue) {
    this.name = state.name;
    this.#state = state;
    this.#manager = new Manager(state);
    this.#aroundEnqueue = aroundEnqueue;
  }

  /**
   * Defines a task. The types of its arguments and result come from the handler. Both travel as JSON.
   *
   * A job runs at least once. If its handler throws, it is retried.
   */
  task<Args = void, Result = void>(name: string, handler: Handler<Args, Result>): Task<Args, Result>;
  /**
   * Defines a task whose arguments are checked by a Standard Schema, such as one of Zod, Valibot or ArkType.
   * `enqueue` rejects invalid ones, and a worker makes them a dead letter. The handler gets the schema's output.
   */
  task<Args, Result = unknown, Parsed = Args>(
    name: string,
    options: Options<Args> & { schema: Schema<Args, Parsed> },
    handler?: Handler<Parsed, Result>,
  ): Task<Args, Result, Parsed>;
  /**
   * Defines a task with defaults for its jobs. A producer leaves out the handler and states the types.
   *
   * @example
   * const resize = images.task<{ url: string }, string>("resize");
   */
  task<Args = void, Result = unknown>(
    name: string,
    options?: Options<Args> & { schema?: undefined },
    handler?: Handler<Args, Result>,
  ): Task<Args, Result>;
  task(name: string, second?: AnyHandler | DefinitionOptions, third?: AnyHandler): Task<unknown, unknown> {
    return this.#define("task", name, second, third);
  }

  /**
   * Defines a workflow: a task whose handler behaves as if it ran once, without interruption. Each run sees the same
   * values and failures of its steps and waits, in the same order.
   */
  workflow<Args = void, Result = void>(name: string, handler: Handler<Args, Result>): Task<Args, Result>;
  /** Defines a workflow whose arguments are checked by a Standard Schema. */
  workflow<Args, Result = unknown, Parsed = Args>(
    name: string,
    options: Options<Args> & { schema: Schema<Args, Parsed> },
    handler?: Handler<Parsed, Result>,
  ): Task<Args, Result, Parsed>;
  /** Defines a workflow with defaults for its jobs. `maxAttempts` and `backoff` also apply to each of its steps. */
  workflow<Args = void, Result = unknown>(
    name: string,
    options?: Options<Args> & { schema?: undefined },
    handler?: Handler<Args, Result>,
  ): Task<Args, Result>;
  workflow(name: string, second?: AnyHandler | DefinitionOptions, third?: AnyHandler): Task<unknown, unknown> {
    return this.#define("workflow", name, second, third);
  }

  #define(kind: "task" | "workflow", name: string, second: AnyHandler | DefinitionOptions = {}, third?: AnyHandler) {
    if (typeof second === "function" && third !== undefined) {
      throw invalid(`the options of ${kind} ${name} must come before its handler: ${kind}(name, options, handler)`);
    }
    const [options, handler] = typeof second === "function" ? [{}, second] : [second, third];
    const definition = new Definition(this.#state, name, options, kind === "workflow");
    const task = new Task(new Enqueuer(definition, this.#aroundEnqueue));
    return handler ? task.handle(handler) : task;
  }

  /**
   * Returns the handle of a job of any task, by `{ id }` or `{ seq }`. `Task.job` has the task's types. With `tenant`, the jobs
   * of other tenants are unknown to the handle, and `undefined` stands for the jobs without a tenant.
   */
  job(ref: JobRef, options: { tenant?: string | undefined } = {}): JobHandle {
    return new JobHandle(this.#state, ref, tenantOfRef(ref, options));
  }

  /** Changes some settings at once, and keeps the others, also if another process changes those meanwhile. */
  configure(settings: QueueSettings & BurstSettings & HistorySettings & BacklogSettings): Promise<void> {
    return this.#manager.configure(settings);
  }

  /** Returns a handle that gives one tenant limits of its own, pauses it or erases it. It sends nothing. */
  tenant(name: string): TenantHandle {
    return new TenantHandle(this.#manager.queue, name);
  }

  /**
   * Returns a handle that limits the jobs of some tasks, or those with one value of its label. It sends nothing.
   *
   * @example await queue.limit("sites").configure({ tasks: [fetchPage], by: "site", maxRunning: 3 })
   */
  limit(name: string, ...value: [value?: string]): LimitHandle {
    return new LimitHandle(this.#manager, name, value);
  }

  /** Keeps all workers from getting jobs until `resume`. Running jobs finish, and enqueues continue. */
  pause(): Promise<void> {
    return this.#manager.setPaused(true);
  }

  /** Ends a pause, and lifts all holds. */
  resume(): Promise<void> {
    return this.#manager.setPaused(false);
  }

  /** Counts the jobs by state, including the dead letters. With `labels`, it counts up to 100,000 that have them all. */
  counts(filter: Pick<JobFilter, "labels" | "tenant"> = {}): Promise<QueueCounts> {
    return this.#manager.counts(filter);
  }

  /**
   * Lists jobs, oldest first and without their steps and results. Without a state, it lists those that have not ended.
   * It reads them in pages, and is no snapshot.
   */
  jobs(filter: JobFilter = {}): AsyncIterable<JobInfo> {
    return this.#manager.jobs(filter);
  }

  /** Lists the open asks of `Job.ask`, by the sequence of their jobs. It reads them in pages, and is no snapshot. */
  asks<Question = unknown>(filter: Pick<JobFilter, "task" | "tenant"> = {}): AsyncIterable<Ask<Question>> {
    return this.#manager.asks(filter);
  }

  /** Answers the ask with this ID, like `Ask.answer`. With `tenant`, the ask of another tenant counts as closed. */
  answer(id: string, value: unknown, options: { tenant?: string | undefined } = {}): Promise<AnswerOutcome> {
    return this.#manager.answer(id, value, options);
  }

  /** Gives dead jobs new attempts. It skips those whose failure was handled, or whose ID or unique name another job has. */
  redrive(filter: Pick<JobFilter, "task"> | RedriveFilter = {}): Promise<{ redriven: number; skipped: number }> {
    // Without the first member of the union, a call such as `queue[verb](filter)` would not compile.
    return this.#manager.redrive(filter);
  }

  /**
   * Ends jobs and their descendants, starts their failure tasks, and returns the number of the jobs. It deletes dead jobs.
   * Without a state, it leaves running and dead jobs. Schedules stay, and so do failure jobs unless `task` names them.
   * `holdfast queue undo` can resume the jobs.
   *
   * With `labels` and without a state, running jobs end too, except for the caller's own. The call waits up to 30 s for their
   * handlers, cancels what those have enqueued with the labels, and logs the jobs that still run.
   */
  cancel(filter: CancelFilter = {}): Promise<number> {
    return this.#manager.remove("cancel", filter);
  }

  /**
   * Like `cancel`, but discards the jobs: no failure task starts, and their IDs are free again. In a queue with failure
   * tasks, the call therefore needs `skipFailureTasks`, unless its state is `"dead"`. It leaves running jobs even with `labels`.
   */
  purge(filter: PurgeFilter = {}): Promise<number> {
    return this.#manager.remove("purge", filter);
  }

  /** Lists the schedules. */
  schedules(): AsyncIterable<ScheduleInfo & { tenant?: string }> {
    return this.#manager.schedules();
  }

  /**
   * Removes a schedule that `Task.schedule` has declared. `tenant` is needed if several tenants have the name, and
   * `undefined` stands for the schedule without a tenant.
   */
  async unschedule(name: string, options: { tenant?: string | undefined } = {}): Promise<void> {
    await this.#state.call("SCHEDULE", { action: "delete", name, tenant: readTenant(options) });
  }

  /**
   * Runs the jobs of this queue until SIGTERM, SIGINT or `Holdfast.close`, and resolves after a graceful shutdown.
   * It continues through outages, and rejects only if it cannot work at all, as when a permission is denied.
   * After a signal the process ends, once the code behind this call and your own signal handlers have finished.
   * Other pending work, such as a timer, gets the rest of the grace period.
   *
   * Leases are renewed by another thread, so a handler that blocks the event loop keeps its job.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    await new Worker(this.#state, options, supervisor).run();
  }

  /** Starts a worker like `work`, and returns it, so that you can change its concurrency or stop it. */
  worker(options: WorkOptions = {}): RunningWorker {
    const worker = new Worker(this.#state, options, supervisor);
    return Object.assign(worker, { done: worker.run() });
  }
}
