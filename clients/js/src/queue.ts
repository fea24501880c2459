import type { QueueState } from "./client.js";
import { invalid } from "./errors.js";
import { JobHandle, type JobRef } from "./handle.js";
import type { Schema } from "./json.js";
import type { TaskOptions } from "./options.js";
import { Definition, type DefinitionOptions, type Handler, Task } from "./task.js";
import { Worker, type WorkOptions } from "./worker.js";

/** A task with any result that takes these arguments. The compiler checks options once before it has inferred them. */
type Taking<Args> = { name: string; enqueue: (args: Args) => unknown };

interface Options<Args> extends TaskOptions {
  /** A task of this queue that runs once if a job dies, expires or is cancelled. It gets its arguments, and `job.failure`. */
  onFailure?: Taking<void extends Args ? never : NoInfer<Args>> | Taking<void> | undefined;
  /** Ignores what the handler returns, which then need not be JSON or small. The job's result is `null`. */
  discardResult?: boolean | undefined;
}

type AnyHandler = Handler<unknown, unknown>;

/** A job queue. Get one from `Holdfast.queue`. */
export class Queue {
  readonly name: string;
  readonly #state: QueueState;

  /** @internal */
  constructor(state: QueueState) {
    this.name = state.name;
    this.#state = state;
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
   * values and failures of its steps and waits, in the same order. Its workers need Holdfast 0.5.0.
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
    const task = new Task(new Definition(this.#state, name, options, kind === "workflow"));
    return handler ? task.handle(handler) : task;
  }

  /** Returns the handle of a job of any task, by `{ id }` or `{ seq }`. `Task.job` has the task's types. */
  job(ref: JobRef, options: { tenant?: string | undefined } = {}): JobHandle {
    return new JobHandle(this.#state, ref, options.tenant);
  }

  /** Removes a schedule that `Task.schedule` has declared. */
  async unschedule(name: string): Promise<void> {
    await this.#state.call("SCHEDULE", { action: "delete", name });
  }

  /**
   * Runs the jobs of this queue until SIGTERM, SIGINT or `Holdfast.close`, and resolves after a graceful shutdown.
   * It continues through outages, and rejects only if it cannot work at all, as when a permission is denied.
   * After a signal the process ends, once the code behind this call and your own signal handlers have finished.
   *
   * Leases are renewed by another thread, so a handler that blocks the event loop keeps its job.
   */
  async work(options: WorkOptions = {}): Promise<void> {
    await new Worker(this.#state, options).run();
  }
}
