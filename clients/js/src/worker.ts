// The half of a worker that runs handlers. The other half, which holds the leases, is in thread/consumer.ts.
import type { QueueState } from "./client.js";
import { describe, invalid } from "./errors.js";
import type { Job } from "./job.js";
import { checkOptions, type Duration, toMillis } from "./options.js";
import { type Delivery, type Leases, type Outcome, Run } from "./run.js";
import type { Thread } from "./thread/host.js";
import type { ConsumerConfig, ConsumerEvent, Outcomes } from "./thread/protocol.js";
import { checkToken, taskOf } from "./wire.js";

/** The options of `Queue.work`. */
export interface WorkOptions {
  /** How many jobs run at once. The default is 10. */
  concurrency?: number | undefined;
  /**
   * Lets several services share a queue. The workers of a service take only the tasks that they have handlers for,
   * and workers without a service take all others.
   */
  service?: string | undefined;
  /** How long a shutdown waits for running jobs. The rest return to the queue and use no attempt. The default is 25 s. */
  grace?: Duration | undefined;
  /** Starts the shutdown, in place of SIGTERM and SIGINT. */
  signal?: AbortSignal | undefined;
  /** The name that job info shows. The default is the client's name, or else the host and process ID. */
  name?: string | undefined;
  /** Called for each failed attempt, and without `job` for a problem of the worker. Both are also logged. */
  onError?: ((error: unknown, job?: Job) => unknown) | undefined;
}

const SIGNALS = ["SIGTERM", "SIGINT"] as const;
/** How long the jobs of an unknown task are put off, as during a deploy, before they use attempts. */
const UNKNOWN_TASK_TIME = 3_600_000;
const MAX_UNKNOWN_TASKS = 1000;

let lastId = 0;

/** @internal */
export class Worker implements Leases {
  readonly #id = ++lastId;
  readonly #thread: Thread;
  readonly #config: ConsumerConfig;
  readonly #runs = new Map<number, Run>();
  readonly #unknown = new Map<string, { since: number; warned: number }>();
  #outcomes: Outcomes | undefined;
  #done: Promise<unknown> | undefined;

  constructor(
    private readonly queue: QueueState,
    private readonly options: WorkOptions,
  ) {
    checkOptions(options, ["concurrency", "service", "grace", "signal", "name", "onError"]);
    const { concurrency = 10, service, grace = "25s", name } = options;
    if (!Number.isInteger(concurrency) || concurrency < 1)
      throw invalid(`concurrency must be 1 or more, not ${concurrency}`);
    if (queue.tasks.size === 0) throw invalid(`queue ${queue.name} has no task with a handler; import them before work()`);
    if (name !== undefined && /\p{Cc}/u.test(name)) throw invalid("a worker's name must not contain control characters");
    this.#config = {
      queue: queue.name,
      tenantToken: queue.tenantToken,
      service: service === undefined ? undefined : checkToken("the service", service),
      timeouts: new Map([...queue.tasks].map(([task, { defaults }]) => [task, defaults["Holdfast-Timeout"]])),
      concurrency,
      grace: toMillis(grace, "grace"),
      name,
    };
    this.#thread = queue.client.workerThread();
  }

  async run(): Promise<void> {
    const { signal } = this.options;
    if (signal?.aborted) return;
    let signals = 0;
    // A second signal ends the grace period.
    const stop = () => this.#thread.post({ op: signals++ === 0 ? "stop" : "abort", worker: this.#id });
    if (signal) signal.addEventListener("abort", stop);
    else for (const name of SIGNALS) process.on(name, stop);
    this.queue.client.workers.add(this);
    try {
      await (this.#done = this.#thread.work(this.#id, this.#config, (event) => this.#receive(event)));
    } finally {
      this.queue.client.workers.delete(this);
      signal?.removeEventListener("abort", stop);
      for (const name of SIGNALS) process.off(name, stop);
      for (const run of this.#runs.values()) run.stop("shutdown");
    }
  }

  async stop(): Promise<void> {
    this.#thread.post({ op: "stop", worker: this.#id });
    await this.#done?.catch(() => {}); // The caller of run gets the error.
  }

  ask(lease: number, headers: string, body: string): Promise<string> {
    return this.#thread.ask({ op: "ask", worker: this.#id, lease, headers, body });
  }

  progress(lease: number, header: string): void {
    this.#thread.post({ op: "progress", worker: this.#id, lease, header });
  }

  #receive(event: ConsumerEvent): void {
    if (event.op === "stop") return this.#runs.get(event.lease)?.stop(event.cause);
    if (event.op === "problem")
      return this.#report("warn", `queue ${this.queue.name}: ${event.message}`, new Error(event.message));
    const { fields, tenantToken } = event;
    this.queue.tenantToken = tenantToken;
    for (let i = 0, lease = event.firstLease; i < fields.length; i += 4, lease++) {
      this.#start(taskOf(fields[i]!, tenantToken), {
        lease,
        ack: fields[i + 1]!,
        headers: fields[i + 2]!,
        payload: fields[i + 3]!,
      });
    }
  }

  #start(task: string, delivery: Delivery): void {
    const definition = this.queue.tasks.get(task);
    if (!definition) return this.#finish(delivery.lease, { headers: "", body: this.#putOff(task) });
    const run = new Run(definition, delivery, this);
    this.#runs.set(delivery.lease, run);
    void run.execute().then((outcome) => {
      this.#runs.delete(delivery.lease);
      this.#finish(delivery.lease, outcome);
      if (!outcome.failure) return;
      const { job } = run;
      const what = `job ${job.seq} of task ${task} in queue ${job.queue}`;
      const how = outcome.body.startsWith("+TERM") ? "permanently" : `in attempt ${job.attempt}`;
      this.#report("error", `${what} failed ${how}: ${describe(outcome.failure.error)}`, outcome.failure.error, job);
    });
  }

  /** Passes an outcome to the thread, together with the others of this turn of the event loop. */
  #finish(lease: number, { headers, body }: Outcome): void {
    if (!this.#outcomes) {
      const outcomes = (this.#outcomes = { leases: [], headers: [], bodies: [] });
      setImmediate(() => {
        this.#outcomes = undefined;
        this.#thread.post({ op: "finish", worker: this.#id, outcomes });
      });
    }
    this.#outcomes.leases.push(lease);
    this.#outcomes.headers.push(headers);
    this.#outcomes.bodies.push(body);
  }

  /** Returns the reply for a job of an unknown task. */
  #putOff(task: string): string {
    const now = performance.now();
    const seen = this.#unknown.get(task) ?? { since: now, warned: -Infinity };
    this.#unknown.set(task, seen);
    if (this.#unknown.size > MAX_UNKNOWN_TASKS) this.#unknown.delete(this.#unknown.keys().next().value!);
    const overdue = now - seen.since >= UNKNOWN_TASK_TIME;
    const message = `unknown task ${JSON.stringify(task)}: this worker has no handler for it`;
    if (now - seen.warned >= 60_000) {
      seen.warned = now;
      const consequence = overdue ? "its jobs fail" : "its jobs are put off for another worker";
      this.#report("warn", `queue ${this.queue.name}: ${message}; ${consequence}`, new Error(message));
    }
    return overdue ? `-NAK Error: ${message}` : "+SNOOZE 15s";
  }

  #report(level: "warn" | "error", message: string, error: unknown, job?: Job): void {
    const { logger } = this.queue.client;
    const report = async () => {
      logger[level](`holdfast: ${message}`);
      await this.options.onError?.(error, job);
    };
    report().catch((thrown: unknown) => console.error(`holdfast: the logger or onError failed: ${describe(thrown)}`));
  }
}
