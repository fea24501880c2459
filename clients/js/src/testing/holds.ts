// The holds in the test client's server.
import { toMillis } from "../codec/options.js";
import type { QueueState } from "../worker/queue.js";
import type { FakeJob } from "./server.js";

const MAX_HOLD = 3_600_000;
const ALL_TENANTS = Symbol();

const tenantOf = (job: FakeJob) => job.headers["Holdfast-Tenant"] ?? "";

export class FakeHolds {
  /** The end of each hold on the virtual clock, by queue and tenant. */
  readonly #ends = new Map<QueueState, Map<string | symbol, number>>();

  /** Applies the header of a job's reply. */
  add(job: FakeJob, header: string, now: number): void {
    const [scope, span = ""] = header.split(" ");
    const ends = this.#ends.get(job.queue) ?? new Map<string | symbol, number>();
    const tenant = scope === "queue" ? ALL_TENANTS : tenantOf(job);
    ends.set(tenant, Math.max(ends.get(tenant) ?? 0, now + Math.min(toMillis(span, "hold"), MAX_HOLD)));
    this.#ends.set(job.queue, ends);
  }

  until(job: FakeJob): number {
    const ends = this.#ends.get(job.queue);
    return Math.max(ends?.get(ALL_TENANTS) ?? 0, ends?.get(tenantOf(job)) ?? 0);
  }

  lift(queue: QueueState): void {
    this.#ends.delete(queue);
  }
}
