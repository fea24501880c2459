// The requests with which an application manages a queue.
import type { WireInfo, WireSchedule } from "../codec/info.js";
import { parse } from "../codec/json.js";
import { checkLabels, type Labels } from "../codec/labels.js";
import { checkOptions, toRetention } from "../codec/options.js";
import { taskOf } from "../codec/wire.js";
import { hasCode, invalid } from "../errors.js";
import { seqOfCaller } from "../runtime/caller.js";
import type { Duration } from "../runtime/duration.js";
import { performance, randomUUID } from "../runtime/globals.js";
import type { RemoteQueue } from "../transport/queue.js";
import type { CallOptions } from "../transport/requests.js";
import { type AnswerOutcome, answerAsk, Ask } from "./ask.js";
import { type JobInfo, toInfo } from "./handle.js";
import { logWarnings, type RedriveOptions, type RedriveReply, toRedriveFields } from "./redrive.js";

/** The settings of `Queue.configure`. One that is left out keeps its value, and `null` removes a limit. */
export interface QueueSettings {
  /** How many jobs may start per period, such as `"10/s"` or `"500/5m"`. */
  rate?: string | null | undefined;
  /** How many jobs may run at once, on all workers together. */
  maxRunning?: number | null | undefined;
  /** The same two limits for each tenant. */
  tenantRate?: string | null | undefined;
  tenantMaxRunning?: number | null | undefined;
  /** How long the records and results of ended jobs are kept. */
  history?: Duration | undefined;
  /** Each service counts towards the limits separately. With this, a service gets its own, which the queue's do not replace. */
  service?: string | undefined;
}

/** Further settings of `configure`. */
export interface BurstSettings {
  /** How many jobs may start at once under `rate`, and under `tenantRate`. The default is 1. */
  burst?: number | null | undefined;
  tenantBurst?: number | null | undefined;
}

/** The settings of `configure` for what the history holds. */
export interface HistorySettings {
  /** How many records are kept, however young they are. Unless it is set, 1,000,000 for each day of `history`. */
  historyMaxRecords?: number | null | undefined;
}

/** The setting of `configure` that keeps one tenant's backlog from filling the queue. */
export interface BacklogSettings {
  /** How many jobs of a tenant the queue stores, unless that has a limit of its own. */
  tenantMaxJobs?: number | null | undefined;
}

/** Selects the jobs that meet every condition. To select all, leave a key out; one without a value is an error. */
export interface JobFilter<State = JobInfo["state"]> {
  state?: State | undefined;
  /** A task or its name. */
  task?: string | { name: string } | undefined;
  tenant?: string | undefined;
  /** A job must have all of these. */
  labels?: Labels | undefined;
}

interface AllTenants {
  /** Without `tenant`, `labels` may match the jobs of a tenant only if this is set. */
  allTenants?: boolean | undefined;
}

export interface RedriveFilter extends Omit<JobFilter, "state">, AllTenants, RedriveOptions {}

export type StoredState = Exclude<JobInfo["state"], "done" | "cancelled">;

export interface CancelFilter extends JobFilter<StoredState>, AllTenants {
  /** Keeps nothing for `holdfast queue undo`. More than a million jobs need this. */
  permanent?: boolean | undefined;
}

export interface PurgeFilter extends CancelFilter {
  /** Allows the purge in a queue that has failure tasks. */
  skipFailureTasks?: boolean | undefined;
}

/** The number of jobs in each state, and whether the queue is paused. */
export type QueueCounts = Record<StoredState, number> & { paused: boolean };

/** A stored schedule. */
export interface ScheduleInfo {
  name: string;
  task: string;
  pattern: string;
  timeZone: string | undefined;
  paused: boolean;
  /** The next firings, up to three. */
  next: Date[];
}

/**
 * How long a request may take that changes many jobs.
 *
 * @internal
 */
export const LONG = { wait: 60_000 };
const PAGE = 256;
/** The running jobs for which a cancel by label can wait. */
const MAX_STOPPING = 1024;

function toBurst(name: string, jobs: number | null | undefined): string | null | undefined {
  if (jobs === null || jobs === undefined) return jobs;
  if (Number.isInteger(jobs) && jobs >= 1 && jobs <= 10_000) return String(jobs);
  throw invalid(`${name} must be from 1 to 10,000, or null for none`);
}

function toConditions({ state, task, tenant, labels, allTenants = false }: JobFilter & AllTenants) {
  const conditions = { state, task: (task as { name?: string } | undefined)?.name ?? task, tenant };
  // The server would read an empty condition as none, and select all jobs.
  for (const [name, value] of Object.entries(conditions)) {
    if (value !== undefined && (typeof value !== "string" || value === "")) throw invalid(`${name} must be a name`);
  }
  if (labels !== undefined && Object.keys(checkLabels(labels)).length === 0)
    throw invalid("labels is empty, which would select every job; give a label, or leave the key out");
  if (allTenants !== false && (allTenants !== true || !labels || tenant))
    throw invalid("allTenants must be true or false, needs labels, and cannot be combined with tenant");
  return { ...conditions, labels, all_tenants: allTenants || undefined };
}

/** @internal */
export class Manager {
  constructor(readonly queue: RemoteQueue) {}

  async configure(settings: QueueSettings & BurstSettings & HistorySettings & BacklogSettings): Promise<void> {
    checkOptions(settings, [
      "rate",
      "maxRunning",
      "tenantRate",
      "tenantMaxRunning",
      "burst",
      "tenantBurst",
      "tenantMaxJobs",
      "history",
      "historyMaxRecords",
      "service",
    ]);
    const { rate, maxRunning, tenantRate, tenantMaxRunning, burst, tenantBurst, history, service } = settings;
    const { historyMaxRecords, tenantMaxJobs } = settings;
    for (const [name, limit] of Object.entries({ maxRunning, tenantMaxRunning, tenantMaxJobs, historyMaxRecords })) {
      if (!Number.isInteger(limit ?? 1) || (limit ?? 1) < 1)
        throw invalid(`${name} must be 1 or more, or null for no limit`);
    }
    const age = history === undefined ? undefined : toRetention(history || "0s", "history");
    if (age !== undefined && age < 1000) throw invalid("history must be a second or more");
    const consumer = {
      max_ack_pending: maxRunning === null ? -1 : maxRunning,
      "holdfast.rate": rate,
      "holdfast.tenant_rate": tenantRate,
      "holdfast.tenant_max_running": tenantMaxRunning && String(tenantMaxRunning),
      "holdfast.burst": toBurst("burst", burst),
      "holdfast.tenant_burst": toBurst("tenantBurst", tenantBurst),
    };
    const request = {
      service,
      consumer,
      tenant_max_jobs: tenantMaxJobs,
      history: { max_age: age && age * 1e6, max_msgs: historyMaxRecords === null ? -1 : historyMaxRecords },
    };
    await this.change(request);
  }

  /** Sends a CONFIGURE request, and logs its warnings. */
  async change(request: object): Promise<void> {
    const reply = await this.call<{ warnings?: string[] }>("CONFIGURE", request);
    for (const text of reply.warnings ?? []) this.queue.log.write("warn", `queue ${this.queue.name}: ${text}`);
  }

  async setPaused(paused: boolean): Promise<void> {
    await this.call("CONFIGURE", { paused });
  }

  async counts(filter: Pick<JobFilter, "labels" | "tenant">): Promise<QueueCounts> {
    checkOptions(filter, ["labels", "tenant"]);
    this.#checkDefined("counts", filter, ["labels", "tenant"]);
    if (filter.tenant && !filter.labels)
      throw invalid("counts takes a tenant only with labels; queue.tenant(name).info() has a tenant's load");
    const request = { ...toConditions(filter), view: "summary" };
    const reply = await this.call<{ counts?: Partial<QueueCounts>; paused?: boolean }>("LIST", request);
    const { blocked = 0, waiting = 0, delayed = 0, ready = 0, running = 0, dead = 0 } = reply.counts ?? {};
    return { blocked, waiting, delayed, ready, running, dead, paused: reply.paused ?? false };
  }

  async *jobs(filter: JobFilter): AsyncGenerator<JobInfo> {
    checkOptions(filter, ["state", "task", "tenant", "labels"]);
    this.#checkDefined("jobs", filter, ["tenant", "labels"]);
    const { state } = filter;
    const views =
      state === "dead" ? [undefined, "ended"] : [state === "done" || state === "cancelled" ? "ended" : undefined];
    for (const view of views) {
      for await (const [job, token] of this.#list<WireInfo>({ ...toConditions(filter), view, data: true })) {
        if ((job.state as string) !== "schedule") yield toInfo(this.queue, job, token);
      }
    }
  }

  async *asks<Question>(filter: Pick<JobFilter, "task" | "tenant">): AsyncGenerator<Ask<Question>> {
    checkOptions(filter, ["task", "tenant"]);
    this.#checkDefined("asks", filter, ["tenant"]);
    for await (const [job, token] of this.#list<WireInfo>({ ...toConditions(filter), view: "asks" }, { parse })) {
      for (const ask of job.asks ?? []) yield new Ask(this.queue, ask, { ...job, task: taskOf(job.subject, token) });
    }
  }

  async answer(id: string, value: unknown, filter: Pick<JobFilter, "tenant">): Promise<AnswerOutcome> {
    checkOptions(filter, ["tenant"]);
    this.#checkDefined("answer", filter, ["tenant"]);
    return answerAsk(this.queue, id, value, toConditions(filter).tenant);
  }

  async *schedules(): AsyncGenerator<ScheduleInfo & { tenant?: string }> {
    for await (const [schedule, token] of this.#list<WireSchedule>({ state: "schedule" })) {
      const { name = "", target, pattern, time_zone: timeZone, paused = false, next = [], tenant } = schedule;
      const times = next.map((time) => new Date(time));
      yield { name, task: taskOf(target, token), pattern, timeZone, paused, next: times, ...(tenant && { tenant }) };
    }
  }

  async redrive(filter: RedriveFilter, tenant?: string): Promise<{ redriven: number; skipped: number }> {
    const known = ["task", "labels", "retryFailed", "restart", "replay", "relatives"] as const;
    checkOptions(filter, tenant ? [...known] : [...known, "tenant", "allTenants"]);
    this.#checkDefined("redrive", filter, ["task", "tenant", "labels"]);
    const request = { ...toConditions({ tenant, ...filter }), ...toRedriveFields(filter) };
    const reply = await this.call<RedriveReply>("REDRIVE", request, LONG);
    logWarnings(this.queue, reply);
    return { redriven: reply.redriven, skipped: reply.skipped };
  }

  async remove(action: "cancel" | "purge", filter: PurgeFilter): Promise<number> {
    const known = ["state", "task", "tenant", "labels", "allTenants", "permanent"] as const;
    checkOptions(filter, action === "purge" ? [...known, "skipFailureTasks"] : [...known]);
    this.#checkDefined(action, filter, ["state", "task", "tenant", "labels"]);
    const conditions = toConditions(filter);
    const { state, task, tenant, labels } = conditions;
    const { permanent = false, skipFailureTasks = false } = filter;
    if (typeof permanent !== "boolean" || typeof skipFailureTasks !== "boolean") {
      throw invalid("permanent and skipFailureTasks must be true or false");
    }
    const selection = { state, task, tenant, labels };
    const options = { task, permanent, skip_failure_tasks: skipFailureTasks, selection };
    if (action === "cancel" && labels && !state) return this.#cancelByLabel(conditions, options);
    let removed = 0;
    for (const view of state === "dead" ? [undefined, "ended"] : [state ? undefined : "pending"]) {
      const pages = await this.search({ ...conditions, view });
      const isStored = view !== "ended";
      const removal = { ...options, token: randomUUID(), total: pages.flat().length };
      if (isStored && pages.length === 0) pages.push([]); // The server must still learn of the selection.
      // The newest go first, so that no job is released from behind its key.
      for (let seqs = pages.pop(); seqs; seqs = pages.pop()) {
        const ofStored = isStored && { children: true, removal: { ...removal, more: pages.length > 0 } };
        const reply = await this.call<{ changed: number }>("BULK", { action, seqs, state, view, ...ofStored }, LONG);
        removed += reply.changed;
      }
    }
    return removed;
  }

  /** Cancels the running jobs too, and in a second pass what they enqueue before they stop. */
  async #cancelByLabel(search: object, options: object): Promise<number> {
    const caller = seqOfCaller(this.queue.name);
    const replies: { seqs: number[]; to?: number }[] = [];
    for await (const reply of this.#pages<{ seqs: number[] }>("SEARCH", search)) replies.push(reply);
    const pages = replies.map(({ seqs }) => seqs.filter((seq) => seq !== caller)).filter((seqs) => seqs.length > 0);
    // The caller may descend from one of the others.
    const children = !replies.some(({ seqs }) => seqs.includes(caller ?? 0));
    const removal = { ...options, token: randomUUID(), total: pages.flat().length };
    const send = (fields: object) =>
      this.call<{ changed: number; stopping?: number[] }>("BULK", { action: "cancel", children, removal, ...fields }, LONG);
    const running: number[] = [];
    let cancelled = 0;
    for (const seqs of pages.reverse()) {
      const { changed, stopping = [] } = await send({ seqs, removal: { ...removal, more: true } });
      cancelled += changed;
      running.push(...stopping);
    }
    const second_pass = { ...search, from: (replies[0]!.to ?? 0) + 1 };
    const { changed, stopping = [] } = await send({ seqs: running.slice(0, MAX_STOPPING), second_pass });
    const text = `${stopping.length} cancelled jobs still run, such as job ${stopping[0]}; cancel again if they enqueue further jobs`;
    if (stopping.length > 0) this.queue.log.write("warn", `queue ${this.queue.name}: ${text}`);
    return cancelled + changed;
  }

  /** Returns the pages of a SEARCH that have sequences. */
  async search(request: object): Promise<number[][]> {
    const found: number[][] = [];
    for await (const { seqs } of this.#pages<{ seqs: number[] }>("SEARCH", request)) {
      if (seqs.length > 0) found.push(seqs);
    }
    return found;
  }

  /** A value that is missing by mistake would widen the call, for example to the jobs of other tenants. */
  #checkDefined(call: string, filter: JobFilter, conditions: (keyof JobFilter)[]): void {
    const name = conditions.find((name) => name in filter && filter[name] === undefined);
    if (name === undefined) return;
    const cause = `${call} got { ${name}: undefined }, which would select the jobs of every ${name.replace(/s$/, "")}`;
    throw invalid(`queue ${this.queue.name}: ${cause}; give a value, or leave the key out to mean all`);
  }

  /** Yields each entry of a list with the queue's tenant token. */
  async *#list<Entry>(request: object, options?: CallOptions): AsyncGenerator<[Entry, number]> {
    const pages = this.#pages<{ jobs: Entry[]; tenant_token?: number }>("LIST", { ...request, limit: PAGE }, options);
    for await (const page of pages) {
      for (const entry of page.jobs) yield [entry, page.tenant_token ?? this.queue.tenantToken ?? 0];
    }
  }

  async *#pages<Page>(verb: string, request: object, options?: CallOptions) {
    for (let position = {}; ;) {
      const page = await this.call<Page & { next?: number; to?: number }>(verb, { ...request, ...position }, options);
      yield page;
      if (!page.next) return;
      position = { from: page.next, to: page.to };
    }
  }

  /** Sends a request, and first creates the queue if that is missing. */
  call<Reply>(verb: string, request: object, options?: CallOptions): Promise<Reply> {
    const send = () => this.queue.call<Reply>(verb, request, options);
    return send().catch(async (error: unknown) => {
      if (!hasCode(error, "no_queue")) throw error;
      await this.queue.declare(performance.now() + this.queue.patience);
      return send();
    });
  }
}
