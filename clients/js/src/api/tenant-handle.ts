// The calls with which an application manages one tenant of a queue.
import { checkOptions } from "../codec/options.js";
import { toBytes } from "../codec/wire.js";
import { HoldfastError, invalid } from "../errors.js";
import { performance } from "../runtime/globals.js";
import type { RemoteQueue } from "../transport/queue.js";
import { type JobFilter, LONG, Manager } from "./manage.js";
import type { RedriveOptions } from "./redrive.js";

/** The limits of a tenant for the default workers, or for one service. */
export interface TenantLimits {
  /** How many of its jobs may run at once. */
  maxRunning?: number | "unlimited" | undefined;
  /** How many of its jobs may start per period, such as `"10/s"`, or `"unlimited"`. */
  rate?: string | undefined;
  /** How many of its jobs may start at once under the rate. */
  burst?: number | undefined;
}

/** The settings of `TenantHandle.configure`. One that is left out keeps its value, and `null` restores the queue's default. */
export interface TenantSettings {
  /** How many of its jobs may run at once. */
  maxRunning?: number | "unlimited" | null | undefined;
  /** How many of its jobs may start per period, such as `"10/s"`, or `"unlimited"`. */
  rate?: string | null | undefined;
  /** How many of its jobs may start at once under the rate. */
  burst?: number | null | undefined;
  /** Its share of busy workers, from 1 to 100. The default is 1. */
  weight?: number | null | undefined;
  /** How many of its jobs the queue stores. Further enqueues fail with an error that has `tenantFull`. */
  maxJobs?: number | "unlimited" | null | undefined;
  /** Applies the first three to this service instead of the default workers. The others cover the whole queue. */
  service?: string | undefined;
}

/** The load of a tenant, and its own settings. Where one is missing, the queue's default applies. */
export interface TenantInfo extends TenantLimits {
  running: number;
  /** The jobs that are ready, delayed or waiting, but not those that are blocked by their key. */
  queued: number;
  /** The number that is compared with the limit of stored jobs. It is missing if the tenant has no such limit. */
  jobs?: number | undefined;
  paused: boolean;
  weight?: number | undefined;
  maxJobs?: number | "unlimited" | undefined;
  services: Record<string, TenantLimits>;
}

/** @internal */
export type WireLimits = Partial<Record<"max_running" | "burst", number>> & { rate?: string };
type WireTenant = WireLimits &
  Pick<TenantInfo, "running" | "queued" | "jobs" | "weight"> & {
    max_jobs?: number;
    paused?: boolean;
    services?: Record<string, WireLimits>;
  };

/** Bounds the passes that find something. The end of a job can store a failure job or a dead letter. */
const MAX_PASSES = 10;
/** How long an erase waits for handlers. A worker keeps the lease of an abandoned one for a little longer. */
const MAX_WAIT = 60_000;
const POLL = 250;
const PARTS = [{ state: "schedule" }, {}, { state: "dead", view: "ended" }, { view: "records" }];

/** @internal */
export function toNumber(name: string, value: unknown, highest: number): unknown {
  if (value === null || value === undefined) return value;
  if (value === "unlimited" && name.startsWith("max")) return -1;
  if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= highest) return value;
  throw invalid(`${name} must be from 1 to ${highest}, or null for the default`);
}

const fromNumber = (limit: number | undefined) => (limit === -1 ? "unlimited" : limit);
/** @internal */
export const toLimits = ({ max_running, rate, burst }: WireLimits): TenantLimits => ({
  maxRunning: fromNumber(max_running),
  rate,
  burst,
});

/** Manages one tenant of a queue. Its calls need the permissions for managing the queue. */
export class TenantHandle {
  readonly name: string;
  readonly #queue: RemoteQueue;
  readonly #manager: Manager;

  /** @internal */
  constructor(queue: RemoteQueue, name: string) {
    // The server would read a missing name as all tenants.
    if (typeof name !== "string" || name === "" || toBytes(name).length > 255) {
      throw invalid("the name of a tenant must have 1 to 255 bytes");
    }
    if (name.trim() !== name) {
      throw invalid(`no job can have the tenant ${JSON.stringify(name)}: remove its outer white space or byte order mark`);
    }
    this.name = name;
    this.#queue = queue;
    this.#manager = new Manager(queue);
  }

  /** Changes some settings at once, and keeps the others. Running jobs finish. */
  async configure(settings: TenantSettings): Promise<void> {
    checkOptions(settings, ["maxRunning", "rate", "burst", "weight", "maxJobs", "service"]);
    const { maxRunning, rate, burst, weight, maxJobs, service } = settings;
    if (service && (weight !== undefined || maxJobs !== undefined)) {
      throw invalid("a weight and a limit of stored jobs cover the whole queue: set them without a service");
    }
    const patch = {
      max_running: toNumber("maxRunning", maxRunning, 1e6),
      rate,
      burst: toNumber("burst", burst, 10_000),
      weight: toNumber("weight", weight, 100),
      max_jobs: toNumber("maxJobs", maxJobs, 1e9),
    };
    await this.#change(patch, service);
  }

  /** Keeps its jobs from running until `resume`, even if the queue is resumed. Running jobs finish, and enqueues continue. */
  pause(): Promise<void> {
    return this.#change({ paused: true });
  }

  /** Ends its pause. */
  resume(): Promise<void> {
    return this.#change({ paused: false });
  }

  /** Returns its load and its own settings. An unknown tenant has none. */
  async info(): Promise<TenantInfo> {
    const request = { view: "tenants", tenant: this.name };
    const [found] = (await this.#manager.call<{ tenants: [WireTenant] }>("LIST", request)).tenants;
    const { running, queued, jobs, paused = false, weight, max_jobs: maxJobs, services = {} } = found;
    return {
      ...{ running, queued, jobs, paused, ...toLimits(found), weight, maxJobs: fromNumber(maxJobs) },
      services: Object.fromEntries(Object.entries(services).map(([name, limits]) => [name, toLimits(limits)])),
    };
  }

  /** Like the queue's `redrive`, for the dead jobs of this tenant. */
  redrive(filter: Pick<JobFilter, "task" | "labels"> & RedriveOptions = {}): Promise<{ redriven: number; skipped: number }> {
    return this.#manager.redrive(filter, this.name);
  }

  /**
   * Deletes its schedules, jobs, dead letters, records and settings, and runs no failure task. It waits until the workers have
   * stopped the tenant's running jobs, so do not call it from one of those. Stop the tenant's producers first.
   *
   * After an error the tenant stays paused, and the call can be repeated. Earlier backups and the nodes' logs keep the data.
   */
  async erase(): Promise<void> {
    await this.pause();
    for (let pass = 0; pass < MAX_PASSES; pass++) {
      const running = await this.#manager.search({ state: "running", tenant: this.name });
      let found = false;
      for (const part of PARTS) {
        const selection = { ...part, tenant: this.name };
        for (const seqs of (await this.#manager.search(selection)).reverse()) {
          await this.#manager.call("BULK", { ...selection, action: "cancel", erase: true, seqs }, LONG);
          found = true;
        }
      }
      await this.#awaitWorkers(running.flat());
      if (found) continue;
      if (pass === 0) {
        // A backup may still have data, so the server must learn of the erasure.
        const nothing = { state: "schedule", tenant: this.name, seqs: [0] };
        const request = { ...nothing, action: "cancel", erase: true };
        const { changed } = await this.#manager.call<{ changed?: number }>("BULK", request, LONG);
        const text = `erase found no data of the tenant "${this.name}"; check both names, unless it was erased before`;
        // The reply counts the jobs that were kept for an undo.
        if (!changed) this.#queue.log.write("warn", `queue ${this.#queue.name}: ${text}`);
      }
      return this.#change(null);
    }
    const remedy = "stop its producers, and erase it again";
    throw new HoldfastError("rejected", `tenant "${this.name}" still gets new jobs, and stays paused: ${remedy}`);
  }

  /** `seqs` are the jobs that ran when they were erased. */
  async #awaitWorkers(seqs: number[]): Promise<void> {
    const deadline = performance.now() + MAX_WAIT;
    for (let polls = 0, running; (running = (await this.info()).running) > 0; polls++) {
      if (performance.now() >= deadline) {
        const jobs = seqs.length > 0 ? ` among the jobs ${seqs.slice(0, 20).join(", ")}` : "";
        const problem = `${running} handlers${jobs} still run after a minute, so tenant "${this.name}" stays paused`;
        throw new HoldfastError("rejected", `${problem}; restart their workers, and erase it again`);
      }
      const text = `erase waits for the workers to stop ${running} running jobs of the tenant "${this.name}"`;
      if (polls === 0) this.#queue.log.write("warn", `queue ${this.#queue.name}: ${text}`);
      await new Promise((resolve) => setTimeout(resolve, POLL));
    }
  }

  /** Merges a patch into the settings. `null` removes them. */
  #change(patch: object | null, service?: string): Promise<void> {
    return this.#manager.change({ service, tenants: { [this.name]: patch } });
  }
}
