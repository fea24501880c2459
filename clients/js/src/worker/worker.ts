// The half of a worker that runs handlers. The other half, which holds the leases, is in thread/consumer.ts.
import { checkOptions, toMillis } from "../codec/options.js";
import { checkToken, parseAck, RETURN, taskOf, UNSTARTED } from "../codec/wire.js";
import { describe, invalid, messageOf } from "../errors.js";
import { onAbort } from "../runtime/abort.js";
import { performance, processWide, setImmediate } from "../runtime/globals.js";
import type { Warn } from "../runtime/log.js";
import { platform } from "../runtime/platform.js";
import type { Declaration } from "../transport/setup.js";
import { describeJob, describePutOff, describeUnread, HELD, putOff } from "../workflow/ending.js";
import { reportLeftovers } from "./leftovers.js";
import type { WorkerOptions } from "./options.js";
import type { QueueState } from "./queue.js";
import { type Delivery, findHandler, hasJournal, type JobView, type Leases, type Outcome, Run } from "./run.js";
import { Stalls } from "./stalls.js";
import { findSubprocesses, type SubprocessRule } from "./subprocesses.js";
import { Exchange } from "./thread/exchange.js";
import { LoopReporter } from "./thread/loop.js";
import type { ConsumerConfig, ConsumerEvent, WorkerThread } from "./thread/protocol.js";

/** Stops the workers of a process after a signal. */
export interface Supervisor {
  /** Reports whether a new worker of this queue must neither start nor return, because the process is about to end. */
  isHeldByShutdown(queue: object): boolean;
  /** Registers a running worker. Call the returned function just before the code behind `work` continues. */
  register(worker: Drainable): () => void;
}

/** A running worker, as its supervisor sees it. */
export interface Drainable extends SubprocessRule {
  readonly queue: object;
  readonly grace: number;
  /** It has its own abort signal. */
  readonly ignoresSignals: boolean;
  readonly warn: Warn;
  /** Takes no more jobs, and with `now` ends the grace period. */
  drain(now: boolean): void;
  hasHandlers(): boolean;
}

function checkConcurrency(jobs: number): void {
  if (!Number.isInteger(jobs) || jobs < 1) throw invalid(`concurrency must be 1 or more, not ${jobs}`);
}

/** The outcomes of handlers that are quicker than this share one message to the thread. */
const QUICK = 2;
/** How long the jobs of an unknown task are put off, as during a deploy, before they use attempts. */
const UNKNOWN_TASK_TIME = 3_600_000;
const MAX_UNKNOWN_TASKS = 1000;

function versionsOf({ tasks }: QueueState): Record<string, number> | undefined {
  const versions = [...tasks].flatMap(
    ([
      name,
      {
        workflowOptions: { version },
      },
    ]) => (version ? [[name, version] as const] : []),
  );
  return versions.length > 0 ? Object.fromEntries(versions) : undefined;
}

const ids = processWide("workers", { last: 0 });
let loop: LoopReporter | undefined;

export class Worker implements Leases {
  maxAttempts: number | undefined;
  lacksHistory = false;
  maxPayload: number | undefined;
  #checkSetup: ((current: Declaration) => void) | undefined;
  #stopReport: (() => void) | undefined;
  readonly #id = ++ids.last;
  readonly #thread: WorkerThread;
  readonly #config: ConsumerConfig;
  readonly #runs = new Map<number, Run>();
  readonly #unknown = new Map<string, { since: number; warned: number }>();
  /** When an unreadable job of each task was last logged. */
  readonly #unreadable = new Map<string, number>();
  readonly #stalls = new Stalls((problem) => this.#thread.post({ op: "stalled", worker: this.#id, problem }));
  readonly #exchange: Exchange;
  readonly #loop: LoopReporter;
  /** The running jobs that have reported progress. */
  readonly #reporting = new Set<number>();
  /** When the handler was called that has not yet given the event loop back. */
  #entered = Infinity;
  #uncollected = false;
  /** The worker was started with values in an AsyncLocalStorage. */
  #hidesContext = false;
  #done: Promise<unknown> | undefined;

  constructor(
    private readonly queue: QueueState,
    private readonly options: WorkerOptions & { onError?(error: unknown, job?: JobView): unknown },
    private readonly supervisor: Supervisor,
  ) {
    checkOptions(options, [
      "concurrency",
      "service",
      "grace",
      "signal",
      "name",
      "healthListen",
      "keepHealthPort",
      "exitOnHang",
      "onError",
    ]);
    const { concurrency = 10, service, grace = "25s", name, keepHealthPort = false, exitOnHang = true } = options;
    checkConcurrency(concurrency);
    if (queue.tasks.size === 0) throw invalid(`queue ${queue.name} has no task with a handler; import them before work()`);
    if (name !== undefined && /\p{Cc}/u.test(name)) throw invalid("a worker's name must not contain control characters");
    for (const [option, value] of Object.entries({ keepHealthPort, exitOnHang })) {
      if (typeof value !== "boolean") throw invalid(`${option} must be true or false`);
    }
    this.#thread = queue.client.workerThread();
    this.#exchange = new Exchange();
    this.#loop = loop ??= new LoopReporter();
    const tasks = [...queue.tasks.values()];
    this.#config = {
      queue: queue.name,
      tenantToken: queue.tenantToken,
      service: service === undefined ? undefined : checkToken("the service", service),
      timeouts: new Map([...queue.tasks].map(([task, { defaults }]) => [task, defaults["Holdfast-Timeout"]])),
      versions: versionsOf(queue),
      failureTasks: new Map(tasks.flatMap((task) => (task.onFailure ? [[task.name, task.onFailure.asFailureTask()]] : []))),
      taskOptions: new Map(tasks.map((task) => [task.name, task.declaredOptions()])),
      concurrency,
      grace: toMillis(grace, "grace", queue.log.once),
      name,
      healthListen: (options.healthListen ?? process.env.HOLDFAST_HEALTH_LISTEN) || undefined,
      keepHealthPort,
      exitOnHang,
      earlierSubprocesses: findSubprocesses(),
      worker: this.#id,
      exchange: this.#exchange.memory,
      loop: this.#loop.cells,
    };
  }

  get concurrency(): number {
    return this.#config.concurrency;
  }

  set concurrency(concurrency: number) {
    checkConcurrency(concurrency);
    this.#config.concurrency = concurrency;
    this.#thread.post({ op: "resize", worker: this.#id, concurrency });
  }

  async run(): Promise<void> {
    const { signal } = this.options;
    if (signal?.aborted) return;
    const { queue } = this;
    if (!signal && this.supervisor.isHeldByShutdown(queue)) return new Promise(() => {});
    const { workers, stopped } = queue.client;
    stopped.delete(queue.name);
    workers.add(this);
    this.#hidesContext = platform.hasContext?.() ?? false;
    this.#done = this.#thread.work(this.#config, (event) => this.#receive(event));
    const announce = () => this.#thread.post({ op: "versions", worker: this.#id, versions: versionsOf(queue) });
    queue.handlerListeners.add(announce);
    const stop = () => void this.stop();
    const unwatch = onAbort(signal, stop);
    const drain = (now: boolean) => {
      stopped.set(queue.name, `queue ${queue.name}: the worker is shutting down`);
      this.#thread.post({ op: now ? "abort" : "stop", worker: this.#id });
    };
    const unregister = this.supervisor.register({
      queue,
      grace: this.#config.grace,
      ignoresSignals: Boolean(signal),
      earlierSubprocesses: this.#config.earlierSubprocesses,
      warn: queue.log.once,
      drain,
      hasHandlers: () => this.#runs.size > 0,
    });
    try {
      await this.#done;
    } catch (error) {
      const problem = `queue ${queue.name}: the worker has stopped: ${messageOf(error)}`;
      stopped.set(queue.name, problem);
      queue.log.write("error", problem);
      throw error;
    } finally {
      workers.delete(this);
      queue.handlerListeners.delete(announce);
      this.#stopReport?.();
      unwatch();
      unregister();
      for (const run of this.#runs.values()) run.stop("shutdown");
    }
  }

  async stop(): Promise<void> {
    this.#thread.post({ op: "stop", worker: this.#id });
    await this.#done?.catch(() => {}); // The caller of run gets the error.
  }

  abort(): Promise<void> {
    this.#thread.post({ op: "abort", worker: this.#id });
    return this.stop();
  }

  ask(lease: number, headers: string, body: string, suspends: boolean): Promise<string> {
    return this.#thread.ask({ op: "ask", worker: this.#id, lease, headers, body, suspends });
  }

  replyLate(ack: string, body: string): void {
    this.#thread.post({ op: "late", worker: this.#id, ack, body });
  }

  reportFailure(job: JobView, text: string, error: unknown): void {
    this.#report("error", `job ${job.seq} of task ${job.task} in queue ${job.queue}: ${text}`, error, job);
  }

  explainTimeout(lease: number, text: string): void {
    this.#thread.post({ op: "explain", worker: this.#id, lease, text });
  }

  progress(lease: number, header: string): void {
    if (this.#runs.has(lease)) this.#reporting.add(lease);
    this.#thread.post({ op: "progress", worker: this.#id, lease, header });
  }

  #receive(event: ConsumerEvent): void {
    if (event.op === "pulse") {
      this.#loop.pulse();
      return this.#stalls.check(this.#runs, performance.now());
    }
    if (event.op === "declared") {
      this.maxAttempts = event.maxAttempts;
      this.lacksHistory = !event.hasHistory;
      this.maxPayload = event.maxPayload;
      this.#checkSetup ??= this.queue.setup.watch((text) =>
        this.queue.log.write("warn", `queue ${this.queue.name}: ${text}`),
      );
      this.#checkSetup(event);
      return void (this.#stopReport ??= reportLeftovers(this.queue, this.#config.service));
    }
    if (event.op === "draining")
      return this.queue.log.write(
        "warn",
        `queue ${this.queue.name}: the worker is shutting down, and waits for its running jobs`,
      );
    // These wait for their turn, because a job may not have started yet.
    if (event.op === "stop") return void setImmediate(() => this.#runs.get(event.lease)?.stop(event.cause));
    if (event.op === "stopping") return void setImmediate(() => this.#runs.forEach((run) => run.drain()));
    if (event.op === "problem")
      return this.#report("warn", `queue ${this.queue.name}: ${event.message}`, new Error(event.message));
    if (event.op === "unread") {
      const task = taskOf(event.subject, this.queue.tenantToken ?? 0);
      const [level, message = ""] =
        describeUnread(describeJob(parseAck(event.ack).seq, task, this.queue.name), event.unread) ?? [];
      return level && this.#report(level, message, new Error(message));
    }
    const { fields, tenantToken, startBy } = event;
    this.queue.tenantToken = tenantToken;
    for (let i = 0, lease = event.firstLease; i < fields.length; i += 4, lease++) {
      const delivery = { lease, ack: fields[i + 1]!, headers: fields[i + 2]!, payload: fields[i + 3]! };
      // Each job has its own callback, and so its own context. One that does not wait ends before the next one starts.
      setImmediate(this.#start, taskOf(fields[i]!, tenantToken), delivery, startBy);
    }
    setImmediate(() => {
      this.#loop.leave();
      this.#entered = Infinity;
      this.#notify();
    });
  }

  readonly #start = (task: string, delivery: Delivery, startBy: number): void => {
    if (!this.#exchange.claim(delivery.lease)) return;
    if (performance.now() >= startBy) return this.#finish(delivery.lease, { headers: UNSTARTED, body: RETURN });
    const definition = findHandler(this.queue, task, delivery);
    if (typeof definition === "string") {
      return hasJournal(delivery)
        ? this.#putOffUnreadable(delivery, task, definition)
        : this.#putOff(delivery.lease, task, definition);
    }
    // Once jobs have different timeouts, it matters which of them blocks the event loop.
    if (
      !this.#loop.following &&
      (definition.defaults["Holdfast-Timeout"] || delivery.headers.includes("Holdfast-Timeout:"))
    ) {
      this.#loop.follow(platform.asyncHooks!);
    }
    this.#loop.enter(this.#id, delivery.lease);
    this.#entered = performance.now();
    const run = new Run(definition, delivery, this);
    this.#runs.set(delivery.lease, run);
    void run.execute().then((outcome) => {
      this.#runs.delete(delivery.lease);
      if (run.suspension && definition.isWorkflow) this.#stalls.hasSuspended = true;
      if (outcome.unreadable !== undefined) return this.#putOffUnreadable(delivery, task, outcome.unreadable, outcome);
      if (outcome.undeclared) return this.#putOff(delivery.lease, task, outcome.undeclared);
      this.#finish(delivery.lease, outcome);
      if (!outcome.failure) return;
      const { job } = run;
      const what = `job ${job.seq} of task ${task} in queue ${job.queue}`;
      const retried = outcome.headers.includes(HELD) ? "and is held" : `in attempt ${job.attempt}`;
      const how = outcome.body.startsWith("+TERM") ? "permanently" : retried;
      const text = describe(outcome.failure.error, this.queue.client.fieldOptions.mask);
      this.#report("error", `${what} failed ${how}: ${text}`, outcome.failure.error, job);
    });
  };

  /** Passes an outcome to the thread, which also finds it if the next handler blocks the event loop. */
  #finish(lease: number, { headers, body }: Outcome): void {
    // In the shared memory, an outcome could overtake the message with its job's progress.
    if (this.#reporting.delete(lease) || headers !== "" || !this.#exchange.put(lease, body)) {
      return this.#thread.post({
        op: "finish",
        worker: this.#id,
        outcomes: { leases: [lease], headers: [headers], bodies: [body] },
      });
    }
    if (!this.#uncollected && this.#entered === Infinity) setImmediate(() => this.#notify());
    this.#uncollected = true;
    if (performance.now() - this.#entered >= QUICK) this.#notify();
  }

  #notify(): void {
    if (this.#uncollected) this.#thread.post({ op: "collect", worker: this.#id });
    this.#uncollected = false;
  }

  /** Leaves a job to other code, however long that takes. */
  #putOffUnreadable({ lease, ack }: Delivery, task: string, why: string, outcome: Outcome = putOff(why)): void {
    this.#finish(lease, outcome);
    const now = performance.now();
    if (now - (this.#unreadable.get(task) ?? -Infinity) < 60_000) return;
    if (this.#unreadable.size === MAX_UNKNOWN_TASKS) this.#unreadable.clear();
    this.#unreadable.set(task, now);
    const job = describeJob(parseAck(ack).seq, task, this.queue.name);
    if (outcome.needsWorkflow) return this.queue.log.write("warn", `${job} is put off: ${why}`);
    const message = describePutOff(job, why);
    this.#report("warn", message, new Error(message));
  }

  /** Leaves a job to a worker with newer code. */
  #putOff(lease: number, task: string, message: string): void {
    const now = performance.now();
    const seen = this.#unknown.get(task) ?? { since: now, warned: -Infinity };
    this.#unknown.set(task, seen);
    if (this.#unknown.size > MAX_UNKNOWN_TASKS) this.#unknown.delete(this.#unknown.keys().next().value!);
    const overdue = now - seen.since >= UNKNOWN_TASK_TIME;
    if (now - seen.warned >= 60_000) {
      seen.warned = now;
      const consequence = overdue ? "its jobs fail" : "its jobs are put off for another worker";
      this.#report("warn", `queue ${this.queue.name}: ${message}; ${consequence}`, new Error(message));
    }
    this.#finish(
      lease,
      overdue ? { headers: "", body: `-NAK Error: ${message}` } : { headers: UNSTARTED, body: "+SNOOZE 15s" },
    );
  }

  #report(level: "warn" | "error", message: string, error: unknown, job?: JobView): void {
    const { log } = this.queue;
    log.write(level, message);
    if (job && this.#hidesContext) {
      const cause = "handlers do not see the values that an AsyncLocalStorage had at the worker's start";
      log.once(`queue ${job.queue}: ${cause}; if they need them, set them in middleware`);
    }
    const report = async () => await this.options.onError?.(error, job);
    report().catch((thrown: unknown) =>
      log.write("error", `onError failed: ${describe(thrown, this.queue.client.fieldOptions.mask)}`),
    );
  }
}
