import { type QueueState, through } from "./client.js";
import { HoldfastError, invalid, messageOf, unsent } from "../errors.js";
import { randomUUID } from "../runtime/globals.js";
import { EnqueuedJob, JobHandle, type JobRef } from "./handle.js";
import type { Job } from "./job.js";
import { fromJson, type Schema, validate } from "../codec/json.js";
import { MAX_DECLARED } from "../worker/leftovers.js";
import { type EnqueueOptions, type TaskOptions, toHeaders } from "../codec/options.js";
import type { FailureTask } from "../transport/requests.js";
import { Values } from "../codec/values.js";
import { checkTaskName, encodeHeaders, type Headers, NO_TENANT, toBase64, toBytes } from "../codec/wire.js";
import { checkWorkflowOptions, type WorkflowOptions } from "../workflow/options.js";

const MAX_NAME = 255;
const FAILURE_HEADERS = ["Holdfast-Max-Attempts", "Holdfast-Backoff", "Holdfast-Timeout", "Holdfast-Priority"];

export type Handler<Args, Result> = (args: Args, job: Job) => Result | Promise<Result>;

type ScheduleOptions = Omit<TaskOptions, "delay" | "debounce"> & {
  /** An IANA name such as `Europe/Berlin`. The default is UTC. */
  timeZone?: string | undefined;
  /** By default a firing is skipped while the last job of the schedule is waiting or running. */
  overlap?: boolean | undefined;
};

/**
 * A kind of job. Get one from `Queue.task`.
 *
 * @typeParam Args What `enqueue` takes.
 * @typeParam Result What the handler returns.
 * @typeParam Parsed What the handler gets, which differs from `Args` only if a schema transforms them.
 */
export class Task<Args, Result, Parsed = Args> {
  readonly name: string;
  /** @internal */
  readonly definition: Definition;

  /** @internal */
  constructor(definition: Definition) {
    this.name = definition.name;
    this.definition = definition;
  }

  /**
   * Sets the handler of a task that was defined without one, so that producers need not import its code.
   * The latest handler for a name wins, also in running workers.
   */
  handle(handler: Handler<Parsed, Result>): this {
    this.definition.handler = handler as Handler<unknown, unknown>;
    this.definition.queue.setHandler(this.definition);
    return this;
  }

  /**
   * Stores a job, and resolves once it is durable. It retries through leader changes and overload for `requestTimeout`,
   * and stores the job once. Concurrent calls share messages to the server.
   */
  async enqueue(args: Args, options?: EnqueueOptions): Promise<EnqueuedJob<Args, Result>> {
    const draft = this.definition.draft(args, options);
    return (await this.definition.submit(draft instanceof Promise ? await draft : draft)) as EnqueuedJob<Args, Result>;
  }

  /**
   * Stores many jobs. Like `Promise.allSettled` it returns one outcome for each and does not throw, so check them.
   * It logs a warning if any has failed. Jobs with the same key keep their order.
   */
  async enqueueMany(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<PromiseSettledResult<EnqueuedJob<Args, Result>>[]> {
    const outcomes = await this.definition.submitEach<Args, Result>(jobs);
    const error = bulkError(this.name, outcomes);
    if (error) this.definition.queue.log.write("warn", error.message);
    return outcomes;
  }

  /**
   * Stores many jobs like `enqueueMany`, but throws if any has failed. The others stay stored.
   *
   * @throws {HoldfastError} With the code of the first failure. Its `cause` is the list that `enqueueMany` would return.
   */
  async enqueueAll(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<EnqueuedJob<Args, Result>[]> {
    const outcomes = await this.definition.submitEach<Args, Result>(jobs);
    const error = bulkError(this.name, outcomes);
    if (error) throw error;
    return outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? outcome.value : []));
  }

  /**
   * Enqueues a job for each item, and then a job of `join` that runs when they are all done. Its handler reads their
   * results with `job.results`. Inside a handler, use `job.map` instead.
   *
   * @param options The options of the join. Its tenant is also that of the other jobs.
   * @returns The job of `join`.
   */
  async fanOut<JoinArgs, JoinResult, JoinParsed>(
    items: readonly Args[],
    join: Task<JoinArgs, JoinResult, JoinParsed>,
    ...[args, options]: undefined extends JoinArgs
      ? [args?: NoInfer<JoinArgs>, options?: Omit<EnqueueOptions, "after">]
      : [args: NoInfer<JoinArgs>, options?: Omit<EnqueueOptions, "after">]
  ): Promise<EnqueuedJob<JoinArgs, JoinResult>> {
    this.definition.checkQueue(join.definition.queue);
    const batch = randomUUID();
    const last = await join.definition.draft(args, { ...options, after: [batch] });
    if (items.length === 0) last.headers["Holdfast-Empty"] = batch;
    await this.definition.submitBatch(batch, items, last.headers["Holdfast-Tenant"]);
    return (await join.definition.submit(last)) as EnqueuedJob<JoinArgs, JoinResult>;
  }

  /**
   * Enqueues a job at each time of a pattern. Call it at every start, from any number of processes: an unchanged
   * schedule is left as it is, and fires once.
   *
   * @param name Identifies the schedule in its queue.
   * @param pattern A cron pattern such as `0 8 * * *`, or `@every 90s`, `@hourly` or `@daily`.
   * @returns The next firings.
   */
  async schedule(name: string, pattern: string, args: Args, options: ScheduleOptions = {}): Promise<Date[]> {
    const { timeZone, overlap, ...jobOptions } = options;
    const { queue } = this.definition;
    if (queue.schedules.size < MAX_DECLARED) queue.schedules.add(name);
    const { headers, payload } = await this.definition.draft(args, jobOptions);
    encodeHeaders(headers);
    await queue.describe();
    const subject = queue.subject(this.name, headers);
    const request = { name, pattern, time_zone: timeZone, overlap, subject, headers, data: toBase64(payload) };
    const { next = [], warnings = [] } = await queue.call<{ next?: string[]; warnings?: string[] }>("SCHEDULE", request);
    for (const warning of warnings) queue.log.once(`schedule ${name} of queue ${queue.name}: ${warning}`);
    return next.map((time) => new Date(time));
  }

  /**
   * Returns a job as the columns of the outbox table. Insert them in your own transaction, and `holdfast outbox` stores
   * the job once that commits. Middleware does not run.
   */
  async outboxRow(
    args: Args,
    options?: EnqueueOptions,
  ): Promise<{ subject: string; headers: Record<string, string>; payload_text: string }> {
    const { queue } = this.definition;
    const { headers, payload } = await this.definition.draft(args, options);
    encodeHeaders(headers);
    if (queue.needsLayout(headers)) await queue.describe();
    if (queue.tenantToken === undefined && this.name.includes(".") && !queue.client.fake) headers[NO_TENANT] = "true";
    return { subject: queue.subject(this.name, headers), headers, payload_text: payload };
  }

  /**
   * Returns the handle of one of this task's jobs, by `{ id }` or `{ seq }`. With `{ unique }`, it is the waiting or
   * running job that has this unique name or debounce at the handle's first use.
   */
  job(ref: JobRef | { unique: string }, options: { tenant?: string | undefined } = {}): JobHandle<Args, Result> {
    return new JobHandle(
      this.definition.queue,
      ref,
      options.tenant ?? this.definition.defaults["Holdfast-Tenant"],
      this.name,
    );
  }
}

/** Summarizes the failures of a bulk enqueue, if it has any. */
function bulkError(task: string, outcomes: PromiseSettledResult<unknown>[]): HoldfastError | undefined {
  const errors = outcomes.filter((outcome) => outcome.status === "rejected").map(({ reason }): unknown => reason);
  if (errors.length === 0) return undefined;
  const [first] = errors;
  const count = `${errors.length} of ${outcomes.length} jobs of task ${task} were not enqueued`;
  const notStored = errors.filter((error) => error instanceof HoldfastError && error.notStored).length === outcomes.length;
  const code = first instanceof HoldfastError ? first.code : "rejected";
  return new HoldfastError(code, `${count}; the first cause: ${messageOf(first)}`, { cause: outcomes, notStored });
}

export type DefinitionOptions = TaskOptions &
  WorkflowOptions & {
    schema?: Schema<unknown, unknown> | undefined;
    onFailure?: unknown;
    discardResult?: boolean | undefined;
  };

/** A job whose arguments are validated and encoded. */
interface Draft {
  queue: string;
  task: string;
  args: unknown;
  headers: Headers;
  payload: string;
}

/**
 * A task without its types.
 *
 * @internal
 */
export class Definition {
  readonly defaults: Headers;
  readonly schema: Schema<unknown, unknown> | undefined;
  /** Names the arguments in errors. */
  readonly what: string;
  readonly onFailure: Definition | undefined;
  readonly discardResult: boolean;
  readonly workflowOptions: WorkflowOptions;
  readonly values: Values;
  handler: Handler<unknown, unknown> | undefined;
  readonly #nameSize: number;

  constructor(
    readonly queue: QueueState,
    readonly name: string,
    { schema, onFailure, discardResult = false, version, children, onUnread, ...options }: DefinitionOptions,
    readonly isWorkflow: boolean,
  ) {
    this.what = `the input of task ${checkTaskName(name)}`;
    if (schema && !schema["~standard"]) throw invalid(`the schema of task ${name} does not implement Standard Schema`);
    if (typeof discardResult !== "boolean") throw invalid("discardResult must be true or false");
    this.discardResult = discardResult;
    this.workflowOptions = checkWorkflowOptions(name, isWorkflow, { version, children, onUnread });
    this.schema = schema;
    this.values = new Values(queue, `task ${name}`);
    this.defaults = toHeaders(options, queue.log.once);
    this.#nameSize = toBytes(name).length;
    if (onFailure === undefined) return;
    if (!(onFailure instanceof Task) || onFailure.name === name) {
      throw invalid(`onFailure of task ${name} must be another task; define it with queue.task or queue.workflow`);
    }
    this.onFailure = onFailure.definition;
    this.onFailure.checkQueue(queue);
    this.defaults["X-Holdfast-Failure-Task"] = "true";
    const other = Object.keys(this.onFailure.defaults).find((header) => !FAILURE_HEADERS.includes(header));
    if (other)
      queue.log.once(
        `as onFailure, task ${onFailure.name} uses only maxAttempts, backoff, timeout and priority, not ${other}`,
      );
  }

  /** Returns how the server enqueues this task as another's `onFailure`. */
  asFailureTask(): Required<FailureTask> {
    const headers = Object.entries(this.defaults).filter(([header]) => FAILURE_HEADERS.includes(header));
    return { task: this.name, headers: Object.fromEntries(headers) };
  }

  checkQueue(other: QueueState): void {
    if (other.name === this.queue.name) return;
    throw invalid(`a workflow stays within one queue, but task ${this.name} is in ${this.queue.name}, not ${other.name}`);
  }

  draft(args: unknown, options?: EnqueueOptions): Draft | Promise<Draft> {
    // A worker may still define such a task, for the jobs that are stored.
    if (this.#nameSize > MAX_NAME)
      throw invalid(`the task name has ${this.#nameSize} bytes; shorten it to at most ${MAX_NAME}`);
    const payload = this.values.encodeInput(args, this.what);
    const headers = toHeaders(options, this.queue.log.once, this.defaults);
    const draft = { queue: this.queue.name, task: this.name, args, headers, payload };
    // The schema checks what a worker will decode, in which a Date has become a string.
    return this.schema ? validate(this.schema, fromJson(payload, this.what), this.what).then(() => draft) : draft;
  }

  submit(draft: Draft): Promise<EnqueuedJob> {
    const layers = this.queue.client.aroundEnqueue;
    return layers.length === 0 ? this.#store(draft) : through(layers, draft, () => this.#store(draft));
  }

  /** Returns a `submit` that keeps the order of its calls, however long the middleware takes for each. */
  inOrder(): (draft: Draft) => Promise<EnqueuedJob> {
    const layers = this.queue.client.aroundEnqueue;
    if (layers.length === 0) return (draft) => this.#store(draft);
    let previous: Promise<unknown> = Promise.resolve();
    return (draft) => {
      const turn = previous;
      let pass: () => void;
      previous = new Promise((resolve) => (pass = () => resolve(turn)));
      const store = async () => {
        await turn;
        pass();
        return this.#store(draft);
      };
      return through(layers, draft, store).finally(() => pass());
    };
  }

  async submitEach<Args, Result>(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<PromiseSettledResult<EnqueuedJob<Args, Result>>[]> {
    const drafts = await Promise.allSettled(Array.from(jobs, async (job) => this.draft(job.args, job.options)));
    const submit = this.inOrder();
    const stored = drafts.map((draft) =>
      draft.status === "fulfilled" ? submit(draft.value) : Promise.reject(draft.reason as Error),
    );
    return Promise.allSettled(stored as Promise<EnqueuedJob<Args, Result>>[]);
  }

  /** Stores the members of a batch that keeps their results. Invalid arguments of one store none. */
  async submitBatch(batch: string, items: readonly unknown[], tenant: string | undefined, parent?: string): Promise<void> {
    const drafts = await Promise.all(items.map(async (item) => this.draft(item)));
    const submit = this.inOrder();
    const stored = drafts.map((draft, position) => {
      const { headers } = draft;
      headers["Holdfast-Batch"] = batch;
      headers["Holdfast-Position"] = String(position);
      if (parent) headers["Holdfast-Parent"] = parent;
      if (tenant === undefined) delete headers["Holdfast-Tenant"];
      else headers["Holdfast-Tenant"] = tenant;
      return submit(draft);
    });
    for (const outcome of await Promise.allSettled(stored)) if (outcome.status === "rejected") throw outcome.reason;
  }

  async #store(draft: Draft): Promise<EnqueuedJob> {
    const { queue } = this;
    if (queue.needsLayout(draft.headers)) {
      encodeHeaders(draft.headers); // Invalid headers fail before anything is sent.
      await queue.describe().catch((error: unknown) => {
        throw unsent(error, queue.name);
      });
    }
    const headers = queue.tenantToken ? { ...draft.headers } : draft.headers;
    const subject = queue.subject(this.name, headers);
    const guessed = queue.tenantToken === undefined;
    const { seq, duplicate } = await queue.producer.store(subject, encodeHeaders(headers), draft.payload, guessed);
    return new EnqueuedJob(queue, seq, duplicate);
  }
}
