import { checkOptions, type EnqueueOptions, type TaskOptions } from "../codec/options.js";
import { encodeHeaders, NO_TENANT, toBase64 } from "../codec/wire.js";
import { HoldfastError, invalid, isIdTaken, messageOf } from "../errors.js";
import { randomUUID } from "../runtime/globals.js";
import type { Definition } from "../worker/definition.js";
import { MAX_DECLARED } from "../worker/leftovers.js";
import type { Enqueuer } from "./enqueuer.js";
import { type EnqueuedJob, JobHandle } from "./handle.js";
import { type JobRef, type OfTenant, tenantOfRef } from "./reference.js";
import type { Job } from "./job.js";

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
  readonly enqueuer: Enqueuer;

  /** @internal */
  constructor(enqueuer: Enqueuer) {
    this.name = enqueuer.definition.name;
    this.definition = enqueuer.definition;
    this.enqueuer = enqueuer;
  }

  /**
   * Sets the handler of a task that was defined without one, so that producers need not import its code.
   * The latest handler for a name wins, also in running workers.
   */
  handle(handler: Handler<Parsed, Result>): this {
    this.definition.handler = handler as Definition["handler"];
    this.definition.queue.setHandler(this.definition);
    return this;
  }

  /**
   * Stores a job, and resolves once it is durable. It retries through leader changes and overload for `requestTimeout`,
   * and stores the job once. Concurrent calls share messages to the server.
   */
  async enqueue(args: Args, options?: EnqueueOptions): Promise<EnqueuedJob<Args, Result>> {
    const draft = this.definition.draft(args, options);
    return (await this.enqueuer.submit(draft instanceof Promise ? await draft : draft)) as EnqueuedJob<Args, Result>;
  }

  /**
   * Stores many jobs, and returns an outcome for each, like `Promise.allSettled`. Jobs with the same key keep their order.
   *
   * @throws {HoldfastError} If any job has failed. The other jobs stay stored. The error has the code of the first failure,
   * and its `cause` is the list of outcomes.
   */
  enqueueMany(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<PromiseSettledResult<EnqueuedJob<Args, Result>>[]>;
  async enqueueMany(jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>, options = {}) {
    checkOptions(options, []);
    const outcomes = await this.enqueuer.submitEach<Args, Result>(jobs);
    const error = bulkError(this.name, outcomes);
    if (error) throw error;
    return outcomes;
  }

  /** Stores many jobs and throws like `enqueueMany`, but returns their handles. */
  async enqueueAll(
    jobs: Iterable<{ args: Args; options?: EnqueueOptions | undefined }>,
  ): Promise<EnqueuedJob<Args, Result>[]> {
    const outcomes = await this.enqueueMany(jobs);
    return outcomes.flatMap((outcome) => (outcome.status === "fulfilled" ? outcome.value : []));
  }

  /**
   * Enqueues a job for each item, and then a job of `join` that runs when they are all done. Its handler reads their
   * results with `job.results`. Inside a workflow, use `job.map` instead.
   *
   * @param options The options of the join. The other jobs get its tenant and its labels too.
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
    if (options && "after" in options && options.after)
      throw invalid("fanOut sets the join's option after, so remove yours");
    const batch = randomUUID();
    const last = await join.definition.draft(args, { ...options, after: [batch] });
    if (items.length === 0) last.headers["Holdfast-Empty"] = batch;
    const start = await this.enqueuer.prepareBatch(items, {
      tenant: last.headers["Holdfast-Tenant"],
      labels: options?.labels,
    });
    await start(batch);
    return (await join.enqueuer.submit(last)) as EnqueuedJob<JoinArgs, JoinResult>;
  }

  /**
   * Enqueues a job at each time of a pattern. Call it at every start, from any number of processes: an unchanged
   * schedule is left as it is, and fires once.
   *
   * @param name Identifies the schedule among those of its queue and tenant.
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
    const { next = [] } = await queue.call<{ next?: string[] }>("SCHEDULE", request);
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
  job(ref: JobRef | (OfTenant & { unique: string }), options: OfTenant = {}): JobHandle<Args, Result> {
    const { queue, defaults } = this.definition;
    return new JobHandle(queue, ref, tenantOfRef(ref, options, defaults["Holdfast-Tenant"]), this.name);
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
  const tenantFull = first instanceof HoldfastError && first.tenantFull === true;
  return new HoldfastError(code, `${count}; the first cause: ${messageOf(first)}`, {
    cause: outcomes,
    notStored,
    tenantFull,
    idTaken: isIdTaken(first),
  });
}
