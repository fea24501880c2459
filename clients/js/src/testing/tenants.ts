// The settings of the test client's tenants. It applies only pauses and the limits of stored jobs.
import { FROM_HANDLER } from "../codec/wire.js";
import type { QueueState } from "../worker/queue.js";
import type { FakeJob } from "./server.js";

/** How many times its limit a tenant may hold through the enqueues of its running jobs. */
const HANDLER_MULTIPLE = 10;

type Fields = Record<string, unknown>;

export interface TenantsRequest {
  service?: string;
  tenants?: Record<string, Fields | null>;
  tenant_max_jobs?: number | null;
}

interface Tenant {
  own: Fields;
  services: Record<string, Fields>;
  /** The jobs that count towards its limit while they have not ended. Those from before the limit do not. */
  counted: Set<FakeJob>;
}

const merge = (old: Fields | undefined, patch: Fields) =>
  Object.fromEntries(Object.entries({ ...old, ...patch }).filter(([, value]) => value !== null));

export class FakeTenants {
  /** By queue and name. The empty name has the queue's defaults. */
  readonly #tenants = new Map<string, Tenant>();

  /** Applies the fields of a CONFIGURE request that concern tenants. */
  configure(queue: QueueState, { service, tenants = {}, tenant_max_jobs: maxJobs }: TenantsRequest): void {
    if (maxJobs !== undefined) this.#get(queue, "").own = { max_jobs: maxJobs };
    for (const [name, patch] of Object.entries(tenants)) {
      const tenant = this.#get(queue, name);
      if (!patch) Object.assign(tenant, { own: {}, services: {} });
      else if (!service) tenant.own = merge(tenant.own, patch);
      else {
        const all = Object.entries({ ...tenant.services, [service]: merge(tenant.services[service], patch) });
        tenant.services = Object.fromEntries(all.filter(([, limits]) => Object.keys(limits).length > 0));
      }
    }
  }

  isPaused({ queue, headers }: FakeJob): boolean {
    return this.#tenants.get(`${queue.name}.${headers["Holdfast-Tenant"] ?? ""}`)?.own.paused === true;
  }

  /** Returns why the tenant of a new job has no space for it. */
  check({ queue, headers }: FakeJob): string | undefined {
    const name = headers["Holdfast-Tenant"];
    const limit = this.#maxJobs(queue, name);
    const multiple = headers[FROM_HANDLER] === "true" ? HANDLER_MULTIPLE : 1;
    const full = limit > 0 && this.#count(queue, name) >= limit * multiple;
    return full ? `tenant "${name}" has reached its limit of ${limit} stored jobs` : undefined;
  }

  /** Counts a job that is stored or redriven. */
  add(job: FakeJob): void {
    const name = job.headers["Holdfast-Tenant"];
    const limit = Math.max(this.#maxJobs(job.queue, name), Number(this.#get(job.queue).own.max_jobs ?? 0));
    if (limit > 0 || this.#count(job.queue, name) > 0) this.#get(job.queue, name).counted.add(job);
  }

  describe(queue: QueueState, name: string | undefined): object {
    const { own, services } = this.#get(queue, name);
    return { ...own, services, jobs: this.#maxJobs(queue, name) > 0 ? this.#count(queue, name) : undefined };
  }

  #get(queue: QueueState, name = ""): Tenant {
    const key = `${queue.name}.${name}`;
    if (!this.#tenants.has(key)) this.#tenants.set(key, { own: {}, services: {}, counted: new Set() });
    return this.#tenants.get(key)!;
  }

  #maxJobs(queue: QueueState, name: string | undefined): number {
    return name ? Number(this.#get(queue, name).own.max_jobs ?? this.#get(queue).own.max_jobs ?? 0) : 0;
  }

  #count(queue: QueueState, name: string | undefined): number {
    const { counted } = this.#get(queue, name);
    for (const job of counted) if (job.end) counted.delete(job);
    return counted.size;
  }
}
