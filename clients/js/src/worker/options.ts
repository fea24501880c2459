import type { Duration } from "../runtime/duration.js";

/** The settings of a worker. */
export interface WorkerOptions {
  /** How many jobs run at once. The default is 10. */
  concurrency?: number | undefined;
  /**
   * Lets several services share a queue. The workers of a service take only the tasks that they have handlers for,
   * or those that `holdfast queue service add` has assigned to it. Workers without a service take all others.
   */
  service?: string | undefined;
  /** How long a shutdown waits for running jobs. The rest return to the queue and use no attempt. The default is 25 s. */
  grace?: Duration | undefined;
  /** Starts the shutdown, in place of SIGTERM and other signals. The library then leaves the end of the process to you. */
  signal?: AbortSignal | undefined;
  /** The name that job info shows. The default is the client's name, or else the host and process ID. */
  name?: string | undefined;
  /**
   * Serves `/readyz` and `/livez` on `"HOST:PORT"` or `":PORT"`. The workers of one process, or of one `node:cluster`,
   * may share an address. The default is the variable `HOLDFAST_HEALTH_LISTEN`, and `""` turns the probe off.
   */
  healthListen?: string | undefined;
  /** Keeps the probe open after this worker has stopped, until the client is closed. It is then live, but not ready. */
  keepHealthPort?: boolean | undefined;
  /**
   * By default a worker that cannot recover ends, so that its supervisor replaces it. It kills the process if a handler
   * still blocks the event loop 20 s after its timeout, and `work` rejects after a minute at the limit of abandoned
   * handlers. With `false`, only its health checks fail.
   */
  exitOnHang?: boolean | undefined;
}

/** A worker that `Queue.worker` has started. */
export interface RunningWorker {
  /** How many jobs run at once. If you lower it, the running jobs finish. */
  concurrency: number;
  /** Resolves after the shutdown, and rejects if the worker cannot work at all. */
  readonly done: Promise<void>;
  /** Shuts the worker down gracefully, and waits for that. */
  stop(): Promise<void>;
}
