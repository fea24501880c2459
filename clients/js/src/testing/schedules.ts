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
}

export class FakeSchedules {
  readonly stored = new Map<string, Schedule>();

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
    this.stored.set(key, { queue, request, tenant, pattern, next: first });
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

  /** Returns a job for each schedule that is due. */
  *fire(now: number): Iterable<[queue: QueueState, subject: string, headers: Headers, payload: string]> {
    for (const [key, schedule] of this.stored) {
      if (schedule.next > now) continue;
      const firing = { "X-Holdfast-Scheduled-At": new Date(schedule.next).toISOString() };
      if ((schedule.next = schedule.pattern(now)) === Infinity) this.stored.delete(key);
      const { name, overlap, subject, headers, data } = schedule.request;
      yield [
        schedule.queue,
        subject,
        { ...(!overlap && { "Holdfast-Unique": `schedule-${name}` }), ...headers, ...firing },
        fromBase64(data),
      ];
    }
  }
}
