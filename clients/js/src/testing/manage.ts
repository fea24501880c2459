// The test client's answers to the requests of api/manage.ts.
import type { WireInfo, WireSchedule } from "../codec/info.js";
import { type Labels, labelsOf } from "../codec/labels.js";
import type { QueueState } from "../worker/queue.js";
import { FakeHolds } from "./holds.js";
import { finishes } from "./journal.js";
import { FakeLimits, type LimitChange } from "./limits.js";
import { descendants, forgetWork, redrive, type Relatives } from "./redrive.js";
import { checkRate } from "./rules.js";
import type { FakeSchedules } from "./schedules.js";
import type { FakeJob } from "./server.js";
import { FakeTenants, type TenantsRequest } from "./tenants.js";

const PENDING = ["blocked", "waiting", "delayed", "ready"];

export interface ManageRequest
  extends
    Partial<Record<"state" | "view" | "task" | "tenant" | "unique" | "name" | "value", string | undefined>>,
    TenantsRequest {
  seq?: number;
  seqs?: number[];
  from?: number;
  paused?: boolean;
  erase?: boolean;
  action?: string;
  removal?: { task?: string; skip_failure_tasks?: boolean };
  relatives?: boolean;
  retry_failed?: boolean;
  restart?: boolean;
  replay?: boolean;
  consumer?: Record<string, unknown>;
  limits?: Record<string, LimitChange | null>;
  labels?: Labels | undefined;
  all_tenants?: boolean;
  children?: boolean;
  second_pass?: ManageRequest;
}

interface Store extends Pick<Relatives, "jobs" | "dependencies" | "revive"> {
  schedules: FakeSchedules;
  info(job: FakeJob): WireInfo;
  cancel(job: FakeJob): void;
  cancelTree(job: FakeJob): void;
}

const ALL_TENANTS_REQUIRED = {
  err_code: 10003,
  reason: "all_tenants_required",
  description: 'the labels match the jobs of a tenant: name the tenant, or set "all_tenants"',
};

export class FakeManagement {
  readonly paused = new Set<QueueState>();
  readonly holds = new FakeHolds();
  readonly limits = new FakeLimits();
  readonly tenants = new FakeTenants();
  readonly #deletedLetters = new Set<FakeJob>();

  constructor(private readonly store: Store) {}

  /** Returns nothing for another request, and throws if the server would reject it. */
  answer(verb: string, queue: QueueState, request: ManageRequest): object | undefined {
    if (verb === "CONFIGURE") return this.#configure(queue, request);
    if (verb === "LIST") return this.#list(queue, request);
    if (request.state === "schedule" && request.tenant) return this.#eraseSchedules(queue, request);
    if (this.#lacksTenant(queue, verb === "REDRIVE" ? { ...request, state: "dead", view: "ended" } : request))
      return { error: ALL_TENANTS_REQUIRED };
    if (verb === "SEARCH") return { seqs: this.#select(queue, request).map(({ seq }) => seq), to: this.store.jobs.length };
    if (verb === "REDRIVE") return this.#redrive(queue, request);
    if (verb !== "BULK") return undefined;
    const { second_pass: search, seqs } = request;
    const jobs = (search ? this.#select(queue, search) : seqs!.map((seq) => this.store.jobs[seq - 1]!)).reverse();
    if (request.erase) return { changed: jobs.map((job) => this.erase(job)).length };
    return { changed: this.#remove(queue, jobs, request) };
  }

  #lacksTenant(queue: QueueState, request: ManageRequest): boolean {
    if (!request.labels || request.tenant || request.all_tenants) return false;
    return this.#select(queue, request).some(({ headers }) => headers["Holdfast-Tenant"]);
  }

  /** Cancels or purges jobs, or deletes their dead letters. */
  #remove(queue: QueueState, jobs: FakeJob[], { action, state, removal, children }: ManageRequest): number {
    const purges = action === "purge" && state !== "dead";
    if (purges && !removal?.skip_failure_tasks && queue.tasks.values().some(({ onFailure }) => onFailure)) {
      const remedy = "use cancel to start them, or purge with the option skip_failure_tasks";
      throw new Error(`the queue has failure tasks, which a purge does not start: ${remedy}`);
    }
    const selected = jobs.filter((job) => job.end !== undefined || !job.failed || job.task === removal?.task);
    for (const job of selected) {
      if (purges) for (const other of [job, ...descendants(job)]) other.purged ||= !other.end;
      if (state === "dead") this.#deletedLetters.add(job);
      else if (children) this.store.cancelTree(job);
      else if (!job.end) this.store.cancel(job);
    }
    return selected.length;
  }

  /** Hides a job from all requests. Its batches see it as cancelled. */
  erase(job: FakeJob): object {
    job.erased = true;
    if (!job.end) this.store.cancel(job);
    Object.assign(job, { end: { state: "cancelled" }, keptFor: undefined });
    return {};
  }

  /** Answers the SEARCH and the BULK with which a tenant's schedules are erased. The sequences mean nothing. */
  #eraseSchedules(queue: QueueState, { tenant, erase }: ManageRequest): object {
    const { stored } = this.store.schedules;
    const found = [...stored].filter(([, schedule]) => schedule.queue === queue && schedule.tenant === tenant);
    if (erase) for (const [key] of found) stored.delete(key);
    return { seqs: found.map(() => 0) };
  }

  /** Returns the job that holds a unique name. */
  holder(queue: QueueState, { task, tenant, unique }: ManageRequest): FakeJob | undefined {
    const holds = ({ headers }: FakeJob) => headers["Holdfast-Unique"] === unique && headers["Holdfast-Tenant"] === tenant;
    return unique ? this.#select(queue, { task }).findLast(holds) : undefined;
  }

  #configure(queue: QueueState, request: ManageRequest): object {
    const { paused, consumer = {} } = request;
    for (const [key, value] of Object.entries(consumer))
      if (key.endsWith("rate") && value !== null) checkRate(value as string);
    for (const patch of Object.values(request.tenants ?? {}))
      if (typeof patch?.rate === "string" && patch.rate !== "unlimited") checkRate(patch.rate);
    this.limits.configure(queue, request.limits);
    this.tenants.configure(queue, request);
    if (paused !== undefined) this.paused[paused ? "add" : "delete"](queue);
    if (paused === false) this.holds.lift(queue);
    return {};
  }

  #select(queue: QueueState, { state, view, task, tenant, labels = {}, from = 0 }: ManageRequest): FakeJob[] {
    if (state && view !== "ended" && ![...PENDING, "running", "dead"].includes(state)) {
      throw new Error(`invalid "state" "${state}": use ${PENDING.join(", ")}, running or dead`);
    }
    return this.store.jobs.filter((job) => {
      const inView = view === "records" ? job.end : !job.end !== (view === "ended") && !this.#deletedLetters.has(job);
      if (job.queue !== queue || job.erased || job.purged || !inView || job.seq < from) return false;
      if (Object.entries(labels).some(([name, value]) => labelsOf(job.headers)[name] !== value)) return false;
      const info = this.store.info(job);
      const inState = view === "pending" ? PENDING.includes(info.state) : (state ?? info.state) === info.state;
      return inState && (task ?? job.task) === job.task && (tenant ?? info.tenant) === info.tenant;
    });
  }

  #list(queue: QueueState, request: ManageRequest): object {
    if (request.state === "schedule") return { jobs: [...this.#schedules(queue)] };
    if (request.view === "limits") return this.limits.describe(queue, request.name, request.value);
    const infos = this.#select(queue, request).map((job) => this.store.info(job));
    if (request.view === "tenants") {
      const count = (...states: string[]) => infos.filter(({ state }) => states.includes(state)).length;
      const load = { running: count("running"), queued: count("ready", "delayed", "waiting") };
      return { tenants: [{ ...this.tenants.describe(queue, request.tenant), ...load }] };
    }
    if (request.view === "asks") return { jobs: infos.filter(({ asks }) => asks?.length) };
    if (request.view !== "summary") return { jobs: infos };
    const counts: Record<string, number> = {
      dead: this.#select(queue, { ...request, state: "dead", view: "ended" }).length,
    };
    for (const { state } of infos) counts[state] = (counts[state] ?? 0) + 1;
    return { counts, paused: this.paused.has(queue) };
  }

  *#schedules(queue: QueueState): Iterable<WireSchedule> {
    for (const schedule of this.store.schedules.stored.values()) {
      const next: string[] = [];
      for (let at = schedule.next; at < Infinity && next.length < 3; at = schedule.pattern(at))
        next.push(new Date(at).toISOString());
      const { request, tenant } = schedule;
      if (schedule.queue === queue) yield { ...request, target: request.subject, tenant, next };
    }
  }

  #redrive(queue: QueueState, request: ManageRequest): object {
    const { task, tenant, labels, seq, relatives = true, retry_failed: retryFailed = false, replay = false } = request;
    const letters = this.#select(queue, { state: "dead", view: "ended", task, tenant, labels }).filter(
      (job) => !seq || seq === job.seq,
    );
    for (const job of letters)
      if (request.restart && this.#reasonToSkip(job) !== "duplicate") forgetWork(job, this.store.jobs);
    return redrive(letters, {
      ...this.store,
      alone: !relatives,
      retryFailed,
      replay,
      restart: request.restart ?? false,
      hasLetter: (job) => this.#hasLetter(job),
      reasonToSkip: (job) => this.#reasonToSkip(job),
      revive: (job) => {
        if (this.#holderOfName(job)) delete job.headers["Holdfast-Unique"]; // It runs beside its replacement.
        this.store.revive(job);
        this.tenants.add(job);
      },
    });
  }

  #hasLetter(job: FakeJob): boolean {
    return job.end?.state === "dead" && !this.#deletedLetters.has(job);
  }

  #holderOfName({ queue, task, headers }: FakeJob): FakeJob | undefined {
    return this.holder(queue, { task, tenant: headers["Holdfast-Tenant"], unique: headers["Holdfast-Unique"] });
  }

  #reasonToSkip(job: FakeJob): string | undefined {
    const { "Holdfast-Tenant": tenant, "Holdfast-Id": id } = job.headers;
    const hasId = ({ queue, headers }: FakeJob) =>
      queue === job.queue && headers["Holdfast-Id"] === id && headers["Holdfast-Tenant"] === tenant;
    const mayUndo = (failureJob: FakeJob) => job.journal.lines.length > 0 || !failureJob.end || this.#hasLetter(failureJob);
    if (this.store.jobs.some((other) => other.failed === job && mayUndo(other))) return "failure_task";
    const needsNoName = job.journal.isDigest || (finishes(job) && "Holdfast-Replace" in job.headers);
    const holder = needsNoName ? undefined : this.#holderOfName(job);
    return (holder ?? (id && this.store.jobs.slice(job.seq).some(hasId))) ? "duplicate" : undefined;
  }
}
