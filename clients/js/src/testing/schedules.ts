// The schedules of the test client's server.
import { fromBase64, type Headers } from "../codec/wire.js";
import type { QueueState } from "../worker/queue.js";
import { parsePattern, type Pattern } from "./cron.js";
import { checkJob, isName } from "./rules.js";

export interface ScheduleRequest {
  action?: string;
  name: string;
  /** Only a delete has it. */
  tenant?: string;
  pattern: string;
  time_zone?: string;
  overlap?: boolean;
  subject: string;
  headers: Headers;
  data: string;
}

interface Schedule {
  queue: QueueState;
  request: ScheduleRequest;
  tenant: string;
  pattern: Pattern;
  /** In Unix milliseconds. */
  next: number;
  /** The firings that wait for the end of `holder`. */
  late: number[];
  holder?: FiredJob | undefined;
}

interface FiredJob {
  readonly end?: unknown;
  readonly errors: readonly unknown[];
}

/** Stores the job of a firing. It returns that job or the one that it duplicates, or nothing after a rejection. */
type Store = (
  queue: QueueState,
  subject: string,
  headers: Headers,
  payload: string,
) => { job: FiredJob; duplicate: boolean } | undefined;

const MAX_LATE_FIRINGS = 10;

export class FakeSchedules {
  readonly stored = new Map<string, Schedule>();

  constructor(private readonly store: Store) {}

  /** Answers a request. It throws if the server would reject that. */
  apply(queue: QueueState, request: ScheduleRequest, now: number): { next?: Date[] } {
    if (!isName(request.name)) throw new Error("invalid name of a schedule: use 1 to 255 bytes");
    if (request.action === "delete") {
      this.#delete(queue, request);
      return {};
    }
    const single = Object.keys(request.headers).find((name) => /^Holdfast-(Id|Delay|Deliver-At|Batch|After)$/.test(name));
    if (single) throw new Error(`${single} cannot be combined with a schedule: remove that option`);
    const problem = checkJob(request.headers, fromBase64(request.data));
    if (problem) throw new Error(problem);
    const pattern = parsePattern(request.pattern.trim(), request.time_zone);
    const tenant = request.headers["Holdfast-Tenant"] ?? request.subject.split(".")[(queue.tenantToken ?? 0) - 1] ?? "";
    const key = JSON.stringify([queue.name, tenant, request.name]);
    const old = this.stored.get(key);
    const unchanged = old?.request.pattern === request.pattern && old.request.time_zone === request.time_zone;
    const first = unchanged ? old.next : pattern(now);
    if (first === Infinity) throw new Error(`"${request.pattern}" never fires: use a date that exists and is in the future`);
    this.stored.set(key, { queue, request, tenant, pattern, next: first, late: old?.late ?? [], holder: old?.holder });
    const next: Date[] = [];
    for (let at = first; at < Infinity && next.length < 3; at = pattern(at)) next.push(new Date(at));
    return { next };
  }

  #delete(queue: QueueState, { name, tenant }: ScheduleRequest): void {
    const found = [...this.stored].filter(
      ([, other]) => other.queue === queue && other.request.name === name && (tenant ?? other.tenant) === other.tenant,
    );
    if (found.length > 1) {
      const remedy = "name the tenant, or an empty one for the schedule without";
      throw new Error(`several tenants of queue ${queue.name} have a schedule "${name}": ${remedy}`);
    }
    for (const [key] of found) this.stored.delete(key);
  }

  get nextFiring(): number {
    return Math.min(...Array.from(this.stored.values(), ({ next }) => next));
  }

  /** Stores a job for each schedule that is due. A firing is late if it finds a job that has failed. */
  fire(now: number): void {
    for (const [key, schedule] of this.stored) {
      const at = schedule.next;
      if (at > now) continue;
      if ((schedule.next = schedule.pattern(now)) === Infinity) this.stored.delete(key);
      const job = this.#enqueue(schedule, at)?.job;
      if (!job?.errors.length || schedule.late.length === MAX_LATE_FIRINGS) continue;
      schedule.late.push(at);
      schedule.holder = job;
    }
  }

  /** Stores the job of each late firing whose previous job has ended. */
  fireLate(): void {
    for (const schedule of this.stored.values()) {
      const [at] = schedule.late;
      const stored = at !== undefined && schedule.holder?.end ? this.#enqueue(schedule, at) : undefined;
      if (!stored) continue;
      schedule.holder = stored.job;
      if (!stored.duplicate) schedule.late.shift();
    }
  }

  #enqueue({ queue, request }: Schedule, at: number): ReturnType<Store> {
    const { name, overlap, subject, headers, data } = request;
    const unique = !overlap && { "Holdfast-Unique": `schedule-${name}` };
    const firing = { "X-Holdfast-Scheduled-At": new Date(at).toISOString() };
    return this.store(queue, subject, { ...unique, ...headers, ...firing }, fromBase64(data));
  }
}
