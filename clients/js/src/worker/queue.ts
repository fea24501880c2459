// The handlers and schedules that this process has declared for a queue.
import type { FieldOptions } from "../codec/redaction.js";
import { invalid } from "../errors.js";
import { type Connection, RemoteQueue } from "../transport/queue.js";
import type { JournalCache } from "../workflow/cache.js";
import type { Definition } from "./definition.js";
import type { JobView, Run } from "./run.js";
import type { WorkerThread } from "./thread/protocol.js";

export interface StoppableWorker {
  stop(): Promise<void>;
  /** Stops without a grace period. */
  abort(): Promise<void>;
}

/** What workers and runs need from their client. */
export interface WorkerClient extends Connection {
  /** The running workers, which the client stops when it closes. */
  readonly workers: Set<StoppableWorker>;
  /** Why workers have ended without the application asking for it, by queue. */
  readonly stopped: Map<string, string>;
  readonly fieldOptions: FieldOptions;
  readonly journals: JournalCache;
  /** Returns the thread for a new worker. */
  workerThread(): WorkerThread;
  /** Returns the `Job` of the public API for a run. */
  createJob(run: Run): JobView;
  /** Calls `run` inside the middleware, which gets the result of `createJob`. */
  wrapRun(job: JobView, run: () => unknown): unknown;
}

export class QueueState extends RemoteQueue<WorkerClient> {
  /** The tasks that have a handler. */
  readonly tasks = new Map<string, Definition>();
  /** They are called when a task gets a handler. */
  readonly handlerListeners = new Set<() => void>();
  /** The names of the schedules that this process has declared. */
  readonly schedules = new Set<string>();
  readonly #justDefined = new Set<string>();

  /**
   * Replaces any earlier handler, as a hot reload needs. Two different definitions in one turn of the event loop are a
   * mistake, after which the jobs of one task would run the other's code. A bundler may load the same one twice.
   */
  setHandler(task: Definition): void {
    const other = this.#justDefined.has(task.name) ? this.tasks.get(task.name) : undefined;
    if (other && String(other.handler) !== String(task.handler)) {
      throw invalid(
        `task ${task.name} of queue ${this.name} got two handlers; rename one task, or call handle() on the first`,
      );
    }
    if (this.#justDefined.add(task.name).size === 1) void Promise.resolve().then(() => this.#justDefined.clear());
    this.tasks.set(task.name, task);
    for (const listener of this.handlerListeners) listener();
  }
}
